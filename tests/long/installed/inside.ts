// The program of installed_cluster_test.ts, which runs as root in namespaces of its own. Arguments: a directory and a scenario.
// It follows the manual on three machines.

import assert from "node:assert/strict";
import { openCluster } from "../../../src/client/mod.ts";
import { setUpMachines, SLOW, step } from "../../support/installed/machines.ts";
import { blocksOf } from "../../support/terminal.ts";
import { waitFor } from "../../support/wait.ts";

const [dir, scenario] = Deno.args as [string, string];
const NAMES = ["db1", "db2", "db3"];
const { sh, until, boot, destroy } = await setUpMachines(dir, [...NAMES, "db4", "db5"]);
const install = (name: string) =>
  sh(`scp -r pegasus-cluster/hosts/${name} ${name}: && ssh -t ${name} sudo sh ${name}/install.sh`);
const isWhole = () => until('pegasus shell --json -e "ls -d"', /"fully_healthy":4\b/);

for (const name of NAMES) await boot(name);

const DEPLOY = "docs/operate/deploy-systemd.md";
const isEmbedded = scenario !== "zookeeper" && scenario !== "revocation";
const [init, ...installs] = blocksOf(DEPLOY, "A secure cluster on three machines")[0]!.split("\n");
await sh(isEmbedded ? blocksOf(DEPLOY, "A cluster without ZooKeeper")[0]! : init!);
await sh("ssh db2 sysctl -w net.ipv4.ip_local_reserved_ports=9000");
await sh("echo a long password > password");
await sh(installs.join("\n").replace("--admin", "--admin --password_file password"));
assert.match(await sh("ssh db2 sysctl -n net.ipv4.ip_local_reserved_ports"), /^9000,34601,/);
assert.equal(
  await sh("for host in db1 db2 db3; do ssh $host id -u pegasus; done"),
  "10001\n".repeat(3),
);
assert.equal((await sh("ssh db1 ls /etc")).includes("pegasus-zookeeper"), !isEmbedded);
await until('pegasus shell -e "nodes"', /3 alive/);
await sh('pegasus shell -e "backup_metadata"');
await sh('pegasus shell --timeout 60000 -e "create t -p 4"');
step("installed");

const client = openCluster({
  meta: NAMES.map((name) => `${name}:34601`),
  tls: { ca: Deno.readTextFileSync(`${dir}/pegasus-cluster/ca/ca.pem`) },
  auth: { user: "root", password: "a long password" },
  timeoutMs: 60_000,
});
let written = 0;
const write = () => client.table("t").set(`${written}`, "", "v").then(() => ++written);
while (written < 100) await write();

/** Runs commands, during which no write may fail. */
async function writeDuring(lines: string): Promise<void> {
  let isDone = false;
  await Promise.all([
    sh(lines).finally(() => isDone = true),
    waitFor(lines, () => write().then(() => isDone), { timeoutMs: 1_800_000, intervalMs: 200 }),
  ]);
}

if (scenario === "revocation") {
  const keystore = "pegasus-cluster/hosts/db1/zookeeper/keystore.pem";
  const accepting = (file: string) =>
    sh(
      `for host in db1 db2 db3; do echo srvr | timeout 30 openssl s_client -quiet -connect $host:2281 -cert ${file} || true
done 2>&1 | grep -c ^Mode: || true`,
    );
  await sh(`cp ${keystore} old.pem`);
  assert.equal(await accepting("old.pem"), "3\n");
  await destroy("db1");
  await boot("db1");
  // An earlier rotation was interrupted after its last step, so db1 knows its secret.
  await sh(`echo '{"done":3}' > pegasus-cluster/secrets/rotation.json`);
  await writeDuring(blocksOf(DEPLOY, "Removing a host")[1]!);
  assert.deepEqual([await accepting("old.pem"), await accepting(keystore)], ["0\n", "3\n"]);
  await sh("pegasus cert renew-ca");
  step("replaced ZooKeeper's CA");
  Deno.exit(0);
}

if (scenario === "rotation") {
  await sh("cp pegasus-cluster/secrets/cluster.secret old.secret");
  for (const name of ["db4", "db5"]) await boot(name);
  await sh(
    "pegasus init db4 db5; pegasus cluster install db4 db5; cp -r pegasus-cluster/hosts/db4/etc old",
  );
  await until('pegasus shell -e "app t -d"', /db4:34801.*db5:34801|db5:34801.*db4:34801/s);
  const asOldHost =
    'env -u PEGASUS_CLUSTER_SECRET_FILE pegasus shell --tls-cert old/server.pem --tls-key old/server.key -e "list_users"';
  assert.match(await sh(asOldHost), /root/);
  // The removal of a host that is down stops at a second host, which ssh cannot reach.
  await destroy("db5");
  await sh("rm db5.pid; mv db4.pid unreachable.pid");
  assert.match(await sh("! pegasus cluster remove db5"), /db5 was not stopped.*from: ssh db4/s);
  await sh("mv unreachable.pid db4.pid");
  step("evacuated db5");
  const remove = blocksOf(DEPLOY, "Removing a host")[0]!.trim();
  await writeDuring(
    `${remove} --pause; pegasus shell --cluster-secret-file old.secret -e ls; ${remove}`,
  );
  assert.match(await sh(`! ${asOldHost}`), /revoked/);
  assert.doesNotMatch(
    await sh('pegasus init; ls pegasus-cluster/hosts; pegasus shell -e "nodes"'),
    /db[45]/,
  );
  assert.match(
    await sh('pegasus shell --cluster-secret-file old.secret -e "ls" || true'),
    /UNAUTHENTICATED/,
  );
  assert.doesNotMatch(
    await sh("cat machine-*/upper/var/log/pegasus-replica.log"),
    /secret does not match/,
  );
  step("rotated the secret");
  Deno.exit(0);
}

await destroy("db1");
const [replace, move, recover, restore] = blocksOf(
  "docs/operate/disaster-recovery.md",
  "The meta host is lost",
);
if (isEmbedded) {
  await sh(move!);
  await until('pegasus shell -e "cluster_info"', /db2:34801.*db3:34801|db3:34801.*db2:34801/);
  await sh(recover!);
  await sh(restore!);
}
await waitFor("a write without db1", () => write().catch(() => false), SLOW);
step("writes continue without db1");
await boot("db1");
await (isEmbedded ? install("db1") : sh(replace!.replace(/^pegasus shell.*/m, "$& || true")));
await isWhole();
step("replaced db1");

if (isEmbedded) {
  // Installing a bundle without a meta server removes the one that runs.
  await sh("cp -a pegasus-cluster other; pegasus init --dir other --meta-host db3");
  assert.match(
    await sh("scp -r other/hosts/db2 db2: && ssh db2 sh db2/install.sh"),
    /removed the meta server/,
  );
  assert.doesNotMatch(await sh("ssh db2 ls /var/lib/pegasus"), /^meta$/m);
  await sh("scp -r other/hosts/db3 db3: && ssh db3 sh db3/install.sh");
  await until('pegasus shell -e "cluster_info"', /(db\d:34801.*){3}/);
  await sh(recover!);
  await sh(restore!);
} else {
  // Only a replacement that has joined the ensemble lets the cluster survive this.
  await destroy("db2");
}
await waitFor("a write after the second loss", () => write().catch(() => false), SLOW);
for (let key = 0; key < written; key++) {
  assert.ok(await client.table("t").get(`${key}`, ""), `row ${key}`);
}
step(`all ${written} rows are there`);
Deno.exit(0);
