// What meta's leader remembers of a store's archive while it leads; follow.ts fills it, points.ts decides by it.

import type { TableId } from "../../base/ids.ts";
import type { ArchiveGap, BackupPoint, PointTable } from "../../schema/backup_records.ts";
import { Coverage } from "./coverage.ts";

/** See the file comment. */
export interface Follow {
  readonly store: string;
  readonly coverage: Coverage;
  isOpen: boolean;
  isBusy: boolean;
  /** Monotonic ms. */
  nextAt: number;
  /** Bundles from before then were read, Unix ms. */
  readUntil: number;
  /** As of the last look that went far back. */
  deepUntil: number;
  looks: number;
  readonly seen: Set<string>;
  /** Something was archived since the last cut. */
  isNew: boolean;
  /** The last moment of each table that can be restored for certain, Unix ms. */
  readonly provenAt: Map<TableId, number>;
  /** Backups that each table was begun anew with. */
  readonly begun: Map<TableId, string>;
  /** Looks in a row that found no backup which the archive goes on from. */
  readonly baseless: Map<TableId, number>;
  gaps: ArchiveGap[];
  /** Nothing before is promised, Unix ms. */
  floor: number;
  /** The newest point, and one that is not archived yet. */
  last: BackupPoint | undefined;
  next:
    | { readonly at: number; readonly mono: number; readonly tables: readonly PointTable[] }
    | undefined;
  /** When a policy may be asked for another base, monotonic ms. */
  baseAt: number;
}

/** Nothing is known yet. */
export function newFollow(store: string): Follow {
  return {
    store,
    coverage: new Coverage(),
    isOpen: false,
    isBusy: false,
    nextAt: -Infinity,
    readUntil: Infinity,
    deepUntil: Infinity,
    looks: 0,
    seen: new Set(),
    isNew: true,
    provenAt: new Map(),
    begun: new Map(),
    baseless: new Map(),
    gaps: [],
    floor: 0,
    last: undefined,
    next: undefined,
    baseAt: -Infinity,
  };
}
