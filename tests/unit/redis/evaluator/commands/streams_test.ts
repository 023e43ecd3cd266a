// What a stream reads when it is cut: recorded answers (golden/streams.txt) say nothing of that.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../src/base/bytes.ts";
import type { KeyView } from "../../../../../src/redis/evaluator/view/context.ts";
import type { Row } from "../../../../../src/redis/evaluator/formats/rows.ts";
import { MapContext } from "../map_context.ts";
import { respOf } from "../resp.ts";

/** Counts the bytes that one command reads. */
class CountingContext extends MapContext {
  bytes = 0;

  override view(hashKey: Uint8Array): KeyView {
    const view = super.view(hashKey);
    const range: KeyView["range"] = (...args): readonly Row[] => {
      const rows = view.range(...args);
      for (const { value } of rows) this.bytes += value.length;
      return rows;
    };
    return { ...view, range };
  }
}

Deno.test("streams: large entries are cut off a few at a time, small ones in blocks", () => {
  const context = new CountingContext();
  const run = (...words: (string | Uint8Array)[]) => {
    const [name, ...args] = words.map((word) => typeof word === "string" ? utf8(word) : word);
    context.bytes = 0;
    return context.run({ name: new TextDecoder().decode(name), args });
  };
  const lengthOf = () => {
    const reply = run("xlen", "s");
    return reply.kind === "integer" ? Number(reply.value) : NaN;
  };
  const large = new Uint8Array(500_000);
  for (let i = 0; i < 40; i++) run("xadd", "s", "*", "f", "v");
  for (let i = 0; i < 160; i++) run("xadd", "s", "*", "f", large);
  // All of them are more than a command may read.
  for (let before = lengthOf(); before >= 110; before = lengthOf()) {
    assert.notEqual(run("xadd", "s", "maxlen", "~", "10", "*", "f", "v").kind, "error");
    assert.ok(context.bytes < 64 * 1024 * 1024, `${context.bytes} bytes`);
    assert.ok(lengthOf() <= before, "it does not become longer");
  }
  for (let i = 0; i < 300; i++) run("xadd", "t", "*", "f", "v");
  assert.deepEqual(run("xtrim", "t", "maxlen", "~", "50"), { kind: "integer", value: 200 });
  assert.deepEqual(run("xtrim", "t", "maxlen", "~", "50"), { kind: "integer", value: 0 });
});

Deno.test("streams: a cut that leaves nothing reads nothing, and leaves nothing, exact or not", () => {
  const context = new CountingContext();
  const run = (line: string) => {
    const [name, ...args] = line.split(" ");
    context.bytes = 0;
    return respOf(context.run({ name: name!, args: args.map(utf8) }), 2).trim();
  };
  for (
    const cut of ["maxlen ~ 0", "maxlen 0", "minid ~ 1000", "minid 1000", "maxlen ~ 0 limit 500"]
  ) {
    for (let i = 1; i <= 130; i++) run(`xadd s ${i}-0 f v`);
    assert.equal(run(`xtrim s ${cut}`), ":130", cut);
    assert.equal(context.bytes, 0, cut);
    assert.deepEqual([run("xlen s"), run("xrange s - +")], [":0", "*0"], cut);
    assert.match(run("xadd s 1-0 f v"), /equal or smaller/, "its last name stays");
    run("del s");
  }
  for (let i = 1; i <= 130; i++) run(`xadd s ${i}-0 f v`);
  assert.equal(run("xtrim s maxlen ~ 0 limit 100"), ":100");
  run("xadd s maxlen ~ 0 200-0 f v");
  assert.deepEqual([run("xlen s"), run("xadd s 200-1 f v"), run("xlen s")], [
    ":0",
    "$5\r\n200-1",
    ":1",
  ]);
});

Deno.test("streams: XINFO STREAM FULL shows the first entries", () => {
  const context = new MapContext();
  const ask = (line: string) => {
    const [name, ...args] = line.split(" ");
    return respOf(context.run({ name: name!, args: args.map(utf8) }), 2).replaceAll("\r\n", " ");
  };
  for (let i = 1; i <= 12; i++) ask(`xadd s ${i}-0 f v`);
  const entry = (i: number) => `*2 $3 ${i}-0 *2 $1 f $1 v `;
  assert.match(
    ask("xinfo stream s full count 1"),
    /entries-added :12 .* \$7 entries \*1 \*2 \$3 1-0 /,
  );
  assert.ok(ask("xinfo stream s full count 2").endsWith(`*2 ${entry(1)}${entry(2)}$6 groups *0 `));
  assert.match(ask("xinfo stream s full"), /\$7 entries \*10 /);
  assert.match(ask("xinfo stream s full count 0"), /\$7 entries \*12 /);
  assert.match(ask("xinfo stream s full count"), /^-ERR syntax/);
  assert.match(ask("xinfo stream s"), /\$10 last-entry \*2 \$4 12-0 /);
});

Deno.test("streams: of one that loses nearly all of its entries only those that stay are read", () => {
  const context = new CountingContext();
  const run = (line: string) => {
    const [name, ...args] = line.split(" ");
    return respOf(context.run({ name: name!, args: args.map(utf8) }), 2).replaceAll("\r\n", " ");
  };
  for (let i = 1; i <= 1100; i++) run(`xadd s ${i}-0 f v`);
  const one = context.bytes;
  assert.equal(one, 0, "Adding reads no entry");
  assert.equal(run("xtrim s maxlen 2"), ":1098 ");
  const few = context.bytes;
  assert.equal(run("xrange s - +"), "*2 *2 $6 1099-0 *2 $1 f $1 v *2 $6 1100-0 *2 $1 f $1 v ");
  assert.equal(context.bytes - few, few, "It read what stays, as the range did");
  assert.match(run("xadd s 7-0 f v"), /equal or smaller/);
  assert.match(run("xinfo stream s"), /entries-added :1100 /);
});

Deno.test("streams: a capped stream drops a measured node without reading the next one", () => {
  const context = new CountingContext();
  const add = () => {
    context.bytes = 0;
    return context.run({
      name: "xadd",
      args: ["capped", "maxlen", "~", "200", "*", "f", "v"].map(utf8),
    });
  };
  context.memory.streamNodes.delete(1n);
  for (let i = 0; i < 300; i++) add();
  assert.equal(context.bytes, 100 * 10);
  assert.equal(Number(context.run({ name: "xlen", args: [utf8("capped")] }).value), 200);
});

Deno.test("streams: XRANGE shows IDs of every length exactly", () => {
  const context = new MapContext();
  const run = (name, ...args) => context.run({ name, args: args.map(utf8) });
  const numbers = [1n, 9n, 10n, 10n ** 15n, 2n ** 53n - 1n, 2n ** 53n + 1n, 2n ** 64n - 2n];
  const ids = numbers.flatMap((ms) => [0n, ...numbers].map((sequence) => `${ms}-${sequence}`));
  for (const id of ids) run("xadd", "s", id, "a", "1");
  const shown = run("xrange", "s", "-", "+").items.map(({ items }) => items[0].value);
  assert.deepEqual(shown, ids.map(utf8));
});
