// The Redis commands that a full disk still accepts. Scripts are not among them, because they can store anything.
// docs/operate/disk-space.md, "A disk is full".

import type { CommandCall } from "../values/arguments.ts";
import { splitName } from "../values/databases.ts";
import { FULL_DISK_TTL_BYTES_MAX } from "../../../schema/messages/write_size.ts";

const REMOVING_COMMANDS: ReadonlySet<string> = new Set([
  ...["del", "unlink", "getdel", "delex", "delifeq", "cad"],
  ...["expire", "pexpire", "expireat", "pexpireat"],
  ...["hdel", "hgetdel", "hexpire", "hpexpire", "hexpireat", "hpexpireat"],
  ...["srem", "spop", "lpop", "rpop", "lmpop", "lrem", "ltrim"],
  ...["zrem", "zremrangebylex", "zremrangebyrank", "zremrangebyscore"],
  ...["zpopmin", "zpopmax", "zmpop", "xdel", "xdelex", "xtrim", "xack", "xackdel"],
  // The steps of large writes that only remove, or that finish what has been committed.
  ...["edit zremrangebylex", "edit zremrangebyrank", "edit zremrangebyscore", "edit xtrim"],
  ...["edit step", "edit result", "draft release"],
]);

/** A disk that fills up refuses the writes with the highest need first. */
export const SpaceNeed = { DELETE: 0, TTL: 1, STORE: 2 } as const;

/** The {@link SpaceNeed} of a write command in any database. */
export function spaceNeedOf({ name }: Pick<CommandCall, "name">): number {
  const plain = plainName(name);
  if (!REMOVING_COMMANDS.has(plain)) return SpaceNeed.STORE;
  return plain.includes("expire") ? SpaceNeed.TTL : SpaceNeed.DELETE;
}

/** For elements that a command moves, and for its reply, which is logged for retries. */
const STORED_BYTES_MAX = 64 * 1024;

/** How many bytes such a command may store on a full disk. */
export function fullDiskBytesMax({ name }: Pick<CommandCall, "name">): number {
  const plain = plainName(name);
  // DEL stores only event rows. The others rewrite the remaining elements only instead of deleting many more.
  if (/^(del$|unlink$|xtrim$|zremrange|edit )/.test(plain)) return Infinity;
  return /^p?expire/.test(plain) ? FULL_DISK_TTL_BYTES_MAX : STORED_BYTES_MAX;
}

function plainName(name: string): string {
  return (splitName(name)?.name ?? name).toLowerCase();
}
