// Nothing syncs LevelDB's own log, so the kernel writes it back, and those of all databases at once: after imports that is
// 100 MB and more, and the syncs of clients' writes wait behind it. So a shard writes such logs back before the kernel does,
// one after the other. A log that fills quickly is left alone: LevelDB removes it soon. Durability does not depend on it.

import { background } from "../../../../src/observe/background.ts";

/** Less is left to the kernel: a sync takes the disk as long. */
const BYTES_MIN = 256 * 1024;
/** A log that has grown by less since the last look rests. */
const RESTING_BYTES = 64 * 1024;
/** One that does not rest is written back after so long, ms: Linux begins after 30 s. */
const WAIT_MS_MAX = 20_000;

/** See the file comment. One for each database. */
export class LogWriteBack {
  readonly #dir: string;
  /** What the database has taken since its log was written back, and how much of that at the last look. */
  #bytes = 0;
  #seenBytes = 0;
  /** The first look that found enough, monotonic ms. */
  #since: number | undefined;

  constructor(dir: string) {
    this.#dir = dir;
  }

  /** The database takes so many bytes. */
  add(bytes: number): void {
    this.#bytes += bytes;
  }

  /**
   * A look, about one a second.
   *
   * @param now Monotonic ms.
   * @returns As {@link write}
   */
  look(now: number): Promise<string[]> | undefined {
    const grown = this.#bytes - this.#seenBytes;
    this.#seenBytes = this.#bytes;
    if (this.#bytes < BYTES_MIN) return undefined;
    this.#since ??= now;
    return grown < RESTING_BYTES || now - this.#since >= WAIT_MS_MAX ? this.write() : undefined;
  }

  /** @returns The names of the logs that were written back; `undefined`: none is due. It never rejects. */
  write(): Promise<string[]> | undefined {
    if (this.#bytes < BYTES_MIN) return undefined;
    this.#bytes = this.#seenBytes = 0;
    this.#since = undefined;
    // LevelDB may have removed the log meanwhile.
    const isRemoved = (error: unknown): boolean => error instanceof Deno.errors.NotFound;
    return background("sync_engine_log", () => syncLogs(this.#dir), [isRemoved], { dir: this.#dir })
      .then((names) => names ?? []);
  }
}

async function syncLogs(dir: string): Promise<string[]> {
  const names: string[] = [];
  for await (const { name } of Deno.readDir(dir)) if (name.endsWith(".log")) names.push(name);
  for (const name of names) {
    const file = await Deno.open(`${dir}/${name}`, { write: true });
    await file.syncData().finally(() => file.close());
  }
  return names;
}
