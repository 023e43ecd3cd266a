// Names that an operation reserves while it runs: a restored table gets its name only at the end. Invariant: a request that
// would take a reserved name, or change an unfinished table, is refused at once with the name of the operation; only
// requests of the operation itself pass. docs/internals/meta.md, "Tables".

import { Err } from "../../base/errors.ts";
import type { ClusterState } from "./cluster_state.ts";
import type { MetaRequest } from "./io.ts";

/** Why something may not be done now. */
export interface Hold {
  readonly error: number;
  readonly detail: string;
}

/** The reservations of all operations that run. */
export interface Reservations {
  /** Why no table may get a name now, nor the one that has it give it up; `undefined` = they may. */
  readonly whyNameHeld: (name: string) => Hold | undefined;
  /** Why nothing of a table may be changed or used: it is not finished. */
  readonly whyUnfinished: (table: string) => Hold | undefined;
  /** A restore is making the table, or may be as long as a new leader does not know: no backup has it. */
  readonly isUnfinished: (table: string) => boolean;
  /** See `ClusterView.successorOf`. */
  readonly successorOf: (table: string, since: number) => number | "pending" | undefined;
  /** The size that each partition of a table will have when its restore is complete; 0 for other tables. */
  readonly expectedBytes: (table: string) => number;
}

/** Nothing runs. */
export const NO_RESERVATIONS: Reservations = {
  whyNameHeld: () => undefined,
  whyUnfinished: () => undefined,
  isUnfinished: () => false,
  successorOf: () => undefined,
  expectedBytes: () => 0,
};

/** "Not while ..." */
export function notWhile(what: string): Hold {
  return { error: Err.INVALID_STATE, detail: `Not allowed while ${what}` };
}

/** Why a request has to wait for the end of an operation; `undefined` if it need not. */
export function whyReserved(
  { whyNameHeld, whyUnfinished }: Reservations,
  cluster: ClusterState,
  { name, body, own }: MetaRequest,
): Hold | undefined {
  if (own !== undefined) return undefined;
  switch (name) {
    case "createTable":
      // Of a table that exists only the description is compared.
      return cluster.byName(body.name) === undefined ? whyNameHeld(body.name) : undefined;
    case "renameTable":
      return whyNameHeld(body.oldName) ?? whyNameHeld(body.newName);
    case "dropTable":
      return whyNameHeld(body.name);
    case "recallTable":
      return whyNameHeld(body.newName || (cluster.tables.get(body.tableId)?.info.name ?? ""));
    case "updateTableEnvs":
    case "grant":
      return whyUnfinished(body.table);
    // The table that takes the name would not have it.
    case "setMaxReplicaCount":
    case "changeDups":
      return whyNameHeld(body.table);
    case "splitTable":
      if (body.action === "query") return undefined;
      return body.action === "start" ? whyNameHeld(body.table) : whyUnfinished(body.table);
    default:
      return undefined;
  }
}
