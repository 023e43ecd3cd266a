// The cluster time, as a meta leader and its replica servers agree on it through heartbeats.

import assert from "node:assert/strict";
import { ClusterTime } from "../../../../src/base/cluster_time.ts";
import { ClockVote } from "../../../../src/meta/state/clock_vote.ts";
import { HeartbeatTime } from "../../../../src/replication/node/heartbeat_time.ts";

const START = Date.UTC(2026, 0, 1);
const HOUR = 3_600_000;
const YEAR = 8760 * HOUR;

/** Machine 0 is the meta server's, and the others are replica servers. */
class World {
  elapsed = 0;
  readonly offsets: number[];
  /** Time that a machine's monotonic clock has missed. */
  readonly slept: number[];
  readonly down = new Set<number>();
  readonly events: string[][];
  readonly settings = { beaconIntervalMs: 1000, graceMs: 8000, clockStepDelayMs: HOUR };
  readonly servers: HeartbeatTime[] = [];
  meta!: ClockVote;

  constructor(offsets: number[]) {
    this.offsets = offsets;
    this.slept = offsets.map(() => 0);
    this.events = offsets.map(() => []);
    for (const i of offsets.keys()) this.restart(i);
  }

  restart(i: number): void {
    const onEvent = (event: string) => void this.events[i].push(event);
    if (i === 0) this.meta = new ClockVote(this.settings, onEvent);
    else this.servers[i] = new HeartbeatTime(new ClusterTime({ onEvent }));
  }

  machine(i: number) {
    const mono = 777 * i + this.elapsed - this.slept[i];
    return { mono, wall: START + this.elapsed + this.offsets[i] };
  }

  time(i: number): ClusterTime {
    return i === 0 ? this.meta.time : this.servers[i].time;
  }

  /** How far a server's time, and its time for deletions, are from the true time. */
  errors(i: number): { wall: number; deletion: number } {
    const { wall, deletion } = this.time(i).read(this.machine(i));
    return { wall: wall - START - this.elapsed, deletion: deletion - START - this.elapsed };
  }

  get up(): number[] {
    return [...this.offsets.keys()].filter((i) => !this.down.has(i));
  }

  /** @param each Is called every 100 ms. */
  pass(ms: number, each = () => {}): void {
    for (const until = this.elapsed + ms; this.elapsed < until;) {
      this.elapsed += 100;
      if (!this.down.has(0)) this.meta.count(this.machine(0), this.offsets.length - 1);
      for (const i of this.up.filter((i) => i > 0)) {
        this.time(i).observe(this.machine(i));
        if (!this.down.has(0) && this.elapsed % 1000 === 100 * i) this.beat(i);
      }
      each();
    }
  }

  beat(i: number, report = this.servers[i].report(this.machine(i))): void {
    this.meta.hear(this.machine(0), `r${i}`, report);
    this.meta.count(this.machine(0), this.offsets.length - 1);
    this.servers[i].hear(this.machine(i), this.machine(i), this.meta.verdict(this.machine(0)));
  }

  /** No server that has a time has a wrong one, and nothing would be deleted early. */
  readonly assertSafe = () => {
    for (const i of this.up) {
      const { wall, deletion } = this.errors(i);
      if (this.time(i).isKnown) assert.ok(Math.abs(wall) <= 500, `Server ${i} is ${wall} ms off`);
      assert.ok(deletion <= 500, `Server ${i} deletes ${deletion} ms early`);
    }
  };

  assertAt(wall: number, deletion = wall): void {
    for (const i of this.up) assert.deepEqual(this.errors(i), { wall, deletion }, `Server ${i}`);
  }
}

function running(): World {
  const world = new World([0, 0, 0, 0]);
  world.pass(3000);
  world.assertAt(0);
  return world;
}

Deno.test("A step on a minority changes no time, and is reported once", () => {
  for (const wrong of [[0], [1], [0, 1]]) {
    for (const ms of [600, -600, HOUR, YEAR, -50 * YEAR]) {
      const world = running();
      for (const i of wrong) world.offsets[i] = ms;
      world.assertSafe();
      world.pass(20_000, world.assertSafe);
      world.assertAt(0);
      assert.equal(
        world.meta.offsetMs("r1", world.time(0).read(world.machine(0))),
        world.offsets[1],
      );
      world.offsets.fill(0);
      world.pass(5000, world.assertSafe);
      for (const i of world.up) {
        const events = wrong.includes(i) ? ["clockStepped", "clockStepped", "clockAccepted"] : [];
        assert.deepEqual(world.events[i], events);
      }
    }
  }
});

Deno.test("A minority that starts with a wrong clock never uses it", () => {
  for (const ms of [YEAR, -YEAR]) {
    for (const offsets of [[ms, 0, 0, 0], [0, ms, 0, 0], [0, 0, 0, ms], [ms, ms, 0, 0]]) {
      const world = new World(offsets);
      world.pass(5000, world.assertSafe);
      world.assertAt(0);
      for (const i of world.up) {
        world.restart(i);
        world.pass(5000, world.assertSafe);
        world.assertAt(0);
      }
    }
  }
});

Deno.test("A clock that drifts away is ignored", () => {
  for (const wrong of [0, 1]) {
    const world = running();
    world.pass(120_000, () => world.offsets[wrong] += 10);
    for (const i of world.up) assert.ok(Math.abs(world.errors(i).wall) <= 1200);
    assert.ok(world.events[wrong].includes("clockIgnored"));
  }
});

Deno.test("Servers keep the time while no meta server leads", () => {
  const world = running();
  world.down.add(0);
  world.offsets[1] = world.offsets[0] = YEAR;
  world.pass(60_000, world.assertSafe);
  world.restart(0);
  world.down.clear();
  world.pass(5000, world.assertSafe);
  world.assertAt(0);
});

Deno.test("A dead server's vote is not left to the wrong clocks", () => {
  const world = running();
  world.down.add(3);
  world.pass(10_000);
  world.offsets[1] = world.offsets[0] = YEAR;
  world.pass(20_000, world.assertSafe);
});

Deno.test("Too few servers for a majority get a time, but delete nothing", () => {
  const world = new World([YEAR, YEAR, 0, 0]);
  world.down.add(2).add(3);
  world.pass(7000, world.assertSafe);
  world.pass(3000);
  assert.equal(world.time(1).isConfirmed(world.machine(1)), true);
  for (const i of world.up) assert.equal(world.time(i).read(world.machine(i)).deletion, 0);
  world.down.clear();
  world.pass(10_000, () => assert.ok(world.up.every((i) => world.errors(i).deletion <= 0)));
  world.assertAt(0);
});

Deno.test("The cluster follows a step of all clocks, and delays deletions across restarts", () => {
  const world = running();
  world.offsets.fill(YEAR);
  const deletesNothing = () => assert.ok(world.up.every((i) => world.errors(i).deletion <= 0));
  world.pass(3000, () => {
    deletesNothing();
    const told = world.meta.timeForClients(world.machine(0));
    assert.ok(told === 0 || told === world.machine(0).wall, "Clients are not told the old time");
  });
  world.assertAt(YEAR, 0);
  assert.equal(world.events[0].filter((event) => event === "deletionDelayed").length, 1);
  for (const i of world.up) {
    world.restart(i);
    world.pass(5000, deletesNothing);
  }
  world.pass(HOUR - 30_000, deletesNothing);
  world.assertAt(YEAR, 0);
  world.pass(10_000);
  world.assertAt(YEAR);
});

Deno.test("The delay ends when the step is undone, or when the setting is lowered", () => {
  const world = running();
  world.offsets.fill(YEAR);
  world.pass(3000);
  world.offsets.fill(0);
  world.pass(5000);
  world.assertAt(0);
  assert.equal(world.meta.verdict(world.machine(0)).delay, undefined);
  world.offsets.fill(HOUR);
  world.pass(3000);
  world.settings.clockStepDelayMs = 0;
  world.pass(2000);
  world.assertAt(HOUR);
});

Deno.test("The cluster follows a majority that steps back without the meta server", () => {
  const world = running();
  world.offsets.fill(-HOUR, 1);
  world.pass(8000);
  world.assertAt(-HOUR);
});

Deno.test("A suspended machine gets the time again, and delays no deletions", () => {
  for (const sleeper of [0, 1]) {
    const world = running();
    world.down.add(sleeper);
    world.pass(600_000);
    world.slept[sleeper] = 600_000;
    world.down.clear();
    assert.equal(world.time(sleeper).isConfirmed(world.machine(sleeper)), false);
    world.pass(3000, () => assert.equal(world.errors(2).wall, 0));
    world.assertAt(0);
  }
});

Deno.test("Heartbeats that arrive late do not turn the time back", () => {
  const world = running();
  const late = [1, 2, 3].map((i) => world.servers[i].report(world.machine(i)));
  world.down.add(0);
  world.pass(4000);
  world.down.clear();
  late.forEach((report, i) => world.beat(i + 1, report));
  world.pass(10_000, world.assertSafe);
});

Deno.test("A new leader does not take the time from heartbeats that arrive late", () => {
  for (const metaMs of [0, YEAR, -YEAR]) {
    const world = running();
    const late = [1, 2, 3].map(() => {
      world.pass(300);
      return world.servers[1].report(world.machine(1));
    });
    world.down.add(0).add(1).add(3);
    world.offsets[0] = metaMs;
    world.pass(10_000);
    world.restart(0);
    world.restart(2);
    world.down.delete(0);
    for (const report of late) world.meta.hear(world.machine(0), "r1", report);
    world.pass(10_000, world.assertSafe);
    world.down.clear();
    world.pass(3000, world.assertSafe);
    world.assertAt(0);
  }
});

Deno.test("A heartbeat that arrives late does not break a tie", () => {
  const world = running();
  const late = world.servers[1].report(world.machine(1));
  world.down.add(1);
  world.pass(14_000);
  world.offsets[2] = -YEAR;
  world.restart(0);
  world.restart(2);
  world.meta.hear(world.machine(0), "r3", world.servers[3].report(world.machine(3)));
  world.meta.hear(world.machine(0), "r1", late);
  world.pass(10_000, world.assertSafe);
  assert.equal(world.time(2).isKnown, true);
});

Deno.test("A new leader with a wrong clock changes no table before it has the time", () => {
  for (const servers of [0, 3]) {
    const world = running();
    world.offsets[0] = YEAR;
    world.restart(0);
    world.meta.count(world.machine(0), 3);
    world.down.add(0);
    for (let beats = 0; beats < 2; beats++) {
      world.pass(950);
      world.meta.count(world.machine(0), beats === 0 ? 3 : servers);
      assert.equal(world.meta.isPending, true);
      world.meta.hear(world.machine(0), "r1", world.servers[1].report(world.machine(1)));
    }
    world.meta.count(world.machine(0), servers);
    assert.equal(world.errors(0).wall, 0);
  }
});

Deno.test("One inconsistent reading of the clocks is not a step", () => {
  const world = running();
  const { mono, wall } = world.machine(0);
  world.meta.count({ mono, wall: wall + 300 }, 3);
  world.pass(2000);
  assert.deepEqual(world.events[0], []);
});

/** Server 1 receives the outage vote of another server. */
function vote(world: World, voter: number): void {
  world.time(1).catchUp(world.machine(1), world.servers[voter].timeForVote(world.machine(voter))!);
}

Deno.test("A machine that is suspended during a meta outage gets the time from a voter", () => {
  for (const offset of [0, -YEAR, YEAR]) {
    const world = new World([0, offset, 0, 0]);
    world.pass(5000);
    world.down.add(0).add(1).add(2);
    world.pass(600_000);
    world.slept[1] = world.slept[2] = 600_000;
    vote(world, 2);
    assert.equal(world.errors(1).wall, -600_000);
    vote(world, 3);
    vote(world, 2);
    world.down.delete(1);
    world.pass(1000);
    world.assertAt(0);
  }
});

Deno.test("Neither a step nor a voter alone moves the time during a meta outage", () => {
  for (const [stepMs, voterMs, movedMs] of [[YEAR, 0, 0], [0, YEAR, 0], [HOUR, YEAR, HOUR]]) {
    const world = running();
    world.offsets[1] = stepMs;
    world.time(1).catchUp(world.machine(1), START + world.elapsed + voterMs);
    assert.equal(world.errors(1).wall, movedMs);
  }
});

Deno.test("A step of all clocks does not spread through outage votes without its delay", () => {
  const world = running();
  world.down.add(1);
  world.offsets.fill(YEAR);
  world.pass(3000);
  assert.equal(world.errors(2).wall, YEAR);
  vote(world, 2);
  assert.equal(world.errors(1).deletion, 0);
});

Deno.test("A new leader ignores a heartbeat whose delay cancels the error of its sender's clock", () => {
  const world = new World([0, 6000, 0, 0]);
  world.pass(10_000);
  const delayed = world.servers[1].report(world.machine(1));
  world.pass(6000);
  world.restart(0);
  world.beat(1, delayed);
  world.assertSafe();
  world.pass(5000, world.assertSafe);
});

Deno.test("A suspended leader's tentative time is not behind all the clocks that it hears", () => {
  const world = new World([0, 2000, 0, 0]);
  world.pass(10_000);
  world.down.add(0).add(2).add(3);
  world.pass(30_000);
  world.slept[0] = 30_000;
  world.restart(1);
  world.down.delete(0);
  world.pass(10_000);
  assert.equal(world.errors(1).wall, 0);
});

Deno.test("A new leader keeps its time when the only server that it hears restarts with a wrong clock", () => {
  const world = new World([0, HOUR, 0]);
  world.pass(10_000);
  world.down.add(2);
  world.restart(0);
  world.pass(5000);
  world.restart(1);
  world.pass(10_000, world.assertSafe);
  assert.equal(world.errors(1).wall, 0);
});

Deno.test("The first prompt heartbeat corrects a time that came from equally delayed ones", () => {
  const world = new World([4000, 0, 0, 0]);
  world.pass(10_000);
  world.down.add(1).add(2).add(3);
  world.restart(0);
  for (let i = 0; i < 6; i++) {
    world.pass(1000);
    const sentAt = START + world.elapsed - 3000;
    world.meta.hear(world.machine(0), "r1", { system: sentAt, time: sentAt });
  }
  assert.equal(world.errors(0).wall, -3000);
  world.beat(1);
  assert.equal(world.errors(1).wall, 0);
});

/** The replica servers that have a time to serve by. */
function serving(world: World): number[] {
  return world.up.filter((i) => i > 0 && world.time(i).isKnown && !world.servers[i].isDisputed);
}

Deno.test("Nobody serves while clocks disagree without a majority after a restart", () => {
  const remedies = [(world) => world.down.clear(), (world) => world.offsets.fill(0)];
  for (const ms of [YEAR, -YEAR, 2000]) {
    // The host with the meta server may have been alone for long enough to guess.
    for (const [aloneMs, remedy] of [0, 20_000].flatMap((ms) => remedies.map((r) => [ms, r]))) {
      const world = new World([ms, ms, 0, 0]);
      world.down.add(2).add(3);
      world.pass(aloneMs);
      world.down.delete(2);
      world.pass(30_000, () => assert.equal(world.time(2).isKnown, false));
      assert.deepEqual(serving(world), []);
      assert.deepEqual([world.meta.isDisputed, world.meta.isPending], [true, true]);
      assert.equal(world.meta.offsetMs("r2", world.time(0).read(world.machine(0))), -ms);
      assert.deepEqual(world.events[0], ["clocksDisputed"]);
      remedy(world);
      world.pass(
        10_000,
        () => serving(world).forEach((i) => assert.equal(world.errors(i).wall, 0)),
      );
      assert.deepEqual(serving(world), world.up.slice(1));
      assert.equal(world.meta.isPending, false);
    }
  }
});

Deno.test("A single replica server waits if its clock and the meta server's disagree at the start", () => {
  for (const offsets of [[YEAR, 0], [0, YEAR]]) {
    const world = new World(offsets);
    world.pass(20_000);
    assert.deepEqual([serving(world), world.meta.isDisputed], [[], true]);
    world.offsets.fill(0);
    world.pass(5000, world.assertSafe);
    assert.deepEqual(serving(world), [1]);
  }
});

Deno.test("A host whose clock steps while it is alone does not pass that time on", () => {
  for (const restarts of [false, true]) {
    const world = running();
    world.down.add(2).add(3);
    world.offsets[0] = world.offsets[1] = YEAR;
    world.pass(20_000);
    if (restarts) world.restart(2);
    world.down.delete(2);
    world.pass(20_000, () => assert.equal(world.errors(2).wall, 0));
    assert.deepEqual(serving(world).map((i) => world.errors(i).wall), [0, 0]);
  }
});

Deno.test("A leader returns to the agreed time when another clock contradicts a minority's guess", () => {
  for (const [minority, returning] of [[650, -600], [-2000, 2000], [HOUR, 0]]) {
    const world = running();
    world.offsets[0] = world.offsets[1] = minority;
    world.offsets[2] = returning;
    world.pass(10_000, world.assertSafe);
    world.down.add(2).add(3);
    world.restart(0);
    world.pass(20_000);
    assert.equal(world.errors(1).wall, minority);
    world.down.delete(2);
    world.restart(2);
    world.pass(10_000, () => {
      if (world.time(2).isKnown) assert.equal(world.errors(2).wall, 0);
    });
    assert.deepEqual(serving(world), [1, 2]);
    world.assertSafe();
  }
});

Deno.test("A delayed first heartbeat of a new cluster is not reported as a dispute", () => {
  const world = new World([0, 0]);
  world.down.add(1);
  world.pass(10_000);
  const report = world.servers[1].report(world.machine(1));
  world.pass(900);
  world.beat(1, report);
  assert.equal(world.time(1).isKnown, false);
  world.down.clear();
  world.pass(5000, () => assert.equal(world.meta.isDisputed, false));
  assert.deepEqual([world.events[0], serving(world)], [[], [1]]);
});
