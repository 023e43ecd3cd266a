// Mutations of one partition out of bundles that several servers wrote, twice, out of order, or not at all.

import assert from "node:assert/strict";
import type { Mutation } from "../../../../src/schema/mutation.ts";
import type { ArchiveWhole } from "../../../../src/schema/backup_records.ts";
import { ArchiveReader, type ArchiveStart } from "../../../../storage/objects/archive_reader.ts";
import {
  bundleName,
  BundleWriter,
  type SectionAbout,
} from "../../../../storage/objects/log_bundle.ts";
import { sha256Hex } from "../../../../storage/objects/record_text.ts";
import { FIRST_US, MapStore, mutationOf } from "./part_fixture.ts";

const MUTATIONS = Array.from({ length: 400 }, (_, i) => {
  return mutationOf(i + 1, [{ hashKey: `h${i}`, value: `v${i}` }]);
});

/** A bundle with decrees of partition 3.0, and others of a neighbour. */
async function put(
  store: MapStore,
  atSecond: number,
  node: string,
  first: number,
  last: number,
  lost?: readonly [first: number, last: number],
) {
  const writer = new BundleWriter();
  if (lost !== undefined) writer.miss("3.0", ...lost);
  writer.add("3.0", MUTATIONS.slice(first - 1, last));
  writer.add("3.1", MUTATIONS.slice(0, 5));
  const body = writer.finish();
  const name = bundleName(FIRST_US / 1000 + atSecond * 1000, node, 0);
  await store.put(name, body, sha256Hex(body));
}

/** Behind the mutation before `from`. */
function startAt(from: number, change: Partial<ArchiveStart> = {}): ArchiveStart {
  const afterUs = from === 1 ? 0 : MUTATIONS[from - 2]!.timestampUs;
  return { partition: "3.0", from, afterUs, createdAt: 0, untilUs: 0, ...change };
}

async function read(store: MapStore, from: number): Promise<number[]> {
  const decrees: number[] = [];
  const reader = new ArchiveReader(store);
  for await (const { decree, timestampUs } of reader.read(startAt(from)).mutations) {
    assert.equal(timestampUs, MUTATIONS[decree - 1]!.timestampUs);
    decrees.push(decree);
  }
  return decrees;
}

const range = (from: number, to: number) =>
  Array.from({ length: to - from + 1 }, (_, i) => from + i);

Deno.test("Mutations come in order, whichever server archived them when", async () => {
  const store = new MapStore();
  for (let at = 0; at < 100; at += 10) await put(store, at, "a:1", at + 1, at + 10);
  // A new primary begins at what it knows; the clock of the old one was ahead.
  await put(store, 90, "b:1", 131, 200);
  await put(store, 120, "a:1", 101, 135);
  await put(store, 7200, "b:1", 201, 400);
  assert.deepEqual(await read(store, 1), range(1, 400));
  assert.deepEqual(await read(store, 133), range(133, 400));
  assert.deepEqual(await read(store, 401), []);
});

Deno.test("A hole in the archive ends the reading, and is named", async () => {
  const store = new MapStore();
  await put(store, 0, "a:1", 1, 50);
  await put(store, 10, "a:1", 61, 100);
  await assert.rejects(read(store, 1), /lacks the mutations 51 to 60 of partition 3\.0/);
  assert.deepEqual(await read(store, 61), range(61, 100));
  // Nothing follows yet, and something is missing all the same; unless another server had it.
  await put(store, 20, "a:1", 91, 100, [101, 110]);
  await assert.rejects(read(store, 61), /lacks the mutations 101 to 110 of/);
  await put(store, 30, "b:1", 101, 105);
  await assert.rejects(read(store, 61), /lacks the mutations 106 to 110 of/);
  await put(store, 40, "b:1", 101, 120);
  assert.deepEqual(await read(store, 61), range(61, 120));
});

Deno.test("A table of the same number in a new cluster is another one", async () => {
  const store = new MapStore();
  const archive = async (atSecond: number, madeAt: number, last: number) => {
    const writer = new BundleWriter();
    writer.add("3.0", MUTATIONS.slice(0, last), { madeAt });
    const body = writer.finish();
    const name = bundleName(FIRST_US / 1000 + atSecond * 1000, "a:1", 0);
    await store.put(name, body, sha256Hex(body));
  };
  await archive(0, 11, 5);
  await archive(10, 22, 9);
  const lastOf = async (createdAt: number) => {
    let last = 0;
    const reader = new ArchiveReader(store);
    for await (const { decree } of reader.read(startAt(4, { createdAt })).mutations) last = decree;
    return last;
  };
  assert.equal(await lastOf(11), 5, "the old one ends with its cluster");
  assert.equal(await lastOf(22), 9);
});

/** Puts a bundle. @param sections Mutations of partitions of table 3 */
async function bundle(
  store: MapStore,
  atMs: number,
  sections: Readonly<Record<string, readonly Mutation[]>>,
  whole: ArchiveWhole["ends"] = [],
  { isOver, ...about }: SectionAbout & { readonly isOver?: boolean } = {},
): Promise<void> {
  const writer = new BundleWriter();
  for (const [partition, mutations] of Object.entries(sections)) {
    writer.add(partition, mutations, about);
  }
  writer.tell(atMs, [{ table: 3, ends: whole, ...(isOver === undefined ? {} : { isOver }) }]);
  const body = writer.finish();
  await store.put(bundleName(atMs, "a:1", 0), body, sha256Hex(body));
}

const MS = FIRST_US / 1000;
/** Other mutations with the numbers of the first ones, some minutes later. */
const OTHERS = MUTATIONS.map((one) => ({ ...one, timestampUs: one.timestampUs + 900e6 }));

/** @returns The timestamps of what is there up to a moment, or why nothing is */
async function upTo(store: MapStore, start: ArchiveStart): Promise<number[] | string> {
  const log = new ArchiveReader(store).read(start);
  const found: number[] = [];
  try {
    for await (const { timestampUs } of log.mutations) {
      if (start.untilUs > 0 && timestampUs > start.untilUs) break;
      found.push(timestampUs);
    }
  } catch (error) {
    return (error as Error).message;
  }
  return found;
}

const timesOf = (mutations: readonly Mutation[]) => mutations.map((one) => one.timestampUs);

Deno.test("Mutations of a history that was lost never mix with those that have their numbers now", async () => {
  // 30 were archived; then a disk was replaced by its copy with 20, and 15 more were written.
  for (const own of [1, 21, 31]) {
    const store = new MapStore();
    await bundle(store, MS + 40_000, { "3.0": MUTATIONS.slice(0, 30) });
    const taken = MUTATIONS.slice(own - 1, 20);
    const formed = OTHERS.slice(Math.max(20, own - 1), 35);
    if (taken.length > 0) await bundle(store, MS + 1000_000, { "3.0": taken });
    const { timestampUs: afterUs } = (own > 21 ? OTHERS : MUTATIONS)[formed[0]!.decree - 2]!;
    await bundle(store, MS + 1001_000, { "3.0": formed }, [], { afterUs });
    assert.match(await upTo(store, startAt(11)) as string, /3\.0 lost mutations, .* since 20\d\d/);
    // A moment before the loss is whole.
    const untilUs = FIRST_US + 60e6;
    assert.deepEqual(
      await upTo(store, startAt(11, { untilUs })),
      timesOf(MUTATIONS.slice(10, 30)),
    );
    // A backup that was made since goes on in the new history, and one from before the loss does not.
    const after = { from: 34, afterUs: OTHERS[32]!.timestampUs };
    assert.deepEqual(await upTo(store, startAt(34, after)), timesOf(OTHERS.slice(33, 35)));
    assert.match(await upTo(store, startAt(31)) as string, /lost mutations/);
  }
});

Deno.test("How far the archive goes is what bundles say, not where it ends", async () => {
  const store = new MapStore();
  const wholeUntil = async (untilUs: number) => {
    const log = new ArchiveReader(store).read(startAt(1, { untilUs }));
    for await (const _ of log.mutations);
    return log.wholeUntil;
  };
  await bundle(store, MS + 20_000, { "3.0": MUTATIONS.slice(0, 10) });
  assert.equal(await wholeUntil(0), MS + 9000, "nothing is said: the last mutation");
  await bundle(store, MS + 30_000, { "3.1": MUTATIONS.slice(0, 9) }, [[0, 10, 4], [1, 9, 4]]);
  assert.equal(await wholeUntil(0), MS + 30_000);
  await bundle(store, MS + 50_000, { "3.1": MUTATIONS.slice(9, 12) }, [[0, 11, 4], [1, 12, 4]]);
  await assert.rejects(wholeUntil(0), /lacks the mutations 11 to 11 of partition 3\.0/);
  assert.equal(await wholeUntil(FIRST_US + 29e6), Infinity, "nothing was before that moment");
  await bundle(store, MS + 60_000, { "3.0": MUTATIONS.slice(10, 11) }, [[0, 11, 4]], {
    isOver: true,
  });
  assert.equal(await wholeUntil(0), Infinity);
});

Deno.test("A wanted mutation is read, also if it was committed after a bundle had said what was", async () => {
  const store = new MapStore();
  await bundle(store, MS + 20_000, { "3.0": MUTATIONS.slice(0, 10) }, [[0, 10, 4]]);
  await bundle(store, MS + 30_000, { "3.0": MUTATIONS.slice(10, 12) }, [[0, 12, 4]]);
  const { timestampUs: untilUs } = MUTATIONS[10]!;
  const times = await upTo(store, startAt(10, { untilUs, to: 11 }));
  assert.deepEqual(times.slice(0, 2), timesOf(MUTATIONS.slice(9, 11)));
  assert.deepEqual(await upTo(store, startAt(10, { untilUs })), timesOf(MUTATIONS.slice(9, 10)));
});

Deno.test("The halves that a partition gave away are found, and theirs, or it is said that they are not there", async () => {
  const halves = async (store: MapStore, untilUs = 0) => {
    const found = await new ArchiveReader(store).halves(startAt(1, { untilUs }), 4);
    return [found.starts.map(({ partition, from }) => `${partition} ${from}`), found.wholeUntil];
  };
  const store = new MapStore();
  const ends: ArchiveWhole["ends"] = [[0, 10, 4], [1, 10, 4]];
  await bundle(store, MS + 20_000, { "3.0": MUTATIONS.slice(0, 10) }, ends);
  assert.deepEqual(await halves(store), [[], Infinity]);
  // It has become two, and nothing is known of the other half.
  await bundle(store, MS + 30_000, { "3.0": MUTATIONS.slice(10, 11) }, [[0, 11, 8]]);
  assert.deepEqual(await halves(store), [[], MS + 20_000]);
  const born = MUTATIONS.slice(40, 50);
  await bundle(store, MS + 60_000, { "3.4": born }, [[0, 11, 8], [4, 50, 8]], { isFirst: true });
  assert.deepEqual(await halves(store), [["3.4 41"], Infinity]);
  assert.deepEqual(await halves(store, FIRST_US + 15e6), [[], Infinity], "before that");
  await bundle(store, MS + 70_000, { "3.12": born }, [[0, 11, 8], [4, 50, 16], [12, 50, 16]]);
  await assert.rejects(halves(store), /lacks the beginning of partition 3\.12, .* split from 3\.0/);
});

Deno.test("A half comes before the one that it gave away, whichever was archived first", async () => {
  const store = new MapStore();
  const [older, newer] = [MUTATIONS.slice(20, 30), MUTATIONS.slice(40, 50)];
  const isFirst = { isFirst: true };
  await bundle(store, MS + 60_000, { "3.12": newer }, [[12, 50, 16]], isFirst);
  await bundle(store, MS + 61_000, { "3.4": older }, [[0, 11, 8], [4, 30, 16]], isFirst);
  const { starts } = await new ArchiveReader(store).halves(startAt(1), 4);
  assert.deepEqual(starts.map(({ partition }) => partition), ["3.4", "3.12"]);
});

Deno.test("Every time before a bulk load can be read, and a later one names the load", async () => {
  const store = new MapStore();
  const writer = new BundleWriter();
  const loadedUs = MUTATIONS[50]!.timestampUs;
  writer.add("3.0", MUTATIONS.slice(0, 50));
  writer.miss("3.0", 51, 51, { loadedUs });
  const body = writer.finish();
  await store.put(bundleName(FIRST_US / 1000, "a:1", 0), body, sha256Hex(body));
  const before = new ArchiveReader(store).read(startAt(1, { untilUs: loadedUs - 1 }));
  assert.equal((await Array.fromAsync(before.mutations)).length, 50);
  assert.equal(before.wholeUntil, Infinity);
  const after = new ArchiveReader(store).read(startAt(1, { untilUs: loadedUs }));
  await assert.rejects(Array.fromAsync(after.mutations), /3\.0 ingested a bulk load at 20/);
});
