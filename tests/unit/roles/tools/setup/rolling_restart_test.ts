// A rolling restart must not take a second server away while the first is missing.

import assert from "node:assert/strict";
import { healthProblem, rollingRestart } from "../../../../../roles/tools/setup/rolling_restart.ts";

Deno.test("A rolling restart stops at a server that has not synced, and at a table that is not fully replicated", async () => {
  for (
    const [after, cause] of [[{ state: "connecting" }, /not ready: r1/], [
      { unhealthy: 1 },
      /replicated: t/,
    ]]
  ) {
    const now = { state: "connected, meta leader m1", unhealthy: 0 };
    const admin = {
      remoteCommand: async (server) => server === "m1" ? "leading" : now.state,
      listTables: async () => ({
        tables: [{ tableId: 1, name: "t" }],
        health: new Map([[1, now]]),
      }),
    };
    const restarted = [];
    const restart = async (name) => {
      restarted.push(name);
      Object.assign(now, after);
    };
    await assert.rejects(
      rollingRestart(["r1", "r2"], restart, () => healthProblem(admin, ["m1", "r1"]), 0),
      cause,
    );
    assert.deepEqual(restarted, ["r1"]);
  }
});
