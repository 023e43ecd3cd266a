// A command that runs as an edit, in steps of any size, has the reply and the effect of the same command as one write.

import assert from "node:assert/strict";
import { EMPTY, fromHex, utf8 } from "../../../../../src/base/bytes.ts";
import { StoredKey } from "../../../../../src/redis/evaluator/key_rows/stored_key.ts";
import {
  beginCall,
  beginListCall,
  resultCall,
} from "../../../../../src/redis/evaluator/commands/large_writes/edit_commands.ts";
import { KeyBusy } from "../../../../../src/redis/evaluator/formats/marks.ts";
import { ALL_FORMATS } from "../../../../../src/schema/redis_formats.ts";
import { seeded } from "../../../../support/seed.ts";
import { rounds } from "../../../../support/soak.ts";
import { BASE_LIMITS } from "../../../../../src/redis/evaluator/values/limits.ts";
import { LargeContext } from "../large_context.ts";
import { MapContext } from "../map_context.ts";
import { toBasicEncoding } from "../../../../../src/redis/evaluator/key_rows/encodings.ts";
import { repaired } from "../../../../../src/redis/evaluator/key_rows/repair.ts";
import { KeyRewriter } from "../../../../../src/redis/evaluator/key_rows/rewrite.ts";
import {
  inputCalls,
  inputSlices,
  LEASE_LOST,
} from "../../../../../src/redis/evaluator/commands/large_writes/edit_input.ts";
import { divideCall } from "../../../../../src/redis/evaluator/commands/large_writes/element_lists.ts";
import { isGarbage, leaseKey } from "../../../../../src/redis/evaluator/formats/leases.ts";
import { EditRunner } from "../../../../../roles/replica/services/redis/edit_runner.ts";
import { Err, StoreError } from "../../../../../src/base/errors.ts";
import { SpaceNeed } from "../../../../../src/redis/evaluator/values/disk_space.ts";
import { array, encodeReply } from "../../../../../src/redis/evaluator/values/reply.ts";
import { encodeValue } from "../../../../../src/schema/value_format.ts";
import {
  COMMANDS,
  spaceCostOf,
} from "../../../../../src/redis/evaluator/commands/command_table.ts";
import { StructureKey } from "../../../../../src/redis/evaluator/types/structure_key.ts";
import { EDIT_STEPS } from "../../../../../src/redis/evaluator/commands/large_writes/edit_steps.ts";

const [KEY, ID] = [utf8("k"), 2n ** 63n];

function callOf(line: string) {
  const [name, ...args] = line.split(" ");
  return { name: name.replace("_", " "), args: args.map(utf8) };
}

function contextWith(lines: string[]): MapContext {
  const context = new MapContext();
  context.rules = { ...context.rules, formats: ALL_FORMATS };
  for (const line of [...lines, "expire k 100"]) {
    assert.notEqual(context.run(callOf(line)).kind, "error");
  }
  return context;
}

/** What the row tools find wrong with the key. */
function problemOf(context: MapContext) {
  const key = storedKey(context);
  return key.problem ?? key.expiryProblem;
}

function storedKey(context: MapContext) {
  const rows = context.rows.get("6b");
  const key = StoredKey.of({ hashKey: KEY, sortKey: EMPTY, ...rows.get("") });
  for (const [sortKey, row] of rows) key.add({ sortKey: fromHex(sortKey), ...row });
  return key;
}

/** @returns The items of a pop, or the reply of another command. */
function edit(context: MapContext, line: string, nextSize: () => number) {
  const begun = context.run(beginCall(callOf(line), ID));
  if (begun.kind === "error") return begun;
  const [key, reply] = begun.items;
  if (key.kind === "nil") return reply;
  while (context.run(callOf(`edit_step k ${nextSize()}`)).kind !== "nil") {
    assert.throws(() => context.run(callOf("exists k")), KeyBusy);
    assert.throws(() => context.run(resultCall(KEY, ID, 0)), KeyBusy);
    assert.equal(problemOf(context), undefined);
  }
  const [count, pages] = context.run(resultCall(KEY, ID, 0)).items;
  if (!line.includes("pop")) return reply.kind === "nil" ? count : reply;
  return Array.from(
    { length: pages.value },
    (_, i) => context.run(resultCall(KEY, ID, i + 1)).items,
  )
    .flat();
}

Deno.test("edits: random commands agree with their ordinary evaluation", () => {
  const draw = seeded("edits");
  const some = (map) => Array.from({ length: 1 + draw.below(24) }, (_, i) => map(i + 1));
  const [n, signed] = [() => draw.below(26), () => draw.below(50) - 25];
  const letter = () => draw.pick([..."aabcdefgh"]);
  const trim = () =>
    `${draw.pick(["maxlen", "minid"])} ${n()} ${draw.pick(["keepref", "delref", "acked"])}`;
  const cases = [
    () => [[`zadd k ${some((i) => `${n()} m${i}`).join(" ")}`], [
      `zremrangebyrank k ${signed()} ${signed()}`,
      `zremrangebyscore k (${signed()} ${n()}`,
      `zremrangebylex k ${draw.pick(["-", "+", "(m12", "bad"])} [m${n()}`,
      `zpop${draw.pick(["min", "max"])} k ${n()}`,
    ]],
    () => [[`rpush k ${some(letter).join(" ")}`], [
      `lrem k ${draw.below(7) - 3} ${letter()}`,
      `linsert k ${draw.pick(["before", "after"])} ${letter()} new`,
      `${draw.pick(["l", "r"])}pop k ${n()}`,
    ]],
    () => [[
      ...some((i) => `xadd k ${i} f v`),
      "xgroup create k g 0",
      `xreadgroup group g c count ${n()} streams k >`,
      `xack k g ${some(n).join(" ")}`,
    ], [
      `xtrim k ${trim()}`,
      `xadd k nomkstream ${trim()} ${20 + n()} f v`,
      "xgroup delconsumer k g c",
    ]],
  ];
  for (let round = 0; round < rounds(300); round++) {
    const [setup, lines] = draw.pick(cases)();
    const [line, plain, stepped] = [draw.pick(lines), contextWith(setup), contextWith(setup)];
    const expected = plain.run(callOf(line));
    assert.deepEqual(
      edit(stepped, line, () => 1 + draw.below(4)),
      expected.items ?? expected,
      line,
    );
    for (const read of ["dump k", "pttl k"].map(callOf)) {
      assert.deepEqual(stepped.run(read), plain.run(read), `${setup}: ${line}`);
    }
  }
});

Deno.test("edits: a key whose TTL passes during the steps expires after the last one", () => {
  const context = contextWith(["sadd k a b c d e f"]);
  const popped = edit(context, "spop k 5", () => (context.nowMs += 60_000, 1));
  assert.equal(new Set(popped.map(({ value }) => value[0])).size, 5);
  assert.equal(context.run(callOf("exists k")).value, 0);
});

Deno.test("edits: the smallest step fits into one write, so that no key stays busy forever", () => {
  const big = new Uint8Array(13 * 1024 * 1024).fill(0x78);
  const withBig = (line) => {
    const { name, args } = callOf(line);
    return { name, args: args.map((arg) => arg[0] === 0x23 ? big : arg) };
  };
  for (
    const [fill, line, outcome] of [
      ["rpush k a # # p # # z", "linsert k before p new", "array"],
      ["rpush k a # p b c d", "linsert k before p #", "error"],
      ["zadd k 1 a 2 # 3 c 4 d", "zpopmin k 3", "array"],
    ]
  ) {
    const context = new LargeContext();
    context.run(withBig(fill));
    assert.equal(context.run(beginCall(withBig(line), ID)).kind, outcome);
    let written = 0;
    const view = context.view(KEY);
    context.view = () => ({
      ...view,
      put: (...row) => (written += row[0].length + row[1].length, view.put(...row)),
    });
    for (let isOver = false; !isOver; written = 0) {
      isOver = context.call("edit step", "k", 1) === null;
      assert.ok(written <= BASE_LIMITS.changedBytes, `${line} writes ${written} bytes`);
    }
  }
});

/** Stores the list of a command in input rows of two elements. @returns The call that commits it. */
function stage(context: MapContext, line: string) {
  const divided = divideCall(callOf(line), COMMANDS.get(callOf(line).name).large);
  const slices = inputSlices(divided, 2);
  for (const call of inputCalls(KEY, ID, slices)) assert.equal(context.run(call).text, "OK");
  return beginListCall(divided, ID, slices.length);
}

function sweep(context: MapContext) {
  const view = context.view(KEY);
  for (const sortKey of context.rows.get("6b").keys().map(fromHex)) {
    if (isGarbage(sortKey, (other) => view.get(other)?.value)) view.remove(sortKey);
  }
}

Deno.test("edits: input rows pass the sweeper and the row tools, which notice a missing one", () => {
  for (
    const [fill, line] of [["hset k a 0", "hset k a 1 b 2 c 3 d 4 e 5"], [
      "rpush k a",
      "lpush k b c d e f",
    ]]
  ) {
    const [context, copy] = [contextWith([fill]), contextWith([])];
    const begin = stage(context, line);
    sweep(context);
    assert.equal(context.run(begin).text, "OK");
    sweep(context);
    const key = repaired(toBasicEncoding(storedKey(context), {}) ?? storedKey(context));
    const rewriter = new KeyRewriter(key, { salt: 1n << 40n });
    const members = Array.from(key.members, (row) => rewriter.member(row));
    for (const row of [rewriter.stagingHead(copy.nowMs + 9000), ...members, rewriter.head()]) {
      copy.view(KEY).put(row.sortKey, row.value, row.expireTs);
      sweep(copy);
    }
    while (copy.run(callOf("edit_step k 1")).kind === "integer") {
      assert.equal(problemOf(copy), undefined);
    }
    assert.deepEqual(copy.run(callOf("dump k")), contextWith([fill, line]).run(callOf("dump k")));

    context.view(KEY).remove([...key.members].at(-1).sortKey);
    assert.match(problemOf(context), /unfinished command/);
    assert.equal(repaired(storedKey(context)).problem, undefined);
  }
});

Deno.test("edits: input rows whose lease has expired are swept, and cannot be committed", () => {
  const context = contextWith([]);
  const begin = stage(context, "sadd k a b c");
  context.nowMs += 62_000;
  assert.deepEqual(context.run(begin), LEASE_LOST);
  sweep(context);
  assert.deepEqual([...context.rows.get("6b").keys()].map(fromHex), [leaseKey(ID)]);
});

Deno.test("edits: a full disk pauses a long list that adds elements, but not one that removes them", async () => {
  const context = contextWith([]);
  const runSteps = async (isFull) => {
    const replica = {
      isPrimary: true,
      guard: { envs: context.rules, writesGoTo: [], denies: () => undefined },
      engine: { fetch() {}, get: () => encodeValue(context.view(KEY).get(EMPTY).value, 0, 0, 0) },
      propose({ commands: [call] }) {
        if (isFull && spaceCostOf(call).need === SpaceNeed.STORE) {
          throw new StoreError(Err.DISK_INSUFFICIENT);
        }
        return { result: encodeReply(array([context.run(call)])) };
      },
    };
    new EditRunner({ driverOf: () => replica }).start(1, KEY, { spaceCostOf });
    // With this replica, all steps are microtasks.
    await new Promise((resolve) => setTimeout(resolve));
  };
  context.run(stage(context, "sadd k a b c d e"));
  await runSteps(true);
  assert.throws(() => context.run(callOf("scard k")), KeyBusy);
  await runSteps(false);
  context.run(stage(context, "srem k a b c"));
  await runSteps(true);
  assert.equal(context.run(callOf("scard k")).value, 2);
});

Deno.test("edits: a step that makes no progress, or loses its key, fails an assertion", () => {
  const steps = [
    [() => ({}), /no progress/],
    [({ context, key }) => (new StructureKey(context, key).remove(), {}), /removed its key/],
  ];
  for (const [step, message] of steps) {
    const context = new MapContext();
    context.rules = { ...context.rules, formats: ALL_FORMATS };
    context.run({ name: "rpush", args: [KEY, utf8("a"), utf8("b")] });
    const { lpop } = EDIT_STEPS;
    try {
      EDIT_STEPS.lpop = step;
      assert.throws(
        () => context.run(beginCall({ name: "lpop", args: [KEY, utf8("2")] }, ID)),
        message,
      );
    } finally {
      EDIT_STEPS.lpop = lpop;
    }
  }
});
