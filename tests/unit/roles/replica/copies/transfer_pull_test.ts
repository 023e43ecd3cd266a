// A learner's side of copying: whose turn it is with a source that several partitions learn from.

import assert from "node:assert/strict";
import type { Pull } from "../../../../../roles/replica/driver/learning.ts";
import { CopyProgress } from "../../../../../roles/replica/driver/copy_progress.ts";
import { FetchQueue } from "../../../../../roles/replica/copies/fetch_queue.ts";
import { pullImage } from "../../../../../roles/replica/copies/transfer_pull.ts";
import { utf8 } from "../../../../../src/base/bytes.ts";
import type { RpcClient } from "../../../../../src/rpc/contract.ts";
import type { LearnFetch } from "../../../../../src/schema/messages/replica_rpc.ts";
import type { RequestOf } from "../../../../../src/schema/messages/rpc.ts";
import { encodeKey } from "../../../../../src/schema/key_format.ts";
import { appliedOp } from "../../../../../storage/rows/apply.ts";
import { ImageExport } from "../../../../../storage/rows/image.ts";
import { MemoryEngine } from "../../../../sim/memory_engine.ts";
import { WriteBatch } from "../../../../../src/schema/write_batch.ts";
import { CopyRate } from "../../../../../roles/replica/copies/copy_rate.ts";
import { makePaces } from "../../../../../roles/replica/link/shared_memory.ts";

/** Sources that give images of a few chunks, and learners that share their turns. */
class Story {
  /** "address partition:position" of every chunk that was asked for. */
  readonly asked: string[] = [];
  readonly #turns = new FetchQueue();
  readonly #images = new Map<number, ImageExport>();
  /** What the source says of its images from the second chunk on; `undefined` = the truth. */
  later: { readonly image?: number; readonly decree?: number } | undefined;

  pull(
    address: string,
    partition: number,
    priority = 2,
  ): { readonly pull: Pull; readonly done: Promise<number> } {
    const pull: Pull = {
      partition,
      from: "n1",
      signature: 1,
      priority: () => priority,
      cancelled: false,
      progress: new CopyProgress(() => 0, () => {}),
    };
    const client = {
      call: (at: string, _: unknown, request: RequestOf<typeof LearnFetch>) => {
        this.asked.push(`${at} ${request.partition}:${request.position}`);
        return this.#chunk(request);
      },
    } as unknown as RpcClient;
    const pause = () => new Promise<void>((resolve) => setTimeout(resolve));
    const options = { client, address, node: "n2", pull, turns: this.#turns, pause };
    const done = pullImage({ ...options, rate: { take: () => 0 } }, async () => new MemoryEngine())
      .then(({ decree }) => decree);
    return { pull, done };
  }

  async #chunk({ partition, position }: RequestOf<typeof LearnFetch>) {
    let image = this.#images.get(partition);
    if (image === undefined) {
      const engine = new MemoryEngine();
      for (let i = 0; i < 3; i++) {
        const value = new Uint8Array(100);
        await engine.write(
          WriteBatch.from([{ key: encodeKey(utf8("h"), utf8(String(i))), value }]),
        );
      }
      await engine.write(WriteBatch.from([appliedOp(partition)]));
      image = new ImageExport(engine, utf8("window"), { chunkBytesMax: 150 });
      this.#images.set(partition, image);
    }
    const { rows, done, checksum } = await image.chunk(position)!;
    const told = { rows, mutations: [], image: partition, decree: partition, done, checksum };
    return position === 0 ? told : { ...told, ...this.later };
  }
}

Deno.test("pullImage() copies one image of a source after the other, and from others meanwhile", async () => {
  const story = new Story();
  const pulls = [story.pull("a:1", 1), story.pull("a:1", 2), story.pull("b:1", 3)];
  assert.deepEqual(await Promise.all(pulls.map(({ done }) => done)), [1, 2, 3]);
  const ofA = story.asked.filter((asked) => asked.startsWith("a:1"));
  assert.deepEqual(ofA, [...ofA].sort(), "the second begins when the first is done");
  assert.ok(ofA.length >= 4, "several chunks each");
  const { asked } = story;
  assert.ok(
    asked.indexOf("b:1 3:0") < asked.indexOf("a:1 2:0"),
    "another source is not waited for",
  );
});

Deno.test("pullImage() that waits for its turn ends when it is not wanted any more", async () => {
  const story = new Story();
  const first = story.pull("a:1", 1);
  const second = story.pull("a:1", 2);
  second.pull.cancelled = true;
  await assert.rejects(second.done, /cancelled/);
  assert.equal(await first.done, 1);
  assert.equal(await story.pull("a:1", 2).done, 2, "its turn was not lost");
});

Deno.test("pullImage() puts no image together from two", async () => {
  for (const later of [{ image: 7 }, { decree: 7 }, { decree: 0 }, { image: 7, decree: 7 }]) {
    const story = new Story();
    story.later = later;
    await assert.rejects(story.pull("a:1", 1).done, /chunk of another snapshot/);
  }
});

Deno.test("A more urgent image preempts a running one, which then continues where it was", async () => {
  const story = new Story();
  const move = story.pull("a:1", 1, 3);
  while (story.asked.length === 0) await null;
  await Promise.all(
    [move, story.pull("a:1", 2, 3), story.pull("a:1", 3, 1)].map(({ done }) => done),
  );
  assert.match(story.asked.map((asked) => asked[4]).join(""), /^13+1+2+$/);
  assert.equal(new Set(story.asked).size, story.asked.length);
});

Deno.test("Copies of different shards share a rate by their priority", () => {
  let now = 0;
  const [clock, { copiesSent }] = [{ now: () => ({ mono: now, wall: now }) }, makePaces()];
  const [urgent, move] = [1, 3].map((priority) => ({
    ...{ priority, at: 0, bytes: 0 },
    rate: new CopyRate(clock, { copyBytesPerSecond: 1000 }, copiesSent),
  }));
  const run = (copies, until: number) => {
    for (; now < until; now++) {
      for (const copy of copies.filter(({ at }) => at <= now)) {
        copy.bytes += 10;
        copy.at = now + copy.rate.take(10, copy.priority);
      }
    }
  };
  run([urgent, move], 60_000);
  assert.ok(urgent.bytes >= 60_000 && move.bytes < 2000, `${urgent.bytes}, ${move.bytes}`);
  run([move], 120_000);
  assert.equal(Math.round((urgent.bytes + move.bytes) / 1000), 120);
});

Deno.test("A copy is stalled if its attempts get no further or it is silent, but not while it is queued", () => {
  let now = 0;
  const progress = new CopyProgress(() => now, () => {});
  const failAt = (bytes: number): boolean => {
    progress.attempt(1, "snapshot");
    progress.begin(100, bytes);
    progress.fail();
    return progress.report!.isStalled === true;
  };
  assert.equal([1, 2, 3, 4, 5, 6, 6, 0, 6, 6].findIndex(failAt), 9);
  progress.attempt(2, "snapshot");
  now += 3_600_000;
  progress.queue();
  assert.equal(progress.isStalled, false);
  now += 121_000;
  assert.equal(progress.isStalled, true);
});
