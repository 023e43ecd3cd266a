// Stories of primaries that do not hear members which meta hears (docs/internals/meta.md, "Isolated primaries").

import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import { World } from "../world.ts";

function led(servers: number, copies: number) {
  const w = new World(servers);
  const id = w.table("temp", 1, copies);
  const config = w.stored(id);
  const { primary, secondaries } = config;
  /** The primary wants `node` out, and hears nothing of `silent`. */
  const remove = (node: string, silent: string[], from = primary) =>
    w.ask(
      "updateConfig",
      w.request(w.stored(id), "DOWNGRADE_TO_INACTIVE", node, from, 0, silent),
    );
  return { w, id, primary, secondaries, remove };
}

Deno.test("A primary that hears one of two members takes the other one out", () => {
  const { secondaries: [lost, heard], remove } = led(3, 3);
  assert.deepEqual(remove(lost!, [lost!])!.response!.config!.secondaries, [heard]);
});

Deno.test("A primary that hears none of its living members stops leading, and takes no member out", () => {
  const { w, id, primary, secondaries, remove } = led(3, 3);
  const answer = remove(secondaries[0]!, secondaries)!;
  assert.equal(answer.response!.error, Err.INVALID_VERSION);
  const next = w.stored(id);
  assert.ok(secondaries.includes(next.primary));
  assert.ok(next.secondaries.includes(primary), "meta takes no member out for it");
  // The next primary does not hear the former one either, and has company.
  const [cutOff, other] = [primary, secondaries.find((node) => node !== next.primary)!];
  const removed = remove(cutOff, [cutOff], next.primary)!.response!;
  assert.deepEqual(removed.config!.secondaries, [other]);
});

Deno.test("Members that are dead for meta are taken out whatever else is silent", () => {
  const { w, id, primary, secondaries, remove } = led(5, 3);
  for (const name of secondaries) w.node(name).up = false;
  w.node(primary).obeys = false;
  w.run(8000);
  for (const name of secondaries) assert.equal(remove(name, secondaries)!.response!.error, Err.OK);
  assert.deepEqual(w.stored(id).secondaries, []);
});

Deno.test("Of two that do not hear each other, the one that misses others as well stops leading", () => {
  const w = new World(3);
  const id = w.table("temp", 12, 2);
  const configs = Array.from({ length: 12 }, (_, index) => w.stored(id, index));
  const [one] = configs;
  const { primary, secondaries: [first] } = one!;
  const two = configs.find((config) =>
    config.primary === primary && config.secondaries[0] !== first
  )!;
  const remove = (config: typeof two) => {
    const [node] = config.secondaries;
    const request = w.request(config, "DOWNGRADE_TO_INACTIVE", node!, primary, 0, [node!]);
    return w.ask("updateConfig", request)?.response?.error;
  };
  assert.equal(remove(one!), undefined, "either may be the one that is cut off");
  assert.equal(remove(two), Err.INVALID_VERSION);
  assert.equal(remove(one!), Err.INVALID_VERSION);
  assert.ok(
    w.proposals.some(({ to, message }) =>
      to === primary && message.change === "DOWNGRADE_TO_SECONDARY"
    ),
  );
});

Deno.test("A single copy is left only after the other one had a grace period to fall silent", () => {
  const { w, id, secondaries: [other], remove } = led(2, 2);
  assert.equal(remove(other!, [other!]), undefined);
  w.run(3000);
  assert.equal(remove(other!, [other!]), undefined);
  assert.deepEqual(w.stored(id).secondaries, [other]);
  w.run(4000);
  assert.deepEqual(remove(other!, [other!])!.response!.config!.secondaries, []);
});

Deno.test("A primary that is cut off is not chosen again where all others were restarted often", () => {
  const { w, id, primary, secondaries, remove } = led(3, 3);
  // The others have more to do, which speaks for the former primary.
  w.table("other", 2);
  for (let restart = 0; restart < 6; restart++) {
    for (const name of secondaries) w.node(name).incarnation++;
    w.run(1000);
  }
  const { detector } = w.core.reign!;
  assert.ok(secondaries.every((name) => detector.isUnstable(name, w.mono)));
  remove(secondaries[0]!, secondaries);
  w.run(1000);
  assert.ok(secondaries.includes(w.stored(id).primary), w.stored(id).primary);
  assert.ok(w.stored(id).secondaries.includes(primary));
});

Deno.test("A primary that is cut off does not lead again in the place of servers that are drained", () => {
  const { w, id, primary, secondaries, remove } = led(3, 3);
  for (const node of secondaries) w.ok("drain", { node, drained: true });
  remove(secondaries[0]!, secondaries);
  for (let looks = 0; looks < 20; looks++) {
    w.run(500);
    assert.ok(secondaries.includes(w.stored(id).primary), w.stored(id).primary);
  }
  // Meta has not heard of a cut for a long time.
  w.run(60_000);
  assert.equal(w.stored(id).primary, primary);
});

Deno.test("A primary that is cut off takes no member out for having been cut off before", () => {
  const w = new World(3);
  const id = w.table("temp", 12, 3);
  const configs = () => Array.from({ length: 12 }, (_, index) => w.stored(id, index));
  const remove = (index: number, node: string, silent: readonly string[]) => {
    const config = w.stored(id, index);
    const request = w.request(config, "DOWNGRADE_TO_INACTIVE", node, config.primary, 0, [
      ...silent,
    ]);
    return w.ask("updateConfig", request)?.response?.error;
  };
  const { primary: earlier, secondaries } = w.stored(id, 0);
  const [later, third] = secondaries as [string, string];
  assert.equal(remove(0, later, secondaries), Err.INVALID_VERSION);
  // Meta has forgotten the complaints, and still knows which server was cut off.
  w.run(15_000);
  const [one, two] = configs().flatMap(({ primary }, index) => primary === later ? [index] : []);
  w.node(later).obeys = false;
  assert.equal(remove(one!, third, [third]), Err.OK);
  assert.equal(remove(two!, third, [earlier, third]), Err.INVALID_VERSION);
  assert.deepEqual(w.stored(id, one!).secondaries, [earlier]);
  assert.equal(remove(one!, earlier, [earlier, third]), Err.INVALID_VERSION);
});

Deno.test("If all members were isolated as primaries, they lead in turn whatever their load is", () => {
  const w = new World(3);
  const id = w.table("temp", 1, 3);
  const isolated = w.stored(id).primary;
  // The other two lead more partitions.
  w.table("other", 2, 3);
  const leaders = Array.from({ length: 7 }, () => {
    const config = w.stored(id);
    const { primary, secondaries } = config;
    w.run(100);
    const change = "DOWNGRADE_TO_INACTIVE";
    w.ask("updateConfig", w.request(config, change, secondaries[0], primary, 0, secondaries));
    return primary;
  });
  const round = leaders.slice(0, 3);
  assert.equal(new Set(round).size, 3);
  assert.deepEqual(leaders, [...round, ...round, isolated]);
});
