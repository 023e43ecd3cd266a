// Who may write a table that lives in several clusters, as the log of each partition led here has it: it follows what meta
// says, in the table's variables or by a message. Invariant: a larger term is never replaced by a smaller one, whichever cluster told
// last. docs/internals/duplication.md, "Where state lives".

import { Err, errorName, StoreError } from "../../../../src/base/errors.ts";
import { formatPartition, type PartitionId } from "../../../../src/base/ids.ts";
import type { RpcServer } from "../../../../src/rpc/contract.ts";
import { type DupRole, isLater, ROLE_ENV, tableDups } from "../../../../src/schema/dup_records.ts";
import { TakeRole } from "../../../../src/schema/messages/dup_rpc.ts";
import type { ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import type { TableInfo } from "../../../../src/schema/types.ts";
import { readRole } from "../../../../storage/rows/dup_rows.ts";
import { reportFailure } from "../../../../src/observe/background.ts";
import { isWriteFailure, type Replica } from "../../replica.ts";
import type { ShardHost } from "../../service.ts";
import { despiteReadErrors } from "../../unreadable_rows.ts";

/** What it needs of its shard. */
export interface RoleHost extends Pick<ShardHost, "logger" | "drivers"> {
  readonly tableOf: (partition: PartitionId) => TableInfo | undefined;
  readonly after: (ms: number, run: () => void) => void;
}

/** What is known of a partition led here. */
interface Kept {
  readonly driver: Replica;
  readonly ballot: number;
  /** Of which its role row was compared with the variables. */
  info: TableInfo | undefined;
  /** Up to here its log has the role, at the latest. */
  decree: number;
  isBusy: boolean;
}

type Taken = ResponseOf<typeof TakeRole>["taken"][number];

const ROLE_BYTES = 256;

/** See the file comment. One per shard. */
export class RoleKeeper {
  readonly #host: RoleHost;
  readonly #kept = new Map<PartitionId, Kept>();

  constructor(host: RoleHost) {
    this.#host = host;
  }

  register(server: RpcServer): void {
    server.handle(TakeRole, ({ partitions, role: text, waitMs }, call) => {
      const { role } = tableDups(new Map([[ROLE_ENV, text]]));
      if (role === undefined) {
        return call.fail(Err.INVALID_ARGUMENT, "The duplication role is invalid");
      }
      const taken = new Map<PartitionId, Taken>();
      let isAnswered = false;
      const answer = () => {
        if (isAnswered) return;
        isAnswered = true;
        const late = {
          term: 0,
          decree: 0,
          count: 0,
          problem: "The partition has not written the role yet",
        };
        call.reply({
          taken: partitions.map((partition) => taken.get(partition) ?? { partition, ...late }),
        });
      };
      for (const partition of partitions) {
        this.#take(partition, role, (decree, problem) => {
          const term = problem === "" ? role.term : 0;
          const count = this.#host.drivers.get(partition)?.guard.count ?? 0;
          taken.set(partition, { partition, term, decree, problem, count });
          if (taken.size === partitions.length) answer();
        });
      }
      if (partitions.length === 0) answer();
      else this.#host.after(waitMs, answer);
    });
  }

  /** Up to here the log of a partition has its role, at the latest; 0 = it is not led here. */
  decreeOf(partition: PartitionId): number {
    return this.#kept.get(partition)?.decree ?? 0;
  }

  /** Time passes. A table that never lived in another cluster is read once in a reign. */
  tick(): void {
    const { drivers, tableOf } = this.#host;
    for (const [partition, { driver }] of this.#kept) {
      if (drivers.get(partition) !== driver || !driver.isPrimary) this.#kept.delete(partition);
    }
    for (const driver of drivers.values()) {
      const info = tableOf(driver.partition);
      if (info === undefined || !driver.isPrimary) continue;
      const kept = this.#keptOf(driver);
      if (kept.info === info || kept.isBusy || driver.engine === undefined) continue;
      const { role } = tableDups(info.envs);
      despiteReadErrors(() => {
        // Variables that have none may be older than what the log has.
        const isDue = role !== undefined && isLater(role, readRole(driver.engine!));
        if (isDue) void this.#propose(kept, role, () => {});
        else kept.info = info;
      });
    }
  }

  #keptOf(driver: Replica): Kept {
    const { partition, core: { ballot, committed } } = driver;
    let kept = this.#kept.get(partition);
    if (kept === undefined || kept.ballot !== ballot || kept.driver !== driver) {
      kept = { driver, ballot, info: undefined, decree: committed, isBusy: false };
      this.#kept.set(partition, kept);
    }
    return kept;
  }

  #take(
    partition: PartitionId,
    role: DupRole,
    done: (decree: number, problem: string) => void,
  ): void {
    const driver = this.#host.drivers.get(partition);
    if (driver?.engine === undefined || !driver.isPrimary) {
      return done(0, "This server is not the partition's primary");
    }
    const kept = this.#keptOf(driver);
    const stored = readRole(driver.engine);
    if (isLater(role, stored)) return void this.#propose(kept, role, done);
    const isSame = stored !== undefined && stored.term === role.term;
    done(kept.decree, isSame ? "" : `The partition already has term ${stored?.term}`);
  }

  async #propose(
    kept: Kept,
    role: DupRole,
    done: (decree: number, problem: string) => void,
  ): Promise<void> {
    const { driver } = kept;
    kept.isBusy = true;
    try {
      const { decree } = await driver.propose({ kind: "role", role }, ROLE_BYTES);
      kept.decree = decree;
      driver.guard.takeRole(role);
      const partition = formatPartition(driver.partition);
      this.#host.logger.info("Partition's duplication role stored", { partition, decree, ...role });
      done(decree, "");
    } catch (error) {
      reportFailure("write_role", error, [isWriteFailure]);
      done(0, errorName(error instanceof StoreError ? error.code : Err.INTERNAL));
    } finally {
      kept.isBusy = false;
    }
  }
}
