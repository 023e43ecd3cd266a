// Parts of backups made of a real LevelDB, in a store in memory: what a source writes, without a server.

import { concatBytes, toHex, utf8 } from "../../../../src/base/bytes.ts";
import { indexOf, parsePartition } from "../../../../src/base/ids.ts";
import { type BackupPart, tableObject } from "../../../../src/schema/backup_records.ts";
import { encodeKey, partitionIndexOfKey } from "../../../../src/schema/key_format.ts";
import type { Mutation } from "../../../../src/schema/mutation.ts";
import { type BodyOp, encodeBody } from "../../../../src/schema/mutation_body.ts";
import { encodeValue } from "../../../../src/schema/value_format.ts";
import type { Engine } from "../../../../storage/engine/engine.ts";
import { freezeLevel } from "../../../../storage/leveldb/frozen_tables.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import {
  readLevelTable,
  readVersion,
  tableFileName,
} from "../../../../storage/leveldb/level_manifest.ts";
import {
  type ListedObject,
  type ObjectStore,
  StoreProblem,
} from "../../../../storage/objects/object_store.ts";
import { recordText, sha256Hex } from "../../../../storage/objects/record_text.ts";
import { mutationFrame } from "../../../../storage/objects/tail_format.ts";
import { applyOps, formatOp } from "../../../../storage/rows/apply.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

/** Objects in memory; counts what is read. */
export class MapStore implements ObjectStore {
  readonly objects = new Map<string, Uint8Array>();
  readonly read: string[] = [];

  async put(name: string, body: Uint8Array, sha256: string): Promise<void> {
    if (sha256Hex(body) !== sha256) throw new StoreProblem("wrong", `"${name}" has another hash`);
    this.objects.set(name, body.slice());
  }

  async get(name: string, range = { offset: 0, length: Infinity }): Promise<Uint8Array> {
    this.read.push(name);
    const body = this.objects.get(name);
    if (body === undefined) throw new StoreProblem("absent", `"${name}" does not exist`);
    return body.slice(range.offset, range.offset + range.length);
  }

  async *list(prefix: string, after = ""): AsyncIterable<ListedObject> {
    for (const name of [...this.objects.keys()].sort()) {
      if (!name.startsWith(prefix) || name <= after) continue;
      yield { name, bytes: this.objects.get(name)!.length, modifiedAt: 0 };
    }
  }

  async remove(names: readonly string[]): Promise<void> {
    for (const name of names) this.objects.delete(name);
  }
}

/** A row to write; without a value it is removed. */
export interface Change {
  readonly hashKey: string;
  readonly sortKey?: string;
  readonly value?: string;
  readonly expireTs?: number;
}

/** Of the first mutation, microseconds; each later one is a second later. */
export const FIRST_US = 1_797_800_000_000_000;

/** The mutation `decree`. */
export function mutationOf(decree: number, changes: readonly Change[]): Mutation {
  const timestampUs = FIRST_US + (decree - 1) * 1_000_000;
  const ops = changes.map(({ hashKey, sortKey = "", value, expireTs = 0 }): BodyOp => {
    const key = encodeKey(utf8(hashKey), utf8(sortKey));
    const stored = value === undefined
      ? undefined
      : encodeValue(utf8(value), expireTs, timestampUs);
    return { key, value: stored };
  });
  return { ballot: 1, decree, lastCommitted: decree - 1, timestampUs, body: encodeBody([], ops) };
}

/** Where a part ends up. */
export interface StoredPart {
  readonly object: string;
  readonly sha256: string;
  readonly bytes: number;
  readonly part: BackupPart;
}

/**
 * Stores a part: the first mutations in tables, the others as its tail.
 *
 * @param dir A folder that is there, for the databases.
 */
export async function storePart(
  store: ObjectStore,
  dir: string,
  from: {
    readonly partition: string;
    readonly count: number;
    readonly mutations: readonly Mutation[];
    readonly inTables: number;
    readonly backup?: number;
  },
): Promise<StoredPart> {
  const { partition, count, mutations, inTables, backup = 1_797_818_400_123 } = from;
  const name = `${backup}/${partition}.1`;
  const [live, frozen] = [`${dir}/${partition}.live`, `${dir}/${partition}.frozen`];
  Deno.mkdirSync(frozen, { recursive: true });
  const engine = await openLevelEngine(live, {
    writeBufferBytes: 64 * 1024,
    tableBytes: 64 * 1024,
  });
  await engine.write(WriteBatch.from([formatOp()]));
  // Most of it in tables of one level, the newest above them.
  const settled = Math.floor(inTables * 0.8);
  await applyAll(engine, mutations.slice(0, settled), 0);
  await engine.compact(new Uint8Array([0]), new Uint8Array([0xff, 0xff, 0xff]));
  await applyAll(engine, mutations.slice(settled, inTables), settled);
  await engine.flush();
  await freezeLevel(live, frozen);
  await engine.close();
  const version = readVersion(frozen);
  const files: BackupPart["files"][number][] = [];
  for (const entry of version.tables.values()) {
    const { level, number, bytes, smallest, largest } = readLevelTable(entry);
    const body = Deno.readFileSync(`${frozen}/${tableFileName(number)}`);
    const sha256 = sha256Hex(body);
    await store.put(tableObject(sha256), body, sha256);
    const keys = { smallest: toHex(smallest), largest: toHex(largest) };
    files.push({ level, number, bytes, name: sha256, ...keys });
  }
  const rest = mutations.slice(inTables);
  const tail = concatBytes(rest.map(mutationFrame));
  const tailRef = { object: `tails/${name}`, sha256: sha256Hex(tail), bytes: tail.length };
  if (rest.length > 0) await store.put(tailRef.object, tail, tailRef.sha256);
  const part: BackupPart = {
    version: 1,
    requires: [],
    partition,
    count,
    engine: "leveldb",
    lastSequence: version.lastSequence,
    nextFile: version.nextFile,
    tablesDecree: inTables,
    decree: mutations.length,
    timestampUs: mutations.at(-1)?.timestampUs ?? 0,
    ...(rest.length > 0 ? { tail: tailRef } : {}),
    files,
  };
  const text = recordText(part);
  const ref = { object: `parts/${name}`, sha256: sha256Hex(text), bytes: text.length };
  await store.put(ref.object, text, ref.sha256);
  return { ...ref, part };
}

async function applyAll(
  engine: Engine,
  mutations: readonly Mutation[],
  before: number,
): Promise<void> {
  for (let at = 0; at < mutations.length; at += 5) {
    await engine.write(applyOps(mutations.slice(at, at + 5), before + at));
  }
}

/** Whether a row belongs to a partition. */
export function isIn(partition: string, count: number, hashKey: string): boolean {
  const key = encodeKey(utf8(hashKey), new Uint8Array(0));
  return partitionIndexOfKey(key, count) === indexOf(parsePartition(partition)!);
}
