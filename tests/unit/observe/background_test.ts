// Expected errors of background tasks are quiet; all others are logged and counted.

import { assertEquals } from "@std/assert";
import { Err, StoreError } from "../../../src/base/errors.ts";
import {
  background,
  backgroundErrors,
  isTransient,
  logBackgroundErrors,
  reportFailure,
} from "../../../src/observe/background.ts";
import { loggerOf, SILENT } from "../../../src/observe/logger.ts";

Deno.test("background counts and logs only unexpected errors, with a rate limit", async () => {
  const lines = [] as { error?: unknown; heldBack?: unknown }[];
  let now = 0;
  const logger = loggerOf((level, _, details) => level === "error" && lines.push(details!));
  logBackgroundErrors(logger, () => now);
  const fail = (error: unknown) =>
    background("probe", () => Promise.reject(error), [isTransient, Err.APP_NOT_EXIST]);
  try {
    assertEquals(await background("probe", () => 7), 7);
    assertEquals(await fail(new StoreError(Err.TIMEOUT)), undefined);
    await fail(new StoreError(Err.APP_NOT_EXIST));
    assertEquals([backgroundErrors.get("probe"), lines], [undefined, []]);

    const bug = new TypeError("bug");
    await fail(bug);
    await fail(new StoreError(Err.INTERNAL));
    await background("probe", () => {
      throw bug;
    });
    for (let i = 0; i < 7; i++) reportFailure("probe", bug);
    assertEquals([backgroundErrors.get("probe"), lines.length, lines[0]!.error], [10, 3, bug]);
    now = 60_000;
    await fail(bug);
    assertEquals(lines.at(-1)!.heldBack, 7);
  } finally {
    logBackgroundErrors(SILENT, () => 0);
  }
});
