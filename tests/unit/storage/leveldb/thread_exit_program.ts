// The program of a test in mapping_test.ts. It uses the engine in three successive threads, and waits until their file
// descriptors are closed.

import assert from "node:assert/strict";
import { readdirSync, readlinkSync } from "node:fs";
import { Thread } from "../../../../roles/process/thread.ts";
import { waitFor } from "../../../support/wait.ts";

/** Each event loop has one epoll instance. */
function countEventLoops(): number {
  return readdirSync("/proc/self/fd").filter((descriptor) => {
    try {
      return readlinkSync(`/proc/self/fd/${descriptor}`).includes("eventpoll");
    } catch {
      // The descriptor has been closed since the listing.
      return false;
    }
  }).length;
}

const before = countEventLoops();
const results = [];
for (const name of ["first", "second", "third"]) {
  const open = () =>
    new Worker(new URL("./mapping_program.ts", import.meta.url), { type: "module" });
  const thread = new Thread({ open, name, plan() {} });
  results.push((await thread.program.read(`${Deno.args[0]}/${name}`)).isFound);
  assert.ok(countEventLoops() > before);
  await thread.close();
}
// One epoll instance stays open, however many threads have run.
await waitFor(
  () => `${countEventLoops() - before} event loops are left`,
  () => countEventLoops() <= before + 1,
);
console.log(JSON.stringify(results));
