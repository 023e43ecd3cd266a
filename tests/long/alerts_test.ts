// A real Prometheus evaluates docs/deploy/alerts.yaml against clusters with several shards. The unchanged rules must stay silent during
// maintenance. For faults, a second copy has shorter delays and lag thresholds, because the real ones take up to an hour.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { DirectoryStore } from "../../storage/objects/directory_store.ts";
import { newestMark, nextMark, putMark } from "../../storage/objects/writer_marks.ts";
import { makeAuthority, makeCertificate } from "../../roles/tools/onebox/certificates.ts";
import { makeStore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { reservePort } from "../support/ports.ts";
import { MAIN } from "../support/program.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const RULES = Deno.readTextFileSync(new URL("../../docs/deploy/alerts.yaml", import.meta.url));
const QUICK_RULES = RULES.replaceAll("alert: Pegasus", "alert: Quick")
  .replace(/for: \w+/g, "for: 2s").replace(/_lag_seconds\) > \d+ \* 60$/gm, "_lag_seconds) > 10");
const NIGHTLY = 'policy="nightly"';
const WAIT = { timeoutMs: 180_000 };
/** The rules for promises that can lapse without an error in any client. */
const PROMISES =
  "Partitions.*|ServerDead|Backup.*|ArchiveLags|RepositoryForeign|Dup.*|SubscriberAway";
const PATIENT = { lease: "8s", grace: "10s" };

async function run(program, args, env = {}) {
  const { code, stdout, stderr } = await new Deno.Command(program, { args, env }).output();
  return { code, output: fromUtf8(stdout) + fromUtf8(stderr) };
}

function runShell({ metas }, commands) {
  const args = ["run", "-A", MAIN, "shell", "--timeout", "120000", "--yes", "-e", commands];
  return run(Deno.execPath(), args, { PEGASUS_META: metas[0] });
}

async function shell(cluster, commands, expected = 0) {
  const { code, output } = await runShell(cluster, commands);
  assert.equal(code, expected, output);
  return output;
}

function startPrometheus(dir, cluster, more = {}) {
  const discover = () => {
    const targets = cluster.running().map((name) => cluster.httpOf(name));
    Deno.writeTextFileSync(`${dir}/targets.json`, JSON.stringify([{ targets }]));
  };
  discover();
  const files = [{ files: [`${dir}/targets.json`], refresh_interval: "2s" }];
  const config = {
    global: { scrape_interval: "2s", evaluation_interval: "2s" },
    rule_files: [`${dir}/shipped.yaml`, `${dir}/quick.yaml`],
    scrape_configs: [{ job_name: "west", file_sd_configs: files, ...more }],
  };
  Deno.writeTextFileSync(`${dir}/shipped.yaml`, RULES);
  Deno.writeTextFileSync(`${dir}/quick.yaml`, QUICK_RULES);
  Deno.writeTextFileSync(`${dir}/prometheus.yml`, JSON.stringify(config));
  const address = `127.0.0.1:${reservePort()}`;
  const args = [`--config.file=${dir}/prometheus.yml`, `--storage.tsdb.path=${dir}/prometheus`];
  const process = new Deno.Command("prometheus", {
    args: [...args, `--web.listen-address=${address}`],
    stderr: "null",
  }).spawn();
  const query = async (text) => {
    const response = await fetch(
      `http://${address}/api/v1/query?query=${encodeURIComponent(text)}`,
    );
    return (await response.json()).data.result;
  };
  const has = async (text) => (await query(text).catch(() => [])).length > 0;
  const firing = (name, labels = "") => `ALERTS{alertname="${name}",alertstate="firing",${labels}}`;
  return {
    query,
    discover,
    until: (text) => waitFor(text, () => has(text), WAIT),
    fires: (name, labels, wait = WAIT) =>
      waitFor(`${name} fires`, () => has(firing(name, labels)), wait),
    resolves: (name, labels) =>
      waitFor(`${name} resolves`, () => has(`absent(${firing(name, labels)})`), WAIT),
    async [Symbol.asyncDispose]() {
      process.kill("SIGTERM");
      await process.status;
    },
  };
}

async function maintain(west, prometheus) {
  await prometheus.until("max(pegasus_dup_lag_seconds) == 0");
  await prometheus.until("pegasus_feed_lag_seconds");
  await west.start("r4");
  await west.waitForNodes(4);
  prometheus.discover();
  await shell(west, "balance; partition_split start orders");
  await prometheus.until('pegasus_meta_partitions{table="orders",health="healthy"} == 8');
  await west.waitForTable("orders", 3);
  await prometheus.until("count(time() - timestamp(up == 1) < 3) == 5");
  const counters = await prometheus.query('{__name__=~"pegasus_.+_(total|count)"}[1h]');
  assert.ok(counters.length > 100);
  const fallen = counters.filter(({ values }) =>
    values.some(([, value], i) => i > 0 && Number(value) < Number(values[i - 1][1]))
  );
  assert.deepEqual(fallen.map(({ metric }) => metric), []);
  for (const name of ["r1", "r2", "r3", "r4", "m1"]) {
    await west.stop(name);
    await west.start(name);
    await west.waitForNodes(4);
    prometheus.discover();
    await west.waitForTable("orders", 3);
  }
  // The split leaves a gap in the archive, which the policy closes with a second backup.
  await waitFor("the gap is closed", async () => {
    const { code, output } = await runShell(west, "query_backup_policy -p nightly");
    return code === 0 && output.match(/ nightly +done /g).length > 1;
  }, WAIT);
  await prometheus.until("pegasus_backup_policy_healthy == 1");
  // A rule with a long delay has not had the time to fire, so its condition must have ended too.
  await prometheus.until(`absent(ALERTS{alertname=~"Pegasus(${PROMISES})"})`);
  const fired = await prometheus.query('ALERTS{alertname=~"Pegasus.*",alertstate="firing"}[1h]');
  assert.deepEqual(fired.map(({ metric }) => metric), []);
}

async function failArchive(west, prometheus, dir, write) {
  Deno.renameSync(`${dir}/objects`, `${dir}/away`);
  await write();
  const writtenAt = Date.now() / 1000;
  await prometheus.fires("QuickArchiveLags");
  await prometheus.fires("QuickBackupPolicyFailing", NIGHTLY);
  assert.match(await shell(west, "ls_backup_policy; cluster_info"), /false.*"nightly" is failing/s);
  await lagOutlastsRestart(west, prometheus, "pegasus_archive_lag_seconds", writtenAt);
  Deno.renameSync(`${dir}/away`, `${dir}/objects`);
  await prometheus.resolves("QuickArchiveLags");
  await prometheus.resolves("QuickBackupPolicyFailing", NIGHTLY);
}

async function corruptBackup(west, prometheus, dir) {
  const paths = readdirSync(`${dir}/objects`, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && /\/(tables|tails)\b/.test(entry.parentPath))
    .map(({ parentPath, name }) => `${parentPath}/${name}`);
  assert.ok(paths.length > 0);
  const flip = () => {
    for (const path of paths) {
      const bytes = Deno.readFileSync(path);
      bytes[bytes.length >> 1] ^= 1;
      Deno.writeFileSync(path, bytes);
    }
  };
  flip();
  // A policy verifies its newest backup again when its level changes.
  await shell(west, "modify_backup_policy -p nightly --verify bytes");
  await prometheus.fires("QuickBackupPolicyFailing", NIGHTLY);
  assert.match(await shell(west, "query_backup_policy -p nightly", 1), /CANNOT BE RESTORED/);
  flip();
  await shell(west, "modify_backup_policy -p nightly --verify rows");
  await prometheus.resolves("QuickBackupPolicyFailing", NIGHTLY);
}

/** Kills and starts all servers, and waits for a new sample of a lag that still counts from `writtenAt`, in Unix seconds. */
async function lagOutlastsRestart(west, prometheus, metric, writtenAt) {
  await west.killAll();
  const killedAt = Date.now() / 1000;
  await west.startAll();
  await west.waitForNodes(4);
  prometheus.discover();
  await prometheus.until(
    `${metric} > time() - ${writtenAt} - 5 and timestamp(${metric}) > ${killedAt}`,
  );
  await west.waitForTable("orders", 3);
}

async function loseRepository(west, prometheus, dir, write) {
  const store = new DirectoryStore(`${dir}/objects`, west.cluster);
  const newest = await newestMark(store);
  await putMark(store, nextMark(newest), [], newest);
  await prometheus.fires("QuickRepositoryForeign");
  // The replica servers stop archiving too.
  await waitFor("the archive stops", async () => {
    await write();
    return (await prometheus.query("pegasus_archive_lag_seconds > 10")).length > 0;
  }, WAIT);
  const restore = "restore_app orders -b here -n copy --time now --exact";
  assert.match(await shell(west, restore, 1), /could mix their rows/);
  await shell(west, "claim_backup_store -b here");
  assert.match(await shell(west, restore, 1), /could mix their rows/);
  await shell(west, `backup_app orders -b here; ${restore}`);
  await prometheus.resolves("QuickRepositoryForeign");
}

async function pauseFollower(west, prometheus, write) {
  await prometheus.until("max(pegasus_dup_lag_seconds) == 0");
  await prometheus.resolves("QuickDupLags");
  await shell(west, "pause_dup orders east");
  await write();
  const writtenAt = Date.now() / 1000;
  await prometheus.fires("QuickDupLags");
  await lagOutlastsRestart(west, prometheus, "pegasus_dup_lag_seconds", writtenAt);
  await shell(west, "start_dup orders east");
  await prometheus.until("max(pegasus_dup_lag_seconds) == 0");
}

async function abandonSubscriptions(orders, prometheus, write) {
  for (const from of ["rows", "now"]) {
    for await (const _ of orders.changes({ name: from, from })) break;
    await write();
    await prometheus.fires("QuickSubscriberAway", `name="${from}"`);
    await orders.changes({ name: from }).forget();
    await prometheus.resolves("QuickSubscriberAway", `name="${from}"`);
  }
}

/** Runs `story` while a subscription is consumed. */
async function whileSubscribed(orders, story) {
  const stop = new AbortController();
  const feed = orders.changes({ name: "live", signal: stop.signal });
  const consume = async () => {
    for await (const _ of feed);
  };
  await Promise.all([consume(), story().finally(() => stop.abort())]);
  await feed.forget();
}

async function loseServers(west, prometheus) {
  await west.kill("r1");
  await prometheus.fires("QuickServerDead");
  await prometheus.fires("QuickPartitionsDegraded");
  // With two servers left, a partition would get a new secondary at once.
  await Promise.all(["r2", "r3"].map((name) => west.kill(name)));
  await prometheus.fires("QuickPartitionsUnwritable");
  await west.kill("r4");
  await prometheus.fires("QuickPartitionsUnreadable");
}

async function runFaults(t, west, east, dir, spare) {
  await using client = openCluster({ meta: west.metas, timeoutMs: 60_000 });
  const orders = client.table("orders");
  const write = () =>
    Promise.all(Array.from({ length: 40 }, (_, i) => orders.set(`k${i}`, "s", "v")));
  await west.createTable("orders", 4, 3);
  await write();
  await shell(
    west,
    `add_cluster west 1 --self; add_cluster east 2 -m ${
      east.metas[0]
    }; add_dup orders east --wait; ` +
      "add_backup_policy -p nightly -b here -a orders --archive 7d",
  );
  await using prometheus = startPrometheus(dir, west);
  await prometheus.until('pegasus_backups_total{result="done"} > 0');
  await t.step(
    "balance, split and rolling restart",
    () => whileSubscribed(orders, () => maintain(west, prometheus)),
  );
  // The shortest interval is five minutes, so this policy becomes overdue during the next steps.
  await west.createTable("other", 1, 3);
  await shell(west, "add_backup_policy -p frequent -b spare -a other -i 300");
  Deno.renameSync(`${spare}/objects`, `${spare}/away`);
  await t.step("a corrupt backup", () => corruptBackup(west, prometheus, dir));
  await t.step("abandoned subscriptions", () => abandonSubscriptions(orders, prometheus, write));
  await t.step("an unreachable repository", () => failArchive(west, prometheus, dir, write));
  await t.step("another writer", () => loseRepository(west, prometheus, dir, write));
  await t.step("a paused follower", () => pauseFollower(west, prometheus, write));
  await t.step("overdue backups", async () => {
    await prometheus.fires("QuickBackupOld", 'policy="frequent"', { timeoutMs: 1_000_000 });
    await prometheus.fires("QuickBackupPolicyFailing", 'policy="frequent"');
  });
  await t.step("dead servers", () => loseServers(west, prometheus));
}

Deno.test(
  "Alerts are silent during maintenance, and fire for faults",
  needs("prometheus"),
  async (t) => {
    const [{ dir, settings }, { dir: spare }] = [makeStore(), makeStore()];
    Deno.writeTextFileSync(`${dir}/stores.toml`, `[spare]\nurl = "file://${spare}/objects"\n`, {
      append: true,
    });
    const options = {
      replicas: 4,
      later: 1,
      settings: {
        ...settings,
        ...PATIENT,
        shards: 2,
        "archive-interval": "1s",
        "garbage-delay": "1s",
        "absent-close": "1s",
        "replica-assign-delay": "5m",
      },
    };
    await withCluster(
      options,
      (west) => withCluster({ settings: PATIENT }, (east) => runFaults(t, west, east, dir, spare)),
    );
    for (const one of [dir, spare]) Deno.removeSync(one, { recursive: true });
  },
);

Deno.test(
  "An expiring certificate in the chain of tls-cert fires its alert",
  needs("prometheus"),
  async () => {
    const dir = Deno.makeTempDirSync({ prefix: "alerts-" });
    const authority = await makeAuthority(dir);
    const { cert, key } = await makeCertificate(dir, "pegasus-server", true);
    // The same CA, with five days left.
    const renewal = ["x509", "-in", authority, "-signkey", `${dir}/ca.key`, "-days", "5"];
    const { output } = await run("openssl", renewal);
    Deno.writeTextFileSync(cert, output.slice(output.indexOf("-----BEGIN")), { append: true });
    const settings = { ...PATIENT, "tls-cert": cert, "tls-key": key, "tls-ca": authority };
    const ca = Deno.readTextFileSync(authority);
    const dial = clientDialSecurity(undefined, { ca, cert: "", key: "" });
    await withCluster({ replicas: 1, settings, dial }, async (cluster) => {
      const tls = { scheme: "https", tls_config: { ca_file: authority } };
      await using prometheus = startPrometheus(dir, cluster, tls);
      await prometheus.fires("PegasusCertificateEnds");
    });
    Deno.removeSync(dir, { recursive: true });
  },
);
