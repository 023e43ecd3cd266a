// A replica's store in memory that remembers what was asked of it, for tests of drivers and hosts.

import { tableInfo } from "../../../support/table_info.ts";
import type { PartitionId } from "../../../../src/base/ids.ts";
import type { AppendRecord } from "../../../../src/replication/io.ts";
import { LOG_BEGIN } from "../../../../src/schema/log_position.ts";
import type { Engine } from "../../../../storage/engine/engine.ts";
import { type LogRecord, RecordKind } from "../../../../storage/wal/log.ts";
import { OlderLog } from "../../../../storage/wal/older_log.ts";
import type { TakeIn } from "../../../../storage/replicas/part_dir.ts";
import type { ReplicaStore, StagedGeneration } from "../../../../storage/replicas/replica_store.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";
import { RetainedLog } from "../../../../storage/replicas/retained_log.ts";

/** No partition becomes two. */
export const NO_CHILDREN = {
  children: () => [],
  bear: () => Promise.resolve(undefined),
  removeChild: () => Promise.resolve(),
};

/** Its log began with the first mutation. */
const NO_OLDER_LOG = new OlderLog({
  files: new MemoryFiles(),
  dir: "/older",
  partition: 0,
  generation: 1,
  segmentBytes: 1000,
  until: LOG_BEGIN,
  note: () => Promise.resolve(),
});

/** Logs every call; `gate` holds a manifest commit back. */
export class FakeStore implements ReplicaStore {
  readonly partition: PartitionId;
  readonly enginePath = "";
  readonly firstDecree = 1;
  readonly ownFirstDecree = 1;
  readonly checkpoints = [];
  readonly isScarce = false;
  readonly older = NO_OLDER_LOG;
  readonly logBytes = 0;
  readonly retained = new RetainedLog(
    () => ({
      log: { bytes: 0, recentBytes: () => 0, coveringBytes: () => 0 },
      older: this.older,
      saved: [],
    }),
    0,
  );
  trimLog = () => Promise.resolve();
  readonly base = LOG_BEGIN;
  readonly table = tableInfo();
  engine: Engine = new MemoryEngine();
  generation = 1;
  sequence = 0;
  gate: Promise<void> = Promise.resolve();
  readonly calls: string[] = [];

  constructor(partition: PartitionId) {
    this.partition = partition;
  }

  append(record: AppendRecord): LogRecord {
    const decree = record.kind === "mutation" ? record.decree : 0;
    const kind = record.kind === "mutation" ? RecordKind.MUTATION : RecordKind.BALLOT;
    const payload = record.kind === "mutation" ? record.payload : new Uint8Array(16);
    const sequence = ++this.sequence;
    return {
      partition: this.partition,
      generation: this.generation,
      sequence,
      kind,
      decree,
      payload,
    };
  }
  writeLog(): void {}
  unsyncedBytes = Infinity;

  async syncLog(): Promise<void> {}
  covered(): number {
    return 0;
  }
  async readMutations(): Promise<Uint8Array[] | undefined> {
    return undefined;
  }
  async checkpoint(at: { decree: number }): Promise<boolean> {
    this.calls.push(`checkpoint ${at.decree}`);
    return true;
  }
  describe(): void {}
  readonly hasForeignRows = false;
  setCount(): void {}
  async foreignRowsGone(): Promise<void> {}
  async cutChild(): Promise<void> {}
  async dropChild(): Promise<void> {}
  async measure(): Promise<number> {
    return 1;
  }
  async stage(): Promise<StagedGeneration> {
    const engine = new MemoryEngine();
    this.calls.push("stage");
    return {
      engine,
      commit: async (ballot, durable) => {
        this.calls.push(`commit ${ballot} ${durable}`);
        await this.gate;
      },
      activate: () => {
        this.calls.push("activate");
        this.engine = engine;
        this.generation++;
        this.sequence = 0;
      },
      discard: async () => {
        this.calls.push("discard");
      },
    };
  }
  readonly path = "/data/replicas/1.0";
  async takeIn(at: TakeIn, release: () => Promise<void>): Promise<void> {
    this.calls.push(`take in ${at.load} at ${at.decree}`);
    await this.gate;
    this.engine = new MemoryEngine();
    await release();
  }
  async dropParts(): Promise<void> {}
  async close(): Promise<void> {
    this.calls.push("close");
    await this.engine.close();
  }
}
