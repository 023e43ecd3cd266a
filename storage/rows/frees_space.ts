// The Redis commands that a full disk still accepts. Scripts are not among them, because they can store anything.
// docs/operate/disk-space.md, "A disk is full".

import type { StructureOp } from "./write_op.ts";

/** Redis commands that only remove data or change its TTL. */
const REMOVING_COMMANDS: ReadonlySet<string> = new Set([
  ...["del", "unlink", "getdel", "expire", "pexpire", "expireat", "pexpireat"],
  ...["hdel", "srem", "spop", "lpop", "rpop", "lmpop", "lrem", "ltrim"],
  ...["zrem", "zremrangebylex", "zremrangebyrank", "zremrangebyscore"],
  ...["zpopmin", "zpopmax", "zmpop", "xdel", "xtrim", "xack"],
]);

export function commandsFreeSpace({ commands }: StructureOp): boolean {
  return commands.every(({ name }) => REMOVING_COMMANDS.has(name.toLowerCase()));
}
