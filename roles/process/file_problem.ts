// What the system said about a file, for people.

import { messageOf } from "../../src/base/errors.ts";

/**
 * An error like: Cannot read the password file "/x": No such file or directory.
 *
 * @param what The file, in quotes, and what it is for.
 */
export function fileProblem(act: "read" | "write", what: string, error: unknown): Error {
  // "No such file or directory (os error 2): stat '/x'": the number and the call are of no use here.
  const reason = messageOf(error).replace(/ \(os error \d+\).*$/s, "");
  return new Error(`Cannot ${act} ${what}: ${reason}`, { cause: error });
}

/** Runs `write`. @throws {Error} With the path and the cause in plain words */
export async function writingFile<T>(path: string, write: () => Promise<T>): Promise<T> {
  try {
    return await write();
  } catch (error) {
    throw fileProblem("write", `"${path}"`, error);
  }
}
