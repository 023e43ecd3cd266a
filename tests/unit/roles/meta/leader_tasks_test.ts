// The life of a task that runs beside the core of meta's leader: over changes of leaders, and writes that end in any way.

import assert from "node:assert/strict";
import { Err, type StoreError } from "../../../../src/base/errors.ts";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { SILENT } from "../../../../src/observe/logger.ts";
import { QueryBulkLoad } from "../../../../src/schema/messages/part_rpc.ts";
import {
  handler,
  type LeaderTask,
  LeaderTasks,
  type TaskReign,
} from "../../../../roles/meta/leader_tasks.ts";
import { FakeTree } from "./fake_tree.ts";

const ROOT = "/work";

/** A process with one task, whose beats, clock and store a test holds. */
class World {
  readonly tree = new FakeTree();
  readonly core = { role: "standby", leader: "b:1", reign: undefined as unknown };
  /** What the task has lived through. */
  readonly lived: string[] = [];
  isBroken = false;
  now = 0;
  reign!: TaskReign;
  #beat = () => {};
  #answer: (name: string) => Promise<void> = () => Promise.resolve();
  readonly tasks: LeaderTasks;

  constructor() {
    const task: LeaderTask = {
      name: "works",
      root: ROOT,
      handlers: [handler(QueryBulkLoad, () => {
        if (this.isBroken) throw new TypeError("A bug");
        throw new Error("Not this one");
      })],
      begin: (reign, stored) => {
        this.reign = reign;
        const texts = stored.map(({ path, value }) => `${path}=${fromUtf8(value)}`);
        this.lived.push(`begin ${reign.epoch}: ${texts.join(" ")}`);
      },
      tick: () => {
        this.lived.push("tick");
        if (this.isBroken) throw new Error("A bug");
      },
      end: () => this.lived.push("end"),
    };
    const options = {
      core: this.core,
      clock: { now: () => ({ mono: this.now, wall: this.now }) },
      logger: SILENT,
      coordinator: this.tree,
      every: (_ms: number, run: () => void) => {
        this.#beat = run;
        return () => this.#beat = () => {};
      },
    };
    // deno-lint-ignore no-explicit-any -- only what a life needs
    this.tasks = new LeaderTasks(options as any, [task]);
    this.tasks.serve({
      handle: (_rpc, answer) => {
        this.#answer = () =>
          new Promise((_, reject) => {
            const fail = (code: number, detail?: string) => reject({ code, detail });
            // deno-lint-ignore no-explicit-any -- only what a refusal needs
            answer({ table: "t" } as any, { fail } as any);
          });
      },
    });
  }

  lead(epoch: number): void {
    Object.assign(this.core, {
      role: "leading",
      reign: { epoch, started: true, doubt: undefined, identity: { recovering: false } },
    });
  }

  /** @returns What the task has lived through since the last time */
  async beats(count = 1): Promise<string[]> {
    for (let i = 0; i < count; i++) {
      this.#beat();
      await new Promise((resolve) => setTimeout(resolve));
    }
    return this.lived.splice(0);
  }

  async refusal(): Promise<[number, string]> {
    return await this.#answer("t").then(() => [0, ""], ({ code, detail }) => [code, detail]);
  }

  /** How a change of its nodes ends. */
  async write(name: string, reign = this.reign): Promise<number> {
    const changes = [{ op: "create", path: `${ROOT}/${name}`, value: utf8(name) }] as const;
    return await reign.write(changes).then(() => Err.OK, ({ code }: StoreError) => code);
  }
}

Deno.test("a task does nothing before it has read its nodes in this reign", async () => {
  const w = new World();
  assert.deepEqual(await w.beats(2), []);
  assert.deepEqual(await w.refusal(), [Err.FORWARD_TO_OTHERS, "b:1"]);
  w.tree.nodes.set(ROOT, { path: ROOT, value: utf8(""), version: 0 });
  w.tree.nodes.set(`${ROOT}/a`, { path: `${ROOT}/a`, value: utf8("1"), version: 0 });
  const { promise, resolve } = Promise.withResolvers<void>();
  w.tree.answers = promise;
  w.lead(1);
  assert.deepEqual(await w.beats(3), []);
  assert.deepEqual(await w.refusal(), [
    Err.SERVICE_NOT_ACTIVE,
    "The meta leader is not ready for works yet",
  ]);
  resolve();
  assert.deepEqual(await w.beats(2), ["begin 1: /work= /work/a=1", "tick"]);
  assert.deepEqual(await w.refusal(), [Err.INVALID_ARGUMENT, "Not this one"]);
  // The store has not confirmed the leadership for a while.
  w.tree.until = -1;
  assert.deepEqual(await w.beats(), []);
  assert.equal((await w.refusal())[0], Err.SERVICE_NOT_ACTIVE);
  w.tree.until = Infinity;
  assert.deepEqual(await w.beats(), ["tick"]);
});

Deno.test("a task of a reign that is over neither writes nor answers", async () => {
  const w = new World();
  w.lead(1);
  assert.deepEqual(await w.beats(2), ["begin 1: ", "tick"]);
  const former = w.reign;
  // Another process has led since the last beat.
  w.lead(3);
  assert.equal(former.mayAct, false);
  assert.equal((await w.refusal())[0], Err.SERVICE_NOT_ACTIVE);
  assert.deepEqual(await w.beats(2), ["end", "begin 3: ", "tick"]);
  assert.equal(await w.write("late", former), Err.TRY_AGAIN);
  former.restart("late");
  assert.deepEqual(await w.beats(), ["tick"]);
  assert.equal(w.tree.nodes.size, 0);
  w.tasks.close();
  assert.deepEqual(await w.beats(), ["end"]);
  assert.notEqual(await w.write("closed"), Err.OK);
});

Deno.test("after a write whose outcome is open a task begins with what is stored", async () => {
  for (const isMade of [true, false]) {
    const w = new World();
    w.lead(1);
    await w.beats(2);
    assert.equal(await w.write("a"), Err.OK);
    assert.deepEqual(
      [...w.tree.nodes.keys()],
      ["/work", "/work/a"],
      "the first one makes the root",
    );
    w.tree.fault = { kind: "unknown", isMade };
    assert.equal(await w.write("b"), Err.OUTCOME_UNKNOWN);
    assert.equal((await w.refusal())[0], Err.SERVICE_NOT_ACTIVE);
    assert.deepEqual(await w.beats(2), ["end"], "the store has a moment to answer");
    w.now += 1000;
    const begin = `begin 1: /work= /work/a=a${isMade ? " /work/b=b" : ""}`;
    assert.deepEqual(await w.beats(2), [begin, "tick"]);
  }
});

Deno.test("a task goes on after a write that the store refuses", async () => {
  const w = new World();
  w.lead(1);
  await w.beats(2);
  w.tree.fault = { kind: "refused", isMade: false };
  assert.equal(await w.write("a"), Err.INVALID_STATE);
  assert.deepEqual(await w.beats(), ["tick"]);
  const first = await Promise.all([w.write("a"), w.write("b")]);
  assert.deepEqual(first, [Err.OK, Err.OK], "both would make the root");
  assert.deepEqual(await w.beats(), ["tick"]);
});

Deno.test("a task that fails begins anew, and what it was asked may have been done", async () => {
  const w = new World();
  w.lead(1);
  await w.beats();
  w.isBroken = true;
  assert.deepEqual(await w.refusal(), [Err.INTERNAL, "A bug"]);
  assert.deepEqual(await w.beats(2), ["tick", "end"]);
  w.isBroken = false;
  w.now += 1000;
  assert.deepEqual(await w.beats(2), ["begin 1: ", "tick"]);
});
