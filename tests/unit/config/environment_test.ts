// Settings and connection flags from PEGASUS_* variables.

import assert from "node:assert/strict";
import { NO_SECURITY_FLAGS, withEnvironment } from "../../../roles/process/client_security.ts";
import { runtimeEnvironment, V8_FLAGS } from "../../../roles/process/runtime_flags.ts";
import { parseFlags } from "../../../roles/shell/flags.ts";
import { type Environment, unknownVariables } from "../../../src/config/environment.ts";
import type { ServerRole } from "../../../src/config/group.ts";
import { loadSettings } from "../../../src/config/load.ts";
import { declaredSettings } from "../../../src/config/settings.ts";

const KEYS = declaredSettings().map(({ key }) => key);

function load(role: ServerRole, args: string[], environment: Environment, file = "") {
  const loaded = loadSettings(role, args, () => file, environment);
  assert(loaded.kind === "settings", JSON.stringify(loaded));
  return loaded.settings;
}

Deno.test("A variable overrides the file, and a flag overrides the variable", () => {
  const cluster = (args: string[], environment: Environment) =>
    load("meta", args, { PEGASUS_CONFIG: "f", ...environment }, 'cluster = "file"').process.cluster;
  assert.equal(cluster([], {}), "file");
  assert.equal(cluster([], { PEGASUS_CLUSTER: "" }), "file");
  assert.equal(cluster([], { PEGASUS_CLUSTER: "variable" }), "variable");
  assert.equal(cluster(["--cluster=flag"], { PEGASUS_CLUSTER: "variable" }), "flag");
});

Deno.test("PEGASUS_AUTH never leaves a server open", () => {
  for (const value of ["required", "yes"]) {
    assert.equal(loadSettings("meta", [], () => "", { PEGASUS_AUTH: value }).kind, "invalid");
  }
});

Deno.test("Variables of the systemd units, the image, the shell and Kubernetes break no start", () => {
  const environment = {
    PEGASUS_HOST: "10.0.0.1",
    PEGASUS_DATA_DIR: "a:/mnt/a,b:/mnt/b",
    PEGASUS_HTTP: "https://m1:34900",
    PEGASUS_CLUSTERS: "/home/me/clusters",
    PEGASUS_PASSWORD: "secret",
    PEGASUS_SHARD_PORT: "tcp://10.96.0.7:34802",
    PEGASUS_PORT: "tcp://10.96.0.6:34601",
    PEGASUS_SERVICE_HOST: "10.96.0.6",
    PEGASUS_PORT_34601_TCP: "tcp://10.96.0.6:34601",
    PEGASUS_META_NAME: "/r1/pegasus-meta",
    PEGASUS_META_ENV_DENO_DIR: "/deno",
    PEGASUS_UNSET: "",
    PEGASUS_DASHBOARD_PORT: "tcp://10.96.0.8:34900",
    PEGASUS_DASHBOARD_SERVICE_HOST: "10.96.0.8",
    PEGASUS_DASHBOARD_SERVICE_PORT_HTTP: "34900",
    PEGASUS_DASHBOARD_PORT_34900_TCP_PROTO: "tcp",
  };
  assert.equal(load("meta", ["--data-dir=/m"], environment).metaServer.dataDir, "/m");
  assert.equal(load("replica", ["--data-dir=/r"], environment).replicaServer.shardPort, 0);
  const proxy = load("proxy", ["--config=f"], environment, 'clusters = "west=w:1"');
  assert.deepEqual([...proxy.proxyServer.clusters.keys()], ["west"]);
  assert.deepEqual(unknownVariables(environment, KEYS), []);
});

Deno.test("A URL in a variable that Kubernetes does not inject is refused, not ignored", () => {
  for (const name of ["PEGASUS_COORDINATOR", "PEGASUS_LISTEN", "PEGASUS_HTTP"]) {
    const loaded = loadSettings("meta", [], () => "", { [name]: "tcp://10.0.0.1:2181" });
    assert(loaded.kind === "invalid" && loaded.problems[0]!.includes(name), name);
  }
  assert.equal(unknownVariables({ PEGASUS_ZOOKEEPER: "tcp://zk:2181" }, KEYS).length, 1);
});

Deno.test("A line end after the value of a variable is not part of it", () => {
  const environment = { PEGASUS_DATA_DIR: "/m\r\n", PEGASUS_CLUSTER: "prod\n", PEGASUS_AUTH: "\n" };
  assert.equal(load("meta", [], environment).metaServer.dataDir, "/m");
});

Deno.test("An unknown variable is reported with a suggestion and without its value", () => {
  const [warning, ...others] = unknownVariables({ PEGASUS_LOG_LEVL: "secret", PATH: "/" }, KEYS);
  assert.deepEqual(others, []);
  assert(warning!.includes('"PEGASUS_LOG_LEVEL"') && !warning!.includes("secret"), warning);
});

Deno.test("A server refuses an unknown variable", () => {
  const loaded = loadSettings("meta", [], () => "", { PEGASUS_AUTHENTICATION: "required" });
  assert.match(loaded.problems.join(), /Unknown environment variable PEGASUS_AUTHENTICATION/);
});

Deno.test("The other names of trusted-network work as flags, variables and keys", () => {
  for (const key of ["peer-plain", "redis-plain-passwords"]) {
    const variable = `PEGASUS_${key.toUpperCase().replaceAll("-", "_")}`;
    const all = [
      load("replica", [`--${key}`], {}),
      load("meta", [], { [variable]: "true" }),
      load("redis", ["--config=f"], {}, `${key} = true`),
    ];
    assert(all.every(({ security }) => security.trustedNetwork), key);
  }
});

Deno.test("The shell takes its connection from variables, and a flag chooses the login", () => {
  const environment = {
    PEGASUS_META: "a:1",
    PEGASUS_TABLE: "t",
    PEGASUS_CLUSTER_SECRET_FILE: "/secret",
    PEGASUS_PASSWORD_FILE: "/password",
    PEGASUS_TLS_CA: "/ca",
  };
  const flags = parseFlags(["--table=u"], environment);
  assert(typeof flags !== "string");
  assert.deepEqual([flags.meta, flags.table], ["a:1", "u"]);
  const base = { ...NO_SECURITY_FLAGS, tlsCa: "/ca" };
  assert.deepEqual(withEnvironment(NO_SECURITY_FLAGS, environment), {
    ...base,
    clusterSecretFile: "/secret",
  });
  assert.deepEqual(withEnvironment({ ...NO_SECURITY_FLAGS, user: "app" }, environment), {
    ...base,
    user: "app",
    passwordFile: "/password",
  });
});

Deno.test("A server is relaunched at most once, and keeps the operator's V8 flags", () => {
  for (const role of ["meta", "replica", "proxy", "redis"]) {
    const given = { DENO_V8_FLAGS: "--max-old-space-size=100" };
    const next = { ...given, ...runtimeEnvironment(role, given) };
    assert(next.DENO_V8_FLAGS.endsWith(given.DENO_V8_FLAGS));
    assert.deepEqual(runtimeEnvironment(role, next), {});
    // A compiled executable has these flags for every role.
    assert.equal(runtimeEnvironment(role, {}).DENO_V8_FLAGS, V8_FLAGS);
  }
  assert.deepEqual(runtimeEnvironment("shell", {}), {});
});
