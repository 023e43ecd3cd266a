// Which servers the meta leader excludes for their health reports, what happens to their partitions, and when they return.

import assert from "node:assert/strict";
import { membersOf } from "../../../../src/meta/state/config_change.ts";
import { Err, World } from "../world.ts";

const PARTITIONS = 8;
const WELL = { lagMs: 1, worstLagMs: 1, syncMs: 2, cpuPercent: 10, minMembers: 0 };

/** A cluster whose servers report what `own` and `link` say. */
class Cluster extends World {
  own = {};
  link = (_from, _to) => 0;

  constructor(servers, settings = {}, replicas = 3, labelsOf = () => new Map()) {
    super(0, settings);
    for (let i = 1; i <= servers; i++) this.add(`n${i}:1`, labelsOf(i));
    this.run(1000);
    this.id = this.table("t", PARTITIONS, replicas);
    this.run(5000);
  }

  add(name, labels = new Map()) {
    this.addNode(name, labels);
    this.node(name).health = (peers) => ({
      ...WELL,
      ...this.own["*"],
      ...this.own[name],
      links: peers.map((node) => {
        const delayMs = this.link(name, node);
        return { node, delayMs, worstMs: delayMs, isDown: delayMs >= 1000 };
      }),
    });
  }

  get configs() {
    return Array.from({ length: PARTITIONS }, (_, i) => this.stored(this.id, i));
  }

  get excluded() {
    return this.ok("listNodes", {}).nodes
      .filter(({ degradation }) => degradation?.state === "excluded").map(({ node }) => node);
  }

  info(name) {
    return this.ok("listNodes", {}).nodes.find(({ node }) => node === name);
  }

  count(event) {
    return this.notes.filter((note) => note.event === event).length;
  }

  /** Lets time pass, and checks the size of every partition at each tick. */
  runWith(membersMin, ms) {
    for (let passed = 0; passed < ms; passed += 100) {
      this.run(100);
      for (const config of this.configs) assert.ok(membersOf(config).length >= membersMin);
    }
  }

  secondsUntil(isDone) {
    let seconds = 0;
    for (; !isDone(); this.run(1000)) assert.ok(++seconds < 1000);
    return seconds;
  }
}

const between = (a, b) => (from, to) => [a, b].includes(from) && [a, b].includes(to) ? 1000 : 0;

Deno.test("a slow server is suspected, excluded, and readmitted with its share", () => {
  const w = new Cluster(3);
  w.own["n1:1"] = { syncMs: 50 };
  w.run(5000);
  assert.deepEqual([w.info("n1:1").degradation.state, w.excluded], ["suspected", []]);
  w.runWith(2, 5000);
  const { degradation, replicas } = w.info("n1:1");
  assert.deepEqual([degradation.state, degradation.cause, replicas], ["excluded", "disk", 0]);
  assert.match(degradation.evidence, /50 ms, against 2 ms/);
  w.runWith(2, 120_000);
  assert.deepEqual([w.excluded, w.info("n1:1").replicas], [["n1:1"], 0]);
  w.own = {};
  w.run(50_000);
  assert.deepEqual([w.excluded, w.info("n1:1").replicas], [[], PARTITIONS]);
  assert.ok(w.info("n1:1").primaries >= 2);
});

for (const [faultMs, isAsked] of [[0, false], [0, true], [60_000, false]]) {
  const copies = faultMs > 0 || isAsked;
  const title = `after an exclusion with ${faultMs} ms of fault${isAsked ? " and a balance" : ""}`;
  Deno.test(`${title}, an empty server gets ${copies ? "its share" : "no copy"}`, () => {
    const w = new Cluster(4, { replicaAssignDelayMs: "auto" });
    w.add("n5:1");
    w.run(40_000);
    w.own["n1:1"] = { lagMs: 200 };
    w.secondsUntil(() => w.excluded.length === 1);
    w.run(faultMs);
    w.own = {};
    w.secondsUntil(() => w.excluded.length === 0);
    if (isAsked) w.ok("balance", { action: "start" });
    w.run(60_000);
    assert.equal(w.info("n5:1").replicas > 0, copies);
    assert.ok(w.info("n1:1").primaries >= 1 && w.info("n1:1").replicas >= 4);
    assert.equal(w.ok("balance", { action: "status" }).running, false);
  });
}

Deno.test("the recovery period doubles with each relapse", () => {
  const w = new Cluster(3);
  const periods = [0, 1, 2].map(() => {
    w.own["n1:1"] = { lagMs: 200 };
    w.secondsUntil(() => w.excluded.length === 1);
    w.own = {};
    return w.secondsUntil(() => w.excluded.length === 0);
  });
  assert.deepEqual(periods.map((seconds) => seconds - periods[0]), [0, 30, 90]);
});

for (const lagRounds of [2, 5, 10]) {
  const isDegraded = lagRounds === 10;
  const outcome = isDegraded ? "stays excluded" : "returns without a copy";
  Deno.test(`after a brief disk stall, a server that lags in ${lagRounds} of 10 rounds ${outcome}`, () => {
    const w = new Cluster(4, { replicaAssignDelayMs: "auto" });
    const replicasOfOthers = () => [2, 3, 4].map((i) => w.info(`n${i}:1`).replicas);
    const before = replicasOfOthers();
    w.own["n1:1"] = { hungDisk: "a sync hangs on its disk data2" };
    w.run(5000);
    assert.deepEqual(w.excluded, ["n1:1"]);
    for (let round = 0; round < 60; round++) {
      w.own["n1:1"] = round % 10 < lagRounds ? { lagMs: 50 } : {};
      w.run(1000);
      if (!isDegraded) assert.deepEqual(replicasOfOthers(), before);
    }
    assert.deepEqual(w.excluded, isDegraded ? ["n1:1"] : []);
  });
}

const LOOKALIKES = {
  "overload of all servers": { "*": { lagMs: 100, cpuPercent: 95 }, "n1:1": { lagMs: 900 } },
  "uniformly slow disks": { "*": { syncMs: 200 }, "n1:1": { syncMs: 500 } },
  "two slow disks of three": { "n1:1": { syncMs: 400 }, "n2:1": { syncMs: 400 } },
  "a hot partition": { "n1:1": { lagMs: 300, syncMs: 600, cpuPercent: 40 } },
  "a compaction": { "n1:1": { syncMs: 150, cpuPercent: 50 } },
  "delays below the floor": { "*": { syncMs: 0, lagMs: 0 }, "n1:1": { syncMs: 19 } },
};
for (const [name, own] of Object.entries(LOOKALIKES)) {
  Deno.test(`no server is excluded for ${name}`, () => {
    const w = new Cluster(3);
    w.own = own;
    w.run(60_000);
    assert.equal(w.count("nodeExcluded"), 0);
  });
}

for (const signal of ["lagMs", "syncMs"]) {
  Deno.test(`empty servers that join an overloaded cluster do not get the others excluded for ${signal}`, () => {
    const w = new Cluster(3);
    for (const i of [1, 2, 3]) w.own[`n${i}:1`] = { [signal]: 100 };
    for (const i of [4, 5, 6]) w.add(`n${i}:1`);
    w.run(60_000);
    assert.equal(w.count("nodeExcluded"), 0);
    w.own["n2:1"] = { [signal]: 1000 };
    w.run(10_000);
    assert.deepEqual(w.excluded, ["n2:1"]);
  });
}

Deno.test("a bulk load raises the floor for disks, but does not hide a very slow one", () => {
  const w = new Cluster(3);
  w.core.tellLoading(new Set([w.id]));
  w.own["n1:1"] = { syncMs: 150 };
  w.run(30_000);
  assert.deepEqual(w.excluded, []);
  w.own["n1:1"] = { syncMs: 400 };
  w.run(10_000);
  assert.deepEqual(w.excluded, ["n1:1"]);
});

Deno.test("short episodes, delays in one direction and a uniformly bad network exclude no server", () => {
  const w = new Cluster(4);
  for (let i = 0; i < 5; i++) {
    w.own["n1:1"] = { syncMs: 3000 };
    w.run(4000);
    w.own = {};
    w.run(7000);
  }
  for (const link of [(_from, to) => to === "n1:1" ? 300 : 0, () => 300]) {
    w.link = link;
    w.run(30_000);
    w.link = () => 0;
    w.run(10_000);
  }
  assert.equal(w.count("nodeExcluded"), 0);
});

Deno.test("of two servers that cannot reach each other, one is excluded and stays so", () => {
  const w = new Cluster(3);
  w.link = between("n1:1", "n2:1");
  w.run(7000);
  const [first] = w.excluded;
  const other = first === "n1:1" ? "n2:1" : "n1:1";
  assert.notEqual(first, "n3:1");
  // Occasional delays on the other server's remaining link do not move the blame.
  w.link = (from, to) =>
    between("n1:1", "n2:1")(from, to) ||
    (w.mono % 5000 === 0 ? between(other, "n3:1")(from, to) : 0);
  w.run(120_000);
  assert.deepEqual([w.excluded, w.count("nodeExcluded")], [[first], 1]);
});

Deno.test("the server with the most bad links is excluded", () => {
  const w = new Cluster(5);
  w.link = (from, to) => between("n4:1", "n1:1")(from, to) + between("n4:1", "n2:1")(from, to);
  w.run(60_000);
  assert.deepEqual([w.excluded, w.count("nodeExcluded")], [["n4:1"], 1]);
});

Deno.test("servers that are not neighbors probe each other after one removes the other", () => {
  const w = new Cluster(12);
  const pairs = w.configs.flatMap((config) => config.secondaries.map((node) => ({ config, node })));
  const { config, node } = pairs.find((one) =>
    !w.node(one.node).probed.includes(one.config.primary)
  );
  w.link = between(config.primary, node);
  w.run(20_000);
  assert.deepEqual(w.excluded, []);
  w.ok("updateConfig", w.request(config, "DOWNGRADE_TO_INACTIVE", node, config.primary, 0, [node]));
  w.run(10_000);
  assert.ok([config.primary, node].includes(w.excluded[0]));
});

Deno.test("only one server is excluded at a time, and a recovering one yields to a degraded one", () => {
  const w = new Cluster(5);
  w.own["n1:1"] = { syncMs: 400 };
  w.run(10_000);
  w.own["n2:1"] = { syncMs: 400 };
  w.runWith(2, 60_000);
  assert.deepEqual(w.excluded, ["n1:1"]);
  assert.match(w.info("n2:1").degradation.action, /n1:1 is already excluded/);
  delete w.own["n1:1"];
  w.runWith(2, 12_000);
  assert.deepEqual(w.excluded, ["n2:1"]);
});

Deno.test("an excluded server rejoins partitions that would otherwise refuse writes", () => {
  const w = new Cluster(3);
  w.own["n1:1"] = { syncMs: 400 };
  w.run(10_000);
  assert.equal(w.info("n1:1").replicas, 0);
  w.node("n2:1").up = false;
  w.run(9000);
  assert.deepEqual(w.excluded, ["n1:1"]);
  for (const { primary, secondaries } of w.configs) {
    assert.deepEqual([primary, secondaries], ["n3:1", ["n1:1"]]);
  }
});

for (
  const [name, settings, replicas, minMembers] of [
    ["degraded-servers = replace", { degradedServers: "replace" }, 3, 0],
    ["min-replica-count = 3", {}, 3, 3],
    ["two replicas", {}, 2, 0],
    ["one replica", {}, 1, 0],
  ]
) {
  for (const servers of [3, 4]) {
    Deno.test(`with ${name} and ${servers} servers, an exclusion loses no copy`, () => {
      const w = new Cluster(servers, settings, replicas);
      w.own = { "*": { minMembers }, "n1:1": { syncMs: 400 } };
      w.runWith(replicas, 20_000);
      const { primaries, replicas: held } = w.info("n1:1");
      assert.deepEqual([primaries, held], [0, servers > replicas ? 0 : PARTITIONS]);
    });
  }
}

Deno.test("the replicas of an excluded server are not rebuilt on a host that has a member", () => {
  const w = new Cluster(4, {}, 3, (i) => new Map([["host", `h${Math.min(i, 3)}`]]));
  w.own["n1:1"] = { syncMs: 400 };
  w.runWith(2, 90_000);
  for (const config of w.configs) {
    assert.deepEqual(membersOf(config).filter((node) => node < "n3"), ["n2:1"]);
    assert.equal(membersOf(config).length, 2);
  }
});

Deno.test("an unreachable server that does not hand over its primaries loses its lease", () => {
  const w = new Cluster(3);
  w.node("n1:1").obeys = false;
  w.link = (from, to) => [from, to].includes("n1:1") ? 1000 : 0;
  w.secondsUntil(() => w.count("nodeFenced") === 1);
  assert.equal(w.beacon(w.node("n1:1")).response.allowed, false);
  w.run(4000);
  assert.ok(w.info("n1:1").primaries > 0, "its lease may still hold");
  w.run(10_000);
  const { alive, replicas } = w.info("n1:1");
  assert.deepEqual([alive, replicas, w.count("nodeFenced")], [true, 0, 1]);
});

Deno.test("primaries are told to let an excluded server trail, for as long as it has space", () => {
  const w = new Cluster(3);
  const config = w.configs.find(({ primary }) => primary === "n2:1");
  w.node("n1:1").obeys = false;
  w.ok("updateConfig", w.request(config, "DOWNGRADE_TO_INACTIVE", "n1:1", "n2:1"));
  const last = () =>
    w.proposals.findLast(({ message }) => message.config.partition === config.partition);
  assert.equal(last().message.change, "ADD_SECONDARY");
  w.own["n1:1"] = { syncMs: 400 };
  w.run(25_000);
  const { to, message: { change, node, trails } } = last();
  assert.deepEqual([to, change, node, trails], ["n2:1", "DOWNGRADE_TO_INACTIVE", "n1:1", true]);
  w.own["n1:1"].space = "full";
  w.run(15_000);
  const dismissal = last();
  assert.equal(dismissal.message.trails, false);
  w.run(10_000);
  assert.equal(last(), dismissal);
});

Deno.test("an excluded server copies no replica while a restarting server is expected back", () => {
  const w = new Cluster(4, { replicaAssignDelayMs: "auto" });
  const others = w.configs.filter((config) => !membersOf(config).includes("n1:1"))
    .map(({ partition }) => partition);
  const trailed = () =>
    new Set(
      w.proposals.filter(({ message }) => message.trails && message.node === "n1:1")
        .map(({ message }) => message.config.partition),
    ).intersection(new Set(others));
  assert.ok(others.length > 0);
  w.node("n2:1").up = false;
  w.own["n1:1"] = { syncMs: 400 };
  w.run(25_000);
  assert.deepEqual([w.excluded, w.info("n2:1").alive, trailed().size], [["n1:1"], false, 0]);
  w.run(30_000);
  assert.equal(trailed().size, others.length);
});

for (const [what, delayMs, least, most] of [["a delayed", 200, 30, 45], ["a cut", 1000, 0, 15]]) {
  Deno.test(`after a restart, ${what} link leads to an exclusion within ${least} to ${most} s`, () => {
    const w = new Cluster(3);
    w.node("n1:1").incarnation++;
    w.link = (from, to) => between("n1:1", "n2:1")(from, to) && delayMs;
    const seconds = w.secondsUntil(() => w.excluded.length === 1);
    assert.ok(seconds >= least && seconds <= most, `${seconds} s`);
  });
}

for (const [uptimeMs, least, most] of [[0, 30, 45], [3_600_000, 0, 15]]) {
  Deno.test(`a new leader excludes a server of age ${uptimeMs} ms for a delayed link after ${least} to ${most} s`, () => {
    const w = new Cluster(3);
    for (const node of w.nodes.keys()) w.own[node] = { uptimeMs };
    w.restartMeta();
    for (const node of w.nodes.values()) w.beacon(node);
    for (const node of w.nodes.values()) w.sync(node);
    w.link = (from, to) => between("n1:1", "n2:1")(from, to) && 200;
    const seconds = w.secondsUntil(() => w.excluded.length === 1);
    assert.ok(seconds >= least && seconds <= most, `${seconds} s`);
  });
}

Deno.test("a restart does not readmit a server whose links are still delayed", () => {
  const w = new Cluster(3);
  w.link = (from, to) => [from, to].includes("n1:1") ? 200 : 0;
  w.secondsUntil(() => w.excluded.length === 1);
  for (let i = 0; i < 4; i++) {
    w.node("n1:1").incarnation++;
    w.run(20_000);
  }
  assert.deepEqual([w.excluded, w.count("nodeReadmitted")], [["n1:1"], 0]);
});

Deno.test("exclusions survive a change of the meta leader", () => {
  const w = new Cluster(5);
  w.own["n1:1"] = { syncMs: 400 };
  w.ok("excludeNode", { node: "n2:1", excluded: true });
  w.run(10_000);
  w.restartMeta();
  w.runWith(2, 60_000);
  assert.deepEqual(w.excluded, ["n1:1", "n2:1"]);
  assert.deepEqual([w.info("n1:1").replicas, w.info("n1:1").degradation.cause], [0, "disk"]);
});

Deno.test("an operator's exclusion lasts until readmission, which overrides the evidence for a while", () => {
  const w = new Cluster(3);
  const ask = (node, excluded) => w.ask("excludeNode", { node, excluded }).error;
  assert.equal(ask("nobody:1", true), Err.OBJECT_NOT_FOUND);
  assert.deepEqual([ask("n1:1", true), ask("n2:1", true)], [Err.OK, Err.OK]);
  assert.equal(ask("n3:1", true), Err.INVALID_ARGUMENT);
  w.runWith(2, 120_000);
  assert.equal(w.info("n3:1").primaries, PARTITIONS);
  w.own["n1:1"] = { syncMs: 400 };
  assert.deepEqual([ask("n1:1", false), ask("n2:1", false)], [Err.OK, Err.OK]);
  w.run(590_000);
  assert.deepEqual([w.excluded, w.info("n1:1").replicas], [[], PARTITIONS]);
  w.run(20_000);
  assert.deepEqual(w.excluded, ["n1:1"]);
});

Deno.test("degraded-servers = report only shows a degraded server, and off orders no probes", () => {
  const [report, off] = ["report", "off"].map((degradedServers) => {
    const w = new Cluster(3, { degradedServers });
    w.own["n1:1"] = { syncMs: 400 };
    w.runWith(3, 30_000);
    return w;
  });
  assert.equal(report.info("n1:1").degradation.state, "suspected");
  assert.deepEqual([off.info("n1:1").degradation, off.node("n1:1").probed], [undefined, []]);
});

Deno.test("a server of an older version is not probed", () => {
  const w = new Cluster(4);
  w.node("n4:1").health = undefined;
  w.run(3000);
  assert.deepEqual(w.node("n1:1").probed.toSorted(), ["n2:1", "n3:1"]);
});

const membersAre = (w, names) =>
  w.configs.forEach((config) => assert.deepEqual(membersOf(config).toSorted(), names));

Deno.test("a slow server is not readmitted while too few servers are alive to compare it", () => {
  const w = new Cluster(3);
  w.own["n1:1"] = { syncMs: 400 };
  w.run(10_000);
  w.node("n2:1").up = false;
  w.run(200_000);
  w.node("n2:1").up = true;
  w.run(20_000);
  assert.equal(w.count("nodeReadmitted"), 0);
  membersAre(w, ["n2:1", "n3:1"]);
});

for (const absence of ["excluded", "down"]) {
  Deno.test(`a server that was ${absence} confirms the store for a new leader that lacks a member`, () => {
    const w = new Cluster(3);
    w.own["n1:1"] = { syncMs: 400 };
    w.node("n1:1").up = absence !== "down";
    w.run(15_000);
    membersAre(w, ["n2:1", "n3:1"]);
    w.node("n2:1").up = false;
    w.restartMeta();
    w.node("n1:1").up = true;
    w.run(15_000);
    membersAre(w, ["n1:1", "n3:1"]);
  });
}

Deno.test("one server of three does not continue alone, because the other two can confirm a store", () => {
  const w = new Cluster(3);
  w.node("n1:1").up = false;
  w.run(15_000);
  w.restartMeta();
  w.run(5000);
  w.node("n2:1").up = false;
  w.run(15_000);
  assert.ok(w.info("n2:1").replicas > 0);
  w.ok("forgetNode", { node: "n1:1" });
  w.run(5000);
  membersAre(w, ["n3:1"]);
});

Deno.test("a server with a full disk is excluded, also by the next leader, until it has space", () => {
  const w = new Cluster(3);
  w.own["n1:1"] = { space: "full" };
  w.runWith(2, 5000);
  membersAre(w, ["n2:1", "n3:1"]);
  assert.match(w.info("n1:1").degradation.evidence, /disk is full/);
  w.restartMeta();
  for (let i = 0; i < 100; i++, w.run(100)) membersAre(w, ["n2:1", "n3:1"]);
  w.own = {};
  w.run(8000);
  assert.deepEqual([w.excluded, w.info("n1:1").replicas], [[], PARTITIONS]);
});

Deno.test("a full server stays a member, and so receives deletes, if its peers are nearly full", () => {
  const w = new Cluster(3);
  w.own = { "n1:1": { space: "full" }, "n2:1": { space: "scarce" } };
  w.runWith(3, 20_000);
  assert.deepEqual(w.excluded, []);
});

Deno.test("a slow server takes the place of a full one, which an operator can readmit", () => {
  const w = new Cluster(3);
  w.own["n1:1"] = { syncMs: 400 };
  w.run(10_000);
  w.own["n2:1"] = { space: "full" };
  w.runWith(2, 8000);
  membersAre(w, ["n1:1", "n3:1"]);
  w.ok("excludeNode", { node: "n2:1", excluded: false });
  w.run(20_000);
  assert.deepEqual([w.excluded, w.info("n2:1").replicas], [["n1:1"], PARTITIONS]);
});

Deno.test("a lost member that the primary cannot reach is not chosen again", () => {
  const w = new Cluster(4, { degradedServers: "report", replicaAssignDelayMs: 2000 });
  const [config] = w.configs;
  const { primary, secondaries: [lost] } = config;
  w.link = between(primary, lost);
  w.node(lost).obeys = false;
  w.run(5000);
  w.ok("updateConfig", w.request(config, "DOWNGRADE_TO_INACTIVE", lost, primary, 0, [lost]));
  w.run(6000);
  const members = membersOf(w.configs[0]);
  assert.deepEqual([members.length, members.includes(lost)], [3, false]);
});

Deno.test("a full server discards its replicas only if two members have much smaller ones", () => {
  const w = new Cluster(3);
  const sync = (name, status, bytes, durable = 9) => {
    for (const { partition, ballot } of w.configs) {
      w.node(name).reports.set(
        partition,
        w.report(partition, ballot, { status, bytes, durable, committed: 9, disk: "d" }),
      );
    }
    return w.sync(w.node(name)).response.garbage.length;
  };
  const discardsAt = (bytes, status = "secondary", durable = 9) => {
    sync("n2:1", "primary", bytes);
    sync("n3:1", status, bytes, durable);
    return sync("n1:1", "inactive", 120);
  };
  w.node("n1:1").disks = [{ tag: "d", state: "low", totalBytes: 1000, freeBytes: 40, ahead: [] }];
  w.own["n1:1"] = { space: "full" };
  w.run(5000);
  assert.equal(discardsAt(50, "secondary", 8), 0, "that size is outdated");
  assert.deepEqual([discardsAt(115), discardsAt(50, "error"), discardsAt(50)], [0, 0, PARTITIONS]);
  w.node("n3:1").up = false;
  w.run(8000);
  assert.equal(sync("n1:1", "inactive", 120), 0);
});
