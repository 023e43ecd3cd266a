// Combines the workarounds for one database of the published addon, which verifies no block and always writes LevelDB's log.
// docs/internals/storage.md, "The two addons".

import { TableLinks } from "./compacted_files.ts";
import { ExternalMemory } from "./external_memory.ts";
import { LogWriteBack } from "./log_write_back.ts";
import { findDamage, noteCleanClose, noteInterruption } from "./open_checks.ts";

/**
 * What closed iterators and written batches hold until they are collected. Servers under scans of 100 rows
 * took 395 to 528 MB without this and take 146 to 164 with it.
 */
const garbage = new ExternalMemory();

/** The `DatabaseGuard` of the published addon. */
export class Workarounds {
  readonly #dir: string;
  readonly #links: TableLinks;
  readonly #log: LogWriteBack;

  constructor(dir: string) {
    this.#dir = dir;
    this.#links = new TableLinks(dir);
    this.#log = new LogWriteBack(dir);
  }

  /** Call it before LevelDB opens the database. @returns The corruption because of which it must stay closed. */
  async open(isInUse: boolean): Promise<string | undefined> {
    const damage = isInUse
      ? undefined
      : await findDamage(this.#dir, noteInterruption(this.#dir) ? Infinity : undefined);
    if (damage === undefined) await this.#links.open();
    return damage;
  }

  get damage(): string | undefined {
    return this.#links.damage;
  }

  beforeWrite(bytes: number, tableFiles: () => string[]): Promise<void> | undefined {
    this.#log.add(bytes);
    return this.#links.beforeWrite(tableFiles);
  }

  update(tableFiles: () => string[]): Promise<void> {
    return this.#links.update(tableFiles);
  }

  tick(now: number, tableFiles: () => string[]): Promise<unknown> | undefined {
    this.#links.poll(tableFiles);
    return this.#log.look(now);
  }

  abandon(bytes: number): void {
    garbage.abandon(bytes);
  }

  async close(): Promise<void> {
    noteCleanClose(this.#dir);
    await this.#links.close();
    await this.#log.write();
  }
}
