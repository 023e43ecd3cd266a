// What `pegasus init` and `pegasus cert` write.

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { readdirSync } from "node:fs";
import { runCert } from "../../../../../roles/tools/setup/cert.ts";
import { ClusterDirectory } from "../../../../../roles/tools/setup/cluster_directory.ts";
import { MAIN } from "../../../../support/program.ts";
import { hostFiles } from "../../../../../roles/tools/setup/host_bundle.ts";
import { runInit } from "../../../../../roles/tools/setup/init.ts";
import { runCluster } from "../../../../../roles/tools/setup/cluster.ts";
import { readRevocations } from "../../../../../roles/process/revocations.ts";
import { issue } from "../../../../../roles/process/x509.ts";
import { loadSettings } from "../../../../../src/config/load.ts";
import { revocationKey, tlsProblem } from "../../../../../src/rpc/identity/certificates.ts";

Deno.test("init writes a complete bundle for each host, and can be repeated", async () => {
  const dir = new ClusterDirectory(Deno.makeTempDirSync({ prefix: "pegasus init " }));
  const init = (...words: string[]) =>
    runInit([...words, `--dir=${dir.root}`, "--executable=/bin/sh"]);
  const cert = (...words: string[]) => runCert([...words, `--dir=${dir.root}`]);
  for (
    const hosts of [
      ["a", "b"],
      ["a", "b", "A"],
      ["a", "b", "../c"],
      ["a", "b", "c:22"],
      ["a", "b", "0.0.0.0"],
      ["a", "b", "255.255.255.255"],
      ["a", "b", "c", "--meta-host=a"],
      ["a", "b", "c", "--backup-dir=/mnt/../home/me"],
    ]
  ) {
    assert.equal(await init(...hosts), 2, `${hosts}`);
  }
  assert.equal(await cert("list"), 2);
  assert.equal(await init("a.example", "10.0.0.2", "c"), 0);

  const file = (name: string) => dir.read(`hosts/a.example/etc/${name}`);
  const loaded = loadSettings("meta", ["--config=f"], () => file("pegasus.toml"));
  assert(loaded.kind === "settings" && loaded.settings.security.auth === "required");
  for (const [, name] of file("pegasus.toml").matchAll(/"\/etc\/pegasus\/(.*)"/g)) {
    assert(file(name!) !== "");
  }
  const material = () => ({
    cert: file("server.pem"),
    key: file("server.key"),
    ca: file("ca.pem"),
  });
  assert.equal(tlsProblem(material(), Date.now()), undefined);
  assert.match(new X509Certificate(material().cert).subjectAltName!, /DNS:a\.example/);
  assert.equal(Deno.statSync(dir.path("ca/ca.key")).mode! & 0o077, 0);
  assert(!dir.has("hosts/c/etc/ca.key"));

  const [before, secret] = [material(), file("cluster.secret")];
  assert.equal(await init("d"), 0);
  assert.equal(await init("--cluster=other"), 2);
  assert.deepEqual([material(), dir.read("hosts/d/etc/cluster.secret")], [before, secret]);
  assert(!dir.has("hosts/d/etc/zookeeper.auth"));

  assert.equal(await cert("renew", "a.example"), 0);
  assert.notEqual(material().cert, before.cert);
  assert.equal(tlsProblem(material(), Date.now()), undefined);
  assert.equal(await cert("user", "pegasus-server"), 2);
  assert.equal(await cert("user", "app"), 0);
  assert.equal(new X509Certificate(dir.read("users/app.pem")).subject, "CN=app");
  Deno.removeSync(dir.root, { recursive: true });
});

/** A new cluster directory, and the two commands on it. */
function setUp() {
  const dir = new ClusterDirectory(Deno.makeTempDirSync({ prefix: "pegasus-init-" }));
  return {
    dir,
    init: (...words: string[]) => runInit([...words, `--dir=${dir.root}`, "--executable=/bin/sh"]),
    cert: (...words: string[]) => runCert([...words, `--dir=${dir.root}`]),
    [Symbol.dispose]: () => Deno.removeSync(dir.root, { recursive: true }),
  };
}

Deno.test("init with the embedded store writes one meta server, which can move, and nothing for ZooKeeper", async () => {
  using setup = setUp();
  const { dir, init, cert } = setup;
  const metaHosts = () =>
    ["a", "b", "c", "d"].filter((host) => dir.has(`hosts/${host}/systemd/pegasus-meta.service`));
  assert.equal(await init("a", "b", "c", "--coordinator=embedded"), 0);
  assert.equal(await init("d"), 0);
  assert.deepEqual([await cert("renew"), await cert("list"), metaHosts()], [0, 0, ["a"]]);
  assert.deepEqual(
    readdirSync(dir.root, { recursive: true }).filter((name) => /zookeeper/.test(`${name}`)),
    [],
  );
  const loaded = loadSettings("meta", ["--config=f"], () => dir.read("hosts/a/etc/pegasus.toml"));
  assert(loaded.kind === "settings" && loaded.settings.metaServer.coordinator === "embedded");
  assert.deepEqual([await init("--coordinator=zookeeper"), await init("--meta-host=d")], [2, 2]);
  assert.deepEqual([await init("--meta-host=b"), await init(), metaHosts()], [0, 0, ["b"]]);
});

Deno.test("Certificates expire with their CA at the latest, and an expired CA issues none", async () => {
  using setup = setUp();
  const { dir, init, cert } = setup;
  const replaceCa = async (name: string, days: number) => {
    const pair = await issue({ commonName: name, kind: "ca", days });
    dir.write(`ca/${name}.key`, pair.key);
    dir.write(`ca/${name}.pem`, pair.cert);
  };
  const expiry = (file: string) => Date.parse(new X509Certificate(dir.read(file)).validTo);
  assert.equal(await init("a", "b", "c"), 0);
  await replaceCa("ca", 30);
  assert.equal(await cert("renew"), 0);
  assert(Math.abs(expiry("hosts/a/etc/server.pem") - expiry("ca/ca.pem")) < 60_000);
  const before = dir.read("hosts/a/etc/server.pem");
  await replaceCa("zookeeper-ca", -1);
  assert.equal(await cert("renew"), 1);
  await replaceCa("ca", -1);
  assert.deepEqual([await cert("user", "app"), await init("d"), await cert("list")], [1, 1, 0]);
  assert.equal(dir.read("hosts/a/etc/server.pem"), before);
});

Deno.test("A renewed CA accepts the certificates of the old one, and a foreign CA is left alone", async () => {
  using setup = setUp();
  const { dir, init, cert } = setup;
  const read = (file: string) => new X509Certificate(dir.read(file));
  assert.equal(await init("a", "b", "c"), 0);
  const [old, server] = [read("ca/ca.pem"), read("hosts/a/etc/server.pem")];
  assert.deepEqual([await cert("renew-ca"), await cert("renew")], [0, 0]);
  const renewed = read("ca/ca.pem");
  assert.notEqual(renewed.serialNumber, old.serialNumber);
  assert(server.issuer === renewed.subject && server.verify(renewed.publicKey));
  assert(read("hosts/a/etc/server.pem").verify(old.publicKey));
  dir.write("ca/ca.pem", (await issue({ commonName: "other", kind: "ca", days: 1 })).cert);
  assert.equal(await cert("renew-ca"), 1);
});

Deno.test("A revocation covers renewed certificates, and reaches every bundle", async () => {
  using setup = setUp();
  const { dir, init, cert } = setup;
  const keyOf = (stem) => {
    const { issuer, serialNumber } = new X509Certificate(dir.read(`${stem}.pem`));
    return revocationKey(issuer, serialNumber);
  };
  assert.equal(await init("a", "b", "c", "--coordinator=embedded", "--redis=cache"), 0);
  // Earlier builds kept no ledger.
  dir.remove("ca/issued.json");
  const first = keyOf("hosts/c/etc/server");
  assert.deepEqual([await cert("renew", "c"), await cert("user", "app")], [0, 0]);
  const expected = new Set([first, keyOf("hosts/c/etc/server"), keyOf("users/app")]);
  assert.deepEqual([
    await cert("revoke", "c"),
    await cert("revoke", "app"),
    await cert("revoke", "../ca/ca"),
  ], [0, 0, 2]);
  const file = (name) => dir.read(`hosts/a/etc/${name}`);
  assert.deepEqual((await readRevocations(file("revoked.pem"), file("ca.pem"))).keys, expected);
  assert(!expected.has(keyOf("hosts/c/etc/server")));
  const { settings } = loadSettings("replica", ["--config=f"], () => file("pegasus.toml"));
  assert.deepEqual(
    [
      settings.security.tlsCrl,
      settings.redisListener.redisListen,
      settings.redisClients.redisTables,
    ],
    ["/etc/pegasus/revoked.pem", "0.0.0.0:6379", ["cache"]],
  );
});

Deno.test("A meta host, an unknown host and one of the last three are not removed", async () => {
  using setup = setUp();
  const { dir, init } = setup;
  assert.equal(await init("127.0.0.1", "127.0.0.2", "127.0.0.3", "--coordinator=embedded"), 0);
  const { plan } = dir;
  for (const host of ["127.0.0.1", "127.0.0.9", "127.0.0.3"]) {
    assert.equal(await runCluster(["remove", host, `--dir=${dir.root}`]), 2);
  }
  assert.deepEqual(dir.plan, plan);
});

Deno.test("Revoking a host during a rotation warns that another rotation follows", async () => {
  using setup = setUp();
  assert.equal(await setup.init("a", "b", "c", "d"), 0);
  const { error } = console;
  using _ = { [Symbol.dispose]: () => console.error = error };
  const warnings = [];
  console.error = (text) => warnings.push(text);
  assert.equal(await setup.cert("revoke", "d"), 0);
  assert.doesNotMatch(warnings.join(), /rotation/);
  setup.dir.write("secrets/rotation.json", "{}");
  assert.equal(await setup.cert("revoke", "a"), 0);
  assert.match(warnings.join(), /a may know the new secret/);
  assert.deepEqual(setup.dir.exposedHosts, ["d", "a"]);
});

Deno.test("While ZooKeeper's CA is replaced, the bundles of consecutive steps accept each other", async () => {
  using setup = setUp();
  const { dir, init, cert } = setup;
  const bundle = () => ({
    own: new X509Certificate(dir.read("hosts/a/etc/zookeeper.pem")),
    trusted: dir.read("hosts/a/zookeeper/truststore.pem").split(/(?=-----BEGIN)/).map((pem) =>
      new X509Certificate(pem)
    ),
  });
  const accepts = ({ trusted }, { own }) => trusted.some((ca) => own.verify(ca.publicKey));
  assert.equal(await init("a", "b", "c"), 0);
  const revoked = bundle();
  const { old, next } = await dir.planZooKeeperCa(dir.plan);
  for (const [ca, alternate] of [[old, next], [next, old], [next]]) {
    const before = bundle();
    await dir.useZooKeeperCa(dir.plan, ca, alternate);
    assert.equal(await init(), 0);
    assert(accepts(before, bundle()) && accepts(bundle(), before));
  }
  assert(!accepts(bundle(), revoked));
  assert.notEqual(bundle().own.issuer, revoked.own.issuer);
  assert.deepEqual([await cert("renew-ca"), await init()], [0, 0]);
  assert.equal(bundle().own.issuer, bundle().trusted[0].subject);
});

Deno.test("no unit names the backup directory, whose mount may be stale", () => {
  const access = (backupDirectory: string, role: string) =>
    hostFiles({ cluster: "c", hosts: ["a"], coordinators: ["a"], backupDirectory }, "a")[
      `systemd/pegasus-${role}.service`
    ]!.match(/^(ReadWritePaths|ProtectSystem)=.*/gm)!.map((line) => line.split("=")[1]);
  assert.deepEqual(access("/mnt/pegasus-backup", "meta"), ["strict", "-/mnt"]);
  assert.deepEqual(access("/mnt/pegasus-backup", "replica"), ["strict", "/mnt"]);
  assert.deepEqual(access("/srv/nfs/pegasus", "replica"), ["strict", "/mnt", "-/srv"]);
  assert.deepEqual(access("/backup", "meta"), ["full"]);
});

Deno.test("cluster prints its steps in a dry run, and an installation names the hosts that remain", async () => {
  const root = Deno.makeTempDirSync({ prefix: "pegasus-init-" });
  const dir = `--dir=${root}/cluster`;
  assert.equal(await runInit(["a", "b", "c", "d", dir, "--executable=/bin/sh"]), 0);
  const ssh = `#!/bin/sh\necho "$1" >> ${root}/reached; [ "$1" != b ] && echo pegasus-bundle.x\n`;
  for (const name of ["ssh", "scp"]) {
    Deno.writeTextFileSync(`${root}/${name}`, ssh, { mode: 0o755 });
  }
  const cluster = async (...words: string[]) => {
    const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", MAIN, "cluster", ...words, dir],
      env: { PATH: root },
    }).output();
    return `${code} ${new TextDecoder().decode(stdout)}${new TextDecoder().decode(stderr)}`;
  };
  const files = () =>
    readdirSync(root, { recursive: true }).map((
      name,
    ) => [name, Deno.statSync(`${root}/${name}`).mtime]);
  const before = files();
  for (
    const [words, expected] of [
      [["install"], /bundles of a, b, c, d/],
      [["restart", "c", "d"], /1\. .*meta on c\n2\. .*replica on c\n3\. .*replica on d/],
      [["rotate-secret"], /3\. Install a, b, c, d .* refuse the old secret/],
      [["remove", "d"], /off d.*4\. Install a, b, c and .*5\. Remove d/s],
      [["restart", "x", "--command=ssh admin@@ start @"], /Run: ssh admin@x start x\n/],
      [["restart", "x", "--command=ssh a@b {name} ${name}"], /Run: ssh a@b x \$\{name\}\n/],
    ] as const
  ) {
    const output = await cluster(...words, "--dry-run");
    assert.match(output, /^0 /);
    assert.match(output, expected);
  }
  assert.deepEqual(files(), before);
  assert.match(await cluster("install"), /^1 .*Installed 3 of 4 hosts.*cluster install b --dir/s);
  Deno.removeSync(root, { recursive: true });
});
