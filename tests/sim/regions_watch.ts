// The judge over clusters that share a table: it hears of every committed mutation in each, and of nothing else.
// Rules D1 to D13 of docs/internals/duplication.md. It never influences the run.

import { equalBytes, toHex } from "../../src/base/bytes.ts";
import { Err } from "../../src/base/errors.ts";
import { indexOf, type PartitionId } from "../../src/base/ids.ts";
import { commonDivisor } from "../../src/duplication/heard.ts";
import { compareVersions, wins } from "../../src/duplication/merge.ts";
import type { StoredRow } from "../../src/duplication/walk.ts";
import type { WriteOp } from "../../storage/rows/write_op.ts";
import { decode } from "../../src/schema/codec/codec.ts";
import { type DupRole, isLater, takesWrites } from "../../src/schema/dup_records.ts";
import { isUserKey, partitionIndexOfKey } from "../../src/schema/key_format.ts";
import type { DupPosition, DupSource } from "../../src/schema/messages/dup_rpc.ts";
import {
  clusterIdOf,
  isTombstone,
  timestampUsOf,
  VALUE_HEADER_BYTES,
} from "../../src/schema/value_format.ts";
import {
  AHEAD_KEY,
  type FromRow,
  fromRow,
  readRole,
  ROLE_KEY,
  sourceOf,
} from "../../storage/rows/dup_rows.ts";
import { mergeResult } from "../../storage/rows/versions.ts";
import { Violation } from "./env.ts";
import { keyBytes, keyText } from "./model_rows.ts";
import type { Committed, PartitionGhost } from "./watch_partition.ts";

interface Written {
  readonly timestampUs: number;
  readonly rows: readonly StoredRow[];
}

interface HeardSource {
  readonly source: DupSource;
  readonly row: FromRow;
  /** The furthest position in the source's current history. A delayed `begin` can set `row` back behind it. */
  readonly furthest: DupPosition;
}

/** What is known of the table in one cluster. */
interface Side {
  readonly id: number;
  /** Whether a member that its leader can reach has the log behind a mutation, for a cluster that it ships to. */
  readonly hasLog: (partition: PartitionId, decree: number, cluster: number) => boolean;
  /** The own count of a partition: a key belongs to it if its hash modulo this is its index. */
  readonly countOf: (partition: PartitionId) => number;
  /** By partition: what its mutations wrote, by decree. */
  readonly history: Map<PartitionId, Map<number, Written>>;
  /** The newest version that a row ever had here. */
  readonly newest: Map<string, Uint8Array>;
  /** The newest version that a client of this cluster wrote of a row, or that its table had before it was versioned. */
  readonly written: Map<string, Uint8Array>;
  /** When a row was removed last, by the number of the commit. */
  readonly goneAt: Map<string, number>;
  /** How far partitions have heard sources. */
  readonly heard: Map<string, HeardSource>;
  readonly roles: Map<PartitionId, DupRole>;
  /** Partitions that began anew, and the newest term then. */
  readonly lostIn: Map<PartitionId, number>;
  /** Positions of histories that are lost: decree and timestamp. */
  readonly former: Set<string>;
}

const AHEAD = keyText(AHEAD_KEY);
const ROLE = keyText(ROLE_KEY);

/** Mutations that change rows of users because a client asks for it: not those that tidy up or come from elsewhere. */
const NOT_CLIENTS: ReadonlySet<WriteOp["kind"]> = new Set([
  ...(["merge", "forget", "role", "sweep", "openSession", "empty"] as const),
]);

/** See the file comment. */
export class RegionsWatch {
  readonly #sides = new Map<number, Side>();
  readonly #count: (name: string) => void;
  /** Who writes under a term. */
  readonly #masters = new Map<number, string>();
  #newestTerm = 0;
  readonly #keepsLog: boolean;
  /** A stream lacked log, or history: what was forgotten may come back. */
  #hasLost = false;
  /** Rows are gone that no client has deleted. */
  #hasLostRows = false;
  /** Keys that a lost partition had written before its table was versioned, with those values, in hex. */
  readonly #lostUnversioned = new Map<string, string>();
  /** Of commits in both clusters. */
  #order = 0;
  /** When a version of a row was written first. */
  readonly #firstAt = new Map<string, number>();
  /** By row: clusters that have deleted it. */
  readonly #deleters = new Map<string, Set<number>>();
  hasEnded = false;
  /** Of all versions, microseconds. */
  newestUs = 0;

  /** @param options `keepsLog`: as much as others need */
  constructor(options: {
    readonly keepsLog: boolean;
    readonly count: (name: string) => void;
  }) {
    this.#keepsLog = options.keepsLog;
    this.#count = options.count;
  }

  /** Hears of a cluster. */
  add(id: number, asks: Pick<Side, "countOf" | "hasLog">): void {
    const maps = { history: new Map(), newest: new Map(), heard: new Map(), roles: new Map() };
    const rows = { written: new Map(), goneAt: new Map(), lostIn: new Map() };
    this.#sides.set(id, { id, ...asks, former: new Set(), ...rows, ...maps });
  }

  /** A partition has become two: what its rows of its own say is true of both. */
  divided(id: number, parent: PartitionId, child: PartitionId, ghost: PartitionGhost): void {
    const { history, heard, roles, lostIn } = this.#sides.get(id)!;
    lostIn.set(child, lostIn.get(parent) ?? 0);
    const { first } = ghost;
    // Others begin to hear of it behind its first place.
    history.set(child, new Map([[first, { timestampUs: ghost.timestampAt(first), rows: [] }]]));
    const role = roles.get(parent);
    if (role !== undefined) roles.set(child, role);
    for (const [name, row] of [...heard]) {
      const [partition, key] = name.split(" ");
      if (partition === String(parent)) heard.set(`${child} ${key}`, row);
    }
    this.#count("regions.split");
  }

  /** The table lives in each cluster for itself now, perhaps for a while: it does not wait for the other one. */
  ended(): void {
    this.#hasLost = true;
    this.hasEnded = true;
  }

  /** A partition has lost everything, and begins anew. */
  lost(id: number, partition: PartitionId): void {
    const { history, newest, heard, roles, lostIn, former, countOf } = this.#sides.get(id)!;
    const count = countOf(partition);
    lostIn.set(partition, this.#newestTerm);
    for (const [decree, { timestampUs }] of history.get(partition) ?? []) {
      former.add(`${partition} ${decree} ${timestampUs}`);
    }
    history.delete(partition);
    roles.delete(partition);
    for (const key of [...newest.keys()]) {
      if (partitionIndexOfKey(keyBytes(key), count) === indexOf(partition)) newest.delete(key);
    }
    for (const [key, value] of this.#sides.get(id)!.written) {
      const isHere = partitionIndexOfKey(keyBytes(key), count) === indexOf(partition);
      if (!isHere || clusterIdOf(value) !== 0) continue;
      this.#lostUnversioned.set(toHex(keyBytes(key)), toHex(value));
    }
    for (const name of [...heard.keys()]) {
      if (name.startsWith(`${partition} `)) heard.delete(name);
    }
    this.#hasLost = true;
    this.#hasLostRows = true;
  }

  /** Whether this row, in hex, predates the duplication and was written in a partition that was lost since. */
  isOrphaned(key: string, value: string | undefined): boolean {
    return value !== undefined && this.#lostUnversioned.get(key) === value;
  }

  /**
   * The mutations of a partition up to this one are in all other clusters that have heard any; `undefined` = none has.
   *
   * @param left Clusters that do not count.
   */
  reached(id: number, partition: PartitionId, left: ReadonlySet<number>): number | undefined {
    const ownCount = this.#sides.get(id)!.countOf(partition);
    const others = [...this.#sides.values()].filter((one) => !left.has(one.id));
    const decrees = others.flatMap(({ heard, countOf }) =>
      [...heard].flatMap(([name, { source, furthest }]) => {
        if (source.cluster !== id || source.index !== indexOf(partition)) return [];
        // Since a split they may have no key in common.
        const target = Number(name.slice(0, name.indexOf(" ")));
        const step = commonDivisor(ownCount, countOf(target));
        return indexOf(target) % step === source.index % step ? [furthest.decree] : [];
      })
    );
    return decrees.length === 0 ? undefined : Math.min(...decrees);
  }

  /** A partition of one of the clusters has committed a mutation. */
  committed(id: number, partition: PartitionId, committed: Committed): void {
    const side = this.#sides.get(id)!;
    const { mutation: { decree, timestampUs }, ops } = committed;
    this.#order++;
    const last = new Map(ops.map((op) => [keyText(op.key), op]));
    this.#checkWriters(side, partition, committed);
    const isVersioned = side.roles.has(partition);
    for (const [key, { key: bytes, value }] of last) {
      if (isUserKey(bytes)) this.#checkRow(side, key, value, committed, isVersioned);
    }
    const rows = [...last.values()].flatMap(({ key, value }) =>
      value !== undefined && isUserKey(key) ? [{ key, value }] : []
    );
    let history = side.history.get(partition);
    if (history === undefined) side.history.set(partition, history = new Map());
    history.set(decree, { timestampUs, rows });
    for (const { key, value } of last.values()) {
      if (value === undefined || isUserKey(key)) continue;
      const name = keyText(key);
      if (name === AHEAD) this.#count("regions.future");
      else if (name === ROLE) this.#checkRole(side, partition, value);
      else this.#checkHeard(side, partition, key, value, committed);
    }
    for (const { op, translation } of committed.writes) {
      if (op.kind !== "merge" || translation.error !== Err.OK) continue;
      const { state, won, lost, from } = decode(mergeResult, translation.result!, "merge");
      this.#countLate(op.rows, committed.rows);
      if (won > 0) this.#count("regions.won");
      if (lost > 0) this.#count("regions.lost");
      if (state === "changed") this.#count("regions.changed");
      if (state === "elsewhere" && from !== undefined) {
        this.#count(from.decree > op.after.decree ? "regions.overtaken" : "regions.gap");
      }
    }
  }

  /** Counts writes that come when the row has been deleted, by one cluster or more. */
  #countLate(incoming: readonly StoredRow[], rows: Committed["rows"]): void {
    for (const { key, value } of incoming) {
      const name = keyText(key);
      const stored = rows.get(name);
      const isLate = stored !== undefined && isTombstone(stored) && !isTombstone(value) &&
        compareVersions(value, stored) < 0;
      if (!isLate) continue;
      const deleters = this.#deleters.get(name)?.size ?? 0;
      this.#count(deleters > 1 ? "regions.lateForTwo" : "regions.lateWrite");
    }
  }

  /** D12: no cluster writes that has heard that others do. */
  #checkWriters({ id, roles }: Side, partition: PartitionId, { writes }: Committed): void {
    let role = roles.get(partition);
    for (const { op, translation } of writes) {
      if (op.kind === "role") {
        if (isLater(op.role, role)) role = op.role;
      } else if (!NOT_CLIENTS.has(op.kind) && translation.error === Err.OK) {
        if (role === undefined || takesWrites(role)) continue;
        const details = { cluster: id, partition, role, op: op.kind };
        throw new Violation("D12", "A client's write was taken where others write", details);
      }
    }
  }

  /** D6, D7: a row never becomes what is older. D8: nor what it is already. */
  #checkRow(
    side: Side,
    key: string,
    value: Uint8Array | undefined,
    { rows }: Committed,
    isVersioned: boolean,
  ): void {
    const stored = rows.get(key);
    if (value === undefined) {
      side.goneAt.set(key, this.#order);
      // Before it was versioned: no cluster will ever hear of that row.
      if (!isVersioned) { for (const rows of [side.newest, side.written]) rows.delete(key); }
      if (stored !== undefined && isTombstone(stored)) this.#count("regions.forgotten");
      return;
    }
    const name = versionName(key, value, isTombstone(value));
    const writtenAt = this.#firstAt.get(name) ?? this.#order;
    // What a comparison deletes has the version of what it removes.
    if (!this.#firstAt.has(name) && !this.#firstAt.has(versionName(key, value, false))) {
      const known = side.written.get(key);
      if (known === undefined || compareVersions(value, known) > 0) side.written.set(key, value);
    }
    this.#firstAt.set(name, writtenAt);
    if (isTombstone(value)) {
      const deleters = this.#deleters.get(key) ?? new Set();
      this.#deleters.set(key, deleters.add(clusterIdOf(value)));
    }
    this.newestUs = Math.max(this.newestUs, timestampUsOf(value));
    const newest = side.newest.get(key);
    const order = newest === undefined ? 1 : compareVersions(value, newest);
    if (stored !== undefined && equalBytes(stored, value)) {
      throw new Violation("D8", "A write that changes nothing is in the log", { key });
    }
    if (order >= 0) return void side.newest.set(key, value);
    const details = {
      cluster: side.id,
      key,
      value: tellVersion(value),
      newest: tellVersion(newest!),
    };
    if (stored !== undefined && compareVersions(value, stored) < 0) {
      throw new Violation("D6", "An older version took the place of a newer one", details);
    }
    // A cluster whose clock is behind, and which never had the row, may write it later.
    const isBack = writtenAt < (side.goneAt.get(key) ?? 0);
    if (isBack && this.#keepsLog && !this.#hasLost) {
      throw new Violation("D7", "A version came back that was gone", details);
    }
    this.#count("regions.cameBack");
  }

  /** D5: in the end a row is the newest version that a client ever wrote. @param living Rows that all clusters have, in hex */
  checkEnd(living: ReadonlyMap<string, string>): void {
    if (this.#hasLostRows) return;
    const newest = new Map<string, Uint8Array>();
    for (const { written } of this.#sides.values()) {
      for (const [key, value] of written) {
        const known = newest.get(key);
        if (known === undefined || wins(known, value)) newest.set(key, value);
      }
    }
    for (const [key, value] of newest) {
      const here = living.get(toHex(keyBytes(key)));
      if (isTombstone(value) || here === toHex(value)) continue;
      const details = { key: toHex(keyBytes(key)), newest: tellVersion(value), here };
      throw new Violation("D5", "A row that was written last is not there in the end", details);
    }
  }

  /** D12: one master for each term. D13: who takes over in peace has everything. */
  #checkRole(side: Side, partition: PartitionId, value: Uint8Array): void {
    const role = readRole({ get: () => value })!;
    const before = side.roles.get(partition);
    side.roles.set(partition, role);
    this.#newestTerm = Math.max(this.#newestTerm, role.term);
    if (!isLater(role, before)) {
      throw new Violation("D12", "A partition went back to an older term", { before, role });
    }
    if (role.next !== undefined) return this.#count("regions.handing");
    const masters = role.masters.join();
    const known = this.#masters.get(role.term);
    this.#masters.set(role.term, masters);
    if (known !== undefined && known !== masters) {
      throw new Violation("D12", "Two clusters write under one term", { role, known });
    }
    const giver = role.term % 128;
    // What is lost while it is handed over comes back from the last master, as if it was lost a moment later.
    const isLost = (side.lostIn.get(partition) ?? 0) >= role.term;
    const isPlanned = role.masters.length === 1 && role.masters[0] === side.id &&
      giver !== side.id && giver !== 0 && before !== undefined && !isLost;
    if (!isPlanned) return this.#count(`regions.role.${giver === side.id ? "own" : "other"}`);
    this.#count("regions.tookOver");
    const count = side.countOf(partition);
    for (const [key, newest] of this.#sides.get(giver)?.newest ?? []) {
      const bytes = keyBytes(key);
      if (partitionIndexOfKey(bytes, count) !== indexOf(partition)) continue;
      const here = side.newest.get(key);
      if (here !== undefined && compareVersions(here, newest) >= 0) continue;
      // A comparison does not tell of deletes where there is nothing to delete.
      if ((here === undefined || isTombstone(here)) && isTombstone(newest)) continue;
      const details = { key, newest: tellVersion(newest), here: here && tellVersion(here), role };
      throw new Violation("D13", "The next master lacks what the last one had", details);
    }
  }

  /** D2: only what is committed leaves a cluster. D1: in order, and without a hole. */
  #checkHeard(
    side: Side,
    partition: PartitionId,
    key: Uint8Array,
    value: Uint8Array,
    { writes }: Committed,
  ): void {
    const row = decode(fromRow, value, "from");
    const source = sourceOf(key, row);
    // Nothing has come from a new half yet.
    if (source === undefined || row.isHalf) return;
    const name = `${partition} ${keyText(key)}`;
    const { row: before, furthest = row } = side.heard.get(name) ?? {};
    if (before?.isComparing === true && !row.isComparing) {
      this.#count(row.walks > 1 ? "regions.mended" : "regions.copied");
    }
    const there = this.#sides.get(source.cluster)!;
    const from = partition - indexOf(partition) + source.index;
    const history = there.history.get(from);
    const isSetBack = row.decree < furthest.decree &&
      history?.get(furthest.decree)?.timestampUs === furthest.timestampUs;
    side.heard.set(name, { source, row, furthest: isSetBack ? furthest : row });
    const details = { cluster: side.id, partition, source, before, row };
    const isFormer = there.former.has(`${from} ${row.decree} ${row.timestampUs}`);
    const isKnown = history?.get(row.decree)?.timestampUs === row.timestampUs;
    if (row.decree > 0 && !isKnown && !isFormer) {
      throw new Violation("D2", "A cluster has heard what was never committed", details);
    }
    const begin = writes.find(({ op }) =>
      op.kind === "merge" && op.step === "begin" && op.source.cluster === source.cluster &&
      op.source.index === source.index
    )?.op;
    if (begin?.kind === "merge") {
      this.#hasLost ||= row.walk > 1 && row.decree > (before?.decree ?? 0);
      // The first mutation of all was not held; and two servers may begin the first copy.
      const { decree = 0, isComparing = true } = before ?? {};
      const isGap = decree > 0 && decree < row.decree && !isComparing && begin.isLost !== true;
      // After a delayed `begin`, the target needs log again that it had confirmed, and that may be gone.
      const wasHeld = this.#keepsLog && !this.hasEnded && decree === furthest.decree;
      if (isGap && wasHeld && there.hasLog(from, decree, side.id)) {
        throw new Violation("D3", "A stream was broken although a member has the log", details);
      }
      return this.#count(row.walk > 1 ? "regions.broken" : "regions.begun");
    }
    if (before === undefined || row.decree < before.decree) {
      throw new Violation("D1", "A stream went back", details);
    }
    // Sent before the source lost what it tells of.
    if (!isKnown) return;
    const count = side.countOf(partition);
    for (let decree = before.decree + 1; decree <= row.decree; decree++) {
      for (const written of history?.get(decree)?.rows ?? []) {
        if (clusterIdOf(written.value) !== source.cluster) continue;
        if (partitionIndexOfKey(written.key, count) !== indexOf(partition)) continue;
        // What another partition has since a split is for that one to tell.
        if (partitionIndexOfKey(written.key, there.countOf(from)) !== source.index) continue;
        const here = side.newest.get(keyText(written.key));
        if (here !== undefined && compareVersions(here, written.value) >= 0) continue;
        const lacking = { decree, key: keyText(written.key), value: tellVersion(written.value) };
        throw new Violation("D1", "A stream left a write out", { ...details, lacking });
      }
    }
  }
}

/** A version of a row, or its removal. */
function versionName(key: string, value: Uint8Array, isDeleted: boolean): string {
  const tag = value.slice(4, VALUE_HEADER_BYTES);
  tag[tag.length - 1] = tag.at(-1)! & 0xfe | (isDeleted ? 1 : 0);
  return `${key} ${toHex(tag)}`;
}

/** A version for people. */
export function tellVersion(value: Uint8Array): string {
  const kind = isTombstone(value) ? "deleted" : "written";
  return `${kind} at ${timestampUsOf(value)} in ${clusterIdOf(value)}`;
}
