// Writes of a table that lives in several clusters, as the physical operations they become.

import assert from "node:assert/strict";
import { EMPTY, toHex, utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { wins } from "../../../../src/duplication/merge.ts";
import { seenBySource } from "../../../../src/duplication/target.ts";
import type { Translation } from "../../../../src/replication/io.ts";
import type { MergeOp, WriteOp } from "../../../../storage/rows/write_op.ts";
import { decode } from "../../../../src/schema/codec/codec.ts";
import { type DupRole, isLater, takesWrites } from "../../../../src/schema/dup_records.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import {
  clusterIdOf,
  encodeTombstone,
  encodeValue,
  EPOCH_2016_SECONDS,
  expireTsOf,
  isExpired,
  isTombstone,
  timestampUsOf,
  userDataOf,
} from "../../../../src/schema/value_format.ts";
import {
  AHEAD_KEY,
  encodeRoleRow,
  fromKey,
  readAhead,
  readFrom,
  readRole,
  readRoleRow,
  ROLE_KEY,
} from "../../../../storage/rows/dup_rows.ts";
import { NO_ENVS } from "../../../../src/schema/table_envs.ts";
import { ImageExport, ImageImport } from "../../../../storage/rows/image.ts";
import { StorageTranslator } from "../../../../storage/rows/translate.ts";
import { mergeResult } from "../../../../storage/rows/versions.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import { translateInto } from "../../../support/batch_ops.ts";
import type { BodyOp } from "../../../../src/schema/mutation_body.ts";

/** Seconds since 2016. */
const NOW = 1000;
const START_US = (EPOCH_2016_SECONDS + NOW) * 1_000_000;
const MASTER: DupRole = { term: 1, self: 1, masters: [1] };
const EAST = { cluster: 2, table: 7, index: 3, count: 8 };
const NOWHERE = { decree: 0, timestampUs: 0 };

const key = (sortKey: string) => encodeKey(utf8("h"), utf8(sortKey));

/** One partition; every write is a mutation of its own. */
class Partition {
  readonly engine = new MemoryEngine();
  reads = 0;
  /** Rows that met a newer version. */
  conflicts = 0;
  timestampUs = START_US;
  ops: BodyOp[] = [];
  readonly translator = new StorageTranslator({
    get: (key) => {
      this.reads++;
      return this.engine.get(key);
    },
  });

  constructor(role?: DupRole) {
    if (role !== undefined) this.run({ kind: "role", role });
  }

  run(op: WriteOp): Translation {
    this.timestampUs++;
    this.ops = [];
    const translation = translateInto(this.translator, op, this.timestampUs, this.ops);
    this.engine.writeNow(
      this.ops.map(({ key, value }) => value === undefined ? { key } : { key, value }),
    );
    return translation;
  }

  put(sortKey: string, value = "v"): number {
    return this.run({ kind: "put", rows: [{ key: key(sortKey), value: utf8(value), expireTs: 0 }] })
      .error;
  }

  remove(sortKey: string): number {
    return this.run({ kind: "remove", keys: [key(sortKey)], returnCount: false }).error;
  }

  merge(op: Partial<MergeOp>): string {
    const { error, result } = this.run({
      kind: "merge",
      source: EAST,
      step: "ship",
      after: NOWHERE,
      upTo: NOWHERE,
      rows: [],
      isComparing: false,
      isLost: false,
      walk: 1,
      compared: undefined,
      seen: [],
      ...op,
    });
    assert.equal(error, Err.OK);
    const { state, won, lost, conflicts } = decode(mergeResult, result!, "merge");
    this.conflicts += conflicts;
    return `${state} ${won} ${lost}`;
  }

  stored(sortKey: string): Uint8Array | undefined {
    return this.engine.get(key(sortKey));
  }
}

const at = (decree: number) => ({ decree, timestampUs: START_US + decree });
const row = (sortKey: string, us: number, cluster = 2) => ({
  key: key(sortKey),
  value: encodeValue(utf8("theirs"), 0, us, cluster),
});

Deno.test("versions: a table of one cluster has the bytes it always had, and is asked once in a reign", () => {
  const plain = new Partition();
  plain.put("a");
  const reads = plain.reads;
  assert.equal(clusterIdOf(plain.stored("a")!), 0);
  for (let i = 0; i < 10; i++) plain.put("a");
  plain.remove("a");
  assert.equal(plain.stored("a"), undefined);
  assert.equal(plain.reads, reads);
  assert.equal(plain.ops.length, 1);
});

Deno.test("versions: a delete leaves what readers take for no row", () => {
  const west = new Partition(MASTER);
  west.put("a");
  assert.equal(clusterIdOf(west.stored("a")!), 1);
  west.remove("a");
  const tombstone = west.stored("a")!;
  assert.ok(isTombstone(tombstone) && isExpired(tombstone, 0));
  const { result } = west.run({ kind: "incr", key: key("a"), increment: 2n, expireTs: 0 });
  assert.notEqual(result, undefined);
  assert.deepEqual(userDataOf(west.stored("a")!), utf8("2"));
});

Deno.test("versions: the larger term says who writes, from the next write on", () => {
  const west = new Partition(MASTER);
  west.run({ kind: "role", role: { ...MASTER, term: 5, next: [2] } });
  assert.equal(west.put("a"), Err.WRONG_CLUSTER);
  west.run({ kind: "role", role: { ...MASTER, term: 4 } });
  assert.equal(west.remove("a"), Err.WRONG_CLUSTER);
  west.run({ kind: "role", role: { term: 5, self: 1, masters: [2] } });
  assert.equal(west.put("a"), Err.WRONG_CLUSTER);
  west.run({ kind: "role", role: { ...MASTER, term: 5, next: [2] } });
  assert.equal(readRole(west.engine)!.next, undefined);
  west.run({ kind: "role", role: { ...MASTER, term: 6 } });
  assert.equal(west.put("a"), Err.OK);
  assert.ok(takesWrites(MASTER) && !takesWrites({ ...MASTER, masters: [2] }));
  assert.ok(isLater(MASTER, undefined) && !isLater(MASTER, MASTER));
});

Deno.test("versions: a partition knows when its cluster took the writes over from another one", () => {
  const west = new Partition(MASTER);
  const ledAfter = (role: Partial<DupRole>) => {
    west.run({ kind: "role", role: { ...MASTER, ...role } });
    return readRoleRow(west.engine)!.ledUs;
  };
  assert.equal(ledAfter({ term: 5, next: [2] }), undefined);
  assert.equal(ledAfter({ term: 6 }), undefined, "the switch was given up");
  assert.equal(ledAfter({ term: 7, masters: [1, 2] }), undefined);
  assert.equal(ledAfter({ term: 8, masters: [2] }), undefined);
  const first = ledAfter({ term: 9 });
  assert.equal(first, west.timestampUs);
  assert.equal(ledAfter({ term: 10, masters: [2] }), first);
  assert.ok(ledAfter({ term: 11, masters: [1, 2] })! > first!);
  const second = ledAfter({ term: 12, masters: [1] });
  assert.ok(second! < west.timestampUs, "it went on");
  assert.equal(
    ledAfter({ term: 13 }),
    west.timestampUs,
    "by force: another one may have led unheard",
  );
});

Deno.test("versions: rows come once, and only from the position where the partition stands", () => {
  const west = new Partition(MASTER);
  assert.equal(west.merge({ after: at(1), upTo: at(2) }), "elsewhere 0 0");
  assert.equal(west.merge({ step: "begin", upTo: at(5) }), "taken 0 0");
  const batch = { after: at(5), upTo: at(9), rows: [row("a", START_US - 5)] };
  assert.equal(west.merge(batch), "taken 1 0");
  const { length } = west.ops;
  assert.equal(length, 2, "the row and the position, in one mutation");
  assert.equal(west.merge(batch), "elsewhere 0 0");
  assert.equal(west.ops.length, 0, "nothing changes: nothing is logged");
  const other = { decree: 9, timestampUs: START_US };
  assert.equal(west.merge({ ...batch, after: other, upTo: at(10) }), "changed 0 0");
  assert.equal(readFrom(west.engine, EAST)!.seenUs, START_US + 9);
});

Deno.test("versions: a delete that comes keeps its time and its origin, and the newer one of two stays", () => {
  const west = new Partition(MASTER);
  west.merge({ step: "begin", upTo: at(0) });
  west.remove("a");
  const own = west.stored("a")!;
  const deleted = (us: number) => ({ key: key("a"), value: encodeTombstone(us, 3) });
  const [older, newer] = [deleted(timestampUsOf(own) - 1), deleted(timestampUsOf(own) + 1)];
  assert.equal(west.merge({ after: at(0), upTo: at(1), rows: [older] }), "taken 0 1");
  assert.deepEqual(west.stored("a"), own);
  assert.equal(west.merge({ after: at(1), upTo: at(2), rows: [newer] }), "taken 1 0");
  assert.deepEqual(west.stored("a"), newer.value);
  assert.equal(west.conflicts, 1);
  // As when a comparison was quicker than the log.
  assert.equal(west.merge({ after: at(2), upTo: at(3), rows: [newer] }), "taken 0 1");
  assert.equal(west.conflicts, 1, "the same version again is none");
});

Deno.test("versions: a client's write wins over rows from the future, and over deletes that it was not told of", () => {
  const west = new Partition(MASTER);
  west.merge({ step: "begin", upTo: at(0) });
  const reads = west.reads;
  west.put("a");
  assert.equal(west.reads, reads);
  const future = START_US + 3_600_000_000;
  assert.equal(west.merge({ after: at(0), upTo: at(1), rows: [row("a", future)] }), "taken 1 0");
  assert.equal(readAhead(west.engine), future);
  west.put("a", "ours");
  assert.equal(timestampUsOf(west.stored("a")!), future + 1);
  assert.equal(readAhead(west.engine), future + 1);
  // The next primary knows it too.
  west.translator.reign();
  west.remove("a");
  assert.equal(timestampUsOf(west.stored("a")!), future + 2);
  west.put("b");
  assert.equal(timestampUsOf(west.stored("b")!), future + 3);
});

Deno.test("versions: rules remove what they have read, and not what another cluster has written since", () => {
  const west = new Partition({ ...MASTER, masters: [1, 2] });
  west.merge({ step: "begin", upTo: at(0) });
  const read = row("a", START_US - 900);
  west.merge({ after: at(0), upTo: at(1), rows: [read] });
  const written = row("a", START_US - 500);
  const pass = { beganUs: 0, signature: 7, after: key("x"), isOver: false, examined: 1 };
  west.run({
    kind: "amend",
    rows: [{ key: key("a"), timestampUs: START_US - 900, expireTs: undefined }],
    pass: { ...pass, removed: 0, changed: 0 },
  });
  const removed = west.stored("a")!;
  assert.ok(isTombstone(removed) && wins(read.value, removed) && wins(removed, written.value));
  assert.equal(west.merge({ after: at(1), upTo: at(2), rows: [written] }), "taken 1 0");
});

Deno.test("versions: a sweep leaves tombstones to who knows what others may send", () => {
  const west = new Partition(MASTER);
  west.remove("a");
  const versionUs = timestampUsOf(west.stored("a")!);
  west.run({ kind: "sweep", keys: [key("a")], nowSeconds: NOW });
  assert.notEqual(west.stored("a"), undefined);
  assert.deepEqual(west.translator.versions.recent, [{ key: key("a"), versionUs }]);
  const forget = (us: number) =>
    west.run({ kind: "forget", rows: [{ key: key("a"), versionUs: us }], nowSeconds: NOW });
  forget(versionUs - 1);
  assert.notEqual(west.stored("a"), undefined);
  forget(versionUs);
  assert.equal(west.stored("a"), undefined);
  // One from the future is kept until the clock here is there.
  west.merge({ step: "begin", upTo: at(0) });
  const future = west.timestampUs + 10;
  const value = encodeTombstone(future, 2);
  west.merge({ after: at(0), upTo: at(1), rows: [{ key: key("a"), value }] });
  forget(future);
  assert.notEqual(west.stored("a"), undefined);
  west.timestampUs += 10;
  forget(future);
  assert.equal(west.stored("a"), undefined);
});

Deno.test("versions: a comparison goes on where it was, and brings back nothing that was deleted", () => {
  const west = new Partition(MASTER);
  west.merge({ step: "begin", upTo: at(1), isComparing: true });
  const half = { step: "compare", compared: key("m"), rows: [row("a", START_US - 9)] } as const;
  assert.equal(west.merge(half), "taken 1 0");
  assert.equal(west.merge({ ...half, walk: 2 }), "elsewhere 0 0");
  assert.equal(west.merge({ after: at(1), upTo: at(7) }), "taken 0 0");
  assert.equal(readFrom(west.engine, EAST)!.seenUs, 0, "nothing counts as seen until the end");
  assert.equal(west.merge({ step: "compare", compared: EMPTY }), "taken 0 0");
  assert.equal(readFrom(west.engine, EAST)!.seenUs, at(7).timestampUs);
  // Mended: what is lacking here and older than that was deleted here, and forgotten.
  west.merge({ step: "begin", upTo: at(50), isComparing: true });
  const rows = [row("b", at(7).timestampUs), row("c", at(8).timestampUs), row("d", START_US, 1)];
  assert.equal(west.merge({ step: "compare", walk: 2, rows }), "taken 1 2");
  assert.notEqual(west.stored("c"), undefined);
});

Deno.test("versions: a comparison that ends after its source was split has shown the rows of one half", () => {
  const west = new Partition(MASTER);
  west.merge({ step: "begin", upTo: at(1), isComparing: true });
  const half = { ...EAST, count: 2 * EAST.count };
  west.merge({ step: "compare", source: half, compared: key("m") });
  // On its way since before the split.
  west.merge({ step: "compare", compared: EMPTY });
  const { count, seenUs, isComparing } = readFrom(west.engine, EAST)!;
  assert.deepEqual([count, seenUs, isComparing], [half.count, at(1).timestampUs, false]);
});

Deno.test("versions: a partition that is new since a split of its source brings back nothing that was deleted here", () => {
  const kept = { ...EAST, count: 2 * EAST.count };
  const source = { ...kept, index: EAST.index + EAST.count };
  for (const isKeptFirst of [true, false]) {
    const west = new Partition({ ...MASTER, masters: [1, 2] });
    west.merge({ step: "begin", upTo: at(1), isComparing: true });
    west.merge({ step: "compare", compared: EMPTY });
    west.merge({ after: at(1), upTo: at(5) });
    // What this one tells then is of its own rows alone.
    if (isKeptFirst) west.merge({ source: kept, after: at(5), upTo: at(20) });
    // A server of an earlier version looks for the whole history first.
    west.merge({ source, step: "begin" });
    west.merge({ source, step: "begin", upTo: at(30), isComparing: true });
    const { walk } = readFrom(west.engine, source)!;
    const deleted = [row("a", at(5).timestampUs), row("b", at(2).timestampUs, 1)];
    const rows = [...deleted, row("c", at(6).timestampUs)];
    assert.equal(west.merge({ source, step: "compare", walk, rows }), "taken 1 2");
    assert.deepEqual(["a", "b", "c"].map((name) => west.stored(name) !== undefined), [
      false,
      false,
      true,
    ]);
  }
});

Deno.test("versions: what a third cluster wrote, and was deleted since, does not come back by a first comparison", () => {
  const north = new Partition({ term: 1, self: 3, masters: [2] });
  north.merge({ step: "begin", upTo: at(1), isComparing: true });
  const seen = [{ cluster: 1, us: at(5).timestampUs }];
  const rows = [
    row("deleted", at(5).timestampUs, 1),
    row("late", at(6).timestampUs, 1),
    row("a", 1),
  ];
  assert.equal(north.merge({ step: "compare", rows, seen }), "taken 2 1");
  assert.equal(north.stored("deleted"), undefined);
});

Deno.test("versions: a row from before there were ids was deleted here only if all masters have shown theirs", () => {
  const rows = [row("old", START_US - 9, 0)];
  for (const [us, expected] of [[0, "taken 1 0"], [at(1).timestampUs, "taken 0 1"]] as const) {
    const west = new Partition({ term: 1, self: 1, masters: [1, 2, 3] });
    const seen = [{ cluster: 3, us }];
    west.merge({ step: "begin", upTo: at(1), isComparing: true });
    west.merge({ step: "compare", compared: EMPTY });
    west.merge({ step: "begin", upTo: at(2), isComparing: true });
    assert.equal(west.merge({ step: "compare", walk: 2, rows, seen }), expected);
  }
});

Deno.test("seenBySource() answers for rows from before there were ids when all masters have shown theirs", () => {
  const heard = { seenUs: 5, isComparing: false, walks: 1 };
  const olds = (masters: number[], us: number) =>
    seenBySource({ term: 1, self: 1, masters }, 9, 2, heard, [{ cluster: 3, us }])
      .filter(({ cluster }) => cluster === 0).length;
  assert.deepEqual([olds([1, 2], 0), olds([1, 2, 3], 0), olds([1, 2, 3], 7)], [1, 0, 1]);
});

Deno.test("versions: images bring role and positions along", async () => {
  const west = new Partition(MASTER);
  west.put("a");
  west.merge({ step: "begin", upTo: at(1) });
  west.merge({ after: at(1), upTo: at(2), rows: [row("f", START_US * 2)] });
  const image = new ImageExport(west.engine, EMPTY);
  const engine = new MemoryEngine();
  const into = new ImageImport(engine);
  for (let position = 0, done = false; !done; position++) {
    const chunk = await image.chunk(position)!;
    assert.equal(await into.add(chunk.rows, chunk.checksum), undefined);
    done = chunk.done;
  }
  await into.finish(image.decree, 0);
  await image.close();
  assert.equal(into.rows, 2);
  for (const own of [ROLE_KEY, AHEAD_KEY, fromKey(EAST), key("a")]) {
    assert.equal(toHex(engine.get(own)!), toHex(west.engine.get(own)!));
  }
});

Deno.test("renew: rows are written again as they are, or that they are not there, above the version that others have", () => {
  const partition = new Partition(MASTER);
  const life = NOW + 500;
  partition.run({ kind: "put", rows: [{ key: key("a"), value: utf8("v"), expireTs: life }] });
  const before = partition.engine.get(key("a"))!;
  const us = partition.timestampUs + 1_000_000;
  const rows = [{ key: key("a"), us: 0 }, { key: key("ahead"), us }, { key: key("none"), us: 0 }];
  assert.equal(partition.run({ kind: "renew", rows }).error, Err.OK);
  const after = partition.engine.get(key("a"))!;
  assert.deepEqual([userDataOf(after), expireTsOf(after)], [utf8("v"), life]);
  assert.ok(timestampUsOf(after) > timestampUsOf(before));
  for (const name of ["ahead", "none"]) assert.ok(isTombstone(partition.engine.get(key(name))!));
  assert.equal(timestampUsOf(partition.engine.get(key("ahead"))!), us + 1);
  // The next write must win over that.
  partition.put("ahead");
  assert.ok(timestampUsOf(partition.engine.get(key("ahead"))!) > us + 1);
});

Deno.test("adopt: rows of a table from outside get versions of this cluster, step by step, and others go", () => {
  const partition = new Partition(MASTER);
  const madeUs = START_US - 1_000_000_000;
  for (const name of ["a", "b", "written", "gone"]) partition.put(name, "before");
  const takenUs = partition.timestampUs;
  for (const name of ["a", "b", "written"]) {
    const value = encodeValue(utf8("set"), NOW + 500, madeUs);
    partition.engine.writeNow([{ key: key(name), value }]);
  }
  const loaded = { loads: [madeUs], adopted: EMPTY, takenUs, clearsUs: takenUs, ended: [] };
  const value = encodeRoleRow({ role: MASTER, sinceUs: 1, ...loaded });
  partition.engine.writeNow([{ key: ROLE_KEY, value }]);
  partition.translator.reign();
  partition.put("written", "since");
  // Older than the set, although its rows were made long before.
  const late = { key: key("b"), value: encodeValue(utf8("late"), 0, takenUs - 1, 2) };
  partition.merge({ step: "begin" });
  assert.equal(partition.merge({ rows: [late] }), "taken 0 1");
  const adopt = (keys: string[], after: Uint8Array, until: Uint8Array, loads = 1) => {
    const op = { kind: "adopt", keys: keys.map(key), after, until, loads } as const;
    assert.equal(partition.run(op).error, Err.OK);
  };
  adopt(["a", "b"], EMPTY, key("b"), 2);
  assert.equal(partition.ops.length, 0, "another set was taken in meanwhile");
  adopt(["a", "b"], EMPTY, key("b"));
  assert.deepEqual(readRoleRow(partition.engine)?.adopted, key("b"));
  adopt(["gone", "written"], key("b"), EMPTY);
  assert.deepEqual(readRoleRow(partition.engine)?.loads, []);
  const stored = (name: string) => partition.engine.get(key(name))!;
  for (const name of ["a", "b"]) {
    assert.ok(timestampUsOf(stored(name)) > takenUs && clusterIdOf(stored(name)) === 1);
    assert.deepEqual([userDataOf(stored(name)), expireTsOf(stored(name))], [
      utf8("set"),
      NOW + 500,
    ]);
  }
  assert.ok(isTombstone(stored("gone")));
  assert.deepEqual(userDataOf(stored("written")), utf8("since"));
});

Deno.test("renew: nothing in a cluster that follows, and in a table that lives in one only", () => {
  const rows = [{ key: key("a"), us: 0 }];
  const follower = new Partition({ ...MASTER, masters: [2] });
  assert.equal(follower.run({ kind: "renew", rows }).error, Err.WRONG_CLUSTER);
  assert.equal(new Partition().run({ kind: "renew", rows }).error, Err.INVALID_ARGUMENT);
});

Deno.test("versions: rows without a position end the same, whatever their order and however often they come", () => {
  const versions = [
    { key: key("a"), value: encodeValue(utf8("1"), 0, START_US + 1, 2) },
    { key: key("a"), value: encodeTombstone(START_US + 2, 2) },
    { key: key("b"), value: encodeTombstone(START_US + 3, 2) },
    { key: key("b"), value: encodeValue(utf8("2"), 0, START_US + 4, 2) },
  ];
  const orders = [[0, 1, 2, 3], [3, 2, 1, 0], [1, 0, 1, 0, 3, 3, 2, 2], [2, 0, 3, 1, 0]];
  const ends = orders.flatMap((order) =>
    // One by one, and all in one write.
    [order.map((at) => [versions[at]!]), [order.map((at) => versions[at]!)]].map((writes) => {
      const partition = new Partition(MASTER);
      for (const rows of writes) assert.equal(partition.run({ kind: "take", rows }).error, Err.OK);
      return [partition.stored("a")!, partition.stored("b")!].map(toHex).join();
    })
  );
  assert.deepEqual(
    new Set(ends),
    new Set([[versions[1]!, versions[3]!].map((one) => toHex(one.value)).join()]),
  );
});

Deno.test("versions: each write without a timestamp replaces the one before it", () => {
  const partition = new Partition(MASTER);
  for (const [i, text] of ["2", "1"].entries()) {
    const rows = [{ key: key("a"), value: encodeValue(utf8(text), 0, 0, 2) }];
    partition.run({ kind: "take", rows, undatedUs: START_US });
    assert.equal(toHex(partition.stored("a")!), toHex(encodeValue(utf8(text), 0, START_US + i, 2)));
  }
});

Deno.test("versions: a table of one cluster takes no rows of others", () => {
  const partition = new Partition();
  assert.equal(
    partition.run({ kind: "take", rows: [row("a", START_US)] }).error,
    Err.INVALID_ARGUMENT,
  );
  assert.equal(partition.stored("a"), undefined);
});

Deno.test("versions: a table of several clusters takes no write before its log has who may write", () => {
  const partition = new Partition();
  assert.equal(partition.put("before"), Err.OK);
  partition.translator.describe({ ...NO_ENVS, role: MASTER });
  assert.deepEqual([partition.put("a"), partition.remove("before")], [
    Err.TRY_AGAIN,
    Err.TRY_AGAIN,
  ]);
  partition.run({ kind: "role", role: MASTER });
  assert.equal(partition.put("a"), Err.OK);
  assert.equal(clusterIdOf(partition.stored("a")!), MASTER.self);
});
