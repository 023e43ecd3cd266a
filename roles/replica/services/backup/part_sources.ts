// The partitions that a shard copies for backups: takes meta's orders, keeps the logs, and lets go of what is not asked for.
// Invariant: one attempt of a partition and backup at a time; the next one begins when nothing of it runs any more.
// docs/internals/backup-format.md, "The source of a partition".

import { Err } from "../../../../src/base/errors.ts";
import { formatPartition, type PartitionId } from "../../../../src/base/ids.ts";
import type { IncomingCall, RpcServer } from "../../../../src/rpc/contract.ts";
import { BackupPartition } from "../../../../src/schema/messages/backup_rpc.ts";
import type { ShardHost } from "../../service.ts";
import { type FolderName, forgetNames, listFolders, PartFolder } from "./part_folder.ts";
import { OrderTable } from "../../orders.ts";
import { type Order, PartSource, type Report, type SourceHost } from "./part_source.ts";

/** What the sources of a shard need of it. */
export interface PartSourcesOptions extends SourceHost, Pick<ShardHost, "clock" | "logger"> {
  /** Path of the data directory that holds the replica; `undefined` = none does. */
  readonly dataDirOf: (partition: PartitionId) => string | undefined;
  /** All data directories in use. */
  readonly dataDirs: () => readonly string[];
  /** Whether the shard has the partition, were it here. */
  readonly isOurs: (partition: PartitionId) => boolean;
  /** Whether a disk has too little room for links. */
  readonly isLow: (dataDir: string) => boolean;
}

/** See the file comment. One per shard. */
export class PartSources {
  readonly #options: PartSourcesOptions;
  readonly #orders: OrderTable<string, PartSource>;

  constructor(options: PartSourcesOptions) {
    this.#options = options;
    this.#orders = new OrderTable(options);
    for (const dir of options.dataDirs()) {
      // Those of other shards are theirs to forget.
      forgetNames(dir, (id) => !options.isOurs(id) || options.dataDirOf(id) === dir);
    }
    for (const name of options.dataDirs().flatMap(listFolders)) {
      // Its log is kept from now on; whether it is still wanted, meta tells by asking.
      if (options.isOurs(name.partition)) this.#orders.add(keyOf(name), leftIn(options, name));
    }
    this.#keepLogs();
  }

  /** Registers the handler. */
  register(server: RpcServer): void {
    server.handle(BackupPartition, (order, call) => this.take(order, call));
  }

  /** Takes an order of meta's. */
  take(order: Order, call: Pick<IncomingCall<Report>, "reply" | "fail">): void {
    const key = keyOf(order);
    const source = this.#orders.find(key);
    const attempt = source?.attempt ?? 0;
    if (order.step === "release") {
      if (order.attempt >= attempt) this.#orders.end(key);
      return call.reply({ ...NOTHING, state: "finished" });
    }
    const dataDir = this.#options.dataDirOf(order.partition);
    if (dataDir === undefined) return call.fail(Err.OBJECT_NOT_FOUND);
    if (order.attempt < attempt) {
      return call.reply({ ...NOTHING, state: "failed", detail: `Attempt ${attempt} has begun` });
    }
    if (source !== undefined && order.attempt === attempt) return call.reply(source.take(order));
    const name = { dataDir, backup: order.backup, partition: order.partition };
    const next = new PartSource(this.#options, name, order, this.#orders.end(key, true));
    this.#orders.add(key, next);
    call.reply(next.take(order));
  }

  /** Time passes. */
  tick(): void {
    if (!this.#orders.tick()) return;
    this.#keepLogs();
    for (const source of this.#orders.jobs) {
      const { dataDir, partition } = source.name;
      if (source.isResting || !this.#options.isLow(dataDir)) continue;
      this.#options.logger.warn("Backup aborted: too little free disk space", {
        partition: formatPartition(partition),
        path: dataDir,
      });
      source.fail(`The disk of "${dataDir}" has too little free space for links to SST files`);
    }
  }

  /** Stops everything; what is on disk stays for the next start. */
  async close(): Promise<void> {
    await Promise.all([this.#orders.close(), this.#options.uploads.close()]);
  }

  #keepLogs(): void {
    for (const source of this.#orders.jobs) source.keepLog();
  }
}

/** What an earlier process has left. */
function leftIn(host: SourceHost, name: FolderName): PartSource {
  const { attempt = 0, store = "" } = (host.openFolder?.(name) ?? new PartFolder(name)).load() ??
    {};
  const { backup, partition } = name;
  const order = { backup, partition, attempt, store, previous: "", decree: 0, count: 0 };
  return new PartSource(host, name, { ...order, step: "copy" });
}

const NOTHING: Report = {
  state: "working",
  detail: "",
  tablesDecree: 0,
  bytesAll: 0,
  bytesDone: 0,
  bytesNew: 0,
  object: "",
  sha256: "",
  bytes: 0,
};

function keyOf({ backup, partition }: Pick<FolderName, "backup" | "partition">): string {
  return `${backup}/${partition}`;
}
