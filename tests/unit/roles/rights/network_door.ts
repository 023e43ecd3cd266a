// Requests over the network, as the shell and programs with our client send them: one for each set of rights that the
// requests of a kind declare, on a closed and on a shared table.

import { Rank, Right } from "../../../../src/schema/access.ts";
import type { Field } from "../../../../src/schema/codec/field.ts";
import { RPC_BY_CODE } from "../../../../src/schema/messages/registry.ts";
import type { AnyRpc } from "../../../../src/schema/messages/rpc.ts";
import { PARTITIONS } from "../secured_cluster.ts";
import { needsOf, RANKS, type Table } from "./rule.ts";

/** One request for each set of rights that requests of a kind take, and none about a table without a name. */
function examplesOf(rpc: AnyRpc): unknown[] {
  const byNeed = new Map<string, unknown>();
  for (const example of rpc.request.examples!("")) {
    const touches = rpc.touches?.(example) ?? [];
    const isNameless = touches.some((touch) =>
      touch !== "admin" && "table" in touch && touch.table === ""
    );
    const need = JSON.stringify(needsOf(rpc, example));
    if (!isNameless && !byNeed.has(need)) byNeed.set(need, example);
  }
  return [...byNeed.values()];
}

/** An example about a table: its name stands wherever the declaration finds one. */
export function about(table: Table, rpc: AnyRpc, example: unknown): unknown {
  const names = (rpc.touches?.(example) ?? []).flatMap((touch) =>
    touch !== "admin" && "table" in touch && touch.table !== "" ? [touch.table] : []
  );
  const changed = (value: unknown, key: string): unknown => {
    if (key === "partition") return PARTITIONS[table];
    if (typeof value === "string") return names.includes(value) ? table : value;
    if (Array.isArray(value)) return value.map((one) => changed(one, key));
    if (value === null || typeof value !== "object") return value;
    if (value.constructor !== Object) return value;
    return Object.fromEntries(
      Object.entries(value).map(([name, one]) => [name, changed(one, name)]),
    );
  };
  return changed(example, "");
}

/** The same call with nothing in it: who is refused for his rank is refused before it is read. */
export function emptied(rpc: AnyRpc): AnyRpc {
  const request: Field<unknown> = { write: () => [], read: (plain) => plain };
  return { ...rpc, request };
}

/** A request, and how it is sent. */
export interface Sent {
  readonly rpc: AnyRpc;
  readonly request: unknown;
  /** With nothing in it, if it would be done. */
  readonly as: AnyRpc;
}

/** All that a caller is to send. */
export function* requestsFor(caller: string): Iterable<Sent> {
  const calls = [...RPC_BY_CODE.values()]
    // Gets that travel together leave out what the caller may not read.
    .filter(({ kind, name }) => kind === "call" && name !== "gets")
    // Those who wait for a row find it as long as nothing was removed.
    .sort((a, b) => (a.rights & Right.WRITE) - (b.rights & Right.WRITE));
  for (const rpc of calls) {
    if (rpc.rank > Rank.ADMIN || RANKS[caller] !== undefined) {
      yield { rpc, request: {}, as: emptied(rpc) };
      continue;
    }
    for (const table of ["closed", "shared"] as const) {
      for (const example of examplesOf(rpc)) {
        yield { rpc, request: about(table, rpc, example), as: rpc };
      }
    }
  }
}
