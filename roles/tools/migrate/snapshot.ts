// Loads a snapshot into the target: the first step of a live migration, and the whole import of a file.

import { idOf, type KeyName } from "./change_set.ts";
import { type Difference, differences, type Expected, expectedOf } from "./comparison.ts";
import { KeyWriter } from "./key_writer.ts";
import { moveLibraries } from "./libraries.ts";
import type { KeyValue, RdbFile } from "./rdb_file.ts";
import type { Report } from "./report.ts";
import type { Target } from "./target.ts";

const COMPARED_KEYS = 500;
const COMPARED_BYTES = 4 * 1024 * 1024;

/** The contents of an RDB file, or of append-only files. */
export interface Dataset {
  /** The progress at the end of {@link entries}. */
  readonly size: number;
  readonly databases: ReadonlySet<number>;
  readonly libraries: readonly Uint8Array[];
  /** Each call yields the same keys. */
  entries(onProgress: (bytes: number) => void): Iterable<KeyValue> | AsyncIterable<KeyValue>;
}

/** @throws {Error} If the file is corrupt */
export async function verifyChecksum(rdb: RdbFile, report: Report): Promise<void> {
  for (const _ of rdb.verify()) await report.pause();
}

/** @param offset Of the command stream that follows the snapshot. @param only The IDs of the keys to copy, if not all. */
export async function loadSnapshot(
  data: Dataset,
  writer: KeyWriter,
  report: Report,
  offset: number,
  only?: ReadonlySet<string>,
): Promise<void> {
  for await (const entry of data.entries((bytes) => report.done = bytes)) {
    if (only === undefined || only.has(idOf(entry))) {
      await writer.copy(entry, offset);
      if (only === undefined) report.counts.copied++;
    } else for (const _ of entry.parts) await report.pause();
  }
  await writer.flush();
}

/** Whether a database has a key that is not a string. */
export async function hasCollections(data: Dataset, db: number, report: Report): Promise<boolean> {
  for await (const entry of data.entries(() => {})) {
    for (const { type } of entry.parts) {
      if (entry.db === db && !type.endsWith("string") && type !== "unmovable") return true;
      await report.pause();
    }
  }
  return false;
}

export function noteModules(rdb: RdbFile, report: Report): void {
  for (const name of rdb.modules) {
    report.failOther(
      `the module data ${name}`,
      "data outside of keys, such as search indexes, is not supported",
    );
  }
}

/** Copies the keys of a file, and then compares them. */
export async function importFile(data: Dataset, target: Target, report: Report): Promise<void> {
  await moveLibraries(target, data.libraries, report);
  let uncertain = new Set<string>();
  const outcomes = { track: () => {}, copy: (name: KeyName) => void uncertain.add(idOf(name)) };
  const writer = new KeyWriter(target, outcomes, report);
  report.counts.copied = report.counts.compared = 0;
  report.enter("copy", "Copying the keys", data.size);
  await loadSnapshot(data, writer, report, 0);
  while (uncertain.size > 0) {
    const only = uncertain;
    uncertain = new Set();
    await loadSnapshot(data, writer, report, 0, only);
  }
  report.enter("compare", "Comparing the keys", data.size);
  await compareSnapshot(data, target, report, (one) => writer.reject(one, one.reason));
}

/** Compares the target with the keys of a snapshot that have been copied. */
export async function compareSnapshot(
  data: Dataset,
  target: Target,
  report: Report,
  onDifference: (difference: Difference) => void | Promise<void>,
): Promise<void> {
  let [group, bytes] = [[] as Expected[], 0];
  const compare = async (): Promise<void> => {
    for (const one of await differences(target, group, report)) await onDifference(one);
    report.counts.compared += group.length;
    [group, bytes] = [[], 0];
  };
  for await (const entry of data.entries((bytes) => report.done = bytes)) {
    if (group[0]?.db !== entry.db || group.length >= COMPARED_KEYS || bytes >= COMPARED_BYTES) {
      await compare();
    }
    const expected = await expectedOf(entry, report);
    if (!report.hasFailed(entry)) group.push(expected);
    bytes += expected.digest.bytes;
  }
  await compare();
}
