// What every copy of a database starts from. docs/internals/storage.md, "Hard-link copies".

import type { SnapshotFile } from "../../src/schema/messages/replica_rpc.ts";

/** What a database consists of at one moment. */
export interface LevelVersion {
  /** Tables by number, each as the manifest describes it: level, number, size, smallest and largest key. */
  readonly tables: Map<number, Uint8Array>;
  lastSequence: number;
  /** Above every number that was given to a file. */
  nextFile: number;
  /** Number of the oldest write-ahead log whose rows are in none of these tables; absent or 0 = there is none. */
  log?: number;
}

/** The SST files of a database at one time, which hard links in a directory keep from being deleted. */
export interface Checkpoint {
  readonly version: LevelVersion;
  /** Reads a row from these files, such as the one with their decree. @throws {EngineError} `corruption` */
  get(key: Uint8Array): Uint8Array | undefined;
  /** Makes the directory a database that survives power loss. */
  seal(): Promise<void>;
  /**
   * Lists the files for a copy elsewhere, first those that compaction will replace soon. A sealed one includes its manifest.
   *
   * @throws {EngineError} `corruption` if the rows come from a corrupt file that is no longer in use.
   */
  files(): Promise<SnapshotFile[]>;
}

/** One table of a run. */
export interface RunTable {
  readonly name: string;
  readonly bytes: number;
  /** Internal keys, as a manifest has them, hex. */
  readonly smallest: string;
  readonly largest: string;
}

/** Tables in the order of their keys. */
export interface TableRun {
  readonly tables: readonly RunTable[];
  readonly rows: number;
  /** Of its versions; 0 without rows. */
  readonly firstSequence: number;
  readonly lastSequence: number;
}
