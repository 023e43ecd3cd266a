// Steps of transactions as the translator takes them: what they lock, what becomes of the rows, and who has to wait.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { compareBytes, EMPTY, fromHex, fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { RowsMissing } from "../../../../src/replication/io.ts";
import type { TransactionStep, WriteOp } from "../../../../storage/rows/write_op.ts";
import { decode } from "../../../../src/schema/codec/codec.ts";
import { encodeKey, nextHashKey } from "../../../../src/schema/key_format.ts";
import {
  REPORTS_EXISTENCE,
  type TransactionName,
  type TransactionPart,
  transactionResult,
  versionOperand,
  WRITTEN_AT,
} from "../../../../src/schema/messages/transaction_records.ts";
import { NO_ENVS } from "../../../../src/schema/table_envs.ts";
import { encodeValue, secondsSince2016, userDataOf } from "../../../../src/schema/value_format.ts";
import { encodeHead, memberKey } from "../../../../src/redis/evaluator/formats/heads.ts";
import { metaKey } from "../../../../storage/rows/apply.ts";
import { isLockRow, lockedKey } from "../../../../storage/rows/transaction_rows.ts";
import { StorageTranslator } from "../../../../storage/rows/translate.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import { translateInto } from "../../../support/batch_ops.ts";
import type { BodyOp } from "../../../../src/schema/mutation_body.ts";

const FIRST_US = 1_800_000_000_000_000;

function nameOf(sequence: number, hashKey = "home"): TransactionName {
  return { table: 1, hashKey: utf8(hashKey), session: 7, sequence, mark: 100 + sequence };
}

function change(kind: "put" | "remove" | "incr", sortKey: string, value = "", increment = 0n) {
  return { kind, sortKey: utf8(sortKey), value: utf8(value), expireTs: 0, increment };
}

function partOf(hashKey: string, changes: TransactionPart["changes"]): TransactionPart {
  return { hashKey: utf8(hashKey), checks: [], changes, reads: [] };
}

/** A primary whose mutations are applied when the test says so. */
class Partition {
  readonly engine = new MemoryEngine();
  translator = new StorageTranslator(this.engine);
  us = FIRST_US;

  write(op: WriteOp): { readonly result: Uint8Array | undefined; readonly ops: BodyOp[] } {
    const ops: BodyOp[] = [];
    const { result } = translateInto(this.translator, op, ++this.us, ops);
    this.engine.writeNow(
      ops.map(({ key, value }) => value === undefined ? { key } : { key, value }),
    );
    return { result, ops };
  }

  step(step: TransactionStep): string {
    const { result } = this.write({ kind: "transaction", step });
    return decode(transactionResult, result!, "result").state;
  }

  lock(part: TransactionPart, sequence = 1): string {
    return this.step({ kind: "lock", parts: [part], name: nameOf(sequence), user: "ada" });
  }

  set(hashKey: string, value: string): void {
    const key = encodeKey(utf8(hashKey), utf8("s"));
    this.write({ kind: "put", rows: [{ key, value: utf8(value), expireTs: 0 }] });
  }

  get(hashKey: string, sortKey = "s"): string | undefined {
    const stored = this.engine.get(encodeKey(utf8(hashKey), utf8(sortKey)));
    return stored && fromUtf8(userDataOf(stored));
  }

  hides(hashKey: string, appliedUs = this.us): boolean {
    return this.translator.locks.hides(encodeKey(utf8(hashKey), EMPTY), appliedUs);
  }
}

Deno.test("A lock changes no row until it is settled, and others wait or find a conflict", () => {
  const partition = new Partition();
  partition.set("a", "5");
  assert.equal(partition.lock(partOf("a", [change("incr", "s", "", 2n)])), "done");
  assert.equal(partition.get("a"), "5");
  assert.throws(() => partition.set("a", "6"), RowsMissing);
  partition.set("b", "1");
  assert.equal(partition.lock(partOf("a", []), 2), "locked");
  const commit = { parts: [partOf("a", [])], parties: [], name: nameOf(3, "a") };
  assert.equal(partition.step({ kind: "commit", ...commit }), "locked");
  // Of another transaction, and of another user.
  const settle = { kind: "settle", hashKey: utf8("a"), isCommitted: true } as const;
  partition.step({ ...settle, name: nameOf(2) });
  assert.throws(() => partition.set("a", "6"), RowsMissing);
  const foreign: WriteOp = {
    kind: "transaction",
    step: { ...settle, name: nameOf(1), isCommitted: false, user: "bob" },
  };
  assert.equal(partition.write(foreign).ops.length, 0);
  partition.step({ ...settle, name: nameOf(1) });
  assert.equal(partition.get("a"), "7");
  partition.set("a", "8");
  // The same word again, late.
  partition.step({ ...settle, name: nameOf(1) });
  assert.equal(partition.get("a"), "8");
});

Deno.test("A row that was written again with the same value is another one", () => {
  const partition = new Partition();
  const locks = (version: number, sequence: number) => {
    const check = { sortKey: utf8("s"), type: WRITTEN_AT, operand: versionOperand(version) };
    const state = partition.lock({ ...partOf("a", []), checks: [check] }, sequence);
    partition.step({
      kind: "settle",
      hashKey: utf8("a"),
      name: nameOf(sequence),
      isCommitted: false,
    });
    return state;
  };
  assert.equal(locks(0, 1), "done", "there is none");
  partition.set("a", "5");
  const version = partition.us;
  assert.equal(locks(0, 2), "failed");
  assert.equal(locks(version, 3), "done");
  partition.set("a", "5");
  assert.equal(locks(version, 4), "failed");
  const end = { ...change("put", "s", "x"), expireTs: 1 };
  partition.step({
    kind: "commit",
    parts: [partOf("a", [end])],
    parties: [],
    name: nameOf(5, "a"),
  });
  assert.equal(locks(0, 6), "done", "it has ended");
});

Deno.test("A client says anew what its locked rows become, and no other does", () => {
  const partition = new Partition();
  assert.equal(partition.lock(partOf("a", [])), "done");
  const lockedUs = partition.us;
  assert.equal(partition.lock(partOf("a", [change("put", "s", "foreign")]), 2), "locked");
  assert.equal(partition.lock(partOf("a", [change("put", "s", "own")])), "done");
  assert.equal(partition.hides("a", lockedUs), true, "it was locked all the time");
  partition.step({ kind: "settle", hashKey: utf8("a"), name: nameOf(1), isCommitted: true });
  assert.equal(partition.get("a"), "own");
  assert.ok(partition.translator.isSettled);
});

Deno.test("Reads wait from the mutation that locks until the one that settles is applied", () => {
  const partition = new Partition();
  assert.equal(partition.hides("a"), false);
  partition.lock(partOf("a", [change("put", "s", "new")]));
  const lockedUs = partition.us;
  assert.equal(partition.hides("a", lockedUs - 1), false, "the lock is not applied yet");
  assert.equal(partition.hides("a"), true);
  assert.equal(partition.hides("b"), false);
  partition.step({ kind: "settle", hashKey: utf8("a"), name: nameOf(1), isCommitted: true });
  assert.equal(partition.hides("a", partition.us - 1), true, "the rows are not applied yet");
  assert.equal(partition.hides("a"), false);
  assert.ok(partition.translator.locks.isQuiet);
});

Deno.test("The next primary finds locks and records, and nothing is left when all is settled", () => {
  const partition = new Partition();
  partition.lock(partOf("a", [change("put", "s", "new"), change("remove", "t")]));
  const parties = [{ table: 2, hashKey: utf8("far") }];
  const commit = { parts: [partOf("home", [change("put", "s", "1")])], parties, name: nameOf(9) };
  assert.equal(partition.step({ kind: "commit", ...commit }), "done");
  partition.translator = new StorageTranslator(partition.engine);
  assert.equal(partition.translator.isSettled, false);
  assert.equal(partition.hides("a"), true);
  assert.equal(partition.step({ kind: "find", name: nameOf(9) }), "done");
  assert.equal(partition.step({ kind: "find", name: nameOf(1) }), "givenUp");
  partition.step({ kind: "close", name: nameOf(9) });
  partition.step({ kind: "settle", hashKey: utf8("a"), name: nameOf(1), isCommitted: true });
  assert.equal(partition.get("a"), "new");
  assert.ok(partition.translator.isSettled);
  for (const key of [metaKey("locks"), lockedKey(utf8("a"))]) {
    assert.ok(isLockRow(key));
    assert.equal(partition.engine.get(key), undefined);
  }
});

Deno.test("The home's lock of a staged transaction becomes its rows and the record in one step, or goes", () => {
  const partition = new Partition();
  const voters = [{ table: 2, hashKey: utf8("far"), session: 3, sequence: 4 }];
  const stage = (sequence: number) => {
    const name = nameOf(sequence, "a");
    const part = partOf("a", [change("put", "s", String(sequence))]);
    assert.equal(
      partition.step({ kind: "lock", parts: [part], name, user: "ada", voters }),
      "done",
    );
    return { name, end: { kind: "settle", hashKey: utf8("a"), name } as const };
  };
  const given = stage(1);
  assert.equal(partition.hides("a"), true, "it may be committed");
  assert.equal(partition.step({ kind: "find", name: given.name }), "open");
  partition.translator = new StorageTranslator(partition.engine);
  assert.equal(partition.step({ kind: "find", name: given.name }), "open", "the next primary");
  partition.step({ ...given.end, isCommitted: false });
  assert.equal(partition.step({ kind: "find", name: given.name }), "givenUp");
  assert.equal(partition.get("a"), undefined);
  assert.ok(partition.translator.isSettled);

  const done = stage(2);
  partition.translator = new StorageTranslator(partition.engine);
  const foreign = { ...done.end, isCommitted: true, user: "bob" };
  assert.equal(partition.write({ kind: "transaction", step: foreign }).ops.length, 0);
  partition.step({ ...done.end, isCommitted: true, user: "ada" });
  assert.equal(partition.get("a"), "2");
  assert.equal(partition.step({ kind: "find", name: done.name }), "done");
  const [record] = partition.translator.locks.records;
  assert.deepEqual(record!.parties, [{ table: 2, hashKey: utf8("far") }]);
  // A late word changes nothing.
  partition.step({ ...done.end, isCommitted: false });
  assert.equal(partition.step({ kind: "find", name: done.name }), "done");
});

Deno.test("A party votes by its lock, which its client cannot make rows", () => {
  const partition = new Partition();
  const name = nameOf(1);
  const hashKey = utf8("a");
  assert.equal(partition.step({ kind: "vote", hashKey, name }), "givenUp");
  partition.lock(partOf("a", [change("put", "s", "1")]));
  assert.equal(partition.step({ kind: "vote", hashKey, name }), "done");
  assert.equal(partition.step({ kind: "vote", hashKey, name: nameOf(2) }), "givenUp");
  const step = { kind: "settle", hashKey, name, isCommitted: true, user: "ada" } as const;
  assert.equal(partition.write({ kind: "transaction", step }).ops.length, 0);
  assert.equal(partition.get("a"), undefined);
});

Deno.test("A record whose parties have settled goes with the next step, or needs one of its own", () => {
  const partition = new Partition();
  const { locks } = partition.translator;
  const parties = [{ table: 2, hashKey: utf8("far") }];
  const open = (sequence: number) => {
    const parts = [partOf("home", [change("put", "s", "1")])];
    partition.step({ kind: "commit", parts, parties, name: nameOf(sequence) });
  };
  const left = () => Array.from(locks.records, ({ name }) => name.sequence);
  open(1);
  open(2);
  assert.equal(locks.over(nameOf(1)), false, "the end of the other one is still to come");
  assert.deepEqual(left(), [1, 2]);
  open(3);
  assert.deepEqual(left(), [2, 3]);
  partition.lock(partOf("a", []), 9);
  assert.equal(locks.over(nameOf(2)), false);
  assert.equal(locks.over(nameOf(3)), false, "a lock is still to be settled");
  partition.step({ kind: "settle", hashKey: utf8("a"), name: nameOf(9), isCommitted: true });
  assert.ok(partition.translator.isSettled);
  open(4);
  assert.equal(locks.over(nameOf(4)), true);
  partition.step({ kind: "close", name: nameOf(4) });
  assert.equal(partition.engine.get(metaKey("locks")), undefined);
});

Deno.test("A step that cannot be changes nothing, and says which check or change is to blame", () => {
  const partition = new Partition();
  partition.set("a", "text");
  const check = { sortKey: utf8("s"), type: 10, operand: utf8("other") };
  const parts = [partOf("b", [change("put", "s", "1")]), { ...partOf("a", []), checks: [check] }];
  const commit = (all: TransactionPart[]) => {
    const step = { kind: "commit", parts: all, parties: [], name: nameOf(1, "b") } as const;
    const { result, ops } = partition.write({ kind: "transaction", step });
    assert.equal(ops.length, 0);
    return decode(transactionResult, result!, "result");
  };
  assert.deepEqual(commit(parts), { state: "failed", part: 1, index: 0, values: [] });
  const counted = partOf("a", [change("put", "t", "1"), change("incr", "s", "", 1n)]);
  assert.deepEqual(commit([parts[0]!, counted]), {
    state: "invalid",
    part: 1,
    index: 1,
    values: [],
  });
  assert.equal(partition.get("b"), undefined);
});

Deno.test("Changes of one row follow each other, and a half that a split gave away loses its locks", () => {
  const partition = new Partition();
  const changes = [change("put", "s", "5"), change("incr", "s", "", 3n), change("remove", "t")];
  partition.step({
    kind: "commit",
    parts: [partOf("a", changes)],
    parties: [],
    name: nameOf(1, "a"),
  });
  assert.equal(partition.get("a"), "8");
  partition.lock(partOf("b", [change("put", "s", "new")]), 2);
  partition.step({ kind: "shed", hashKeys: [utf8("b")] });
  assert.equal(partition.get("b"), undefined);
  assert.ok(partition.translator.isSettled);
});

Deno.test("A copy that cannot tell what is locked answers reads, and refuses writes", () => {
  const partition = new Partition();
  const damaged = new StorageTranslator({
    get: () => {
      throw new Error("A block is damaged");
    },
  });
  assert.equal(damaged.locks.hides(encodeKey(utf8("a"), EMPTY), partition.us), false);
  assert.deepEqual(damaged.locks.hiding(EMPTY, EMPTY, partition.us), []);
  assert.equal(damaged.isSettled, true);
  partition.translator = damaged;
  assert.throws(() => partition.set("a", "1"), /damaged/);
});

Deno.test("Sweeps and rules leave a locked hash key as it is, and rows of other clusters wait", () => {
  const partition = new Partition();
  const key = encodeKey(utf8("a"), utf8("s"));
  partition.set("a", "5");
  const timestampUs = partition.us;
  partition.lock(partOf("a", [change("incr", "s", "", 2n)]));
  const counts = { examined: 1, removed: 0, changed: 0 };
  const pass = { beganUs: 1, signature: 1, after: key, isOver: true, ...counts };
  partition.write({ kind: "amend", rows: [{ key, timestampUs, expireTs: undefined }], pass });
  assert.equal(partition.get("a"), "5", "a rule has removed what the transaction counts on");
  partition.write({ kind: "sweep", keys: [key], nowSeconds: 2 ** 32 - 1 });
  assert.equal(partition.get("a"), "5");
  const value = encodeValue(utf8("9"), 0, partition.us, 2);
  const take: WriteOp = { kind: "take", rows: [{ key, value }] };
  assert.throws(() => partition.write(take), RowsMissing, "it would be written over");
  partition.step({ kind: "settle", hashKey: utf8("a"), name: nameOf(1), isCommitted: true });
  assert.equal(partition.get("a"), "7");
});

Deno.test("Binary keys that are Buffers stay distinct in a transaction", () => {
  const partition = new Partition();
  // None of these is valid UTF-8, so Buffer's toString() gives the same text for all.
  const keys = [0x80, 0x81, 0xff].map((byte) => Buffer.of(byte));
  const changes = keys.map((sortKey) => ({ ...change("put", "", "v"), sortKey }));
  const commit = { kind: "commit", parties: [{ table: 2, hashKey: utf8("far") }] };
  partition.step({ ...commit, parts: [partOf("a", changes)], name: nameOf(1, "a") });
  for (const sortKey of keys) assert.ok(partition.engine.get(encodeKey(utf8("a"), sortKey)));

  keys.forEach((hashKey, i) => {
    const parts = [{ ...partOf("", []), hashKey }];
    partition.step({ ...commit, parts, name: { ...nameOf(2 + i), hashKey } });
  });
  partition.step({ kind: "shed", hashKeys: [keys[1]] });
  const open = Array.from(partition.translator.locks.records, ({ name }) => name.sequence);
  assert.deepEqual(open, [1, 2, 4]);
});

for (const isCommitted of [true, false]) {
  const outcome = isCommitted ? "commits" : "aborts";
  Deno.test(`A collection that expires under a lock is kept until the transaction ${outcome}`, () => {
    const partition = new Partition();
    partition.translator.describe({ ...NO_ENVS, hasCollections: true });
    const expireMs = FIRST_US / 1000 + 1000;
    const head = { type: "hash", generation: 5n, members: 1, expireMs };
    const keys = [EMPTY, memberKey(5n, "field", utf8("field"))].map((one) =>
      encodeKey(utf8("a"), one)
    );
    partition.write({
      kind: "put",
      rows: [
        { key: keys[0], value: encodeHead(head), expireTs: secondsSince2016(expireMs) },
        { key: keys[1], value: utf8("value"), expireTs: 0 },
      ],
    });
    const versionUs = partition.us;
    const persist = { ...change("put", ""), value: encodeHead({ ...head, expireMs: 0 }) };
    partition.lock(partOf("a", [persist]));
    partition.us += 5_000_000;
    const nowSeconds = secondsSince2016(partition.us / 1000);
    const sweep = () => partition.write({ kind: "sweep", keys, nowSeconds }).ops.length;
    assert.equal(sweep(), 0);
    const forget = { kind: "forget", rows: [{ key: keys[0], versionUs }], nowSeconds };
    assert.equal(partition.write(forget).ops.length, 0);
    partition.step({ kind: "settle", hashKey: utf8("a"), name: nameOf(1), isCommitted });
    assert.equal(sweep(), isCommitted ? 0 : 2);
  });
}

Deno.test("A lock on several hash keys survives a failover, and is settled as a whole", () => {
  const partition = new Partition();
  const parts = ["a", "b"].map((hashKey) => partOf(hashKey, [change("put", "s", "new")]));
  assert.equal(partition.step({ kind: "lock", parts, name: nameOf(1), user: "ada" }), "done");
  partition.translator = new StorageTranslator(partition.engine);
  assert.ok(partition.hides("b") && !partition.translator.isDivisible);
  assert.equal(partition.lock(partOf("b", []), 2), "locked");
  partition.step({ kind: "settle", hashKey: utf8("a"), name: nameOf(1), isCommitted: true });
  assert.deepEqual([partition.get("a"), partition.get("b")], ["new", "new"]);
  assert.ok(partition.translator.isDivisible);
});

Deno.test("A write that would not fit into a configured frame is refused", () => {
  const partition = new Partition();
  partition.translator = new StorageTranslator(partition.engine, {
    frameBytesMax: 16 * 1024 * 1024,
  });
  assert.throws(() => partition.set("a", "x".repeat(13_000_000)), { codeName: "INVALID_DATA" });
  assert.equal(partition.get("a"), undefined);
});

/**
 * The rows that a server of 927bf662 stored for three open transactions: number 9 has committed here, number 1 has locked
 * "a" and "b", and number 2 is staged on "c".
 */
const ROWS_OF_927BF662 = {
  "00016174": "0000000006651728987ff7006f6c64",
  "ffff6c6f636b73": "929394c401619501c404686f6d65070165a36164619094c401629501c404686f6d65070165a3" +
    "6164619094c401639501c40163070266a3616461919402c403666172030491929501c4016107" +
    "096d919202c403666172",
  "ffff6c6f636b2061": "91929400c40173c4036e6577009401c40174c40000",
  "ffff6c6f636b2062": "91919400c40173c404616c736f00",
  "ffff6c6f636b2063": "91919400c40173c4056e6576657200",
};

Deno.test("Transactions that 927bf662 left open keep their locks, and are settled", () => {
  const partition = new Partition();
  partition.engine.writeNow(
    Object.entries(ROWS_OF_927BF662)
      .map(([key, value]) => ({ key: fromHex(key)!, value: fromHex(value)! })),
  );
  const [committed, locked, staged] = [nameOf(9, "a"), nameOf(1), nameOf(2, "c")];
  assert.deepEqual(["a", "b", "c", "d"].map((key) => partition.hides(key)), [
    true,
    true,
    true,
    false,
  ]);
  assert.equal(partition.get("a", "t"), "old");
  assert.equal(partition.step({ kind: "find", name: committed }), "done");
  // A new lock rewrites the list of open transactions in the current format, which the next primary reads.
  const parts = ["d", "e"].map((key) => partOf(key, []));
  assert.equal(partition.step({ kind: "lock", parts, name: nameOf(3), user: "ada" }), "done");
  partition.translator = new StorageTranslator(partition.engine);
  assert.equal(partition.step({ kind: "find", name: staged }), "open");
  assert.equal(partition.lock(partOf("b", []), 4), "locked");

  const settle = (key: string, name: TransactionName, isCommitted: boolean) =>
    partition.step({ kind: "settle", hashKey: utf8(key), name, isCommitted });
  settle("a", locked, true);
  settle("b", locked, true);
  settle("c", staged, false);
  settle("d", nameOf(3), false);
  partition.step({ kind: "close", name: committed });
  assert.deepEqual(
    [partition.get("a"), partition.get("a", "t"), partition.get("b"), partition.get("c")],
    ["new", undefined, "also", undefined],
  );
  assert.ok(partition.translator.isSettled);
});

Deno.test("A hash key stays hidden if it is locked again before the end of its lock is applied", () => {
  const partition = new Partition();
  partition.lock(partOf("a", [change("put", "s", "first")]));
  const lockedUs = partition.us;
  partition.step({ kind: "settle", hashKey: utf8("a"), name: nameOf(1), isCommitted: true });
  // The second request of a transaction replaces its lock.
  for (const value of ["", "second"]) {
    assert.equal(partition.lock(partOf("a", [change("put", "s", value)]), 2), "done");
    assert.equal(partition.hides("a", lockedUs), true);
  }
  assert.equal(partition.hides("a"), true);
  partition.step({ kind: "settle", hashKey: utf8("a"), name: nameOf(2), isCommitted: true });
  assert.deepEqual([partition.hides("a"), partition.get("a")], [false, "second"]);
  assert.ok(partition.translator.locks.isQuiet);
});

Deno.test("A scan waits for exactly the locks whose rows lie in its range", () => {
  const partition = new Partition();
  const hashKeys = ["a", "b", "aa", "a\u00ff", "x".repeat(300)];
  hashKeys.forEach((hashKey, i) => partition.lock(partOf(hashKey, []), i + 1));
  const bounds = [...hashKeys, "c"].flatMap((hashKey) =>
    ["", "s"].map((sortKey) => encodeKey(utf8(hashKey), utf8(sortKey)))
  );
  for (const from of [EMPTY, ...bounds]) {
    for (const to of [EMPTY, ...bounds]) {
      const expected = hashKeys.filter((hashKey) =>
        compareBytes(nextHashKey(utf8(hashKey)), from) > 0 &&
        (to.length === 0 || compareBytes(encodeKey(utf8(hashKey), EMPTY), to) <= 0)
      );
      const found = partition.translator.locks.hiding(from, to, partition.us);
      assert.deepEqual(found.map(({ hashKey }) => fromUtf8(hashKey)), expected);
    }
  }
});

Deno.test("Locks whose changes exceed the cache are settled from their rows", () => {
  const partition = new Partition();
  const values = ["a", "b", "c"].map((letter) => letter.repeat(300_000));
  values.forEach((value, i) => partition.lock(partOf(value[0], [change("put", "s", value)]), i));
  const cached = Array.from(
    partition.translator.locks.held,
    ({ changes }) => changes !== undefined,
  );
  assert.deepEqual(cached, [true, false, false]);
  values.forEach((value, i) => {
    partition.step({ kind: "settle", hashKey: utf8(value[0]), name: nameOf(i), isCommitted: true });
    assert.equal(partition.get(value[0]), value);
  });
});

Deno.test("A step reports which rows exist, and logs no removal of an absent one", () => {
  const partition = new Partition();
  partition.set("a", "5");
  const checks = [{ sortKey: utf8("s"), type: REPORTS_EXISTENCE, operand: EMPTY }];
  const parts = ["b", "a"].map((key) => ({ ...partOf(key, [change("remove", "s")]), checks }));
  const step = { kind: "commit", parts, parties: [], name: nameOf(1) };
  const { result, ops } = partition.write({ kind: "transaction", step });
  assert.deepEqual(decode(transactionResult, result, "result").values, [undefined, EMPTY]);
  assert.deepEqual(ops.map(({ key }) => key), [encodeKey(utf8("a"), utf8("s"))]);
});
