// What no recorded Redis says of groups (golden/groups.txt): that their counts are those of their rows whatever is done, and
// that large ones cost a command no more than a page.

import assert from "node:assert/strict";
import fc from "fast-check";
import { fromUtf8, utf8 } from "../../../../../src/base/bytes.ts";
import type { KeyView } from "../../../../../src/redis/evaluator/view/context.ts";
import type { Row } from "../../../../../src/redis/evaluator/formats/rows.ts";
import type { Reply } from "../../../../../src/redis/evaluator/values/reply.ts";
import { MapContext } from "../map_context.ts";

/** What is in a reply, with maps as objects. */
function plain(reply: Reply): unknown {
  if (reply.kind === "bytes") return fromUtf8(reply.value);
  if (reply.kind === "integer") return Number(reply.value);
  if (reply.kind === "simple" || reply.kind === "error") return reply.text;
  if (!("items" in reply)) return null;
  const items = reply.items.map(plain);
  if (reply.kind !== "map") return items;
  return Object.fromEntries(
    items.flatMap((item, i) => i % 2 === 0 ? [[item as string, items[i + 1]]] : []),
  );
}

class Groups extends MapContext {
  /** Rows that the last command has read in ranges. */
  ranged = 0;

  ask(line: string): unknown {
    const [name, ...args] = line.split(" ");
    this.ranged = 0;
    return plain(this.run({ name: name!, args: args.map(utf8) }));
  }

  override view(hashKey: Uint8Array): KeyView {
    const view = super.view(hashKey);
    const range: KeyView["range"] = (...args): readonly Row[] => {
      const rows = view.range(...args);
      this.ranged += rows.length;
      return rows;
    };
    return { ...view, range };
  }
}

interface Summary {
  readonly name: string;
  readonly pending: number;
  readonly consumers: number;
}

const consumer = fc.constantFrom("a", "b", "c");
const group = fc.constantFrom("g", "h");
const id = fc.integer({ min: 1, max: 12 }).map((n) => `${n}-0`);
const command = fc.oneof(
  fc.tuple(group, consumer, fc.integer({ min: 1, max: 4 }), fc.constantFrom(">", ">", "0"))
    .map(([g, c, count, from]) => `xreadgroup group ${g} ${c} count ${count} streams s ${from}`),
  fc.tuple(group, id).map(([g, one]) => `xack s ${g} ${one}`),
  fc.tuple(group, consumer, id, fc.constantFrom("", " force"))
    .map(([g, c, one, force]) => `xclaim s ${g} ${c} 0 ${one}${force}`),
  fc.tuple(group, consumer, id).map(([g, c, one]) => `xautoclaim s ${g} ${c} 0 ${one} count 2`),
  fc.tuple(group, consumer).map(([g, c]) => `xgroup delconsumer s ${g} ${c}`),
  fc.tuple(group, id).map(([g, one]) => `xgroup setid s ${g} ${one}`),
  id.map((one) => `xdel s ${one}`),
  fc.constantFrom("xadd s * n 1", "xtrim s maxlen 3", "rename s t", "rename t s"),
);

Deno.test("groups: an entry is pending for one consumer at most, and counts are those of the rows", () => {
  fc.assert(fc.property(fc.array(command, { maxLength: 40 }), (lines) => {
    const context = new Groups();
    for (let i = 1; i <= 12; i++) context.ask(`xadd s ${i}-0 n ${i}`);
    for (const name of ["g", "h"]) context.ask(`xgroup create s ${name} 0`);
    for (const line of lines) context.ask(line);
    const key = context.ask("exists s") === 1 ? "s" : "t";
    for (const { name, pending, consumers } of context.ask(`xinfo groups ${key}`) as Summary[]) {
      const entries = context.ask(`xpending ${key} ${name} - + 100`) as [string, string][];
      assert.equal(entries.length, pending);
      const owners = context.ask(`xinfo consumers ${key} ${name}`) as Summary[];
      assert.equal(owners.length, consumers);
      for (const one of owners) {
        const own = entries.filter(([, owner]) => owner === one.name);
        assert.equal(own.length, one.pending);
        assert.deepEqual(context.ask(`xpending ${key} ${name} - + 100 ${one.name}`), own);
      }
    }
  }));
});

Deno.test("groups: of many pending entries a command goes over a page, and a group ends with one row", () => {
  const context = new Groups();
  context.ask("xgroup create s g 0 mkstream");
  for (let i = 1; i <= 1500; i++) context.ask(`xadd s ${i}-0 n ${i}`);
  context.ask("xreadgroup group g a count 1400 streams s >");
  context.ask("xreadgroup group g b count 3 streams s >");
  const [, again] = context.ask("xreadgroup group g a count 5 streams s 0") as [string, unknown[]];
  assert.equal(again.length, 5);
  assert.ok(context.ranged <= 5, `${context.ranged} rows`);
  assert.equal((context.ask("xpending s g - + 7") as unknown[]).length, 7);
  assert.ok(context.ranged <= 7, `${context.ranged} rows`);
  assert.equal((context.ask("xpending s g - + 7 b") as unknown[]).length, 3);
  assert.ok(context.ranged <= 3, `${context.ranged} rows`);
  assert.deepEqual(context.ask("xpending s g"), [1403, "1-0", "1403-0", [["a", "1400"], [
    "b",
    "3",
  ]]]);
  assert.ok(context.ranged <= 4, `${context.ranged} rows`);
  const [next, claimed] = context.ask("xautoclaim s g c 0 0 count 5") as [string, unknown[]];
  assert.deepEqual([next, claimed.length], ["6-0", 5]);
  assert.ok(context.ranged <= 51, `${context.ranged} rows`);
  const before = [...context.rows.values()][0]!.size;
  assert.equal(context.ask("xgroup destroy s g"), 1);
  assert.equal(context.ranged, 0);
  assert.equal([...context.rows.values()][0]!.size, before);
  assert.deepEqual(context.ask("xinfo groups s"), []);
});

Deno.test("groups: who may claim nothing of what was looked at hears where the rest begins", () => {
  const context = new Groups();
  context.ask("xgroup create s g 0 mkstream");
  for (let i = 1; i <= 11; i++) context.ask(`xadd s ${i}-0 n 1`);
  context.ask("xreadgroup group g a streams s >");
  assert.deepEqual(context.ask("xautoclaim s g b 3600000 0 count 1"), ["11-0", [], []]);
  assert.deepEqual(context.ask("xautoclaim s g b 3600000 11-0 count 1"), ["0-0", [], []]);
});

Deno.test("groups: names of groups are bounded, as every new entry writes them", () => {
  const context = new Groups();
  context.ask("xgroup create s g 0 mkstream");
  context.ask("xadd s 1-0 n 1");
  assert.match(context.ask(`xgroup create s ${"x".repeat(4097)} 0`) as string, /^ERR the name of/);
  for (let i = 0; i < 8; i++) context.ask(`xgroup create s ${i}${"x".repeat(4000)} 0`);
  assert.match(context.ask(`xgroup create s ${"y".repeat(4000)} 0`) as string, /32 KiB/);
  assert.equal((context.ask("xinfo groups s") as unknown[]).length, 9);
});

Deno.test("groups: what a group lacks are the entries behind its place, whatever number it was made with", () => {
  const context = new Groups();
  const lag = () => (context.ask("xinfo groups s") as { lag: number }[])[0]!.lag;
  context.ask("xadd s 1-0 n 1");
  context.ask("xgroup create s g 0 entriesread 7");
  assert.equal(lag(), 1);
  context.ask("xadd s 2-0 n 2");
  context.ask("xadd s 3-0 n 3");
  context.ask("xtrim s maxlen 2");
  assert.equal(lag(), 2);
  context.ask("xgroup setid s g 2-0 entriesread 9");
  assert.equal(lag(), 0, "never below 0");
  context.ask("xtrim s maxlen 0");
  assert.equal(lag(), 0);
});
