// Writes of a cluster of Apache Pegasus that can never be taken, as lines of JSON in a file beside the replicas: there a user
// finds them. Invariant: what `setAside` has returned for stands on the disk. docs/migrate/from-apache-pegasus.md, "Refused writes".

import { EMPTY, utf8 } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { formatPartition, type PartitionId } from "../../../../src/base/ids.ts";
import type { StoredRow } from "../../../../src/duplication/walk.ts";
import { decodeKey } from "../../../../src/schema/key_format.ts";
import type { TakeWrites } from "../../../../src/schema/messages/dup_rpc.ts";
import type { RequestOf } from "../../../../src/schema/messages/rpc.ts";
import { encodeBody, readBody } from "../../../../src/schema/mutation_body.ts";
import {
  EPOCH_2016_SECONDS,
  expireTsOf,
  isTombstone,
  timestampUsOf,
  userDataOf,
} from "../../../../src/schema/value_format.ts";
import { makeDirDurable, requireDataDir } from "../../../../storage/fs/durable_dir.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { type Json, jsonBytes, jsonText } from "../../../rows/json_values.ts";

const FOLDER = "refused_writes";
/** The rows of one message. They become one mutation, which members of every version must be able to receive. */
const TAKEN_BYTES_MAX = 12 * 1024 * 1024;
/** The limit for all files in one data directory. Beyond it, writes are refused instead of saved. */
const FOLDER_BYTES_MAX = 1024 * 1024 * 1024;

/**
 * Appends lines to the file of a partition.
 *
 * @param dir Its data directory.
 * @returns The file
 * @throws {StoreError | FilesError}
 */
export async function setAside(
  dir: string,
  partition: PartitionId,
  lines: readonly Json[],
): Promise<string> {
  const folder = `${dir}/${FOLDER}`;
  const path = `${folder}/${formatPartition(partition)}.jsonl`;
  requireDataDir(diskFiles, dir);
  await makeDirDurable(diskFiles, folder);
  const file = diskFiles.open(path, "create");
  try {
    const size = file.size();
    const bytes = utf8(lines.map((line) => `${jsonText(line)}\n`).join(""));
    const sizes = [...Deno.readDirSync(folder)].map(({ name }) =>
      Deno.statSync(`${folder}/${name}`).size
    );
    if (sizes.reduce((sum, one) => sum + one, bytes.length) > FOLDER_BYTES_MAX) {
      throw new StoreError(Err.TRY_AGAIN, `${folder} is full. Move its files to another directory`);
    }
    file.write(bytes, size);
    await file.sync();
  } finally {
    file.close();
  }
  await diskFiles.syncDir(folder);
  return path;
}

/** What of a message can never be taken, and the rows that can. */
interface RefusedWrites {
  readonly reason: string;
  /** For people. */
  readonly lines: readonly Json[];
  readonly rows: Uint8Array;
}

/** @returns `undefined`: nothing is known to be wrong */
export function refusedOf(
  { problem, unread, rows, cluster }: RequestOf<typeof TakeWrites>,
): RefusedWrites | undefined {
  const isLarge = rows.length > TAKEN_BYTES_MAX;
  if (problem === "" && !isLarge) return undefined;
  const lines = unread.map(({ reason, task, message, us }): Json => {
    return { reason, cluster, written: timeOf(us), message: task, content: jsonBytes(message) };
  });
  if (!isLarge) return { reason: problem, lines, rows };
  const size = `A message has ${rows.length} bytes of rows, at most ${TAKEN_BYTES_MAX} are allowed`;
  const all: StoredRow[] = [];
  const isBody = readBody(rows, {
    session: () => {},
    put: (key, value) => all.push({ key, value }),
    remove: () => {},
  });
  // Damaged ones are refused where rows are taken.
  if (!isBody) return undefined;
  const isHuge = ({ value }: StoredRow) => value.length > TAKEN_BYTES_MAX / 2;
  const others = encodeBody([], all.filter((row) => !isHuge(row)));
  // Many small ones are no less too large.
  const isEnough = others.length <= TAKEN_BYTES_MAX;
  const out = isEnough ? all.filter(isHuge) : all;
  return {
    reason: problem || size,
    lines: [...lines, ...out.map((row) => lineOf(row, cluster, size))],
    rows: isEnough ? others : encodeBody([], []),
  };
}

function timeOf(us: number): string {
  return new Date(Math.min(us / 1000, 8.64e15)).toISOString();
}

/** Describes a row for the file. */
export function lineOf({ key, value }: StoredRow, cluster: number, reason: string): Json {
  const { hashKey, sortKey } = decodeKey(key) ?? { hashKey: key, sortKey: EMPTY };
  const ends = expireTsOf(value);
  return {
    reason,
    cluster,
    written: timeOf(timestampUsOf(value)),
    hash_key: jsonBytes(hashKey),
    sort_key: jsonBytes(sortKey),
    ...isTombstone(value) ? { deleted: true } : { value: jsonBytes(userDataOf(value)) },
    ...ends === 0 ? {} : { expires_at: ends + EPOCH_2016_SECONDS },
  };
}
