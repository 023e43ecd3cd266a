// Every RPC of the system, once. Duplicate codes stop the program at start.

import { assert } from "../../base/assert.ts";
import * as access from "./access_rpc.ts";
import * as backupAdmin from "./backup_admin_rpc.ts";
import * as backup from "./backup_rpc.ts";
import * as changes from "./changes_rpc.ts";
import * as client from "./client_rpc.ts";
import * as dup from "./dup_rpc.ts";
import * as health from "./health_rpc.ts";
import * as load from "./load_rpc.ts";
import * as meta from "./meta_rpc.ts";
import * as operator from "./operator_rpc.ts";
import * as outage from "./outage_rpc.ts";
import * as part from "./part_rpc.ts";
import * as regions from "./regions_rpc.ts";
import * as replica from "./replica_rpc.ts";
import * as restore from "./restore_rpc.ts";
import * as snapshot from "./snapshot_rpc.ts";
import * as structure from "./structure_rpc.ts";
import * as transaction from "./transaction_rpc.ts";
import type { AnyRpc } from "./rpc.ts";

function isRpc(value: unknown): value is AnyRpc {
  return typeof value === "object" && value !== null && "code" in value && "request" in value;
}

/** All declared RPCs by code. */
export const RPC_BY_CODE: ReadonlyMap<number, AnyRpc> = (() => {
  const byCode = new Map<number, AnyRpc>();
  const files = [
    access,
    backup,
    backupAdmin,
    changes,
    client,
    dup,
    health,
    load,
    replica,
    meta,
    operator,
    outage,
    part,
    regions,
    restore,
    structure,
    snapshot,
    transaction,
  ];
  for (const exported of files.flatMap((file) => Object.values<unknown>(file))) {
    if (!isRpc(exported)) continue;
    const taken = byCode.get(exported.code);
    assert(taken === undefined, "Two RPCs have one code", {
      code: exported.code,
      name: exported.name,
    });
    byCode.set(exported.code, exported);
  }
  return byCode;
})();

/** Name of an RPC code for logs; `"rpc_999"` if unknown. */
export function rpcName(code: number): string {
  return RPC_BY_CODE.get(code)?.name ?? `rpc_${code}`;
}

/** The codes from 101 to 119 are reserved for data operations that write, including the steps of transactions. */
const WRITE_OPERATIONS: ReadonlySet<string> = new Set(
  [...Array.from({ length: 19 }, (_, i) => 101 + i), 139].map((code) => rpcName(code)),
);

/** Whether the data operation of this name counts as a write. */
export function isWriteOperation(name: string): boolean {
  return WRITE_OPERATIONS.has(name);
}
