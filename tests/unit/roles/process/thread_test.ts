// Calls into a thread: each ends once, whatever becomes of the thread.

import assert from "node:assert/strict";
import { getPriority } from "node:os";
import { Thread, type ThreadOptions } from "../../../../roles/process/thread.ts";
import type { TestProgram } from "./thread_program.ts";
import { programFingerprint } from "../../../../storage/fs/program_files.ts";

interface Program extends TestProgram {
  plan(): Promise<string>;
}

const ignored = { signal: new AbortController().signal, progress: () => {} };

/** @returns A thread, and how many Workers were opened for it. */
function open(options: Partial<ThreadOptions> = {}) {
  const opened = { workers: 0 };
  const start = () =>
    new Worker(new URL("./thread_program.ts", import.meta.url), { type: "module" });
  const thread = new Thread<Program>({
    name: "tests",
    plan: () => `plan ${++opened.workers}`,
    open: start,
    ...options,
  });
  return { thread, program: thread.program, opened };
}

Deno.test("Calls are answered, hear of progress, and fail as what they called has failed", async () => {
  const { thread, program, opened } = open();
  assert.deepEqual(await Promise.all([program.add(1, 2), program.plan()]), [3, "plan 1"]);
  const heard: number[] = [];
  const progress = (value: number) => heard.push(value);
  assert.equal(await program.count(3, { ...ignored, progress }), "counted");
  assert.deepEqual(heard, [1, 2, 3]);
  await assert.rejects(program.fail(), { name: "Told", message: "It went wrong", number: 7 });
  await program.stumble();
  assert.equal(await program.add(3, 4), 7);
  assert.equal(opened.workers, 1);
  await thread.close();
  await assert.rejects(program.add(1, 2), /The thread of tests has exited/);
});

Deno.test("An aborted call ends alone, and a thread is closed when all its calls have ended", async () => {
  const { thread, program } = open();
  const abort = new AbortController();
  const first = assert.rejects(program.hold("first", { ...ignored, signal: abort.signal }));
  const second = program.hold("second", ignored);
  abort.abort();
  await first;
  assert.deepEqual(await program.ended(), ["first"]);
  await assert.rejects(program.hold("late", { ...ignored, signal: abort.signal }));
  let isOver = false;
  const ending = assert.rejects(second).then(() => isOver = true);
  await thread.close();
  assert.equal(isOver, true);
  await ending;
});

Deno.test({
  name: "A thread that gives way has a lower priority than its process",
  // Elsewhere threads have none of their own.
  ignore: Deno.build.os !== "linux",
  async fn() {
    const usual = getPriority(0);
    const { thread, program } = open({ givesWay: true });
    assert.equal(await program.priority(), Math.max(usual, 10));
    assert.equal(getPriority(0), usual);
    await thread.close();
  },
});

Deno.test("An idle thread ends, and the next call starts another one", async () => {
  const { thread, program, opened } = open({ idleMs: () => 1 });
  await program.add(1, 2);
  const end = performance.now() + 20_000;
  while (opened.workers === 1 && performance.now() < end) {
    await new Promise((resolve) => setTimeout(resolve, 20));
    assert.equal(await program.add(1, 2), 3);
  }
  assert.ok(opened.workers > 1);
  await thread.close();
});

/** Answers nothing; "bad" ends it. */
const FRAGILE = `
  self.onmessage = ({ data }) => {
    if (data.name === "bad") throw new Error("no memory");
  };
  self.postMessage({ kind: "loaded", fingerprint: "${programFingerprint()}" });
`;

Deno.test("A thread that fails fails its calls, and the next call starts another one", async () => {
  const programs = [`import "./nothing.ts";`, FRAGILE, FRAGILE];
  const thread = new Thread<{ slow(): Promise<void>; bad(): Promise<void> }>({
    name: "tests",
    plan: () => undefined,
    open: () => {
      const program = `data:application/javascript,${encodeURIComponent(programs.shift()!)}`;
      return new Worker(program, { type: "module" });
    },
  });
  const { program } = thread;
  await assert.rejects(program.slow(), /The thread of tests failed/);
  const slow = assert.rejects(program.slow(), /The thread of tests failed: .*no memory/);
  await assert.rejects(program.bad(), /The thread of tests failed: .*no memory/);
  await slow;
  assert.equal(programs.length, 1);
  const lost = assert.rejects(program.slow(), /no memory/);
  const bad = assert.rejects(program.bad(), /no memory/);
  await thread.close();
  await Promise.all([lost, bad]);
  assert.equal(programs.length, 0);
});
