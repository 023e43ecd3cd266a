// Scans across batches, and the life of their contexts.

import assert from "node:assert/strict";
import fc from "fast-check";
import { utf8 } from "../../../../../src/base/bytes.ts";
import { Err } from "../../../../../src/base/errors.ts";
import type { GetScannerRequest } from "../../../../../src/schema/messages/client_rpc.ts";
import { type Row, RowBlock } from "../../../../../src/schema/codec/row_block.ts";
import type { Filter } from "../../../../../src/schema/types.ts";
import type { ReadScope } from "../../../../../roles/replica/driver/reads.ts";
import { ScanContexts } from "../../../../../roles/replica/driver/scans.ts";
import { ScanBound } from "../../../../../roles/replica/shard/scan_bound.ts";
import { MemoryAccount } from "../../../../../src/base/memory_budget.ts";
import { encodeValue } from "../../../../../src/schema/value_format.ts";
import { EngineError } from "../../../../../storage/engine/engine.ts";
import { openLevelEngine } from "../../../../../storage/leveldb/level_engine.ts";
import { engineOf, key, ok, rawTexts, scanRequest, scopeOf } from "../reads_fixture.ts";
import { WriteBatch } from "../../../../../src/schema/write_batch.ts";
import { publishedAddon } from "../../../../support/addons.ts";
import { needs } from "../../../../support/requirements.ts";

const filter = (type: Filter["type"], pattern: string): Filter => ({
  type,
  pattern: utf8(pattern),
});
const next = (context: number) => ({ partition: 65536, context });

/** Runs a scan to its end. */
async function scanAll(contexts: ScanContexts, scope: ReadScope, request: GetScannerRequest) {
  let batch = ok(await contexts.open(scope, request));
  const rows: Row[] = [...batch.rows.toArray()];
  let count = batch.count;
  let batches = 1;
  while (batch.context !== 0) {
    batch = ok(await contexts.next(scope, next(batch.context)));
    rows.push(...batch.rows.toArray());
    count += batch.count;
    batches++;
  }
  return { text: rawTexts(RowBlock.of(rows)), count, batches };
}

const ROWS = ["/s=0", "a/1=1", "a/2=2", "b/1=3", "b/dead=x@1", "aa/1=4@2000", "ab/9=5"];

Deno.test("ScanContexts reads all user rows in raw key order", async () => {
  const contexts = new ScanContexts(1);
  const scope = scopeOf(engineOf(...ROWS));
  const whole = await scanAll(contexts, scope, scanRequest());
  assert.equal(whole.text, "/s=0 a/1=1 a/2=2 b/1=3 aa/1=4 ab/9=5");
  assert.equal(whole.batches, 1);
  const steps = await scanAll(contexts, scope, scanRequest({ batchSize: 2 }));
  assert.deepEqual([steps.text, steps.batches], [whole.text, 3]);
  assert.equal(contexts.size, 0);
});

Deno.test("ScanContexts reads small blocks beside short requests, and large ones for a few scans that go on", async () => {
  const engine = engineOf(...Array.from({ length: 3000 }, (_, i) => `h/${1000 + i}=v`));
  const sizes = new Set<number>();
  const range = engine.range.bind(engine);
  engine.range = (options) => {
    const iterator = range(options);
    return {
      next: (count, bytesMax) => (sizes.add(count), iterator.next(count, bytesMax)),
      close: () => iterator.close(),
    };
  };
  const blocksOf = async (isShared: boolean, others: number) => {
    const contexts = new ScanContexts(1);
    const scope = { ...scopeOf(engine), isShared: () => isShared };
    for (let i = 0; i < others; i++) await contexts.open(scope, scanRequest({ batchSize: 1 }));
    sizes.clear();
    const { text } = await scanAll(contexts, scope, scanRequest({ batchSize: 100 }));
    assert.equal(new Set(text.split(" ")).size, 3000);
    await contexts.close();
    return [...sizes];
  };
  assert.deepEqual(await blocksOf(true, 0), [64]);
  assert.deepEqual(await blocksOf(false, 0), [256, 512]);
  assert.deepEqual(await blocksOf(false, 5), [256]);
});

Deno.test("ScanContexts honours bounds and never leaves the user's keys", async () => {
  const contexts = new ScanContexts(1);
  const scope = scopeOf(engineOf(...ROWS));
  const scan = async (changes: Partial<GetScannerRequest>) =>
    (await scanAll(contexts, scope, scanRequest(changes))).text;
  const [a1, b1] = [key("a", "1"), key("b", "1")];
  assert.equal(await scan({ startKey: a1, stopKey: b1 }), "a/1=1 a/2=2");
  assert.equal(
    await scan({ startKey: a1, startInclusive: false, stopKey: b1, stopInclusive: true }),
    "a/2=2 b/1=3",
  );
  assert.equal(await scan({ startKey: b1, stopKey: a1 }), "");
  assert.equal(await scan({ startKey: b1, stopKey: b1 }), "");
  const all = await scan({});
  assert.equal(
    await scan({ stopKey: new Uint8Array([0xff, 0xff, 0xff]), stopInclusive: true }),
    all,
  );
  assert.equal(await scan({ startKey: new Uint8Array([0xff, 0xff]) }), "");
});

Deno.test("ScanContexts filters hash keys and sort keys", async () => {
  const contexts = new ScanContexts(1);
  const scope = scopeOf(engineOf(...ROWS));
  const cases: [Filter, Filter, string][] = [
    [filter("prefix", "a"), filter("none", ""), "a/1 a/2 aa/1 ab/9"],
    [filter("exact", "a"), filter("none", ""), "a/1 a/2"],
    [filter("postfix", "b"), filter("none", ""), "b/1 ab/9"],
    [filter("anywhere", "a"), filter("exact", "1"), "a/1 aa/1"],
    [filter("none", ""), filter("prefix", "1"), "a/1 b/1 aa/1"],
    [filter("prefix", ""), filter("postfix", ""), "/s a/1 a/2 b/1 aa/1 ab/9"],
    [filter("exact", ""), filter("anywhere", ""), "/s"],
    [filter("none", ""), filter("exact", ""), ""],
    [filter("exact", "absent"), filter("none", ""), ""],
  ];
  for (const [hashKeyFilter, sortKeyFilter, expected] of cases) {
    const request = scanRequest({ hashKeyFilter, sortKeyFilter, noValue: true });
    assert.equal((await scanAll(contexts, scope, request)).text, expected, hashKeyFilter.type);
  }
  const huge = { type: "prefix" as const, pattern: new Uint8Array(65535) };
  const answer = await contexts.open(scope, scanRequest({ hashKeyFilter: huge }));
  assert.equal(answer, Err.INVALID_ARGUMENT);
});

Deno.test("ScanContexts counts and returns expiry on request", async () => {
  const contexts = new ScanContexts(1);
  const scope = scopeOf(engineOf(...ROWS), { scanExaminedMax: 3 });
  const counted = await scanAll(contexts, scope, scanRequest({ countOnly: true, batchSize: 1 }));
  assert.deepEqual([counted.text, counted.count, counted.batches], ["", 6, 3]);
  // A count goes on behind the row that was looked at last, also where none of them matched.
  const placed = ok(
    await contexts.open(
      scope,
      scanRequest({ countOnly: true, returnPlace: true, hashKeyFilter: filter("postfix", "none") }),
    ),
  );
  const [place, ...others] = placed.rows.toArray();
  assert.deepEqual([placed.count, others.length, place?.value], [0, 0, undefined]);
  const rest = await scanAll(
    contexts,
    scope,
    scanRequest({ countOnly: true, startKey: place!.key, startInclusive: false }),
  );
  assert.equal(rest.count, 3);
  const request = scanRequest({ hashKeyFilter: filter("prefix", "a"), returnExpireTs: true });
  const rows = await scanAll(contexts, scope, request);
  assert.deepEqual([rows.text, rows.count], ["a/1=1@0 a/2=2@0 aa/1=4@2000 ab/9=5@0", 0]);
  const written = await scanAll(contexts, scope, { ...request, returnWriteTs: true });
  assert.equal(written.text, "a/1=1@0 a/2=2@0 aa/1=4@0 ab/9=5@0");
});

Deno.test("ScanContexts bounds a batch by rows, examined rows, bytes and time", async () => {
  const engine = engineOf(...Array.from({ length: 20 }, (_, i) => `h/${i + 10}=123456`));
  const first = async (scope: ReadScope, changes: Partial<GetScannerRequest> = {}) => {
    const contexts = new ScanContexts(1);
    const batch = ok(await contexts.open(scope, scanRequest(changes)));
    const open = batch.context !== 0;
    await contexts.close();
    return [batch.rows.count, open];
  };
  assert.deepEqual(await first(scopeOf(engine), { batchSize: 4 }), [4, true]);
  assert.deepEqual(await first(scopeOf(engine), { batchSize: 20 }), [20, false]);
  assert.deepEqual(await first(scopeOf(engine, { scanRowsMax: 7 })), [7, true]);
  assert.deepEqual(await first(scopeOf(engine, { scanExaminedMax: 5 })), [5, true]);
  assert.deepEqual(await first(scopeOf(engine, { scanBytesMax: 12 })), [2, true]);
  const none = { sortKeyFilter: filter("exact", "29") };
  assert.deepEqual(await first(scopeOf(engine, { scanExaminedMax: 5 }), none), [0, true]);
  const many = engineOf(...Array.from({ length: 600 }, (_, i) => `h/${i}=1`));
  let clock = 0;
  const [rows, open] = await first(scopeOf(many, { rangeTimeMsMax: 5 }, () => clock += 10));
  assert.ok(Number(rows) > 0 && Number(rows) < 600 && open === true, String(rows));
});

Deno.test("ScanContexts scans see the moment of their opening", async () => {
  const engine = engineOf("h/a=1", "h/b=2", "h/c=3");
  const contexts = new ScanContexts(1);
  const scope = scopeOf(engine);
  const batch = ok(await contexts.open(scope, scanRequest({ batchSize: 1 })));
  engine.writeNow([{ key: key("h", "b") }, {
    key: key("h", "bb"),
    value: utf8(""),
  }]);
  const second = ok(await contexts.next(scope, next(batch.context)));
  assert.equal(rawTexts(second.rows), "h/b=2");
  await contexts.close();
});

Deno.test("ScanContexts names are used once, are unique, and differ between replicas", async () => {
  const engine = engineOf("h/a=1", "h/b=2", "h/c=3");
  const scope = scopeOf(engine);
  const [one, two] = [new ScanContexts(1), new ScanContexts(0xffff_ffff)];
  const first = ok(await one.open(scope, scanRequest({ batchSize: 1 })));
  assert.ok(Number.isSafeInteger(first.context) && first.context > 0);
  assert.equal(await two.next(scope, next(first.context)), Err.SCAN_CONTEXT_LOST);
  const other = ok(await two.open(scope, scanRequest({ batchSize: 1 })));
  assert.ok(Number.isSafeInteger(other.context) && other.context > 0);
  const both = await Promise.all([
    one.next(scope, next(first.context)),
    one.next(scope, next(first.context)),
  ]);
  assert.equal(both.filter((answer) => answer === Err.SCAN_CONTEXT_LOST).length, 1);
  assert.equal(await one.next(scope, next(0)), Err.SCAN_CONTEXT_LOST);
  await Promise.all([one.close(), two.close()]);
});

Deno.test("ScanContexts forget idle scans, and keep those that go on", async () => {
  const engine = engineOf("h/a=1", "h/b=2", "h/c=3", "h/d=4");
  let clock = 0;
  const scope = scopeOf(engine, { scanIdleMsMax: 100 }, () => clock);
  const contexts = new ScanContexts(1);
  const idle = ok(await contexts.open(scope, scanRequest({ batchSize: 1 })));
  let busy = ok(await contexts.open(scope, scanRequest({ batchSize: 1 })));
  clock = 99;
  busy = ok(await contexts.next(scope, next(busy.context)));
  clock = 100;
  contexts.expire(clock);
  assert.equal(await contexts.next(scope, next(idle.context)), Err.SCAN_CONTEXT_LOST);
  assert.equal(rawTexts(ok(await contexts.next(scope, next(busy.context))).rows), "h/c=3");
  await contexts.close();
});

Deno.test("ScanContexts lets the longest idle scan give way, and answers BUSY if none is idle", async () => {
  const scope = scopeOf(engineOf("h/a=1", "h/b=2", "h/c=3"), { scanContextsMax: 2 });
  const contexts = new ScanContexts(1);
  const request = scanRequest({ batchSize: 1 });
  const first = ok(await contexts.open(scope, request));
  const second = ok(await contexts.open(scope, request));
  const used = ok(await contexts.next(scope, next(first.context)));
  const third = ok(await contexts.open(scope, request));
  assert.equal(await contexts.next(scope, next(second.context)), Err.SCAN_CONTEXT_LOST);
  assert.equal(ok(await contexts.next(scope, next(used.context))).context, 0);
  assert.equal(contexts.clear(third.context), true);
  assert.equal(contexts.clear(third.context), false);
  await contexts.close();
  const busy = new ScanContexts(1);
  const running = [busy.open(scope, request), busy.open(scope, request)];
  assert.equal(await busy.open(scope, request), Err.BUSY);
  await Promise.all(running);
  await busy.close();
});

Deno.test("ScanContexts gives up the scans of a connection with it, also those it is reading", async () => {
  const scope = scopeOf(engineOf("h/a=1", "h/b=2", "h/c=3"));
  const contexts = new ScanContexts(1);
  const request = scanRequest({ batchSize: 1 });
  const [gone, other] = [{ peer: "1.2.3.4:5", isGone: false }, { peer: "1.2.3.4:6" }];
  const idle = ok(await contexts.open(scope, request, "", gone));
  const kept = ok(await contexts.open(scope, request, "", other));
  const reading = contexts.open(scope, request, "", gone);
  gone.isGone = true;
  contexts.disconnected(gone.peer);
  const late = ok(await reading);
  for (const { context } of [idle, late]) {
    assert.equal(await contexts.next(scope, next(context)), Err.SCAN_CONTEXT_LOST);
  }
  assert.notEqual(ok(await contexts.next(scope, next(kept.context))).context, 0);
  await contexts.close();
});

Deno.test("ScanContexts close gives up idle and running scans without calling them finished", async () => {
  const scope = scopeOf(engineOf("h/a=1", "h/b=2", "h/c=3"));
  const contexts = new ScanContexts(1);
  const idle = ok(await contexts.open(scope, scanRequest({ batchSize: 1 })));
  const running = contexts.open(scope, scanRequest({ batchSize: 1 }));
  await contexts.close();
  const batch = ok(await running);
  assert.notEqual(batch.context, 0);
  for (const context of [idle.context, batch.context]) {
    assert.equal(await contexts.next(scope, next(context)), Err.SCAN_CONTEXT_LOST);
  }
  assert.equal(await contexts.open(scope, scanRequest()), Err.INVALID_STATE);
  assert.equal(contexts.size, 0);
});

async function scanOn(contexts: ScanContexts, scope: ReadScope, context: number): Promise<void> {
  while (context !== 0) context = ok(await contexts.next(scope, next(context))).context;
}

Deno.test("ScanContexts passes an engine's failure on and keeps nothing", async () => {
  // More than a scan has in memory: one block in use and one read ahead.
  const engine = engineOf(...Array.from({ length: 600 }, (_, i) => `h/${1000 + i}=v`));
  const scope = scopeOf(engine);
  const contexts = new ScanContexts(1);
  const batch = ok(await contexts.open(scope, scanRequest({ batchSize: 1 })));
  await engine.close();
  await assert.rejects(scanOn(contexts, scope, batch.context), EngineError);
  await contexts.close();
  assert.equal(contexts.size, 0);
});

Deno.test(
  "ScanContexts says that a scan is worth nothing that went past a damaged block",
  needs(publishedAddon),
  async () => {
    const dir = Deno.makeTempDirSync({ prefix: "pegasus-scans-" });
    const engine = await openLevelEngine(dir, { cacheBytes: 0 });
    const rows = Array.from({ length: 3000 }, (_, i) => ({
      key: key("h", String(1000 + i)),
      value: encodeValue(utf8(`value ${i * 7919}`), 0, 1),
    }));
    await engine.write(WriteBatch.from(rows));
    await engine.flush();
    const table = engine.tableFiles!()[0]!;
    // A compressed block begins with its length.
    const bytes = Deno.readFileSync(table);
    bytes[0]! ^= 1;
    Deno.writeFileSync(table, bytes);
    const contexts = new ScanContexts(1);
    const scope = { ...scopeOf(engineOf()), engine };
    let answer = await contexts.open(scope, scanRequest({ batchSize: 500 }));
    let count = 0;
    while (typeof answer !== "number" && answer.context !== 0) {
      count += answer.rows.count;
      answer = await contexts.next(scope, next(answer.context));
    }
    assert(count > 0 && count < rows.length, "LevelDB leaves the block out and goes on");
    assert.equal(answer, Err.DISK_IO_ERROR);
    assert.match(engine.damage!, /corrupted compressed block/);
    await contexts.close();
    await engine.close();
    Deno.removeSync(dir, { recursive: true });
  },
);

Deno.test("ScanContexts yields every row once, whatever the batch limits", async () => {
  const name = fc.string({ unit: fc.constantFrom("a", "b"), maxLength: 3 });
  await fc.assert(fc.asyncProperty(
    fc.uniqueArray(fc.tuple(name, name), { maxLength: 25, selector: ([h, s]) => `${h}/${s}` }),
    fc.integer({ min: 0, max: 5 }),
    fc.integer({ min: 1, max: 30 }),
    fc.integer({ min: 1, max: 30 }),
    async (keys, batchSize, scanExaminedMax, scanBytesMax) => {
      const engine = engineOf(...keys.map(([h, s]) => `${h}/${s}=v`));
      const scope = scopeOf(engine, { scanExaminedMax, scanBytesMax });
      const { text } = await scanAll(new ScanContexts(5), scope, scanRequest({ batchSize }));
      assert.deepEqual(
        text.split(" ").filter(Boolean).sort(),
        keys.map(([h, s]) => `${h}/${s}=v`).sort(),
      );
    },
  ));
});

Deno.test("ScanBound closes the scans of slow clients when they exceed their share", async () => {
  const contexts = new ScanContexts(1);
  let now = 0;
  const scope = { ...scopeOf(engineOf(...ROWS)), now: () => now };
  const open = async () => ok(await contexts.open(scope, scanRequest({ batchSize: 1 }))).context;
  const account = new MemoryAccount(1_000_000);
  const bound = new ScanBound(new Map([[1, { scans: contexts }]]), account, () => now);
  const slow = await open();
  bound.tick();
  assert.ok(account.usedBytes > 0 && !account.isExceeded);
  // The scan keeps a memtable with these rows alive.
  contexts.writtenBytes += 2_000_000;
  now = 500;
  const recent = await open();
  bound.tick();
  assert.equal(contexts.size, 2);
  now = 1200;
  bound.tick();
  assert.equal(await contexts.next(scope, next(slow)), Err.SCAN_CONTEXT_LOST);
  assert.equal(ok(await contexts.next(scope, next(recent))).rows.count, 1);
  await contexts.close();
});

Deno.test("A scan seeks past rows that a hash key prefix or an exact sort key excludes", async () => {
  const hashKeys = ["a", "p", "z", "ab", "pa", "pz", "qa", "aaaa", "pppp", "zzzz", "zzzzzzz"];
  const members = Array.from({ length: 2000 }, (_, i) => `m${i}`);
  const engine = engineOf(
    ...hashKeys.flatMap((hash) => ["", ...members].map((sort) => `${hash}/${sort}=v`)),
  );
  let read = 0;
  const range = engine.range.bind(engine);
  engine.range = (options) => {
    const iterator = range(options);
    return {
      next: async (count, bytesMax) => {
        const rows = await iterator.next(count, bytesMax);
        read += rows.length;
        return rows;
      },
      seek: (key) => iterator.seek(key),
      close: () => iterator.close(),
    };
  };
  const scan = (
    filters,
  ) => (read = 0, scanAll(new ScanContexts(1), scopeOf(engine), scanRequest(filters)));
  const prefixed = await scan({ hashKeyFilter: filter("prefix", "p"), countOnly: true });
  assert.equal(prefixed.count, 4 * 2001);
  assert.ok(read < prefixed.count + 1200, `${read} rows`);
  const heads = await scan({ sortKeyFilter: filter("exact", "") });
  assert.equal(heads.text, hashKeys.map((hash) => `${hash}/=v`).join(" "));
  assert.ok(read < 600, `${read} rows`);
  const both = await scan({
    hashKeyFilter: filter("prefix", "pp"),
    sortKeyFilter: filter("exact", "m5"),
  });
  assert.equal(both.text, "pppp/m5=v");
});
