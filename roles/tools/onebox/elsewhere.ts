// Finds oneboxes that run in other directories, for the errors of a user who has changed the working directory.

import { runningDirectories, selfName } from "./processes.ts";
import { shellWord } from "./secured.ts";
import { readState, type ServerEntry } from "./state.ts";

function serversIn(dir: string): readonly ServerEntry[] {
  try {
    return readState(dir)?.servers ?? [];
  } catch {
    // It belongs to another user.
    return [];
  }
}

/** Returns a line to append to an error for each running onebox, or only for the one that has `address`. */
export function runningElsewhere(address?: string): string {
  const matches = (server: ServerEntry): boolean =>
    address === undefined || server.pid > 0 && [server.address, server.http].includes(address);
  return runningDirectories().filter((dir) => serversIn(dir).some(matches)).map((dir) =>
    `\nA onebox is running in another directory; to stop it: ${selfName()} onebox stop --dir ${
      shellWord(dir)
    }`
  ).join("");
}
