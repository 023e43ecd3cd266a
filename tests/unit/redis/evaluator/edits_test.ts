// A command that runs as an edit, in steps of any size, has the reply and the effect of the same command as one write.

import assert from "node:assert/strict";
import { EMPTY, fromHex, utf8 } from "../../../../src/base/bytes.ts";
import { StoredKey } from "../../../../src/redis/evaluator/key_rows/stored_key.ts";
import {
  beginCall,
  beginListCall,
  resultCall,
} from "../../../../src/redis/evaluator/large_writes/edit_commands.ts";
import { KeyBusy } from "../../../../src/redis/evaluator/marks.ts";
import { ALL_FORMATS } from "../../../../src/schema/redis_formats.ts";
import { seeded } from "../../../support/seed.ts";
import { rounds } from "../../../support/soak.ts";
import { TOGETHER_MAX } from "../../../../src/redis/evaluator/command.ts";
import { LargeScene } from "./large_scene.ts";
import { MapScene } from "./map_scene.ts";
import { toBasicEncoding } from "../../../../src/redis/evaluator/key_rows/encodings.ts";
import { repaired } from "../../../../src/redis/evaluator/key_rows/repair.ts";
import { KeyRewriter } from "../../../../src/redis/evaluator/key_rows/rewrite.ts";
import {
  inputCalls,
  inputSlices,
  LEASE_LOST,
} from "../../../../src/redis/evaluator/large_writes/edit_input.ts";
import { divideCall } from "../../../../src/redis/evaluator/large_writes/element_lists.ts";
import { isGarbage, leaseKey } from "../../../../src/redis/evaluator/leases.ts";
import { EditRunner } from "../../../../roles/replica/services/redis/edit_runner.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { SpaceNeed, spaceNeedOf } from "../../../../src/redis/evaluator/removing_commands.ts";
import { array, encodeReply } from "../../../../src/redis/evaluator/reply.ts";
import { encodeValue } from "../../../../src/schema/value_format.ts";

const [KEY, ID] = [utf8("k"), 2n ** 63n];

function callOf(line: string) {
  const [name, ...args] = line.split(" ");
  return { name: name.replace("_", " "), args: args.map(utf8) };
}

function sceneWith(lines: string[]): MapScene {
  const scene = new MapScene();
  scene.rules = { ...scene.rules, formats: ALL_FORMATS };
  for (const line of [...lines, "expire k 100"]) {
    assert.notEqual(scene.run(callOf(line)).kind, "error");
  }
  return scene;
}

/** What the row tools find wrong with the key. */
function problemOf(scene: MapScene) {
  const key = storedKey(scene);
  return key.problem ?? key.expiryProblem;
}

function storedKey(scene: MapScene) {
  const rows = scene.rows.get("6b");
  const key = StoredKey.of({ hashKey: KEY, sortKey: EMPTY, ...rows.get("") });
  for (const [sortKey, row] of rows) key.add({ sortKey: fromHex(sortKey), ...row });
  return key;
}

/** @returns The items of a pop, or the reply of another command. */
function edit(scene: MapScene, line: string, nextSize: () => number) {
  const begun = scene.run(beginCall(callOf(line), ID));
  if (begun.kind === "error") return begun;
  const [key, reply] = begun.items;
  if (key.kind === "nil") return reply;
  while (scene.run(callOf(`edit_step k ${nextSize()}`)).kind !== "nil") {
    assert.throws(() => scene.run(callOf("exists k")), KeyBusy);
    assert.throws(() => scene.run(resultCall(KEY, ID, 0)), KeyBusy);
    assert.equal(problemOf(scene), undefined);
  }
  const [count, pages] = scene.run(resultCall(KEY, ID, 0)).items;
  if (!line.includes("pop")) return reply.kind === "nil" ? count : reply;
  return Array.from({ length: pages.value }, (_, i) => scene.run(resultCall(KEY, ID, i + 1)).items)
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
    const [line, plain, stepped] = [draw.pick(lines), sceneWith(setup), sceneWith(setup)];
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
  const scene = sceneWith(["sadd k a b c d e f"]);
  const popped = edit(scene, "spop k 5", () => (scene.nowMs += 60_000, 1));
  assert.equal(new Set(popped.map(({ value }) => value[0])).size, 5);
  assert.equal(scene.run(callOf("exists k")).value, 0);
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
    const scene = new LargeScene();
    scene.run(withBig(fill));
    assert.equal(scene.run(beginCall(withBig(line), ID)).kind, outcome);
    let written = 0;
    const view = scene.view(KEY);
    scene.view = () => ({
      ...view,
      put: (...row) => (written += row[0].length + row[1].length, view.put(...row)),
    });
    for (let isOver = false; !isOver; written = 0) {
      isOver = scene.call("edit step", "k", 1) === null;
      assert.ok(written <= TOGETHER_MAX.changedBytes, `${line} writes ${written} bytes`);
    }
  }
});

/** Stores the list of a command in input rows of two elements. @returns The call that commits it. */
function stage(scene: MapScene, line: string) {
  const divided = divideCall(callOf(line));
  const slices = inputSlices(divided, 2);
  for (const call of inputCalls(KEY, ID, slices)) assert.equal(scene.run(call).text, "OK");
  return beginListCall(divided, ID, slices.length);
}

function sweep(scene: MapScene) {
  const view = scene.view(KEY);
  for (const sortKey of scene.rows.get("6b").keys().map(fromHex)) {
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
    const [scene, copy] = [sceneWith([fill]), sceneWith([])];
    const begin = stage(scene, line);
    sweep(scene);
    assert.equal(scene.run(begin).text, "OK");
    sweep(scene);
    const key = repaired(toBasicEncoding(storedKey(scene), {}) ?? storedKey(scene));
    const rewriter = new KeyRewriter(key, { salt: 1n << 40n });
    const members = Array.from(key.members, (row) => rewriter.member(row));
    for (const row of [rewriter.stagingHead(copy.nowMs + 9000), ...members, rewriter.head()]) {
      copy.view(KEY).put(row.sortKey, row.value, row.expireTs);
      sweep(copy);
    }
    while (copy.run(callOf("edit_step k 1")).kind === "integer") {
      assert.equal(problemOf(copy), undefined);
    }
    assert.deepEqual(copy.run(callOf("dump k")), sceneWith([fill, line]).run(callOf("dump k")));

    scene.view(KEY).remove([...key.members].at(-1).sortKey);
    assert.match(problemOf(scene), /unfinished command/);
    assert.equal(repaired(storedKey(scene)).problem, undefined);
  }
});

Deno.test("edits: input rows whose lease has expired are swept, and cannot be committed", () => {
  const scene = sceneWith([]);
  const begin = stage(scene, "sadd k a b c");
  scene.nowMs += 62_000;
  assert.deepEqual(scene.run(begin), LEASE_LOST);
  sweep(scene);
  assert.deepEqual([...scene.rows.get("6b").keys()].map(fromHex), [leaseKey(ID)]);
});

Deno.test("edits: a full disk pauses a long list that adds elements, but not one that removes them", async () => {
  const scene = sceneWith([]);
  const runSteps = async (isFull) => {
    const replica = {
      isPrimary: true,
      guard: { envs: scene.rules, writesGoTo: [], denies: () => undefined },
      engine: { fetch() {}, get: () => encodeValue(scene.view(KEY).get(EMPTY).value, 0, 0, 0) },
      propose({ commands: [call] }) {
        if (isFull && spaceNeedOf(call) === SpaceNeed.STORE) {
          throw new StoreError(Err.DISK_INSUFFICIENT);
        }
        return { result: encodeReply(array([scene.run(call)])) };
      },
    };
    new EditRunner({ driverOf: () => replica }).start(1, KEY);
    // With this replica, all steps are microtasks.
    await new Promise((resolve) => setTimeout(resolve));
  };
  scene.run(stage(scene, "sadd k a b c d e"));
  await runSteps(true);
  assert.throws(() => scene.run(callOf("scard k")), KeyBusy);
  await runSteps(false);
  scene.run(stage(scene, "srem k a b c"));
  await runSteps(true);
  assert.equal(scene.run(callOf("scard k")).value, 2);
});
