// Who may send what, said once more: what callers have as docs/SECURITY.md tells it, and one short rule over what a request
// declares. Nothing here asks the code that judges.

import { Rank, Right } from "../../../../src/schema/access.ts";
import type { AnyRpc } from "../../../../src/schema/messages/rpc.ts";
import { Structure, structureRights } from "../../../../src/schema/messages/structure_rpc.ts";
import { transactionRights } from "../../../../src/schema/messages/transaction_rpc.ts";
import { tableOf } from "../../../../src/base/ids.ts";
import { PARTITIONS } from "../secured_cluster.ts";
import { needsRead } from "../../../../src/redis/evaluator/commands/command_table.ts";

export type Table = keyof typeof PARTITIONS;

/** What users have on the closed table, and beside tables. */
export const HAS: Readonly<Record<string, string>> = {
  plain: "",
  reader: "read any",
  writer: "write any",
  owner: "read write admin any",
  copier: "duplicate any",
  // An administrator of the table, with a store, a cluster and a name.
  placed: "read write admin any store:store cluster:cluster name:newName",
  // Had rights, and has none now: they were revoked, or the user is a new one of an old name.
  revoked: "",
  remade: "",
  // Is not listed, and comes with a certificate or ticket.
  certificate: "",
  // Is listed no more.
  dropped: "",
};
/** These may send everything, or everything but what is for servers. */
export const RANKS: Readonly<Record<string, number>> = { admin: Rank.ADMIN, server: Rank.SERVER };
/** Shows nothing, and is let in nowhere. */
export const STRANGER = "stranger";

/** A right, on a table if it is one of those. */
interface Need {
  readonly right: string;
  readonly table?: string | undefined;
}

/** What a request takes, in the words of {@link HAS}. */
export function needsOf(rpc: AnyRpc, request: unknown): Need[] {
  const { partition = 0 } = (request ?? {}) as { readonly partition?: number };
  const partitions = rpc.partitions?.(request) ?? [partition];
  const nameOf = (partition: number) =>
    Object.entries(PARTITIONS).find(([, own]) => tableOf(own) === tableOf(partition))?.[0];
  const { part, parts = part && [part] } = request as { part?: never; parts?: never[] };
  const bits = rpc === Structure
    ? structureRights(request as never, needsRead)
    : rpc.name.startsWith("transaction_") && parts !== undefined
    ? transactionRights(parts)
    : (request as { existenceOnly?: string }).existenceOnly === "write"
    ? Right.WRITE
    : rpc.rights;
  const rights = [[Right.READ, "read"], [Right.WRITE, "write"], [Right.DUPLICATE, "duplicate"]];
  return [
    ...rights.flatMap(([bit, right]) =>
      (bits & (bit as number)) === 0
        ? []
        : partitions.map((one) => ({ right: right as string, table: nameOf(one) }))
    ),
    ...(rpc.touches?.(request) ?? []).map((touch) => {
      if (touch === "admin") return { right: "cluster" };
      if ("table" in touch) return touch;
      if ("newName" in touch) return { right: `name:${touch.newName}` };
      if ("store" in touch) return { right: `store:${touch.store}` };
      return { right: "cluster" in touch ? `cluster:${touch.cluster}` : "password of another" };
    }),
  ];
}

/** The members of the role that reads and writes the shared table. */
const STAFF = ["plain", "reader", "writer", "owner", "placed"];

/** What is not there tells nothing. */
function hasRight(caller: string, { right, table }: Need): boolean {
  const isClosed = table === undefined || table === "closed";
  const shared = STAFF.includes(caller) ? "read write any" : "";
  return (isClosed ? HAS[caller]! : table === "shared" ? shared : "read any")
    .split(" ").includes(right);
}

/** Whether a caller who was let in may send this. */
export function isFor(caller: string, rpc: AnyRpc, request: unknown): boolean {
  const rank = RANKS[caller] ?? Rank.USER;
  if (rpc.rank > rank) return false;
  return rank >= Rank.ADMIN || needsOf(rpc, request).every((need) => hasRight(caller, need));
}
