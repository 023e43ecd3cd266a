// Log from before an image is without a hole from where it begins to where it ends, whatever stops it, and gives back what
// is not needed. docs/internals/log-format.md, "Older log".

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { FilesError } from "../../../../src/base/files.ts";
import { seeded } from "../../../support/seed.ts";
import type { LogBase } from "../../../../src/schema/log_position.ts";
import { decodeMutation, encodeMutation } from "../../../../src/schema/mutation.ts";
import { makeDirDurable } from "../../../../storage/fs/durable_dir.ts";
import { OlderLog } from "../../../../storage/wal/older_log.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";
import { PARTITION } from "./log_fixture.ts";

const UNTIL = 100;
const DIR = "/r/older.7";
const NOTE = "/r/manifest";

function mutation(decree: number, history = 0): Uint8Array {
  const body = new Uint8Array(30).fill(decree);
  const timestampUs = 1000 * decree + history;
  return encodeMutation({ ballot: 3, decree, lastCommitted: decree - 1, timestampUs, body });
}

/** Mutations from one up to another one. */
function mutations(from: number, to: number): Uint8Array[] {
  return Array.from({ length: to - from + 1 }, (_, i) => mutation(from + i));
}

function placeAt(decree: number): LogBase {
  return { decree, timestampUs: 1000 * decree };
}

/** As a replica opens it: a manifest remembers where it begins. */
async function openOlder(files: MemoryFiles): Promise<OlderLog> {
  await makeDirDurable(files, "/r");
  const older = new OlderLog({
    files,
    dir: DIR,
    partition: PARTITION,
    generation: 7,
    segmentBytes: 500,
    until: placeAt(UNTIL),
    note: (base) => files.writeFileAtomic(NOTE, utf8(JSON.stringify(base ?? null))),
  });
  const noted = files.exists(NOTE) ? JSON.parse(fromUtf8(files.readFile(NOTE))) : null;
  await older.open(noted ?? undefined);
  return older;
}

async function decreesOf(older: OlderLog, from: number, to = UNTIL): Promise<number[]> {
  const found = await older.readMutations(from, to, 1e9) ?? [];
  return found.map((bytes) => {
    const { decree, body } = decodeMutation(bytes)!;
    assert.equal(body[0], decree);
    return decree;
  });
}

Deno.test("OlderLog goes on where it was, whenever the machine stops", async () => {
  let [reopened, begun] = [0, 0];
  for (let seed = 0; seed < 60; seed++) {
    const files = new MemoryFiles();
    const prng = seeded(seed);
    for (let life = 0;; life++) {
      files.fault = () => {};
      const older = await openOlder(files);
      const { end, base } = older;
      if (end !== undefined) {
        reopened++;
        assert.equal(base!.decree, 40);
        assert.deepEqual(end, placeAt(end.decree));
        const expected = Array.from({ length: end.decree - 40 }, (_, i) => 41 + i);
        assert.deepEqual(await decreesOf(older, 41), expected);
      }
      if (older.isWhole) break;
      let calls = life > 20 ? Infinity : 1 + prng.below(40);
      files.fault = () => {
        if (--calls <= 0) throw new FilesError("io", "Cannot do it: the machine stops");
      };
      try {
        if (end === undefined) {
          await older.begin(placeAt(40));
          begun++;
        }
        while (!older.isWhole) {
          const next = older.end!.decree + 1;
          assert.ok(await older.add(mutations(next, Math.min(UNTIL, next + prng.below(20)))));
        }
      } catch (error) {
        assert.ok(error instanceof FilesError, String(error));
      }
      const isDone = older.isWhole && calls > 0;
      if (prng.chance(0.5)) files.powerLoss(prng);
      else files.processCrash();
      files.fault = () => {};
      if (isDone) assert.ok((await openOlder(files)).isWhole, "what is whole stays so");
    }
  }
  assert.ok(reopened > begun, `begun ${begun} times, reopened ${reopened} times`);
});

Deno.test("OlderLog takes what follows, up to the image, and of the same history", async () => {
  const older = await openOlder(new MemoryFiles());
  assert.equal(await older.add(mutations(41, 42)), false, "it has not begun");
  await older.begin(placeAt(40));
  assert.equal(await older.add(mutations(42, 43)), false);
  assert.equal(await older.add(mutations(41, 99)), true);
  assert.deepEqual([older.isWhole, older.has(99), older.has(100), older.has(40)], [
    ...[false, true, false, false],
  ]);
  assert.equal(await older.add([mutation(100, 1)]), false, "another one is in its place");
  assert.equal(await older.add([mutation(100)]), true);
  assert.equal(older.isWhole, true);
  assert.equal(await older.add([mutation(101)]), false);
  assert.deepEqual(await decreesOf(older, 98, 120), [98, 99, 100]);
});

Deno.test("OlderLog gives back its oldest part, and everything when it is not needed", async () => {
  const files = new MemoryFiles();
  const older = await openOlder(files);
  await older.begin(placeAt(0));
  for (let decree = 1; decree <= UNTIL; decree += 5) {
    await older.add(mutations(decree, decree + 4));
    await older.collect(() => ({ upTo: 0, reserveBytes: 0 }));
  }
  const { bytes } = older;
  await older.collect(() => ({ upTo: 50, reserveBytes: 0 }));
  assert.ok(older.firstDecree > 5 && older.firstDecree <= 51, `from ${older.firstDecree} on`);
  assert.ok(older.bytes < bytes && older.isWhole);
  const again = await openOlder(files);
  assert.deepEqual([again.firstDecree, again.isWhole], [older.firstDecree, true]);
  await older.collect(() => ({ upTo: UNTIL, reserveBytes: 1 }));
  assert.ok(older.isWhole, "there is room for it");
  await older.collect(() => ({ upTo: UNTIL, reserveBytes: 0 }));
  assert.deepEqual([older.end, older.bytes, files.exists(DIR)], [undefined, 0, false]);
  assert.equal((await openOlder(files)).end, undefined);
});

Deno.test("OlderLog that its disk refuses is no trouble for who gives log back", async () => {
  const files = new MemoryFiles();
  const older = await openOlder(files);
  await older.begin(placeAt(40));
  files.fault = (_, path) => {
    if (path.startsWith(DIR)) throw new FilesError("io", "Cannot do it: the disk is broken");
  };
  await assert.rejects(older.add(mutations(41, UNTIL)), FilesError);
  await older.collect(() => ({ upTo: 50, reserveBytes: 0 }));
  await older.collect(() => ({ upTo: UNTIL, reserveBytes: 0 }));
  assert.equal(older.end, undefined);
  files.fault = () => {};
  await older.begin(placeAt(40));
  assert.ok(await older.add(mutations(41, UNTIL)));
  assert.ok(older.isWhole);
});

Deno.test("OlderLog writes nothing after its end", async () => {
  const files = new MemoryFiles();
  const older = await openOlder(files);
  const begun = older.begin(placeAt(40));
  const closed = older.close();
  const late = older.begin(placeAt(50));
  await Promise.all([begun, closed, late]);
  files.removeDurably("/r");
  await older.begin(placeAt(60));
  assert.equal(await older.add(mutations(61, 62)), false);
  assert.equal(files.exists("/r"), false);
});
