// Paged evaluation returns the same bytes as ordinary evaluation, whatever the size of pages and of the memory for sorting.

import assert from "node:assert/strict";
import fc from "fast-check";
import { latin, utf8 } from "../../../../../src/base/bytes.ts";
import { COMMANDS } from "../../../../../src/redis/evaluator/commands/command_table.ts";
import { bulkReply, collect, listReply } from "../../../../../src/redis/evaluator/view/paging.ts";
import { integer } from "../../../../../src/redis/evaluator/values/reply.ts";
import { needsPaging } from "../../../../../src/redis/evaluator/view/row_budget.ts";
import { sorted, sortedPages } from "../../../../../src/redis/evaluator/types/sorting.ts";
import { ALL_FORMATS } from "../../../../../src/schema/redis_formats.ts";
import { LargeContext } from "../large_context.ts";
import { MapContext } from "../map_context.ts";
import { pagedResp, plainResp } from "../paged_context.ts";
import { wordsOf } from "../resp.ts";

const FOLDER = new URL("../commands/golden/", import.meta.url);

function callOf(line: string) {
  const [name, ...args] = wordsOf(line);
  return { name: latin(name).toLowerCase(), args };
}

/** @param mayExtend Whether the sizes in heads are trusted. */
function contextWith(mayExtend: boolean, ...lines: string[]): MapContext {
  const context = new MapContext();
  context.isWhole = true;
  context.rules = { ...context.rules, formats: { ...ALL_FORMATS, mayExtend, mayReencode: false } };
  for (const line of lines) assert.notEqual(context.run(callOf(line)).kind, "error");
  return context;
}

Deno.test("paging: every recorded read has the same reply in pages", () => {
  const unseen = new Set(
    COMMANDS.values().filter(({ isPaged, access, name }) =>
      isPaged && access === "read" && !name.includes("rand")
    ).map(({ name }) => name),
  );
  const paged = new Set(unseen);
  for (const { name } of Deno.readDirSync(FOLDER)) {
    if (!name.endsWith(".json") || /commands|scripts|lua|trims/.test(name)) continue;
    for (const version of [2, 3]) {
      const context = contextWith(version === 2);
      for (const [line] of JSON.parse(Deno.readTextFileSync(new URL(name, FOLDER)))) {
        const call = callOf(line);
        if (/^(sort|georadius(bymember)?)$/.test(call.name) && !/store/i.test(line)) {
          call.name += "_ro";
        }
        const reply = context.run(call);
        if (!paged.has(call.name)) continue;
        unseen.delete(call.name);
        assert.equal(
          latin(pagedResp(context, call, { version })),
          latin(plainResp(reply, version)),
          line,
        );
      }
    }
  }
  assert.deepEqual([...unseen], []);
});

Deno.test("paging: a sort is stable and complete, however few items fit into its memory", () => {
  const pages = fc.array(fc.array(fc.tuple(fc.nat(5), fc.constantFrom("", "a", "b"))), {
    maxLength: 20,
  });
  const options = fc.record({ isDescending: fc.boolean(), offset: fc.nat(9), count: fc.nat(40) }, {
    requiredKeys: [],
  });
  // Items of this size fill a run after a few, so that several passes are needed.
  const filler = new Uint8Array(60_000);
  fc.assert(
    fc.property(pages, options, fc.nat(1_000_000), (pages, options, sortBytes) => {
      let length = 50_000;
      const input = pages.map((page) =>
        page.map(([score, text]) => ({
          score,
          text: utf8(text),
          member: filler.subarray(0, length++),
        }))
      );
      const sort = (context) =>
        collect(sortedPages(sorted(context, () => input, options))).map(({ member }) =>
          member.length
        );
      assert.deepEqual(
        sort({ mode: { kind: "paged", pager: { sortBytes } } }),
        sort({ mode: { kind: "atomic" } }),
      );
    }),
    { numRuns: 40 },
  );
});

Deno.test("paging: random members are live, distinct unless the count is negative, and as many as asked for", () => {
  const fields = [..."abcdefghijkl"];
  const context = contextWith(true, `hset h ${fields.join(" 1 ")} 1`, "hpexpire h 5 fields 2 a f");
  context.nowMs += 10;
  for (const count of [0, 1, 4, 9, 10, 50, -1, -7, -900]) {
    const drawn = latin(pagedResp(context, callOf(`hrandfield h ${count}`))).match(/[a-z]/g) ?? [];
    assert.equal(drawn.length, count < 0 ? -count : Math.min(count, 10));
    assert.doesNotMatch(drawn.join(), /[af]/);
    if (count > 0 || count === -900) assert.equal(new Set(drawn).size, Math.min(drawn.length, 10));
  }
});

Deno.test("paging: a call that exceeds its row budget asks for pages, also in another database", () => {
  const context = contextWith(true, "sadd a 1 2 3", "sadd b 4 5", "sadd@1 c 1 2 3 4 5");
  const asks = (line) => needsPaging(context.run({ ...callOf(line), rowsMax: 4 }));
  assert.deepEqual(["smembers a", "sunion a b", "smembers@1 c"].map(asks), [false, true, true]);
});

Deno.test("paging: a search gives up early in a list that is too long for its budget", () => {
  const context = new LargeContext();
  context.call("rpush", "l", Array(3001).fill("a"));
  context.cost.rows = 0;
  assert.ok(needsPaging(context.run({ ...callOf("lrem l 1 b"), rowsMax: 300 })));
  assert.ok(context.cost.rows <= 300, `${context.cost.rows} rows`);
});

Deno.test("paging: content that differs from its announced length never completes the reply", () => {
  const resp = (run) => latin(pagedResp(contextWith(true), undefined, { run })).split("-ERR")[0];
  const pages = () => [[integer(1)], [integer(2)], [integer(3)]];
  assert.equal(resp((context) => listReply(context, "array", pages, 2)), "*2\r\n:1\r\n");
  assert.equal(resp((context) => bulkReply(context, 2, [[utf8("a")]])), "$2\r\na");
});

Deno.test("paging: a hash whose expired fields exceed the row budget shows its live field", () => {
  const context = contextWith(
    true,
    "hset h a 1 b 1 c 1 d 1 e 1 f 1",
    "hpexpire h 5 fields 5 a b c d e",
    "hexpire h 99 fields 1 f",
  );
  context.nowMs += 10;
  assert.equal(latin(plainResp(context.run(callOf("hkeys h")))), "*1\r\n$1\r\nf\r\n");
  for (const call of ["hgetall h", "hlen h", "hrandfield h", "dump h"].map(callOf)) {
    assert.ok(needsPaging(context.run({ ...call, rowsMax: 3 })), call.name);
    assert.deepEqual(pagedResp(context, call), plainResp(context.run(call)), call.name);
  }
});
