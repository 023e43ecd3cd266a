// The Redis commands that a full disk still accepts. Scripts are not among them, because they can store anything.
// docs/operate/disk-space.md, "A disk is full".

import type { CommandCall } from "./command.ts";
import { splitName } from "./databases.ts";

const REMOVING_COMMANDS: ReadonlySet<string> = new Set([
  ...["del", "unlink", "getdel", "delex", "delifeq", "cad"],
  ...["expire", "pexpire", "expireat", "pexpireat"],
  ...["hdel", "hgetdel", "hexpire", "hpexpire", "hexpireat", "hpexpireat"],
  ...["srem", "spop", "lpop", "rpop", "lmpop", "lrem", "ltrim"],
  ...["zrem", "zremrangebylex", "zremrangebyrank", "zremrangebyscore"],
  ...["zpopmin", "zpopmax", "zmpop", "xdel", "xdelex", "xtrim", "xack", "xackdel"],
]);

/** Whether a command, in any database, only removes data or changes its TTL. */
export function onlyRemoves({ name }: Pick<CommandCall, "name">): boolean {
  return REMOVING_COMMANDS.has((splitName(name)?.name ?? name).toLowerCase());
}
