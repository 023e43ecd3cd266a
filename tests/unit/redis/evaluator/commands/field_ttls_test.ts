// Hash field TTLs while time passes, against a model. The replies of a real Redis are in golden/field_ttls.txt.

import assert from "node:assert/strict";
import { fromHex, fromUtf8, toHex, utf8 } from "../../../../../src/base/bytes.ts";
import { decodeEvents } from "../../../../../src/redis/evaluator/formats/event_format.ts";
import { headExpiryMs, isLeftOver } from "../../../../../src/redis/evaluator/formats/heads.ts";
import { MapContext } from "../map_context.ts";
import { seeded } from "../../../../support/seed.ts";

function plain(reply) {
  if ("items" in reply) return reply.items.map(plain);
  if (reply.kind === "integer") return Number(reply.value);
  return reply.kind === "bytes" ? fromUtf8(reply.value) : reply.text ?? null;
}

function talker(context: MapContext) {
  return (line: string) => {
    const [name, ...args] = line.split(" ");
    return plain(context.run({ name, args: args.map(utf8) }));
  };
}

const rowsOf = (context: MapContext, key: string) => context.rows.get(toHex(utf8(key)))!;

/** Removes orphaned rows, which would make the context slow. */
function sweep(context: MapContext): void {
  for (const rows of context.rows.values()) {
    for (const key of rows.keys()) {
      if (isLeftOver(fromHex(key)!, rows.get("")?.value)) rows.delete(key);
    }
  }
}

Deno.test("field TTLs: no command sees an expired field, and the key expires with the last one", () => {
  const context = new MapContext();
  context.isWhole = true;
  const say = talker(context);
  const prng = seeded(87);
  const pick = (count: number) => Math.floor(prng.float() * count);
  const model = new Map<string, { value: number; at: number }>();
  say("rpush names h");
  let emptied = 0;
  for (let step = 0; step < 800; step++) {
    const [field, at] = ["abcd"[pick(4)], context.nowMs + 1 + pick(40)];
    const old = model.get(field);
    [
      () => {
        assert.equal(say(`hset h ${field} 1`), old ? 0 : 1);
        model.set(field, { value: 1, at: Infinity });
      },
      () => {
        say(`hsetex h pxat ${at} fields 1 ${field} 2`);
        model.set(field, { value: 2, at });
      },
      () => {
        assert.deepEqual(say(`hpexpireat h ${at} fields 1 ${field}`), [old ? 1 : -2]);
        if (old) old.at = at;
      },
      () => {
        model.set(field, { value: (old?.value ?? 0) + 1, at: old?.at ?? Infinity });
        assert.equal(say(`hincrby h ${field} 1`), model.get(field)!.value);
      },
      () => {
        say(`hpersist h fields 1 ${field}`);
        if (old) old.at = Infinity;
      },
      () => assert.equal(say(`hdel h ${field}`), model.delete(field) ? 1 : 0),
      () =>
        model.size > 0 && assert.deepEqual([say("rename h g"), say("rename g h")], ["OK", "OK"]),
      () => {
        const { value } = context.run({ name: "dump", args: [utf8("h")] });
        if (value) {
          context.run({ name: "restore", args: [utf8("h"), utf8("0"), value, utf8("replace")] });
        }
      },
    ][[0, 1, 1, 1, 2, 2, 3, 4, 5, 6, 7][pick(11)]]();
    sweep(context);
    context.nowMs += pick(10);
    const before = model.size;
    for (const [name, { at }] of model) if (at <= context.nowMs) model.delete(name);
    if (before > 0 && model.size === 0) emptied++;
    const names = [...model.keys()].sort();
    const pairs = names.flatMap((name) => [name, String(model.get(name)!.value)]);
    const times = [..."abcd"].map((name) => model.get(name)?.at ?? -2);
    const value = model.get(field)?.value.toString() ?? null;
    assert.deepEqual(
      [
        ...[say("hgetall h"), say("hscan h 0")[1], say("hrandfield h 9").sort(), say("hlen h")],
        ...[say("exists h"), say(`hget h ${field}`), say(`sort names by none get *->${field}`)[0]],
        say("hpexpiretime h fields 4 a b c d"),
      ],
      [
        ...[pairs, pairs, names, model.size, model.size > 0 ? 1 : 0, value, value],
        times.map((at) => at === Infinity ? -1 : at),
      ],
      `step ${step}`,
    );
  }
  assert.ok(emptied > 5);
});

Deno.test("field TTLs: a hash has the new format only while it has them, and writes remove expired fields", () => {
  const context = new MapContext();
  const say = talker(context);
  const head = () => rowsOf(context, "h").get("")!;
  say("hset h a 1 b 2");
  const old = new Map(rowsOf(context, "h"));
  assert.equal(toHex(head().value), "ff6800" + "00".repeat(15) + "01" + "00000002");
  say("hpexpire h 1500 fields 1 a");
  say("hpexpire h 700 fields 1 b");
  assert.equal(head().value[2], 1, "a version that earlier servers refuse");
  assert.equal(headExpiryMs(head().value, head().expireTs), context.nowMs + 1500);
  assert.equal(say("pttl h"), -1);
  say("hpersist h fields 2 a b");
  assert.deepEqual(rowsOf(context, "h"), old);
  say("hsetex h px 5 fields 2 c 3 d 4");
  assert.equal(say("nextexpiretime h"), context.nowMs + 5);
  say("hpexpire h 9 fields 1 a");
  context.nowMs += 5;
  assert.equal(say("nextexpiretime h"), context.nowMs + 4);
  say("hset h a 1");
  assert.deepEqual(rowsOf(context, "h"), old);
});

Deno.test("field TTLs: commands record the keyspace events of Redis", () => {
  const context = new MapContext();
  context.rules = { ...context.rules, keyspaceEvents: "AKE" };
  const say = talker(context);
  for (
    const [line, events] of [
      ["hsetex h ex 9 fields 3 a 1 b 2 ex 3", "new hset hexpire"],
      ["hsetex h fields 1 ex 3", "hset"],
      ["hexpire h 5 fields 1 a", "hexpire"],
      ["hexpireat h 4000000000 fields 1 a", "hexpire"],
      ["hsetex h exat 4000000000 fields 1 a 2", "hset hexpire"],
      ["hexpireat h 4000000000 fields 1 a", "hexpire"],
      ["hgetex h exat 4000000000 fields 1 a", "hexpire"],
      ["hgetex h persist fields 1 a", "hpersist"],
      ["hexpire h 0 fields 1 a", "hdel"],
      ["hgetdel h fields 2 b ex", "hdel del"],
      ["msetex 1 h v ex 5", "new set expire"],
    ]
  ) {
    say(line);
    const [, row] = [...rowsOf(context, "h")].findLast(([key]) => /^ff45....$/.test(key))!;
    assert.equal(decodeEvents(row.value).events.join(" "), events, line);
  }
});
