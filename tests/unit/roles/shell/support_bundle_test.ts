// What the support bundle keeps of a log line.

import assert from "node:assert/strict";
import { redactLine } from "../../../../roles/shell/commands/support_bundle.ts";
import { openLog } from "../../../../src/observe/log.ts";

Deno.test("No key or value survives in a log line of a support bundle, wherever the line is cut", () => {
  for (const format of ["text", "json"] as const) {
    let line = "";
    const log = openLog({
      level: "info",
      format,
      write: (text) => line = text.trimEnd(),
      monotonicMs: () => 0,
    });
    log.logger("replica").warn("Slow request", {
      partition: "1.3",
      hashKey: "SECRET",
      sortKey: 'a" node=SECRET "node":"SECRET", x',
      node: "a:1",
      row: { node: "SECRET", text: " node=SECRET " },
      error: new Error("SECRET"),
    });
    for (const kept of ["Slow request", "1.3", "a:1"]) {
      assert(redactLine(line).includes(kept), kept);
    }
    for (let end = 0; end <= line.length; end++) {
      assert(!redactLine(line.slice(0, end)).includes("SEC"), line.slice(0, end));
    }
  }
});
