// Replaces, deletes and repairs whole Redis keys in a live table. Invariant: clients never see a part of a new value, or a mix
// of an old and a new one. docs/internals/redis-gateway.md, "Row tools".

import { inParallel, Semaphore } from "../../../src/base/async.ts";
import { EMPTY, latin } from "../../../src/base/bytes.ts";
import { type Cluster, Err, StoreError, type Table } from "../../../src/client/mod.ts";
import { isStaging } from "../../../src/redis/evaluator/formats/head_row.ts";
import { hashKeyIn, isInternal } from "../../../src/redis/evaluator/key_rows/names.ts";
import {
  isGuardRow,
  repairSteps,
  type RowChange,
} from "../../../src/redis/evaluator/key_rows/repair.ts";
import { KeyRewriter } from "../../../src/redis/evaluator/key_rows/rewrite.ts";
import type { StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import { CHECK_TYPES } from "../../../src/schema/messages/client_rpc.ts";
import {
  type TransactionPart,
  versionOperand,
  WRITTEN_AT,
} from "../../../src/schema/messages/transaction_records.ts";
import { TRANSACTION_BYTES_MAX, WRITE_BYTES_MAX } from "../../../src/schema/messages/write_size.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import { EXPIRE_TS_MAX } from "../../../src/schema/value_format.ts";
import { readKey } from "./key_reader.ts";
import { LEASE_MS } from "../../../src/redis/evaluator/formats/leases.ts";
import { CONVERT_KEY } from "../../../src/redis/evaluator/commands/basic_encodings.ts";
import { keyFrom } from "../../../src/redis/evaluator/formats/heads.ts";
import {
  needsBasicEncoding,
  toBasicEncoding,
} from "../../../src/redis/evaluator/key_rows/encodings.ts";
import { DraftConflict } from "../../../src/redis/evaluator/commands/large_writes/draft_commands.ts";
import { DraftSender, newWriteId } from "../../../src/redis/gateway/execution/draft_sender.ts";

type Check = TransactionPart["checks"][number];

/** Counted for each row besides its bytes. It bounds the rows of a request, and thus how long it occupies the server. */
const ROW_OVERHEAD_BYTES = 64;
/** The most changes that a transaction can have for one hash key. */
const ATOMIC_ROWS_MAX = 100_000;
const REPAIR_ATTEMPTS = 5;
const LEASE_EXPIRED = "Writing the key was interrupted for more than a minute, so it is unchanged";

const IS_ABSENT: Check = { sortKey: EMPTY, type: WRITTEN_AT, operand: versionOperand(0) };

function headIs(operand: Uint8Array): Check {
  return { sortKey: EMPTY, type: CHECK_TYPES.indexOf("bytes_equal"), operand };
}

export interface KeyWriteOptions {
  readonly concurrency: number;
  /** Keys that exist in the table are left alone. The gateways' internal keys always are. */
  readonly keepsExisting?: boolean;
  readonly removesTtls?: boolean;
}

export type KeyOutcome = "written" | "existed" | { readonly error: unknown };

/** Changes whole Redis keys in one table, and places them according to that table's layout. */
export class KeyWriter {
  readonly #cluster: Cluster;
  readonly #table: Table;
  readonly #layout: RedisLayout;
  /** A sparse bitmap of a few bytes may take 16 MiB as a plain string. */
  readonly #flattening = new Semaphore(2);

  constructor(cluster: Cluster, table: Table, layout: RedisLayout) {
    this.#cluster = cluster;
    this.#table = table;
    this.#layout = layout;
  }

  /** Writes consistent keys of any layout, and returns the outcome of each. Of two keys with one name, the later one stays. */
  async write(keys: readonly StoredKey[], options: KeyWriteOptions): Promise<KeyOutcome[]> {
    const { hasPlainExpiry } = this.#layout;
    const salt = newWriteId();
    const ttl = options.removesTtls ? { asOfMs: this.#table.now(), shiftMs: Infinity } : undefined;
    const jobOf = (key: StoredKey): Job => {
      const hashKey = hashKeyIn(this.#layout, key.name);
      const keepsExisting = options.keepsExisting === true || isInternal(key.name);
      const rewriter = new KeyRewriter(key, { salt, ttl, hasPlainExpiry });
      return { key, hashKey, id: latin(hashKey), keepsExisting, rewriter };
    };
    const jobs = keys.map(jobOf);
    const latest = [...new Map(jobs.map((job) => [job.id, job])).values()];
    const isBlind = (job: Job): boolean => job.key.isSingleRow && !job.keepsExisting;
    const put = (some: readonly Job[]): Promise<void> =>
      this.#table.restoreRows(
        some.map(({ hashKey, rewriter }) => ({ hashKey, ...rewriter.head() })),
      );
    const blind = latest.filter(isBlind);
    // If the batch fails, its keys are written one by one, which gives each its own error.
    const isBatched = blind.length > 1 && await put(blind).then(() => true, () => false);
    const outcomes = new Map<string, KeyOutcome>();
    let [failures, error]: [number, unknown] = [0, undefined];
    const rest = latest.filter((job) => !isBatched || !isBlind(job));
    await inParallel(rest, options.concurrency, async (job) => {
      // A table that is not served would otherwise cost one timeout for each round.
      if (failures > options.concurrency) return void outcomes.set(job.id, { error });
      try {
        const store = async (one: Job): Promise<void> => {
          if (isBlind(one)) await put([one]);
          else if (!await this.#replace(one)) outcomes.set(one.id, "existed");
        };
        if (!needsBasicEncoding(job.key, this.#layout)) await store(job);
        else if (job.key.type === "hash") await store(jobOf(this.#basic(job.key)));
        else await this.#flattening.run(() => store(jobOf(this.#basic(job.key))));
        failures = 0;
      } catch (cause) {
        if (!isInvalid(cause)) [failures, error] = [failures + 1, cause];
        outcomes.set(job.id, { error: cause });
      }
    });
    return jobs.map(({ id }) => outcomes.get(id) ?? "written");
  }

  #basic(key: StoredKey): StoredKey {
    const plain = toBasicEncoding(key, this.#layout);
    if (plain !== undefined) return plain;
    throw new StoreError(
      Err.INVALID_DATA,
      `A string of ${key.size} bytes needs a table with redis.encodings=compact`,
    );
  }

  /** @returns False if an existing key was kept. */
  async #replace({ key, hashKey, keepsExisting, rewriter }: Job): Promise<boolean> {
    let rows: Iterable<RowChange> = Iterator.from(key.members).map((row) => rewriter.member(row))
      .filter((row) => row !== undefined);
    if (!keepsExisting && await this.#hasLeases()) {
      await this.#replaceByDraft(hashKey, rows, rewriter).catch((error) => {
        throw error instanceof DraftConflict ? new Error(LEASE_EXPIRED) : error;
      });
      return true;
    }
    if (!keepsExisting && await this.#needsLargeWrite(key, hashKey)) {
      rows = [...rows];
      try {
        return await this.#commit(hashKey, [], [...rows, rewriter.head()]);
      } catch (error) {
        // The exact size limit depends on the table and on the versions of its servers.
        if (!isInvalid(error)) throw error;
      }
    }
    const steps = Iterator.from(rows).map((row) => [row]);
    let staged: Uint8Array | undefined;
    for (const { changes, isLast } of batchesOf(hashKey, steps)) {
      const head = isLast ? rewriter.head() : rewriter.stagingHead(this.#table.now() + LEASE_MS);
      const commit = (...checks: Check[]): Promise<boolean> =>
        this.#commit(hashKey, checks, [...changes, head]);
      if (staged !== undefined) {
        if (!await commit(headIs(staged))) {
          throw new Error("Another client wrote the key while it was being replaced");
        }
      } else if (!keepsExisting) await commit();
      else if (!await commit(IS_ABSENT)) {
        // An interrupted run may have left a staging head, which is not a key.
        const found = key.isSingleRow ? undefined : await this.#table.get(hashKey, EMPTY);
        if (found === undefined || !isStaging(found) || !await commit(headIs(found))) return false;
      }
      staged = head.value;
    }
    return true;
  }

  /** Whether all sweepers of the table see leases. Those of a second writable cluster may not. */
  async #hasLeases(): Promise<boolean> {
    return (await this.#table.loadRoutes()).redisPolicy.hasTransactions;
  }

  /** The old value stays visible until the last request. docs/internals/redis-large-writes.md, "Drafts". */
  async #replaceByDraft(
    hashKey: Uint8Array,
    rows: Iterable<RowChange>,
    rewriter: KeyRewriter,
  ): Promise<void> {
    const sender = new DraftSender();
    const { sortKey } = rewriter.lease(this.#table.now());
    let batches = 0;
    for (const { changes, isLast } of batchesOf(hashKey, Iterator.from(rows).map((row) => [row]))) {
      // A key that fits into one request has no lease, and so needs no permission to read.
      const checks = batches === 0 ? [] : [{ ...headIs(EMPTY), sortKey }];
      const store = (...more: RowChange[]): Promise<boolean> =>
        this.#commit(hashKey, checks, [...changes, ...more]);
      if (isLast) {
        await sender.stored;
        const removal = batches === 0 ? [] : [{ sortKey }];
        if (!await store(rewriter.head(), ...removal)) throw new DraftConflict();
      } else await sender.send(batches++, () => store(rewriter.lease(this.#table.now())));
    }
  }

  /** Whether staging would hide an existing key that one transaction can probably replace. */
  async #needsLargeWrite({ rows, bytes }: StoredKey, hashKey: Uint8Array): Promise<boolean> {
    return bytes + rows * (hashKey.length + ROW_OVERHEAD_BYTES) > WRITE_BYTES_MAX &&
      bytes <= TRANSACTION_BYTES_MAX && rows <= ATOMIC_ROWS_MAX &&
      await this.#table.exist(hashKey, EMPTY);
  }

  /**
   * Deletes a key of this table. Without `redis.types=all` no sweeper removes its members, so they must have been kept.
   *
   * @returns False if `ifUnchanged` is set and the key's head has changed.
   */
  async remove({ hashKey, row, members }: StoredKey, ifUnchanged: boolean): Promise<boolean> {
    if (!ifUnchanged) await this.#table.del(hashKey, EMPTY);
    else if (!await this.#commit(hashKey, [headIs(row.value)], [{ sortKey: EMPTY }])) return false;
    if (this.#layout.hasCollections || members.length === 0) return true;
    const steps = Iterator.from(members).map(({ sortKey }) => [{ sortKey }]);
    for (const { changes } of batchesOf(hashKey, steps)) await this.#commit(hashKey, [], changes);
    return true;
  }

  /** Repairs a key of this table without overwriting a concurrent change. @returns Why that failed, as a clause. */
  async repair(hashKey: Uint8Array): Promise<string | undefined> {
    for (let attempt = 0;; attempt++) {
      const guards: Check[] = [];
      const key = await readKey(this.#table, hashKey, true, ({ sortKey, version = 0n }) => {
        if (!isGuardRow(sortKey)) return;
        guards.push({ sortKey, type: WRITTEN_AT, operand: versionOperand(Number(version >> 8n)) });
      });
      if (key === undefined || isStaging(key.row.value)) return undefined;
      if (key.repairableProblem === undefined) return await this.#move(key);
      if (key.type === "unknown") return "this version cannot read it";
      if (attempt === REPAIR_ATTEMPTS) return "clients keep changing it";
      for (const { changes } of batchesOf(hashKey, repairSteps(key, this.#table.now()))) {
        if (!await this.#commit(hashKey, guards, changes)) break;
      }
    }
  }

  /** Stores a key of this table in the basic encoding. @returns Why that failed, as a clause. */
  async convert(hashKey: Uint8Array): Promise<string | undefined> {
    const call = { name: CONVERT_KEY.name, args: [keyFrom(hashKey)] };
    const [reply] = (await this.#table.structure(hashKey, [call]))!;
    return reply?.kind === "error" ? reply.text.replace(/^ERR /, "") : undefined;
  }

  /** Moves a misplaced key to where Redis clients look for it. */
  async #move(key: StoredKey): Promise<string | undefined> {
    if (key.placementProblem(this.#layout) === undefined) return undefined;
    const [outcome] = await this.write([key], { concurrency: 1, keepsExisting: true });
    if (typeof outcome === "object") throw outcome.error;
    if (outcome === "existed") return "another key has its name";
    await this.remove(key, false);
    return undefined;
  }

  #commit(hashKey: Uint8Array, checks: Check[], rows: readonly RowChange[]): Promise<boolean> {
    const changes = rows.map((row) => ({
      kind: row.value === undefined ? "remove" as const : "put" as const,
      sortKey: row.sortKey,
      value: row.value ?? EMPTY,
      // 0 would apply the table's default TTL.
      expireTs: row.value === undefined ? 0 : row.expireTs || EXPIRE_TS_MAX,
      increment: 0n,
    }));
    const { name, timeoutMs } = this.#table;
    return this.#cluster.writePart(name, { hashKey, checks, changes, reads: [] }, timeoutMs);
  }
}

interface Job {
  readonly id: string;
  readonly key: StoredKey;
  readonly hashKey: Uint8Array;
  readonly keepsExisting: boolean;
  readonly rewriter: KeyRewriter;
}

/** Whether a write failed because of its own content, which says nothing about the next one. */
export function isInvalid(error: unknown): boolean {
  return error instanceof StoreError &&
    (error.code === Err.INVALID_ARGUMENT || error.code === Err.INVALID_DATA);
}

/** Joins steps into at least one request, and never divides a step. */
function* batchesOf(
  hashKey: Uint8Array,
  steps: Iterable<readonly RowChange[]>,
): Generator<{ readonly changes: RowChange[]; readonly isLast: boolean }, void> {
  let changes: RowChange[] = [];
  let total = 0;
  for (const step of steps) {
    let bytes = step.length * (hashKey.length + ROW_OVERHEAD_BYTES);
    for (const { sortKey, value } of step) bytes += sortKey.length + (value?.length ?? 0);
    if (total > 0 && total + bytes > WRITE_BYTES_MAX) {
      yield { changes, isLast: false };
      [changes, total] = [[], 0];
    }
    for (const change of step) changes.push(change);
    total += bytes;
  }
  yield { changes, isLast: true };
}
