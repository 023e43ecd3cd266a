// The images a server gives to learners: their number is bounded, and places come free.

import assert from "node:assert/strict";
import type { ReplicaDriver } from "../../roles/replica/driver/replica_driver.ts";
import { TransferSource } from "../../roles/replica/copies/transfer_source.ts";
import { Err } from "../../src/base/errors.ts";
import { SILENT } from "../../src/observe/logger.ts";
import type { IncomingCall } from "../../src/rpc/contract.ts";
import type { LearnFetch } from "../../src/schema/messages/replica_rpc.ts";
import type { ResponseOf } from "../../src/schema/messages/rpc.ts";
import { CorruptibleLevel } from "../support/corruptible_level.ts";
import { engineOf } from "../unit/roles/replica/reads_fixture.ts";
import { isBuiltAddon } from "../../storage/leveldb/addon/level_library.ts";

type Chunk = ResponseOf<typeof LearnFetch>;

const PLACES = 5;

/** A source of any number of partitions, each with more than one chunk of rows. */
class Story {
  mono = 1000;
  /** Of the replicas; their engines stand at 7. */
  applied = 7;
  readable = true;
  isShared = false;
  engine;
  secondaries = ["r2"];
  readonly events = [];
  readonly pauses: number[] = [];
  readonly source = new TransferSource({ now: () => ({ mono: this.mono, wall: 0 }) }, SILENT, {
    isShared: () => this.isShared,
    pause: (ms) => {
      this.pauses.push(ms);
      this.mono += ms;
      return Promise.resolve();
    },
  });

  /** Asks for a chunk. @returns It, or an error code. */
  ask(partition: number, learner: string, position = 0, image = 0): Promise<Chunk | number> {
    const engine = this.engine ?? engineOf(
      ...Array.from({ length: 3 }, (_, i) => `h/${i}=${"x".repeat(900_000)}`),
    );
    const driver = {
      partition,
      engine,
      guard: { hasForeignRows: false },
      core: {
        learnerSignature: () => 7,
        copyPriority: () => 2,
        config: { secondaries: this.secondaries },
        applied: this.applied,
        readable: this.readable,
        sessionsImage: new Uint8Array(0),
      },
      deliver: ({ kind }) => this.events.push(kind),
      whenQuiescent: (take: () => void) => take(),
    } as unknown as ReplicaDriver;
    const head = { partition, from: learner, signature: 7, source: "image" as const };
    return new Promise((resolve) => {
      const call = { reply: resolve, fail: resolve } as unknown as IncomingCall<Chunk>;
      this.source.fetch(driver, { ...head, position, image }, call);
    });
  }

  /** Asks for the first chunk, which must come. */
  async open(partition: number, learner: string): Promise<Chunk> {
    const chunk = await this.ask(partition, learner);
    assert(typeof chunk !== "number", `Error ${chunk}`);
    assert.equal(chunk.done, false);
    return chunk;
  }

  /** Copies a whole image. */
  async copy(partition: number, learner: string): Promise<void> {
    let chunk = await this.open(partition, learner);
    for (let position = 1; !chunk.done; position++) {
      const next = await this.ask(partition, learner, position, chunk.image);
      assert(typeof next !== "number", `Error ${next}`);
      chunk = next;
    }
  }
}

Deno.test("TransferSource gives images to any number of learners, one after the other", async () => {
  const story = new Story();
  for (let partition = 1; partition <= 4 * PLACES; partition++) {
    await story.copy(partition, "r1");
    assert(story.source.size <= PLACES);
  }
});

Deno.test("TransferSource gives so many at a time, and gives up those that are not asked for", async () => {
  const story = new Story();
  for (let partition = 1; partition <= PLACES; partition++) await story.open(partition, "r1");
  assert.equal(await story.ask(PLACES + 1, "r1"), Err.BUSY);
  story.mono += 61_000;
  story.source.expire();
  await story.open(PLACES + 1, "r1");
  assert.equal(story.source.size, 1);
});

Deno.test("TransferSource lets learners wait for a replica that applies again what its engine has", async () => {
  const story = new Story();
  story.applied = 5;
  assert.equal(await story.ask(1, "r1"), Err.LEARN_SOURCE_LOST);
  story.readable = false;
  assert.equal(await story.ask(1, "r1"), Err.BUSY);
  story.applied = 8;
  assert.equal(await story.ask(1, "r1"), Err.LEARN_SOURCE_LOST, "the engine lacks something");
  assert.equal(story.source.size, 0);
});

Deno.test("TransferSource ends the image of a learner that begins anew", async () => {
  const story = new Story();
  const first = await story.open(1, "r1");
  for (let i = 0; i < 2 * PLACES; i++) await story.open(1, "r1");
  assert.equal(story.source.size, 1);
  assert.equal(await story.ask(1, "r1", 1, first.image), Err.LEARN_SOURCE_LOST);
  await story.open(1, "r2");
  assert.equal(story.source.size, 2, "another learner has its own");
});

Deno.test("TransferSource sends the last chunk again as long as its place is not needed", async () => {
  const story = new Story();
  let chunk = await story.open(1, "r1");
  let position = 0;
  while (!chunk.done) chunk = await story.ask(1, "r1", ++position, chunk.image) as Chunk;
  assert.deepEqual(await story.ask(1, "r1", position, chunk.image), chunk);
  for (let partition = 2; partition <= PLACES + 1; partition++) await story.open(partition, "r1");
  assert.equal(await story.ask(1, "r1", position, chunk.image), Err.LEARN_SOURCE_LOST);
});

Deno.test("TransferSource rests between chunks as long as a chunk took, only beside short requests", async () => {
  const story = new Story();
  const { image } = await story.open(1, "r1");
  story.mono += 7;
  await story.ask(1, "r1", 1, image);
  assert.deepEqual(story.pauses, []);
  story.isShared = true;
  story.mono += 7;
  await story.ask(1, "r1", 2, image);
  story.mono += 9;
  await story.ask(1, "r1", 2, image);
  story.mono += 5000;
  await story.ask(1, "r1", 2, image);
  await story.open(2, "r1");
  assert.deepEqual(story.pauses, [7, 9, 50], "a rest is no part of a step, and has a bound");
});

Deno.test("TransferSource rests between chunks of the log only while the learner gains on the writes", async () => {
  const story = new Story();
  story.isShared = true;
  const core = { learnerSignature: () => 7, copyPriority: () => 2, committed: 1000 };
  const readMutations = () => Promise.resolve(Array(10).fill(new Uint8Array(1)));
  const driver = { partition: 1, core, store: { readMutations } } as unknown as ReplicaDriver;
  const head = { partition: 1, from: "r1", signature: 7, source: "log", image: 0 } as const;
  let position = 1;
  const pausesAfter = async (written: number) => {
    story.pauses.length = 0;
    for (let i = 0; i < 3; i++, position += 10) {
      story.mono += 4;
      core.committed += written;
      await new Promise((reply) => {
        story.source.fetch(driver, { ...head, position }, { reply } as IncomingCall<Chunk>);
      });
    }
    return story.pauses;
  };
  assert.deepEqual(await pausesAfter(1), [4, 4]);
  assert.deepEqual(await pausesAfter(8), [4], "the first of these does not know of the writes yet");
  assert.deepEqual(await pausesAfter(8), []);
});

Deno.test("TransferSource completes no image of corrupt files, except for a last copy on the published addon", async () => {
  await using level = await CorruptibleLevel.create({ valueBytes: 15_000 });
  const story = new Story();
  story.engine = level.engine;
  await story.copy(1, "r1");
  assert.deepEqual(story.events, []);
  level.hide(199);
  const lost = { message: `Error ${Err.LEARN_SOURCE_LOST}` };
  await assert.rejects(story.copy(1, "r1"), lost);
  await (isBuiltAddon ? assert.rejects(level.compact(), { kind: "corruption" }) : level.compact());
  await assert.rejects(story.copy(1, "r1"), lost);
  story.secondaries = [];
  if (isBuiltAddon) {
    await assert.rejects(story.copy(1, "r1"), lost);
    return assert.match(level.engine.damage, /checksum mismatch/);
  }
  await story.copy(1, "r1");
  assert.deepEqual(story.events, ["damaged", "damaged", "damaged"]);
});
