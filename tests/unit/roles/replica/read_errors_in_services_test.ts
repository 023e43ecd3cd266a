// A row that a service cannot read in the background does not stop the server.

import assert from "node:assert/strict";
import { RunningServices } from "../../../../roles/replica/service.ts";
import { backgroundErrors } from "../../../../src/observe/background.ts";
import { EngineError } from "../../../../storage/engine/engine.ts";

/** Returns every way in which a shard calls a service that throws, and the calls that reached the next service. */
function callsWith(error: Error) {
  const reached: string[] = [];
  const serviceOf = (work) => () => ({ tick: work, ticks: [work], command: work, collect: work });
  const fail = () => {
    throw error;
  };
  const list = [serviceOf(fail), serviceOf(() => reached.push("next"))];
  const services = new RunningServices(list, { drivers: new Map() });
  return {
    reached,
    calls: [...services.ticks, () => services.command({}), () => services.collect({})],
  };
}

Deno.test("An engine error in a tick, a command or a scrape is counted, and other errors are still fatal", () => {
  for (const kind of ["io", "corruption"]) {
    backgroundErrors.delete("replica_pass");
    const { calls, reached } = callsWith(new EngineError(kind, "Cannot read a row"));
    for (const call of calls) call();
    assert.deepEqual([reached.length, backgroundErrors.get("replica_pass")], [4, 4]);
  }
  backgroundErrors.delete("replica_pass");
  assert.throws(callsWith(new TypeError("A bug")).calls[0], TypeError);
});
