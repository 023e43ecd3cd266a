// Checks an error by its code and by the data that its message must name, so that the message can be reworded.

import assert from "node:assert/strict";
import { type ErrorName, errorName } from "../../src/base/errors.ts";

/** Asserts that a message contains each name, number or command. */
export function assertNames(message: string, ...data: readonly (string | number)[]): void {
  for (const datum of data) assert(message.includes(String(datum)), `No ${datum} in: ${message}`);
}

/** A validator for `assert.throws` and `assert.rejects`. `code` is the `codeName` of a StoreError, or an error's `kind`. */
export function coded(code: string, ...data: readonly (string | number)[]) {
  return (error: unknown): true => {
    const { codeName, kind, message } = error as Error & { codeName?: string; kind?: string };
    assert.equal(
      codeName ?? kind,
      code,
      `Expected ${code}, but got ${codeName ?? kind}: ${message}`,
    );
    assertNames(message, ...data);
    return true;
  };
}

/** The same check for the response of a pure core. */
export function assertRefused(
  response: { readonly error: number; readonly detail: string } | undefined,
  code: ErrorName,
  ...data: readonly (string | number)[]
): void {
  const { error, detail } = response ?? assert.fail("There is no response");
  coded(code, ...data)({ codeName: errorName(error), message: detail });
}
