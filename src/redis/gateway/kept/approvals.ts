// Function libraries are stored in the first table, but run in every database with the caller's permissions. So that write access
// to the first table gives no access to the others, loading a library also records its digest in each other table, which needs
// write permission there, and a logged-in user's FCALL runs only libraries that the selected table has recorded.

import { fromUtf8, utf8 } from "../../../base/bytes.ts";
import { Refusal } from "../../evaluator/command.ts";
import type { Client } from "../client.ts";
import { unlessMissing } from "../errors.ts";
import type { Keyspace } from "../host.ts";
import { APPROVALS } from "./hidden_keys.ts";

/**
 * ARGV[1] holds the digests to add, and ARGV[2] those of all stored libraries. A table without a record accepts the stored ones,
 * because earlier versions recorded nothing. Digests of libraries that are no longer stored are dropped once there are many,
 * not at once, because another client may be loading one at the same time.
 */
const RECORD = utf8(`
local known = redis.call('get', KEYS[1]) or ARGV[2]
if #known > #ARGV[2] + 8192 then
  known = known:gsub('%x+ ', function(one) return ARGV[2]:find(one, 1, true) and one or '' end)
end
for one in ARGV[1]:gmatch('%x+ ') do
  if not known:find(one, 1, true) then known = known .. one end
end
redis.call('set', KEYS[1], known)
return redis.call('persist', KEYS[1])`);

interface Digested {
  readonly digest: string;
}

function listOf(libraries: Iterable<Digested>): Uint8Array {
  return utf8([...libraries].map(({ digest }) => `${digest} `).join(""));
}

/**
 * Records libraries in all tables but the first. With none to add, it only checks the permissions.
 *
 * @throws {StoreError} ACL_DENY if the user may not read and write one of the tables
 */
export async function approve(
  { account }: Client,
  added: Iterable<Digested>,
  stored: Iterable<Digested>,
): Promise<void> {
  const call = {
    name: "eval",
    args: [RECORD, utf8("1"), APPROVALS, listOf(added), listOf(stored)],
  };
  const [first, ...others] = account!.keyspaces;
  for (const keyspace of others) {
    if (keyspace.table === first!.table) continue;
    const [reply] = await unlessMissing(keyspace.run(APPROVALS, [call])) ?? [];
    if (reply?.kind === "error") throw new Refusal(reply.text);
  }
}

/** The digests that a table has recorded; `undefined` if it has no record. @throws {StoreError} */
export async function approvedIn(keyspace: Keyspace): Promise<ReadonlySet<string> | undefined> {
  const [reply] = (await keyspace.run(APPROVALS, [{ name: "get", args: [APPROVALS] }]))!;
  if (reply!.kind === "nil") return undefined;
  return new Set(reply!.kind === "bytes" ? fromUtf8(reply!.value).split(" ") : []);
}
