// Applies the replication stream to the target in rounds. After each round the target has every command up to the link's offset.

import { EMPTY } from "../../../src/base/bytes.ts";
import { wordOf } from "../../../src/redis/evaluator/values/arguments.ts";
import { ChangeSet, idOf, type KeyName } from "./change_set.ts";
import { RETRYABLE } from "./connection.ts";
import { KeyWriter } from "./key_writer.ts";
import { moveLibraries } from "./libraries.ts";
import type { ReplicationLink, StreamCommand } from "./replication.ts";
import type { Report } from "./report.ts";
import { ErrorReply, textOf, TransientError, type Word } from "./resp.ts";
import { reshardingError } from "./slots.ts";
import { owns, type Source } from "./source.ts";
import type { Target } from "./target.ts";
import { fieldOf } from "./target_pages.ts";

/** The most that one round reads. A key that changes many times in a round is copied once. */
const ROUND_COMMANDS = 20_000;
const ROUND_BYTES = 8 * 1024 * 1024;
const CHECKPOINT_MS = 1000;
/** A key that could not be moved is read again at most this often, however often it changes: it may be very large. */
const FAILED_RETRY_MS = 10_000;

interface Unknown {
  readonly db: number;
  readonly command: StreamCommand;
  readonly offset: number;
}

export class Follower {
  readonly changes = new ChangeSet();
  readonly writer: KeyWriter;
  readonly #source: Source;
  readonly #target: Target;
  readonly #link: ReplicationLink;
  readonly #report: Report;
  /** The end of the last round; `undefined` if a new snapshot is needed. */
  #applied: { readonly offset: number; readonly db: number } | undefined;
  #savedAt = -Infinity;
  /** Failed keys that have changed since {@link retryFailed}. */
  readonly #postponed = new Map<string, KeyName>();
  #retriedAt = performance.now();

  constructor(source: Source, target: Target, link: ReplicationLink, report: Report) {
    this.#source = source;
    this.#target = target;
    this.#link = link;
    this.#report = report;
    this.writer = new KeyWriter(target, this.changes, report);
  }

  /** Applies the commands up to an offset at which the source has been, and none after it. */
  async advanceTo(offset: number): Promise<void> {
    do await this.#round(offset); while (this.#link.offset < offset);
  }

  /** Applies what has arrived, or waits for more for a limited time. */
  async step(waitMs: number): Promise<void> {
    if (this.#link.received === this.#link.offset) await this.#link.waitForMore(waitMs);
    await this.#round(this.#link.received);
  }

  /** Tries again to copy the keys that could not be moved and have changed since. */
  async retryFailed(): Promise<void> {
    for (const name of this.#postponed.values()) this.changes.copy(name);
    this.#postponed.clear();
    while (this.changes.size > 0) await this.#send(true);
    this.#retriedAt = performance.now();
  }

  /** Copies the read counters of consumer groups, from which their lag is computed. The writers must have stopped. */
  async copyReadCounters(): Promise<void> {
    const streams = Map.groupBy(this.changes.readStreams.values(), ({ db }) => db);
    this.changes.readStreams.clear();
    for (const [db, names] of streams) {
      const infos = await this.#source.ask(db, names.map(({ key }) => ["XINFO", "GROUPS", key]));
      for (const [i, name] of names.entries()) {
        const groups = infos[i];
        if (!Array.isArray(groups)) this.changes.copy(name);
        else if (!this.#report.hasFailed(name)) {
          const commands = groups.map((group) => {
            const [id, last, read] = ["name", "last-delivered-id", "entries-read"].map((field) =>
              fieldOf(group, field) as Word | null
            );
            return ["XGROUP", "SETID", name.key, id!, last!, "ENTRIESREAD", read ?? -1];
          });
          await this.writer.replay(name, commands, Infinity);
        }
      }
    }
    await this.writer.flush();
  }

  async #saveCheckpoint(): Promise<void> {
    this.#savedAt = performance.now();
    const checkpoint = this.#target.checkpoint!;
    const origin = this.#link.replicationId;
    if (checkpoint.applied?.offset === this.#applied?.offset && checkpoint.origin === origin) {
      return;
    }
    await this.#target.save({
      ...checkpoint,
      origin,
      applied: this.#applied,
      failures: [...this.#report.others],
    });
  }

  async #round(until: number): Promise<void> {
    const [link, changes] = [this.#link, this.changes];
    const end = Math.min(until, link.offset + ROUND_BYTES);
    const unknown: Unknown[] = [];
    let hasFunctions = false;
    for (let count = 0; link.offset < end && count < ROUND_COMMANDS; count++) {
      const command = await link.next();
      const special = changes.add(command, link.offset);
      this.#report.counts.commands++;
      if (special === "unknown") unknown.push({ db: changes.db, command, offset: link.offset });
      else if (special === "function") hasFunctions = true;
      else if (special === "swapdb") await this.#startOver("The source has swapped two databases");
      else if (special !== undefined) {
        await this.#flush(special === "flushdb" ? changes.db : undefined);
      }
    }
    await this.#findKeys(unknown);
    if (hasFunctions) {
      await moveLibraries(this.#target, await this.#source.libraries(), this.#report);
    }
    while (changes.size > 0) await this.#send(false);
    if (performance.now() - this.#retriedAt >= FAILED_RETRY_MS) await this.retryFailed();
    link.markApplied();
    this.#applied = { offset: link.offset, db: changes.db };
    if (performance.now() - this.#savedAt >= CHECKPOINT_MS) {
      await this.#saveCheckpoint();
      if ((await this.#source.check()).isStopping) await link.acknowledgeAll();
    }
    await this.#report.pause();
  }

  async #startOver(why: string): Promise<never> {
    this.#applied = undefined;
    await this.#target.save({ ...this.#target.checkpoint!, applied: undefined });
    throw new TransientError(`${why}, so a new snapshot is needed`);
  }

  async #flush(db: number | undefined): Promise<void> {
    this.changes.flush(db);
    this.#report.forget(db);
    for (const one of this.#target.checkpoint!.databases) {
      if (db === undefined || one === db) await this.#target.clear(one);
    }
  }

  /** Asks the source for the keys of commands, and has them copied. */
  async #findKeys(unknown: readonly Unknown[]): Promise<void> {
    const requests = unknown.map((
      { command },
    ) => ["COMMAND", "GETKEYS", ...command.map((arg) => arg ?? EMPTY)]);
    for (const [i, response] of (await this.#source.ask(0, requests)).entries()) {
      const { db, command, offset } = unknown[i]!;
      if (!(response instanceof ErrorReply)) {
        for (const key of response as Uint8Array[]) this.changes.copy({ db, key }, offset);
      } else if (RETRYABLE.test(response.text)) throw new TransientError(response.text);
      else {
        const name = wordOf(command[0]!) || textOf(command[0]);
        this.#report.failOther(`the command ${name}`, `its keys are unknown (${response.text})`);
      }
    }
  }

  /** Sends all changes. Those that fail return to the change set. */
  async #send(includesFailed: boolean): Promise<void> {
    for (const changes of Map.groupBy(this.changes.take(), ({ db }) => db).values()) {
      const copied: KeyName[] = [];
      for (const change of changes) {
        const { db, key, commands, validUntilMs } = change;
        if (!owns(this.#source.scope, key)) throw reshardingError(this.#source.endpoint.name);
        if (commands !== undefined) await this.writer.replay(change, commands, validUntilMs);
        else if (includesFailed || !this.#report.hasFailed(change)) copied.push(change);
        else this.#postponed.set(idOf(change), { db, key: key.slice() });
      }
      for await (const group of this.#source.dump(copied)) {
        for (const dumped of group) await this.writer.copy(dumped, dumped.offset);
      }
    }
    await this.writer.flush();
  }
}
