// Rows of tables from outside are in no log, so those of a table that lives in several clusters are written again by the one that
// leads their partition: the log brings them to the other clusters, as versions that are newer than what they replaced.
// Invariant: a row that a client has written since is left alone. docs/internals/duplication.md, "Bulk-loaded rows".

import { EMPTY } from "../../../../src/base/bytes.ts";
import { type Ballot, indexOf } from "../../../../src/base/ids.ts";
import { background } from "../../../../src/observe/background.ts";
import { sourcesFor } from "../../../../src/duplication/heard.ts";
import { takesWrites } from "../../../../src/schema/dup_records.ts";
import { USER_KEYS_END, USER_KEYS_START } from "../../../../src/schema/key_format.ts";
import { secondsSince2016 } from "../../../../src/schema/value_format.ts";
import { type Engine, isClosedOrFull } from "../../../../storage/engine/engine.ts";
import { readRoleRow, type RoleRow } from "../../../../storage/rows/dup_rows.ts";
import { dueFor } from "../../../../storage/rows/versions.ts";
import type { ShardHost } from "../../service.ts";
import { mergeOf } from "./dup_receiver.ts";
import { heardSources } from "./heard_rows.ts";
import { isWriteFailure, type Replica } from "../../replica.ts";

/** What it needs of its shard. */
export interface AdopterHost extends Pick<ShardHost, "clock" | "drivers" | "pause"> {
}

/** Rows that are read at a time, and written again in one mutation: its evaluation reads them once more. */
const READ_ROWS = 500;
const READ_BYTES = 256 * 1024;
/** It takes this part of the time at most, so that clients hardly notice. */
const SHARE = 1 / 2;
const ROW_BYTES = 64;

/** Whether rows of tables from outside wait to be written again. */
export function isAdopting(engine: Engine): boolean {
  const own = readRoleRow(engine);
  return own !== undefined && hasWork(own);
}

function hasWork({ loads, ended }: RoleRow): boolean {
  return loads.length + ended.length > 0;
}

/** See the file comment. One per shard. */
export class Adopter {
  readonly #host: AdopterHost;
  readonly #busy = new Set<Replica>();
  /** Engines without such rows: what is taken in later makes another one. */
  readonly #through = new WeakSet<Engine>();
  /** In which reign the master was asked for all rows. */
  readonly #asked = new WeakMap<Engine, Ballot>();

  constructor(host: AdopterHost) {
    this.#host = host;
  }

  /** Time passes. */
  tick(): void {
    for (const driver of this.#host.drivers.values()) {
      const { engine, core } = driver;
      if (engine === undefined || (core.ingested?.load ?? 0) === 0) continue;
      if (this.#through.has(engine) || this.#busy.has(driver) || !driver.isPrimary) {
        continue;
      }
      this.#busy.add(driver);
      // An engine that is being replaced, or a write that was refused: the next tick goes on.
      const expected = [isClosedOrFull, isWriteFailure];
      background("adopt_loaded_rows", () => this.#adopt(driver, engine), expected).finally(() =>
        this.#busy.delete(driver)
      );
    }
  }

  async #adopt(driver: Replica, engine: Engine): Promise<void> {
    const { clock, pause } = this.#host;
    while (driver.isPrimary && driver.engine === engine) {
      const own = readRoleRow(engine);
      if (own === undefined || !hasWork(own)) return void this.#through.add(engine);
      if (!takesWrites(own.role) && !await this.#isCompared(driver, engine, own)) return;
      const since = clock.now().mono;
      const { keys, until, bytes } = await this.#next(driver, engine, own);
      const { adopted: after, loads } = own;
      const op = { kind: "adopt", keys, after, until, loads: loads.length } as const;
      await driver.propose(op, bytes);
      await pause((clock.now().mono - since) * (1 / SHARE - 1));
    }
  }

  /**
   * Whether a follower has had from the master what a load had replaced that a forced switch ended. It asks for all rows once in a
   * reign: a comparison that was begun before may have passed some of them.
   */
  async #isCompared(
    driver: Replica,
    engine: Engine,
    { role: { masters, next }, ended }: RoleRow,
  ): Promise<boolean> {
    if (ended.length === 0 || next !== undefined) return false;
    const heard = (await heardSources(engine)).filter(({ source }) =>
      masters.includes(source.cluster)
    );
    const newest = Math.max(...heard.map(({ source }) => source.table));
    const places = heard.filter(({ source }) => source.table === newest)
      .map((one) => ({ ...one, index: one.source.index, count: one.source.count }));
    const { partition, guard: { count }, core: { ballot } } = driver;
    // What was heard of partitions that have no keys of this one any more is never compared again.
    const sources = sourcesFor({ index: indexOf(partition), count }, places);
    if (sources === undefined) return false;
    if (this.#asked.get(engine) === ballot) {
      return sources.every(({ from }) => !from.isComparing && from.walks > 0);
    }
    for (const { source } of sources) {
      await driver.propose(mergeOf({ step: "again", source }), ROW_BYTES);
    }
    this.#asked.set(engine, ballot);
    return false;
  }

  /** The next rows to write again. Those that a split gave away are another partition's to write, until they are removed. */
  async #next({ guard }: Replica, engine: Engine, own: RoleRow) {
    const { adopted } = own;
    const nowSeconds = secondsSince2016(this.#host.clock.now().wall);
    const start = adopted.length === 0 ? { gte: USER_KEYS_START } : { gt: adopted };
    const iterator = engine.range({ ...start, lt: USER_KEYS_END });
    const keys: Uint8Array[] = [];
    let bytes = ROW_BYTES;
    try {
      // Of a small set over many rows most of what is read needs nothing.
      for (;;) {
        const entries = await iterator.next(READ_ROWS, READ_BYTES);
        if (entries.length === 0) return { keys, until: EMPTY, bytes };
        for (const [key, value] of entries) {
          if (!guard.ownsKey(key) || dueFor(value, own, nowSeconds) === "nothing") continue;
          keys.push(new Uint8Array(key));
          bytes += key.length + value.length + ROW_BYTES;
        }
        if (keys.length === 0) continue;
        const until = new Uint8Array(entries.at(-1)![0]);
        const isLast = (await iterator.next(1)).length === 0;
        return { keys, until: isLast ? EMPTY : until, bytes };
      }
    } finally {
      await iterator.close();
    }
  }
}
