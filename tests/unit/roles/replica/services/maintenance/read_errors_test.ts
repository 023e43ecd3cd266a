// When a file that could not be read counts as lost.

import assert from "node:assert/strict";
import { ReadErrors } from "../../../../../../roles/replica/services/maintenance/read_errors.ts";
import { sleep } from "../../../../../../src/base/async.ts";
import { SILENT } from "../../../../../../src/observe/logger.ts";

/** Returns the kinds of event that a replica gets in the minute after a read error. */
async function eventsOf(
  { untilMs = Infinity, code = "EIO", works = true, files = ["f"], found, core = {} },
) {
  const [events, time] = [new Set(), { mono: 0 }];
  const engine = { unreadableFiles: new Set(["f"]), tableFiles: () => files };
  const service = new ReadErrors({
    clock: { now: () => time },
    logger: SILENT,
    drivers: new Map([[1, {
      partition: 1,
      engine,
      core,
      deliver: (e) => events.add(e.kind),
      finish: (_, fate) => events.add(fate),
    }]]),
    verify: async () => time.mono < untilMs ? Promise.reject({ code }) : found,
    isDiskWorking: async () => works,
  });
  for (; time.mono < 60_000; time.mono += 2000) await sleep(service.tick() ?? 0);
  return [...events];
}

Deno.test("Only wrong bytes, or bytes that a working disk cannot read, are a corruption", async () => {
  for (
    const fault of [{ untilMs: 15_000 }, { works: false, untilMs: 15_000 }, { code: "EACCES" }, {
      files: [],
    }]
  ) {
    assert.deepEqual(await eventsOf(fault), ["readFailed"], JSON.stringify(fault));
  }
  for (const fault of [{}, { code: "ENOENT" }, { untilMs: 0, found: "wrong checksum" }]) {
    assert.deepEqual(await eventsOf(fault), ["readFailed", "damaged"], JSON.stringify(fault));
  }
});

Deno.test("A replica on a disk that stays unreadable is closed with its data, unless it is the last one", async () => {
  assert.deepEqual(await eventsOf({ works: false }), ["readFailed", "ioError"]);
  const core = { status: "primary", config: { secondaries: [] } };
  assert.deepEqual(await eventsOf({ works: false, core }), ["readFailed"]);
});
