// Tables from outside that wait in a replica's directory until the log says when they are taken in. Invariants: a part
// under its plain name `part.LOAD` is whole, inspected and durable; it goes only after the manifest names the engine that
// has it, so a start in between takes it in again. docs/internals/storage.md, "Bulk-load ingestion".

import { userKey } from "../leveldb/level_manifest.ts";
import { assert } from "../../src/base/assert.ts";
import type { Files } from "../../src/base/files.ts";
import type { Decree } from "../../src/base/ids.ts";
import { fromHex } from "../../src/base/bytes.ts";
import type { RestoredPart } from "../../src/schema/messages/part_rpc.ts";
import { RESULT_ROWS } from "../../src/schema/result_rows.ts";
import { timestampUsOf } from "../../src/schema/value_format.ts";
import type { ReplicaEngine } from "../engine/engine.ts";
import type { TableRun } from "../engine/checkpoint.ts";
import { appliedOp, ensureFormat, sessionsOp } from "../rows/apply.ts";
import { encodeRoleRow, readAhead, readRoleRow, ROLE_KEY, type RoleRow } from "../rows/dup_rows.ts";
import { restoreTimeOp } from "../engine/restore_time.ts";
import type { PreparedJoin } from "./prepared_join.ts";
import { encodeChecked, isPart, readChecked, type ReplicaDir } from "./replica_dir.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

/** The files of a bulk load, or a whole database that was rebuilt from a backup. */
export type PartContent =
  | { readonly run: TableRun; readonly restored?: undefined }
  | { readonly run?: undefined; readonly restored: RestoredPart };

/** A part with the number of its load, which the table never uses again. */
export type WaitingPart = PartContent & {
  readonly load: number;
  /** When it became ready, in Unix ms. Earlier versions do not store it. */
  readonly keptAt?: number;
};

/** What the log says of the moment at which a part is taken in. */
export interface TakeIn {
  readonly load: number;
  /** The rows of before go. */
  readonly replace: boolean;
  readonly decree: Decree;
  readonly timestampUs: number;
  /** The exactly-once window as of `decree`. */
  readonly sessions: Uint8Array;
}

/** Where a part is made ready; {@link keepPart} gives it its plain name. */
export function unfinishedPart(replicaPath: string, load: number): string {
  return `${replicaPath}/part.${load}.new`;
}

/** Where a whole part waits. */
export function partPath(replicaPath: string, load: number): string {
  return `${replicaPath}/part.${load}`;
}

/** A part is whole: its tables are synced, and inspected. It survives power loss when this resolves. */
export async function keepPart(files: Files, path: string, part: WaitingPart): Promise<void> {
  const unfinished = unfinishedPart(path, part.load);
  await files.writeFileAtomic(`${unfinished}/part`, encodeChecked({ ...part }));
  await files.syncDir(unfinished);
  files.remove(partPath(path, part.load));
  files.rename(unfinished, partPath(path, part.load));
  await files.syncDir(path);
}

/** Reads what {@link keepPart} has stored. */
export function readWaitingPart(files: Files, path: string, load: number): WaitingPart {
  return readChecked(files, `${partPath(path, load)}/part`) as unknown as WaitingPart;
}

/** Numbers of the loads whose parts wait here, ascending. */
export function waitingLoads(files: Files, path: string): number[] {
  const names = files.list(path).filter(isPart);
  return names.map((name) => Number(name.slice(name.indexOf(".") + 1))).sort((a, b) => a - b);
}

/** Removes parts, also unfinished ones. @param goes Which loads */
export async function dropParts(
  files: Files,
  path: string,
  goes: (load: number) => boolean,
): Promise<void> {
  for (const name of files.list(path)) {
    const [, load] = /^part\.(\d+)(?:\.new)?$/.exec(name) ?? [];
    if (load !== undefined && goes(Number(load))) await files.discard(`${path}/${name}`);
  }
}

/**
 * Takes a part in: the engine that comes back holds the part over everything that `engine` has applied, and the manifest
 * names it. Nothing is applied meanwhile.
 *
 * @param number Of the new engine's directory.
 * @throws {Error} The replica is what it was, or a start finds it with the part.
 */
export async function takeIn(
  options: {
    readonly files: Files;
    readonly openEngine: (dir: string) => Promise<ReplicaEngine>;
    readonly prepared: PreparedJoin | undefined;
  },
  dir: ReplicaDir,
  engine: ReplicaEngine,
  number: number,
  at: TakeIn,
): Promise<{ engine: ReplicaEngine; loadedRows: number }> {
  const { files, openEngine, prepared } = options;
  assert(engine.format !== undefined, "An engine without files cannot ingest any");
  const place = partPath(dir.path, at.load);
  const { run } = readWaitingPart(files, dir.path, at.load);
  const to = await dir.prepareEngine(number);
  await engine.flush();
  const own = readRoleRow(engine);
  const old = at.replace && own === undefined ? undefined : engine;
  await prepared?.moveTo(to, old);
  assert(run !== undefined || old === undefined, "A restored database must replace all rows");
  if (run === undefined) await engine.format.install(place, to);
  else await engine.format.join(old, { dir: place, run }, to);
  const joined = await openEngine(to);
  try {
    await ensureFormat(joined);
    if (old === undefined) await copyResults(engine, joined);
    await joined.write(WriteBatch.from([
      ...own && run ? loadedOps(own, engine, joined, run, at) : [],
      ...run ? [] : [restoreTimeOp(at.timestampUs)],
      sessionsOp(at.decree, at.sessions),
      appliedOp(at.decree, at.timestampUs),
    ]));
    await joined.flush();
    await dir.commitEngine(number, at.decree);
  } catch (error) {
    await joined.close();
    throw error;
  }
  return { engine: joined, loadedRows: run?.rows ?? 0 };
}

/** Result rows belong to the session window, which a replacing load preserves. */
async function copyResults(from: ReplicaEngine, to: ReplicaEngine): Promise<void> {
  const iterator = from.range(RESULT_ROWS);
  try {
    for (;;) {
      const rows = await iterator.next(1000, 1 << 20);
      if (rows.length === 0) return;
      await to.write(WriteBatch.from(rows.map(([key, value]) => ({ key, value }))));
    }
  } finally {
    await iterator.close();
  }
}

/** Of a table that lives in several clusters: its rows of before go through the log, or others would not hear of it. */
function loadedOps(
  own: RoleRow,
  old: ReplicaEngine,
  joined: ReplicaEngine,
  { tables }: TableRun,
  at: TakeIn,
): BodyOp[] {
  // All rows of a set have one version, and each of its tables has a row.
  const first = tables[0] && joined.get(userKey(fromHex(tables[0].smallest)!));
  const loads = [...own.loads, first === undefined ? 0 : timestampUsOf(first)];
  const clearsUs = at.replace ? at.timestampUs : own.clearsUs;
  // What they replace may be from the future.
  const takenUs = Math.max(at.timestampUs, readAhead(old));
  const value = encodeRoleRow({ ...own, loads, adopted: new Uint8Array(0), takenUs, clearsUs });
  return [{ key: ROLE_KEY, value }];
}
