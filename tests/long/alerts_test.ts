// A real Prometheus evaluates docs/deploy/alerts.yaml against clusters with several shards. The unchanged rules must stay silent during
// maintenance. For faults, a second copy has shorter delays and lag thresholds, because the real ones take up to an hour.

import assert from "node:assert/strict";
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
const WAIT = { timeoutMs: 180_000 };
const PATIENT = { lease: "8s", grace: "10s" };

async function run(program, args, env = {}) {
  const { code, stdout, stderr } = await new Deno.Command(program, { args, env }).output();
  return { code, output: fromUtf8(stdout) + fromUtf8(stderr) };
}

async function shell({ metas }, commands, expected = 0) {
  const args = ["run", "-A", MAIN, "shell", "--timeout", "120000", "--yes", "-e", commands];
  const { code, output } = await run(Deno.execPath(), args, { PEGASUS_META: metas[0] });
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
  const firing = (name) => `ALERTS{alertname="${name}",alertstate="firing"}`;
  return {
    query,
    discover,
    until: (text) => waitFor(text, () => has(text), WAIT),
    fires: (name) => waitFor(`${name} fires`, () => has(firing(name)), WAIT),
    resolves: (name) => waitFor(`${name} resolves`, () => has(`absent(${firing(name)})`), WAIT),
    async [Symbol.asyncDispose]() {
      process.kill("SIGTERM");
      await process.status;
    },
  };
}

async function maintain(west, prometheus) {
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
  await prometheus.until("pegasus_backup_policy_healthy == 1");
  const fired = await prometheus.query('ALERTS{alertname=~"Pegasus.*",alertstate="firing"}[1h]');
  assert.deepEqual(fired.map(({ metric }) => metric), []);
}

async function failArchive(west, prometheus, dir, write) {
  Deno.renameSync(`${dir}/objects`, `${dir}/away`);
  await write();
  await prometheus.fires("QuickArchiveLags");
  await prometheus.fires("QuickBackupPolicyFailing");
  assert.match(await shell(west, "ls_backup_policy; cluster_info"), /false.*"nightly" is failing/s);
  Deno.renameSync(`${dir}/away`, `${dir}/objects`);
  await prometheus.resolves("QuickArchiveLags");
  await prometheus.resolves("QuickBackupPolicyFailing");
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
  const restore = "restore_app orders -n copy --time now --exact";
  assert.match(await shell(west, restore, 1), /A copy of this cluster wrote/);
  await shell(west, "claim_backup_store -b here");
  assert.match(await shell(west, restore, 1), /A copy of this cluster wrote/);
  await shell(west, `backup_app orders; ${restore}`);
  await prometheus.resolves("QuickRepositoryForeign");
}

async function loseFollower(west, east, prometheus, write) {
  await shell(west, `add_cluster west 1 --self; add_cluster east 2 -m ${east.metas[0]}`);
  await shell(west, "add_dup orders east --wait");
  await prometheus.until("max(pegasus_dup_lag_seconds) == 0");
  await shell(west, "pause_dup orders east");
  await write();
  const writtenAt = Date.now() / 1000;
  await prometheus.fires("QuickDupLags");
  await west.killAll();
  await west.startAll();
  await west.waitForNodes(4);
  prometheus.discover();
  const restartedAt = Date.now() / 1000;
  await prometheus.until(
    `pegasus_dup_lag_seconds > time() - ${writtenAt} - 5 and timestamp(pegasus_dup_lag_seconds) > ${restartedAt}`,
  );
  await west.waitForTable("orders", 3);
  await shell(west, "start_dup orders east");
  await prometheus.until("max(pegasus_dup_lag_seconds) == 0");
}

Deno.test(
  "Alerts are silent during maintenance, and fire for faults",
  needs("prometheus"),
  async (t) => {
    const { dir, settings } = makeStore();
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
    await withCluster(options, async (west) => {
      await using client = openCluster({ meta: west.metas, timeoutMs: 60_000 });
      const orders = client.table("orders");
      const write = () =>
        Promise.all(Array.from({ length: 40 }, (_, i) => orders.set(`k${i}`, "s", "v")));
      await west.createTable("orders", 4, 3);
      await write();
      await shell(west, "add_backup_policy -p nightly -a orders --archive 7d");
      await using prometheus = startPrometheus(dir, west);
      await prometheus.until('pegasus_backups_total{result="done"} > 0');
      await t.step("balance, split and rolling restart", () => maintain(west, prometheus));
      await t.step("a subscription that stops in its initial scan", async () => {
        for await (const _ of orders.changes({ name: "index", from: "rows" })) break;
        await prometheus.fires("QuickSubscriberAway");
        await orders.changes({ name: "index" }).forget();
        await prometheus.resolves("QuickSubscriberAway");
      });
      await t.step("an unreachable repository", () => failArchive(west, prometheus, dir, write));
      await t.step("another writer", () => loseRepository(west, prometheus, dir, write));
      await t.step(
        "a paused follower",
        () =>
          withCluster(
            { settings: PATIENT },
            (east) => loseFollower(west, east, prometheus, write),
          ),
      );
      await t.step("dead servers", async () => {
        await Promise.all(["r1", "r2"].map((name) => west.kill(name)));
        await prometheus.fires("QuickServerDead");
        await prometheus.until('ALERTS{alertname=~"QuickPartitions.*",alertstate="firing"}');
      });
    });
    Deno.removeSync(dir, { recursive: true });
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
