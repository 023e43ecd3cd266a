// Files of the embedded store that rot, are cut, come back as they were, or were written by the version that kept
// one copy: what was confirmed is there, or the store says what is wrong. docs/internals/meta.md, "Embedded store".

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { crc32 } from "../../src/base/crc.ts";
import { EmbeddedCoordinator } from "../../src/coordination/embedded.ts";
import { encode } from "../../src/schema/codec/codec.ts";
import { bytes, i53, list, str, struct, u53 } from "../../src/schema/codec/field.ts";
import { MemoryFiles } from "../sim/memory_files.ts";
import { create, elected, set } from "./coordinator_suite.ts";
import { seeded } from "../support/seed.ts";

const DIR = "/data/meta";
const LOG = `${DIR}/store.log`;
const LOG_COPY = `${DIR}/store.log.copy`;
const SNAPSHOT = `${DIR}/store.snapshot`;
const SNAPSHOT_COPY = `${DIR}/store.snapshot.copy`;

/** Opens the store and tells what it says of its files. */
async function open(
  files: MemoryFiles,
  compactBytes = 1_000_000,
): Promise<{ store: EmbeddedCoordinator; told: string[] }> {
  const told: string[] = [];
  const log = (_level: string, message: string, details: object = {}) =>
    void told.push(`${message} ${JSON.stringify(details)}`);
  return { store: await EmbeddedCoordinator.open({ files, dir: DIR, compactBytes, log }), told };
}

/** `count` values of "/a", the last one confirmed. */
async function filled(count: number, compactBytes?: number): Promise<MemoryFiles> {
  const files = new MemoryFiles();
  const { store } = await open(files, compactBytes);
  const epoch = await elected(store);
  await store.multi([create("/a", "0")], epoch);
  for (let i = 1; i < count; i++) await store.multi([set("/a", `${i}`, i - 1)], epoch);
  await store.close();
  return files;
}

async function valueIn(files: MemoryFiles): Promise<{ value: string; told: string[] }> {
  const { store, told } = await open(files);
  const node = await store.get("/a");
  await store.close();
  return { value: node === undefined ? "" : fromUtf8(node.value), told };
}

function flip(files: MemoryFiles, path: string, at: number): void {
  const content = files.durableBytes(path);
  content[at < 0 ? content.length + at : at]! ^= 1;
  files.overwrite(path, content);
}

function cut(files: MemoryFiles, path: string, lost: number): void {
  const content = files.durableBytes(path);
  files.overwrite(path, content.slice(0, content.length - lost));
}

Deno.test("EmbeddedCoordinator repairs a flipped bit in its last change, and says so", async () => {
  for (const path of [LOG, LOG_COPY]) {
    const files = await filled(5);
    flip(files, path, -12);
    const { value, told } = await valueIn(files);
    assert.equal(value, "4");
    assert.match(told.join("\n"), /corrupt or truncated: it is rebuilt from its copy.*store\.log/);
    assert.deepEqual(await valueIn(files), { value: "4", told: [] }, "It is repaired once");
  }
});

Deno.test("EmbeddedCoordinator bears any damage of one file, and of both in different places", async () => {
  for (let seed = 0; seed < 300; seed++) {
    const prng = seeded(`rot ${seed}`);
    const files = await filled(12, prng.chance(0.5) ? 250 : undefined);
    const paths = [LOG, LOG_COPY, SNAPSHOT, SNAPSHOT_COPY].filter((path) => files.exists(path));
    const path = prng.pick(paths);
    const { length } = files.durableBytes(path);
    const dice = prng.below(4);
    if (dice === 0) files.removeDurably(path);
    else if (dice === 1) cut(files, path, prng.below(length + 1));
    else if (length > 0) files.flipBits(path, prng, 1 + prng.below(5));
    if (dice === 2 && path === LOG && length > 0) {
      // The first half of one, the second half of the other: blocks are of about equal length.
      const half = Math.floor(length / 2);
      files.overwrite(LOG, files.durableBytes(LOG_COPY));
      files.flipBits(LOG, prng, 1, { from: 0, to: half - 40 });
      files.flipBits(LOG_COPY, prng, 1, { from: half + 40, to: length });
    }
    assert.equal((await valueIn(files)).value, "11", `Seed ${seed}: ${path}, ${dice}`);
    assert.deepEqual(await valueIn(files), { value: "11", told: [] }, `Seed ${seed}`);
  }
});

Deno.test("EmbeddedCoordinator drops a change that is cut off in both copies, says so, and goes on", async () => {
  for (const lost of [1, 5, 13]) {
    const files = await filled(3);
    cut(files, LOG, lost);
    cut(files, LOG_COPY, lost + 1);
    const { store, told } = await open(files);
    assert.match(told.join("\n"), /truncated: a change that no copy holds is dropped/);
    assert.equal((await store.get("/a"))?.version, 1);
    await store.multi([set("/a", "again", 1)], await elected(store));
    await store.close();
    assert.deepEqual(await valueIn(files), { value: "again", told: [] });
  }
});

Deno.test("EmbeddedCoordinator refuses what is damaged in both copies", async () => {
  const files = await filled(5);
  for (const path of [LOG, LOG_COPY]) flip(files, path, 20);
  await assert.rejects(open(files), /store\.log": corrupt at byte \d+, .*copy": corrupt/);
  for (const path of [LOG, LOG_COPY]) flip(files, path, 20);
  assert.equal((await valueIn(files)).value, "4");
  const folded = await filled(10, 100);
  for (const path of [SNAPSHOT, SNAPSHOT_COPY]) flip(folded, path, -1);
  await assert.rejects(open(folded), /store\.snapshot": corrupt at byte 0/);
});

Deno.test("EmbeddedCoordinator does without a file that the disk cannot give back", async () => {
  const files = await filled(4);
  files.isBroken = (path) => path === LOG;
  const { store } = await open(files);
  assert.equal(fromUtf8((await store.get("/a"))!.value), "3");
  await store.close();
});

const oldBlock = struct({
  sequence: u53,
  epoch: u53,
  ops: list(struct({ op: str, path: str, value: bytes })),
});
const oldSnapshot = struct({
  sequence: u53,
  epoch: u53,
  nodes: list(struct({ path: str, value: bytes, version: i53 })),
});

/** As commit 5277a04 wrote it: magic, length, checksum, payload. */
function oldSeal(payload: Uint8Array): Uint8Array {
  const sealed = new Uint8Array(12 + payload.length);
  const view = new DataView(sealed.buffer);
  view.setUint32(0, 0x50474d53);
  view.setUint32(4, payload.length);
  view.setUint32(8, crc32(payload));
  sealed.set(payload, 12);
  return sealed;
}

/** Blocks that set "/a", the first one in a new reign. */
function oldBlocks(sequence: number, epoch: number, values: readonly string[]): Uint8Array {
  const blocks = values.map((value, i) =>
    oldSeal(encode(oldBlock, {
      ...{ sequence: sequence + i, epoch },
      ops: [{ op: sequence + i === 1 ? "create" : "set", path: "/a", value: utf8(value) }],
    }))
  );
  return new Uint8Array(blocks.flatMap((block) => [...block]));
}

function append(files: MemoryFiles, path: string, more: Uint8Array): void {
  files.overwrite(path, new Uint8Array([...files.durableBytes(path), ...more]));
}

Deno.test("EmbeddedCoordinator opens a store of one copy whole, and gives it the second one", async () => {
  const files = new MemoryFiles();
  files.makeDir(DIR);
  const nodes = [{ path: "/a", value: utf8("3"), version: 2 }];
  files.open(SNAPSHOT, "create").close();
  files.overwrite(SNAPSHOT, oldSeal(encode(oldSnapshot, { sequence: 3, epoch: 1, nodes })));
  files.open(LOG, "create").close();
  files.overwrite(LOG, oldBlocks(4, 2, ["4", "5"]));
  assert.equal((await valueIn(files)).value, "5");
  for (const path of [LOG, SNAPSHOT]) files.removeDurably(path);
  const { store } = await open(files);
  assert.equal((await store.get("/a"))?.version, 4);
  assert.equal(await elected(store), 3);
  await store.close();
});

Deno.test("EmbeddedCoordinator refuses a store of one copy that is damaged before its end", async () => {
  const files = new MemoryFiles();
  files.makeDir(DIR);
  files.open(LOG, "create").close();
  files.overwrite(LOG, oldBlocks(1, 1, ["1", "2", "3"]));
  flip(files, LOG, 20);
  await assert.rejects(open(files), /store\.log": corrupt at byte 0/);
});

Deno.test("EmbeddedCoordinator does not believe a second copy that an older version left behind", async () => {
  // The older version knows the first pair of files only: it goes on in them, folds them, or has both torn.
  for (const story of ["log", "fold", "crash"]) {
    const files = await filled(6);
    const { length } = files.durableBytes(LOG);
    // A change that reached the second copy only, when the newer version ended.
    if (story === "crash") cut(files, LOG, Math.floor(length / 10));
    const sequence = story === "crash" ? 7 : 8;
    if (story === "fold") {
      const nodes = [{ path: "/a", value: utf8("old"), version: 9 }];
      const folded = oldSeal(encode(oldSnapshot, { sequence: 11, epoch: 2, nodes }));
      files.open(SNAPSHOT, "create").close();
      files.overwrite(SNAPSHOT, folded);
      files.overwrite(LOG, new Uint8Array(0));
    } else {
      const whole = story === "crash" ? lastWhole(files.durableBytes(LOG)) : length;
      files.overwrite(LOG, files.durableBytes(LOG).slice(0, whole));
      append(files, LOG, oldBlocks(sequence, 2, ["x", "old"]));
    }
    assert.equal((await valueIn(files)).value, "old", story);
    files.removeDurably(LOG);
    assert.equal((await valueIn(files)).value, "old", `${story}: the second copy is new`);
  }
});

/** Where the last whole block ends. */
function lastWhole(log: Uint8Array): number {
  const view = new DataView(log.buffer);
  let at = 0;
  while (at + 12 <= log.length && at + 12 + view.getUint32(at + 4) <= log.length) {
    at += 12 + view.getUint32(at + 4);
  }
  return at;
}
