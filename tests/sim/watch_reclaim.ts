// Rule S22: reclamation removes only rows that nobody can read any more. Each committed `sweep` and `forget` write is checked
// against the committed history, not against what its primary believed. Whether other clusters could still send an older
// version of a forgotten row is rule D7 (regions_watch.ts). Feeds read deletes from the log, and need no stored tombstone;
// rule S23 (watch_holds.ts) protects that log.

import { EMPTY, equalBytes, toHex } from "../../src/base/bytes.ts";
import { Err } from "../../src/base/errors.ts";
import { isLeftOver } from "../../src/redis/evaluator/formats/heads.ts";
import { decodeKey, encodeKey, isUserKey } from "../../src/schema/key_format.ts";
import {
  isExpired,
  isTombstone,
  secondsSince2016,
  timestampUsOf,
  userDataOf,
} from "../../src/schema/value_format.ts";
import { ROLE_KEY } from "../../storage/rows/dup_rows.ts";
import { lockedKey } from "../../storage/rows/transaction_rows.ts";
import type { WriteOp } from "../../storage/rows/write_op.ts";
import { Violation } from "./env.ts";
import { keyText } from "./model_rows.ts";
import type { Committed } from "./watch_partition.ts";

type Reclaim = Extract<WriteOp, { kind: "sweep" | "forget" }>;
type Rows = (key: Uint8Array) => Uint8Array | undefined;

function isReclaim(op: WriteOp): op is Reclaim {
  return op.kind === "sweep" || op.kind === "forget";
}

/** Checks one mutation. @param count Is called with what became of each row that was proposed for removal. */
export function checkReclamation(committed: Committed, count: (name: string) => void): void {
  const { mutation: { decree, timestampUs }, writes } = committed;
  if (!writes.some(({ op }) => isReclaim(op))) return;
  const now = secondsSince2016(timestampUs / 1000);
  const changed = new Map<string, Uint8Array | undefined>();
  const rows: Rows = (key) => {
    const name = keyText(key);
    return changed.has(name) ? changed.get(name) : committed.rows.get(name);
  };
  for (const { op, translation, ops } of writes) {
    if (translation.error !== Err.OK) continue;
    if (isReclaim(op)) {
      const removed = new Set(ops.map(({ key }) => keyText(key)));
      for (const key of op.kind === "sweep" ? op.keys : op.rows.map(({ key }) => key)) {
        if (!isUserKey(key) || rows(key) === undefined) continue;
        const { state, isNeeded } = stateOf(key, op, rows, now);
        const isRemoved = removed.has(keyText(key));
        if (isRemoved && isNeeded) {
          const details = { decree, write: op.kind, key: toHex(key), state };
          throw new Violation("S22", "Reclamation removed a row that is needed", details);
        }
        if (isRemoved || isNeeded) count(`reclaim.${state}`);
      }
    }
    for (const { key, value } of ops) changed.set(keyText(key), value);
  }
}

function stateOf(key: Uint8Array, op: Reclaim, rows: Rows, now: number) {
  const needed = (state: string) => ({ state, isNeeded: true });
  const garbage = (state: string) => ({ state, isNeeded: false });
  const stored = rows(key)!;
  const { hashKey, sortKey } = decodeKey(key)!;
  // The list of all locks is written only once per mutation, so it is not accurate between its writes.
  if (rows(lockedKey(hashKey)) !== undefined) return needed("locked");
  if (!isExpired(stored, now)) {
    // The generations of a draft differ from that of its lease in the last two bytes.
    const lease = rows(encodeKey(hashKey, Uint8Array.of(...sortKey.subarray(0, 7), 0, 0, 0x44)));
    if (lease !== undefined && !isExpired(lease, now)) return needed("live");
    const head = rows(encodeKey(hashKey, EMPTY));
    const liveHead = head === undefined || isExpired(head, now) ? undefined : userDataOf(head);
    return op.kind === "sweep" && isLeftOver(sortKey, liveHead)
      ? garbage("orphan")
      : needed("live");
  }
  // In a duplicated table, only the version that other clusters were asked about may be removed.
  const isCleared = op.kind === "forget"
    ? op.rows.some((row) => equalBytes(row.key, key) && row.versionUs === timestampUsOf(stored))
    : rows(ROLE_KEY) === undefined;
  if (!isCleared) return needed("version");
  return garbage(isTombstone(stored) ? "tombstone" : "expired");
}
