// The program of deployments_test.ts, which runs as root in namespaces of its own. Its arguments are a scenario, a directory, and
// for "trusted" a checkout of the previous release. The shipped files are used with only their paths and addresses replaced. Two
// ZooKeepers, one meta server and one replica server stand for the three of each.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { Err, openCluster } from "../../../src/client/mod.ts";
import { encodeKey } from "../../../src/schema/key_format.ts";
import { CLIENT, Hosts } from "../../support/faults/hosts.ts";
import { OriginalTable } from "../../support/original_client.ts";
import { Server } from "../../support/previous_version.ts";
import { MAIN } from "../../support/program.ts";
import { blocksOf, ROOT } from "../../support/terminal.ts";
import { waitForSuccess } from "../../support/wait.ts";
import { RawClient } from "../../unit/redis/gateway/raw_client.ts";

const [scenario, dir, previous] = Deno.args;
const SLOW = { timeoutMs: 240_000, intervalMs: 1000 };
const PASSWORD = "a long password";
const PEGASUS = `${Deno.execPath()} run --quiet -A ${MAIN}`;
const hosts = new Hosts(["a", "b", "c"]);
const [a, b, c] = ["a", "b", "c"].map((name) => hosts.addressOf(name));

const shipped = (name) => Deno.readTextFileSync(`${ROOT}/docs/deploy/${name}`);

/** Moves the absolute paths of a text below the directory of a host. */
const on = (host, text) => text.replace(/(?<=[ ="])\/(etc|var|data)/g, `${dir}/${host}/$1`);

function write(host, path, text) {
  Deno.mkdirSync(`${dir}/${host}${path.replace(/\/[^/]*$/, "")}`, { recursive: true });
  Deno.writeTextFileSync(`${dir}/${host}${path}`, on(host, text));
}

function command(host, line, env = {}) {
  const [program, ...args] = [...hosts.on(host), "sh", "-ec", line];
  return new Deno.Command(program, { args, cwd: dir, env });
}

async function sh(line, host = CLIENT, env = {}) {
  const { success, stdout } = await command(host, `exec 2>&1\n${line}`, env).output();
  assert(success, `${line}\n${fromUtf8(stdout)}`);
  return fromUtf8(stdout);
}

/** The process ends with the namespaces. */
function start(host, name, line, env) {
  command(host, `exec ${on(host, line)} > ${host}-${name}.log 2>&1`, env).spawn().unref();
}

function startZooKeeper(host, config) {
  const [line] = /\/usr\/bin\/java .*Main/.exec(shipped("zookeeper.service"));
  const quick = "java -Xmx96m -XX:+UseSerialGC -XX:TieredStopAtLevel=1";
  start(host, "zookeeper", `${line.replace("java", quick)} ${config}`);
}

/** The operator sets up a table and two users. Only the one with the grant gets rows, and only over TLS. */
async function checkAccess(shell, meta, caFile, zooKeeper) {
  Deno.writeTextFileSync(`${dir}/password`, PASSWORD, { mode: 0o600 });
  await waitForSuccess("the table", () => shell("create orders -p 1 -r 1").then(() => true), SLOW);
  await shell(
    "create_user app --password_file password; create_user other --password_file password; " +
      "grant app read,write orders",
  );
  const tls = { ca: Deno.readTextFileSync(caFile) };
  const write = async (options) => {
    await using cluster = openCluster({ meta: [meta], timeoutMs: 60_000, ...options });
    await cluster.table("orders").set("h", "s", "v");
  };
  const as = (user) => ({ auth: { user, password: PASSWORD } });
  await write({ tls, ...as("app") });
  await assert.rejects(write({ tls, ...as("other") }), { code: Err.ACL_DENY });
  await assert.rejects(write({ tls }), { code: Err.UNAUTHENTICATED });
  await assert.rejects(write({ ...as("app"), timeoutMs: 2000 }));

  const ask = (flags) =>
    sh(`echo srvr | timeout 60 openssl s_client -quiet -connect ${a}:2281 ${flags} || true`);
  assert.match(await ask(`-cert ${zooKeeper}`), /^Mode: (leader|follower)/m);
  assert.doesNotMatch(await ask(""), /^Mode:/m);
  await assert.rejects(Deno.connect({ hostname: a, port: 2181 }), /refused/);
}

async function kubernetes() {
  const pods = { "meta-0": a, "meta-1": c, "meta-2": c, "replica-0": b };
  const names = Object.entries({ ...pods, "zookeeper-0": a, "zookeeper-1": b, "zookeeper-2": c })
    .map(([pod, address]) => `${address} pegasus-${pod}.pegasus-${pod.slice(0, -2)}.pegasus.svc\n`);
  Deno.writeTextFileSync("/etc/hosts", `127.0.0.1 localhost\n${names.join("")}`);
  await sh(`sh ${ROOT}/docs/deploy/kubernetes/secrets.sh secrets`);
  const variables = {};
  for (const [i, [host, role]] of [["a", "meta"], ["b", "replica"]].entries()) {
    write(host, "/conf/zoo.cfg", shipped("kubernetes/zoo.cfg"));
    write(host, "/data/myid", `${i + 1}`);
    write(host, "/etc/pegasus/pegasus.toml", shipped("kubernetes/pegasus.toml"));
    await sh(`cp -a secrets/servers ${host}/etc/pegasus-secrets
      cp -a secrets/zookeeper ${host}/etc/pegasus-zookeeper`);
    startZooKeeper(host, `${host}/conf/zoo.cfg`);
    const manifest = shipped(`kubernetes/${role}.yaml`);
    const fields = { POD: `pegasus-${role}-0`, NAMESPACE: "pegasus", NODE: host, ZONE: "" };
    const args = /\n\s+args:\n((?:\s+(?:- |#).*\n)+)/.exec(manifest)[1].match(/(?<=^\s+- ).*/gm)
      .join(" ").replace(/\$\((\w+)\)/g, (_, name) => fields[name]);
    const own = on(host, manifest).matchAll(/name: (PEGASUS_\w+), value: (\S+) /g);
    variables[host] = {
      ...Object.fromEntries(Array.from(own, ([, name, value]) => [name, value])),
      PEGASUS_DASHBOARD_SERVICE_HOST: "10.96.0.8",
      PEGASUS_DASHBOARD_PORT: "tcp://10.96.0.8:34900",
    };
    start(host, role, `${PEGASUS} ${args}`, variables[host]);
    assert.deepEqual(manifest.match(/httpGet: .*/g).filter((line) => !/HTTPS/.test(line)), []);
  }
  const [, meta] = /--meta (\S+)/.exec(
    blocksOf("docs/operate/deploy-kubernetes.md", "Kubernetes")[1],
  );
  const shell = (commands) =>
    sh(`${PEGASUS} shell --meta ${meta} --timeout 60000 -e "${commands}"`, "a", variables.a);
  await checkAccess(shell, meta, `${dir}/secrets/servers/ca.pem`, "secrets/zookeeper/keystore.pem");
  // The probes have no credentials, and that of ZooKeeper uses its loopback port.
  for (const host of ["a", "b"]) await sh(`${PEGASUS} health`, host, variables[host]);
  assert.match(
    await sh(`bash -c 'exec 3<>/dev/tcp/127.0.0.1/2181; echo srvr >&3; cat <&3'`, "a"),
    /^Mode:/m,
  );
}

async function sample() {
  const here = (name) => shipped(name).replace(/10\.0\.0\.([123])/g, (_, n) => [a, b, c][n - 1]);
  await sh(`${PEGASUS} init ${a} ${b} ${c} --executable /bin/sh`);
  for (const [i, [host, role]] of [["a", "meta"], ["b", "replica"]].entries()) {
    const address = hosts.addressOf(host);
    write(host, "/etc/zookeeper/conf/zoo.cfg", here("zoo.cfg"));
    write(host, "/var/lib/zookeeper/myid", `${i + 1}`);
    await sh(`cp -a pegasus-cluster/hosts/${address}/etc ${host}/etc/pegasus
      cp pegasus-cluster/hosts/${address}/zookeeper/*.pem ${host}/etc/zookeeper/conf
      mkdir -p ${host}/var/log/pegasus ${host}/var/lib/pegasus-log`);
    write(host, "/etc/pegasus/pegasus.toml", here("pegasus.toml"));
    startZooKeeper(host, "/etc/zookeeper/conf/zoo.cfg");
    const [, args] = /^ExecStart=\S+ (.*)/m.exec(shipped(`pegasus-${role}.service`));
    const env = { PEGASUS_HOST: address, PEGASUS_DATA_DIR: `${dir}/${host}/data` };
    start(host, role, `${PEGASUS} ${args}`, env);
  }
  const shell = (commands) =>
    sh(`. pegasus-cluster/admin.env; ${PEGASUS} shell --timeout 60000 -e "${commands}"`);
  const ca = `${dir}/pegasus-cluster/ca/ca.pem`;
  await checkAccess(shell, `${a}:34601`, ca, "a/etc/zookeeper/conf/keystore.pem");
}

async function trusted() {
  Deno.writeTextFileSync(`${dir}/pegasus.toml`, "thrift = true\n");
  const [meta, replica] = [new Server("meta", "m1", dir), new Server("replica", "r1", dir)];
  meta.address = `${hosts.addressOf(CLIENT)}:34601`;
  replica.address = `${hosts.addressOf(CLIENT)}:34801`;
  const restart = async (program) => {
    for (const server of [meta, replica]) {
      await server.stop();
      await server.start(program, server === meta ? [] : [`--meta=${meta.address}`]);
    }
  };
  await restart(previous);
  await using cluster = openCluster({ meta: [meta.address], timeoutMs: 60_000 });
  const create = () => cluster.admin.createTable("t", { partitionCount: 1, replicaCount: 1 });
  await waitForSuccess("the table", () => create().then(() => true), SLOW);
  await cluster.table("t").set("h", "s", "v");
  const refusal = await sh(`! ${PEGASUS} cluster restart --meta ${meta.address} --command true x`);
  assert.match(refusal, /34601.*34801.*No server was restarted/s);
  const [, name, value] = /(PEGASUS_\w+)=(\w+)/.exec(refusal);
  meta.env = replica.env = { [name]: value };
  // The variable serves for the upgrade and for the rollback.
  for (const program of [ROOT, previous]) {
    await restart(program);
    await cluster.table("t").get("h", "s");
    const table = await OriginalTable.open(meta.address, "t");
    const { response } = await table.call("GET", "h", encodeKey(utf8("h"), utf8("s")));
    assert.equal(fromUtf8(response.value), "v");
    await table.close();
  }
}

async function onebox() {
  const [flags] = /onebox --listen.*/.exec(
    blocksOf("docs/operate/deploy-docker.md", "A trial cluster in one container")[0],
  );
  const refusal = await sh(
    `! ${PEGASUS} onebox --redis 0.0.0.0:6379 --replicas 1 --detach --dir other`,
    "b",
  );
  assert.match(refusal, /--trusted-network/);
  await sh(`${PEGASUS} ${flags} --replicas 1 --detach`, "a");
  using redis = await RawClient.connect(`${a}:6379`);
  assert.equal(await redis.say("SET greeting hello"), "+OK");
  const response = await fetch(`http://${a}:34901/api/v1/ls`);
  assert.equal(response.status, 200, await response.text());
}

await { kubernetes, sample, trusted, onebox }[scenario]();
Deno.exit(0);
