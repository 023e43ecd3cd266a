// What the alarms say to numbers that a cluster tells, judged by Prometheus' own promtool.

import assert from "node:assert/strict";
import { needs } from "../support/requirements.ts";

const RULES = new URL("../../docs/deploy/alerts.yaml", import.meta.url).pathname;

/** Values of a series every 15 s, as promtool writes them: "0x8 1x8" is nine times 0, then nine times 1. */
type Series = Readonly<Record<string, string>>;

const LEADER: Series = { 'pegasus_meta_role{role="leading"}': "1x100" };

/** Fails unless, after each time of `expected`, that alarm fires and no other; "" = none does. */
async function fires(input: Series, expected: Readonly<Record<string, string>>): Promise<void> {
  const story = {
    interval: "15s",
    input_series: Object.entries({ ...LEADER, ...input }).map(([series, values]) => ({
      series,
      values,
    })),
    promql_expr_test: Object.entries(expected).map(([at, name]) => ({
      expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
      eval_time: at,
      exp_samples: name === "" ? [] : [{ labels: `{alertname="${name}"}`, value: 1 }],
    })),
  };
  const dir = Deno.makeTempDirSync({ prefix: "alert-rules-" });
  try {
    // JSON is YAML. Rules are looked at between the moments that numbers are read, as they are in life.
    const file = { rule_files: [RULES], evaluation_interval: "20s", tests: [story] };
    Deno.writeTextFileSync(`${dir}/test.yaml`, JSON.stringify(file));
    const { success, stdout, stderr } = await new Deno.Command("promtool", {
      args: ["test", "rules", `${dir}/test.yaml`],
    }).output();
    const said = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
    assert.ok(success, said);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

Deno.test(
  "a cluster in which no server may serve pages, one server without a lease does not",
  needs("prometheus"),
  async () => {
    const [a, b] = [
      'pegasus_lease_remaining_seconds{instance="a"}',
      'pegasus_lease_remaining_seconds{instance="b"}',
    ];
    // Meta leads and tells of no partitions: its store is lost.
    await fires({ [a]: "4 0x20", [b]: "4 0x20" }, { "20s": "", "1m": "PegasusNobodyServes" });
    await fires({ [a]: "4 0x20", [b]: "4x20" }, { "1m": "" });
  },
);

Deno.test(
  "a meta outage pages once, and not as a lost contact of every server",
  needs("prometheus"),
  async () => {
    const contact = { 'pegasus_meta_contact{instance="a",state="connected"}': "0x20" };
    const outage = 'pegasus_meta_outage{instance="a"}';
    await fires({ ...contact, [outage]: "1x20" }, { "45s": "", "2m": "PegasusMetaOutage" });
    await fires({ ...contact, [outage]: "0x20" }, { "2m": "PegasusNoContact" });
  },
);

Deno.test(
  "a server that stood still once raises an alarm, a restart that takes long does not",
  needs("prometheus"),
  async () => {
    const [all, prompt, started] = [
      'pegasus_event_loop_delay_seconds_count{instance="a"}',
      'pegasus_event_loop_delay_seconds_bucket{instance="a",le="1"}',
      'process_start_time_seconds{instance="a"}',
    ];
    // Ten turns a second; at 10 min one that came 1.5 s late.
    await fires(
      { [all]: "0+150x39 5901+150x40", [prompt]: "0+150x39 5900+150x40", [started]: "0x80" },
      { "9m": "", "11m": "PegasusStandsStill", "16m": "" },
    );
    await fires(
      { [all]: "0+150x39 51+150x40", [prompt]: "0+150x39 50+150x40", [started]: "0x39 595x40" },
      { "10m": "", "11m": "", "16m": "", "16m20s": "" },
    );
  },
);

Deno.test(
  "three servers may die in a quarter of an hour, not four",
  needs("prometheus"),
  async () => {
    const deaths = 'pegasus_meta_events_total{event="nodeDead"}';
    await fires({ [deaths]: "0x19 1x9 2x9 3x99" }, { "15m20s": "", "18m20s": "" });
    await fires({ [deaths]: "0x19 1x9 2x9 3x9 4x99" }, {
      "12m20s": "",
      "15m20s": "PegasusServerFlaps",
    });
  },
);

Deno.test(
  "a degraded server raises an alert unless an operator excluded it",
  needs("prometheus"),
  async () => {
    const series = (state, cause) =>
      `pegasus_meta_degraded_nodes{node="a:1",state="${state}",cause="${cause}"}`;
    await fires({ [series("excluded", "disk")]: "1x40" }, { "1m": "PegasusServerExcluded" });
    await fires({ [series("excluded", "operator")]: "1x40" }, { "6m": "" });
    await fires({ [series("suspected", "cpu")]: "1x40" }, {
      "4m": "",
      "6m": "PegasusServerSuspected",
    });
  },
);

Deno.test("a wrong clock and a step of all clocks raise alerts", needs("prometheus"), async () => {
  const offset = 'pegasus_clock_offset_seconds{instance="a"}';
  await fires({ [offset]: "-3x20" }, { "40s": "", "2m": "PegasusClockOffset" });
  await fires({ [offset]: "0.2x20" }, { "2m": "" });
  await fires({ pegasus_clock_deletion_lag_seconds: "0x4 86400x20" }, {
    "1m": "",
    "2m": "PegasusClusterTimeStepped",
  });
});

Deno.test("a certificate raises an alarm 30 days before it ends", needs("prometheus"), async () => {
  const end = 'pegasus_certificate_expiration_timestamp_seconds{setting="tls-cert"}';
  const days30 = 30 * 24 * 60 * 60;
  await fires({ [end]: `${days30 + 600}x80` }, { "9m": "", "11m": "PegasusCertificateEnds" });
});

Deno.test(
  "a list of revoked certificates raises an alarm when it is old, and none where there is none",
  needs("prometheus"),
  async () => {
    const due = "pegasus_revocation_list_next_update_timestamp_seconds";
    await fires({ [due]: "600x80" }, { "9m": "", "21m": "PegasusRevocationListOld" });
    await fires({ [due]: "0x80" }, { "21m": "" });
  },
);

Deno.test(
  "a disk of ZooKeeper raises an alarm while there is room to act",
  needs("prometheus"),
  async () => {
    const disk = '{instance="zk1",mountpoint="/var/lib/zookeeper"}';
    await fires({
      [`node_filesystem_size_bytes${disk}`]: "100x120",
      [`node_filesystem_avail_bytes${disk}`]: "11x40 9x80",
    }, { "10m": "", "21m": "PegasusStoreDiskNearlyFull" });
  },
);

Deno.test(
  "a policy whose backups stay away raises an alarm, one that is late does not",
  needs("prometheus"),
  async () => {
    const [age, interval] = [
      'pegasus_backup_age_seconds{policy="nightly"}',
      'pegasus_backup_interval_seconds{policy="nightly"}',
    ];
    await fires({ [age]: "170000+15x100", [interval]: "86400x100" }, { "10m": "" });
    await fires({ [age]: "260000+15x100", [interval]: "86400x100" }, { "10m": "PegasusBackupOld" });
  },
);

Deno.test(
  "two clusters that take writes of one table page, one that hands over does not",
  needs("prometheus"),
  async () => {
    const [west, east] = ["west", "east"].map((one) =>
      `pegasus_dup_master{table="t",instance="${one}"}`
    );
    await fires({ [west!]: "1x4 0x16", [east!]: "0x4 1x16" }, { "4m": "" });
    await fires({ [west!]: "1x20", [east!]: "0x4 1x16" }, { "1m": "", "4m": "PegasusTwoMasters" });
    const unrelated = ["1.2.3", "1.2.4"].map((
      origin,
    ) => [`pegasus_dup_master{table="t",origin="${origin}"}`, "1x20"]);
    await fires(Object.fromEntries(unrelated), { "4m": "" });
  },
);

Deno.test(
  "rows that two clusters write all the time raise an alarm, a batch that is sent again does not",
  needs("prometheus"),
  async () => {
    const lost = 'pegasus_dup_merged_total{instance="a",winner="local"}';
    await fires({ [lost]: "0x10 50000x130" }, { "5m": "", "12m": "", "20m": "" });
    await fires({ [lost]: "0+30x120" }, { "14m": "", "24m": "PegasusDupConflicts" });
  },
);

Deno.test("a holder of more log than is free raises an alert", needs("prometheus"), async () => {
  await fires({
    'pegasus_log_held_bytes{table="t",holder="feed/index"}': "0+10x100",
    'pegasus_disk_free_bytes{disk="data1"}': "400-2x100",
  }, { "12m": "", "25m": "PegasusLogFillsDisk" });
});

Deno.test(
  "a subscription whose follower stays away raises an alarm after an hour",
  needs("prometheus"),
  async () => {
    const lag = 'pegasus_feed_lag_seconds{table="t",name="index"}';
    await fires({ [lag]: "3000+15x100" }, { "9m": "", "16m": "PegasusSubscriberAway" });
  },
);

Deno.test(
  "a line to another cluster that is cut raises an alarm, a short trouble does not",
  needs("prometheus"),
  async () => {
    const lag = (instance: string) =>
      `pegasus_dup_lag_seconds{table="t",cluster="east",instance="${instance}"}`;
    // Cut at 1 min: nothing arrives any more, and the oldest write gets older.
    await fires({ [lag("a")]: "0x4 0+15x36 0x40" }, {
      "2m": "",
      "5m": "PegasusDupLags",
      "10m": "PegasusDupLags",
      "11m": "",
    });
    // Its server dies meanwhile, and another one leads.
    await fires({ [lag("a")]: "0x4 0+15x12 _x60", [lag("b")]: "_x18 200+15x60" }, {
      "10m": "PegasusDupLags",
    });
    await fires({ [lag("a")]: "0x4 0+15x4 0x40" }, { "3m": "", "5m": "" });
  },
);

Deno.test(
  "log that fills for another cluster pages, and one that refuses rows raises an alarm",
  needs("prometheus"),
  async () => {
    const labels = 'table="t",cluster="east"';
    const kept = `pegasus_dup_log_kept_ratio{${labels}}`;
    await fires({ [kept]: "0.4x8 0.6x20" }, { "1m": "", "4m": "PegasusDupLogFills" });
    const refused = `pegasus_dup_state{${labels},state="refused"}`;
    await fires({ [refused]: "0x4 2x30" }, { "2m": "", "5m": "PegasusDupRefused" });
    const diverged = 'pegasus_dup_diverged{table="t"}';
    await fires({ [diverged]: "0x8 1x20" }, { "1m": "", "4m": "PegasusDupDiverged" });
  },
);

Deno.test(
  "a healthy cluster does not hide a dead one in another job",
  needs("prometheus"),
  async () => {
    const lease = (job: string) => `pegasus_lease_remaining_seconds{job="${job}"}`;
    const leading = (job: string) => `pegasus_meta_role{job="${job}",role="leading"}`;
    const east = { [lease("east")]: "4x40", [leading("east")]: "1x40" };
    await fires({ ...east, [lease("west")]: "4 stale" }, { "7m": "PegasusNobodyServes" });
    await fires({ ...east, [leading("west")]: "1 stale" }, { "7m": "PegasusNoMetaLeader" });
  },
);

Deno.test(
  "a dead standby meta server raises an alert, a restart does not",
  needs("prometheus"),
  async () => {
    const dead = 'pegasus_meta_servers{state="dead"}';
    await fires({ [dead]: "0 1 1 0x10 2x20" }, { "1m": "", "5m": "PegasusMetaServerDead" });
  },
);

Deno.test("a target that is down raises an alert", needs("prometheus"), async () => {
  await fires({ 'up{component="redis"}': "1x3 0x30" }, { "1m": "", "7m": "PegasusTargetDown" });
});

Deno.test(
  "memory near the limit and requests shed for lack of memory raise alerts",
  needs("prometheus"),
  async () => {
    await fires({
      'process_resident_memory_bytes{instance="a"}': "80x20 97x60",
      'pegasus_memory_limit_bytes{instance="a"}': "100x81",
    }, { "14m": "", "17m": "PegasusMemoryHigh" });
    const shed = (reason: string) => ({
      [`pegasus_shed_requests_total{instance="a",reason="${reason}"}`]: "0+150x60",
    });
    await fires(shed("response_memory"), { "10m": "PegasusShedsForMemory" });
    await fires(shed("deadline"), { "10m": "" });
  },
);

Deno.test(
  "reclamation that stays behind raises an alert, a burst does not",
  needs("prometheus"),
  async () => {
    const lag = 'pegasus_reclaim_lag_seconds{instance="a",table="t"}';
    await fires({ [lag]: "0+15x100" }, { "15m": "", "22m": "PegasusReclamationBehind" });
    await fires({ [lag]: "0+15x50 0x50" }, { "12m": "", "22m": "" });
  },
);

Deno.test(
  "sustained write stalls raise an alert, a burst does not",
  needs("prometheus"),
  async () => {
    const stalls = 'pegasus_engine_write_stall_seconds_total{instance="a",table="t"}';
    await fires({ [stalls]: "0+5x60" }, { "5m": "", "8m": "PegasusWriteStalls" });
    await fires({ [stalls]: "0+15x8 120x52" }, { "5m": "", "8m": "" });
    await fires({ [stalls]: "0+2x60" }, { "8m": "" });
  },
);

Deno.test(
  "a task that keeps failing raises an alert, a single failure does not",
  needs("prometheus"),
  async () => {
    const errors = (values: string) => ({
      'pegasus_background_errors_total{instance="a",task="sweep"}': values,
    });
    await fires(errors("1+1x80"), { "15m": "PegasusTaskFails" });
    await fires(errors("1x4 2x80"), { "12m": "", "15m": "" });
  },
);

Deno.test("one refused Redis script raises an alert", needs("prometheus"), async () => {
  await fires({ 'pegasus_redis_over_limit_total{instance="a"}': "0x8 1x80" }, {
    "1m": "",
    "3m": "PegasusRedisOverLimit",
    "15m": "",
  });
});
