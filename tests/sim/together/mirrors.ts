// Consumers that copy a table with `from: "rows"`, and stop at random events of their initial scan while rows are deleted and the
// table is split. At `ready`, the copy must have every row that exists and none that was deleted.

import { fromUtf8 } from "../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import type { Prng } from "../../../src/base/prng.ts";
import type { Cluster } from "../../../src/client/cluster.ts";
import { type Env, Violation } from "../env.ts";
import { openProgram } from "./users.ts";

export const MIRROR_TABLE = "mirrored";

const HASH_KEYS = 6;
const ROWS = 10;
const PARTITIONS_MAX = 8;

/** One copy, from its first row to `ready`. */
interface Copy {
  readonly rows: Set<string>;
  readonly options: { readonly name?: string; readonly hashKey?: string };
  position: string;
  attempts: number;
}

/** See the file comment. */
export class Mirrors {
  readonly #env: Env;
  readonly #draw: Prng;
  readonly #cluster: Cluster;
  /** Each row is written once and deleted at most once. A row with an unknown outcome is in neither set. */
  readonly #present = new Set<string>();
  readonly #deleted = new Set<string>();
  readonly #abort = new AbortController();
  #count = 0;
  #partitions = 1;

  constructor(env: Env) {
    this.#env = env;
    this.#draw = env.chance.stream("mirrors");
    this.#cluster = openProgram(env, "mirrors:1", 3000);
  }

  /** Creates the table. It retries, because the network also resets connections before the other faults begin. */
  async open(): Promise<void> {
    const options = { partitionCount: this.#partitions, timeoutMs: 60_000 };
    while (!await this.#attempt(() => this.#cluster.admin.createTable(MIRROR_TABLE, options))) {
      await this.#pause(300);
    }
  }

  start(): void {
    this.#run().catch((error) => this.#env.fatal ??= error);
  }

  stop(): void {
    this.#abort.abort();
  }

  async #run(): Promise<void> {
    const { signal } = this.#abort;
    while (!signal.aborted) {
      const options = {
        ...this.#draw.chance(0.6) && { name: `copy${++this.#count}` },
        ...this.#draw.chance(0.2) && { hashKey: "h0" },
      };
      const copy: Copy = { rows: new Set(), options, position: "rows", attempts: 0 };
      do await this.#change(copy); while (!signal.aborted && !await this.#consume(copy));
      await this.#attempt(() => this.#cluster.table(MIRROR_TABLE).changes(options).forget());
    }
  }

  /** Deletes some rows of the copy, adds others, and sometimes splits the table afterwards. */
  async #change({ rows }: Copy): Promise<void> {
    const table = this.#cluster.table(MIRROR_TABLE);
    const doomed = [...rows].filter((row) => this.#draw.chance(0.5) && this.#present.delete(row));
    const added = Array.from(
      { length: Math.max(0, ROWS - this.#present.size) },
      () => `h${this.#draw.below(HASH_KEYS)}/${++this.#count}`,
    );
    const keysOf = (row: string) => row.split("/") as [string, string];
    await Promise.all([
      ...doomed.map((row) =>
        this.#attempt(() => table.del(...keysOf(row)).then(() => this.#deleted.add(row)))
      ),
      ...added.map((row) =>
        this.#attempt(() => table.set(...keysOf(row), "v").then(() => this.#present.add(row)))
      ),
    ]);
    if (doomed.length > 0 && this.#partitions < PARTITIONS_MAX && this.#draw.chance(0.3)) {
      await this.#attempt(async () => {
        await this.#cluster.admin.splitTable(MIRROR_TABLE, "start", 2 * this.#partitions);
        this.#partitions *= 2;
        this.#env.coverage.hit("mirror.split");
        await this.#pause(this.#draw.below(4000));
      });
    }
    await this.#pause(this.#draw.below(500));
  }

  /** @returns Whether this copy is finished, or was told to start over */
  async #consume(copy: Copy): Promise<boolean> {
    const { rows, options } = copy;
    const from = options.name === undefined ? copy.position : "rows";
    const { signal } = this.#abort;
    const feed = this.#cluster.table(MIRROR_TABLE).changes({ ...options, from, signal });
    let left = copy.attempts++ === 0 || this.#draw.chance(0.3) ? this.#draw.below(ROWS + 4) : 1e9;
    try {
      for await (const change of feed) {
        copy.position = change.position;
        if (change.kind === "ready") this.#judge(copy);
        if (!change.position.startsWith("rows")) return true;
        if ("hashKey" in change) {
          const row = `${fromUtf8(change.hashKey)}/${fromUtf8(change.sortKey)}`;
          if ("value" in change) rows.add(row);
          else rows.delete(row);
        }
        if (left-- === 0) break;
      }
      return false;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      if (error.code !== Err.POSITION_LOST) return false;
      this.#env.coverage.hit("mirror.lost");
      return true;
    }
  }

  #judge({ rows, options, attempts }: Copy): void {
    const stale = [...rows.intersection(this.#deleted)];
    const missing = [...this.#present.difference(rows)]
      .filter((row) => row.startsWith(options.hashKey ?? ""));
    if (stale.length + missing.length > 0) {
      throw new Violation("feed", "A copy differs from its table", { options, stale, missing });
    }
    if (attempts > 1) this.#env.coverage.hit(options.name ? "mirror.named" : "mirror.position");
  }

  /** Runs an operation that faults may make fail. @returns Whether it is known to have succeeded. */
  async #attempt(operation: () => Promise<unknown>): Promise<boolean> {
    try {
      await operation();
      return true;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return false;
    }
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#env.scheduler.after(ms, "think", undefined, () => resolve(), "mirrors:1");
    });
  }
}
