// Where the shared log is synced: on the event loop, unless the disk is slow. docs/internals/log-format.md, "Writing".

import assert from "node:assert/strict";
import type { FileHandle } from "../../../../src/base/files.ts";
import { GroupSync } from "../../../../storage/wal/group_sync.ts";

const INLINE_MS_MAX = 2;

/** A disk whose syncs take `ms`, on a machine whose cores are busy or not. */
class World {
  ms = 0.5;
  areBusy = false;
  #now = 0;
  #where: string[] = [];
  readonly sync = new GroupSync(
    INLINE_MS_MAX,
    { areBusy: () => this.areBusy },
    () => this.#now,
  );
  readonly #file = {
    syncNow: () => {
      this.#now += this.ms;
      this.#where.push("loop");
    },
    sync: () => {
      this.#where.push("thread");
      return Promise.resolve();
    },
  } as unknown as FileHandle;

  /** Where the last of so many groups was synced. @param bytes Of each */
  async after(groups: number, bytes = 1000): Promise<string | undefined> {
    for (let i = 0; i < groups; i++) await this.sync.sync(this.#file, bytes);
    return this.#where.at(-1);
  }
}

Deno.test("A fast disk is synced on the event loop, a slow one by a thread, and tried again later", async () => {
  const world = new World();
  assert.equal(await world.after(100), "loop");
  world.ms = 5;
  assert.equal(await world.after(100), "thread");
  world.ms = 0.5;
  assert.equal(await world.after(1000), "loop");
});

Deno.test("A large group, and those after one that met the data of others, hold no turn up", async () => {
  const world = new World();
  assert.equal(await world.after(100), "loop");
  assert.equal(await world.after(1, 100_000), "thread");
  assert.equal(await world.after(1), "loop");
  world.areBusy = true;
  world.ms = 60;
  assert.equal(await world.after(1), "loop");
  world.ms = 0.5;
  assert.equal(await world.after(1), "thread");
  assert.equal(await world.after(64), "loop");
});

Deno.test("Syncs that wait for busy cores stay on the event loop, those of a very slow disk do not", async () => {
  const world = new World();
  world.areBusy = true;
  world.ms = 5;
  assert.equal(await world.after(200), "loop");
  world.ms = 50;
  assert.equal(await world.after(50), "thread");
});
