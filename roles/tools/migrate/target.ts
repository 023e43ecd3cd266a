// The gateway that receives the data, and the migration's own two keys in it: a lock and a checkpoint.

import { sleep } from "../../../src/base/async.ts";
import { latin, utf8 } from "../../../src/base/bytes.ts";
import { NOT_ENABLED } from "../../../src/redis/evaluator/types/structure_key.ts";
import { type Endpoint, NoDatabase, Server } from "./connection.ts";
import type { Report } from "./report.ts";
import { infoField, textOf, TransientError } from "./resp.ts";
import { hasSlot, owns, type Scope } from "./source.ts";
import { keyExpiry } from "./value_commands.ts";

/** The prefix of the keys in which migrations keep their state. */
const OWN_PREFIX = "pegasus:migrate:";
/** The lock of a process that was killed lasts this long, so its last writes have ended before another one starts. */
const LOCK_MS = 6000;
const RENEW_MS = 1000;
const POLL_MS = 250;

/** What a migration needs to resume. */
export interface Checkpoint {
  /** The replication ID of the source, or the identity of the file. */
  readonly origin: string;
  /** The target has all commands up to this offset, where the stream has selected `db`. Absent until the snapshot is loaded. */
  readonly applied?: { readonly offset: number; readonly db: number } | undefined;
  /** The databases that the migration has written to. */
  readonly databases: readonly number[];
  /** The names of the function libraries that it has loaded. */
  readonly libraries?: readonly string[];
  /** The slots and the role of the source. */
  readonly slots?: Scope["slots"];
  readonly isReplica?: boolean;
  /** A key that may hold a part of a large value. */
  readonly scratch?: { readonly db: number; readonly key: string } | undefined;
  /** Failures that concern no key, which a comparison would not find again: subjects and reasons. */
  readonly failures?: readonly (readonly [string, string])[];
}

/** What happens to keys that the target has before the migration. */
export type ExistingKeys = "refuse" | "replace" | "merge";

export class Target extends Server implements AsyncDisposable {
  /** The one that is stored, or that replaces it with the first write. */
  checkpoint: Checkpoint | undefined;
  readonly existing: ExistingKeys;
  /** The lock and the checkpoint have their own connection, because the lock is renewed at any time. */
  readonly #locker: Server;
  readonly #scope: Scope;
  readonly #report: Report;
  readonly #owner = `${crypto.randomUUID()} ${Deno.pid}`;
  readonly #released = new AbortController();
  readonly #defaultTtlMs = new Map<number, number>();
  #renewing: Promise<void> | undefined;
  #failure: unknown;
  /** The number of pipelines whose outcome is unknown. */
  #unanswered = 0;
  /** Whether the last pipeline was one of them. */
  #wasInterrupted = false;

  constructor(endpoint: Endpoint, scope: Scope, existing: ExistingKeys, report: Report) {
    super(endpoint);
    this.#locker = new Server(endpoint);
    this.#scope = scope;
    this.existing = existing;
    this.#report = report;
  }

  #key(what: "lock" | "checkpoint" | "probe" | "scratch"): string {
    return `${OWN_PREFIX}${this.#scope.name}:${what}`;
  }

  /** Reads the checkpoint without taking the lock. Nothing may be written afterwards. */
  async inspect(): Promise<void> {
    await this.#checkGateway();
    await this.#readCheckpoint();
  }

  async #checkGateway(): Promise<void> {
    if (infoField(await this.must(0, ["INFO", "server"]), "pegasus_version") === undefined) {
      throw new Error(`Cannot write to ${this.endpoint.name}: it is not a pegasus gateway`);
    }
  }

  async #readCheckpoint(): Promise<void> {
    const stored = await this.must(0, ["GET", this.#key("checkpoint")]);
    this.checkpoint = stored === null ? undefined : JSON.parse(textOf(stored));
  }

  /** Takes the lock and reads the checkpoint. */
  async open(): Promise<void> {
    const { name } = this.endpoint;
    await this.#checkGateway();
    for (const deadline = performance.now() + 2 * LOCK_MS; !await this.#lock(["NX"]);) {
      if (performance.now() > deadline) {
        const [, pid] = textOf(await this.must(0, ["GET", this.#key("lock")])).split(" ");
        throw new Error(
          `Another migration is writing to ${name}${pid ? `; its process ID is ${pid}` : ""}`,
        );
      }
      await sleep(POLL_MS);
      await this.#report.pause();
    }
    this.#renewing = this.#renew().catch((error) => void (this.#failure = error));
    await this.#readCheckpoint();
    await this.removeScratch();
  }

  async #lock(condition: readonly string[]): Promise<boolean> {
    const request = ["SET", this.#key("lock"), this.#owner, "PX", LOCK_MS, ...condition];
    return await this.#locker.must(0, request) !== null;
  }

  async #renew(): Promise<void> {
    const { signal } = this.#released;
    for (await sleep(RENEW_MS, signal); !signal.aborted; await sleep(RENEW_MS, signal)) {
      try {
        if (await this.#lock(["IFEQ", this.#owner]) || await this.#lock(["NX"])) continue;
      } catch (error) {
        // During a failover the lock may expire. It is taken again afterwards.
        if (!(error instanceof TransientError)) throw error;
        this.#locker[Symbol.dispose]();
        continue;
      }
      throw new Error(`Another migration has started writing to ${this.endpoint.name}`);
    }
  }

  override async ask(...args: Parameters<Server["ask"]>): ReturnType<Server["ask"]> {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#wasInterrupted) {
      this.#wasInterrupted = false;
      await this.removeScratch().catch((error) => {
        this.#wasInterrupted = true;
        throw error;
      });
    }
    this.#unanswered++;
    const responses = await super.ask(...args).catch((error) => {
      if (error instanceof NoDatabase) this.#unanswered--;
      else this.#wasInterrupted = true;
      throw error;
    });
    this.#unanswered--;
    return responses;
  }

  /** Sends one command that can be repeated, until the cluster has executed it. */
  override async must(...args: Parameters<Server["must"]>): ReturnType<Server["must"]> {
    for (;;) {
      try {
        return await super.must(...args);
      } catch (error) {
        if (!(error instanceof TransientError) || this.#unanswered > 0) throw error;
        await this.#report.waitFor(error.message);
      }
    }
  }

  async save(checkpoint: Checkpoint): Promise<void> {
    const ttl = await this.defaultTtlMs(0) < Infinity ? ["PXAT", keyExpiry(Infinity)] : [];
    await this.must(0, ["SET", this.#key("checkpoint"), JSON.stringify(checkpoint), ...ttl]);
    this.checkpoint = checkpoint;
  }

  /** A new key in which the replacement of a large key is built; `undefined` if there is nothing to replace. */
  async scratchFor(db: number, replaced: Uint8Array): Promise<Uint8Array | undefined> {
    try {
      await this.claim(db);
    } catch (error) {
      if (error instanceof NoDatabase) return undefined;
      throw error;
    }
    if (await this.must(db, ["EXISTS", replaced]) === 0) return undefined;
    const key = `${this.#key("scratch")}:${crypto.randomUUID()}`;
    await this.save({ ...this.checkpoint!, scratch: { db, key } });
    return utf8(key);
  }

  /** This also stops a RENAME of the scratch key that is still running, so it must precede any other write. */
  async removeScratch(): Promise<void> {
    const scratch = this.checkpoint?.scratch;
    if (scratch === undefined) return;
    await this.must(scratch.db, ["DEL", scratch.key]);
    this.checkpoint = { ...this.checkpoint!, scratch: undefined };
  }

  /** Removes the checkpoint, so that a later migration does not take the data for its own. */
  async complete(): Promise<void> {
    await this.must(0, ["DEL", this.#key("checkpoint")]);
  }

  /** Must precede the first write to a database. @throws {NoDatabase} @throws {Error} If it has keys that must be kept */
  async claim(db: number): Promise<void> {
    const checkpoint = this.checkpoint!;
    if (checkpoint.databases.includes(db)) return;
    await this.#check(db);
    if (this.existing === "replace") await this.clear(db);
    await this.save({ ...checkpoint, databases: [...checkpoint.databases, db] });
  }

  /** Checks the databases of a source before anything is copied or deleted. @throws {Error} If {@link claim} would refuse one */
  async checkAll(
    databases: Iterable<number>,
    hasCollections: (db: number) => Promise<boolean>,
  ): Promise<void> {
    for (const db of databases) {
      await this.#check(db).then(() => this.#checkTypes(db, hasCollections)).catch((error) => {
        if (!(error instanceof NoDatabase)) throw error;
        this.#report.note(`Some keys will not be moved, because ${error.message}`);
      });
    }
  }

  async #checkTypes(db: number, hasCollections: (db: number) => Promise<boolean>): Promise<void> {
    const [response] = await this.ask(db, [["SADD", this.#key("probe"), ""]]);
    await this.must(db, ["DEL", this.#key("probe")]);
    if (textOf(response) !== NOT_ENABLED || !await hasCollections(db)) return;
    throw new Error(`Cannot write to database ${db} of ${this.endpoint.name}: ${NOT_ENABLED}`);
  }

  /** At most the TTL that the table of a database gives new keys; Infinity = none. */
  async defaultTtlMs(db: number): Promise<number> {
    if (!this.#defaultTtlMs.has(db)) {
      await this.#probe(db).catch((error) => {
        if (!(error instanceof NoDatabase)) throw error;
        this.#defaultTtlMs.set(db, Infinity);
      });
    }
    return this.#defaultTtlMs.get(db)!;
  }

  /** @throws {NoDatabase} @throws {Error} If the database is not writable */
  async #probe(db: number): Promise<void> {
    const probe = this.#key("probe");
    await this.must(db, ["SET", probe, ""]);
    const ttl = await this.must(db, ["PTTL", probe]);
    await this.must(db, ["DEL", probe]);
    this.#defaultTtlMs.set(db, ttl === -1 ? Infinity : ttl as number);
  }

  async #check(db: number): Promise<void> {
    await this.#probe(db);
    if (this.existing !== "refuse" || this.checkpoint?.databases.includes(db)) return;
    await this.checkKeys(db);
  }

  /** Whether a database has keys. @throws {NoDatabase} @throws {Error} If they may be neither replaced nor merged */
  async checkKeys(db: number): Promise<boolean> {
    for await (const keys of this.keys(db)) {
      if (keys.length === 0) continue;
      if (this.existing !== "refuse") return true;
      throw new Error(
        `Database ${db} of ${this.endpoint.name} is not empty. Use --replace to delete its keys`,
      );
    }
    return false;
  }

  /** The keys of a database that belong to the source, page by page. */
  async *keys(db: number): AsyncGenerator<Uint8Array[]> {
    for await (const keys of this.scan(db)) {
      await this.#report.pause();
      yield keys.filter((key) => this.#isData(key));
    }
  }

  async clear(db: number): Promise<void> {
    for await (const page of this.scan(db)) {
      await this.#report.pause();
      const keys = page.filter((key) => this.#isData(key) || this.#isSuperseded(key));
      if (keys.length > 0) await this.must(db, ["DEL", ...keys]);
    }
  }

  #isData(key: Uint8Array): boolean {
    return latin(key.subarray(0, OWN_PREFIX.length)) !== OWN_PREFIX && owns(this.#scope, key);
  }

  /** Whether a key is the checkpoint of a migration whose first slot has moved to this source. */
  #isSuperseded(key: Uint8Array): boolean {
    const name = latin(key);
    const slot = name.startsWith(OWN_PREFIX)
      ? /:slot-(\d+):checkpoint$/.exec(name)?.[1]
      : undefined;
    return slot !== undefined && name !== this.#key("checkpoint") &&
      hasSlot(this.#scope, Number(slot));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#released.abort();
    await this.#renewing;
    // While writes may still be in progress, the lock is left to expire.
    if (this.#renewing !== undefined && this.#unanswered === 0) {
      await this.#locker.ask(0, [["DELIFEQ", this.#key("lock"), this.#owner]]).catch(() => {});
    }
    this.#locker[Symbol.dispose]();
    this[Symbol.dispose]();
  }
}
