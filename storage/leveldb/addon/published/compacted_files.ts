// The published addon's compactions copy corrupt blocks into new files with valid checksums, and delete their inputs. While a database is
// open, each of its SST files therefore has a second hard link, through which the file is verified after its compaction.
// Invariant: the link of a compacted file is removed only if the file is intact, or if the link of a corrupt file stays. That
// one marks the database, and every copy of it, as corrupt. docs/internals/storage.md, "Corruption detection".

import { readdir } from "node:fs/promises";
import { inParallel } from "../../../../src/base/async.ts";
import { background } from "../../../../src/observe/background.ts";
import { EngineError } from "../../../engine/engine.ts";
import { manifestBytes } from "./level_files.ts";
import { readVersion, tableFileName } from "../../level_manifest.ts";
import {
  codeOf,
  compactedLinks,
  corruptionOf,
  LINK_SUFFIX,
  LINKS_AT_ONCE,
  numbersOf,
} from "../../table_links.ts";

/** Writes look for new and compacted files at this interval. */
const POLL_MS = 1000;
/** Writes wait for a pass over more compacted files than this, which bounds the disk space that links hold. */
const BACKLOG_MAX = 32;

/** The links of one database. No method rejects: what fails is repeated by the next pass, or after the next open. */
export class TableLinks {
  readonly #dir: string;
  #corrupt: { readonly link: string; readonly reason: string } | undefined;
  /** The end of the chain of passes, while one runs. */
  #running: Promise<void> | undefined;
  #backlog = 0;
  #polledAt = performance.now();
  /** The size of the manifest at the last pass that left nothing to do. */
  #settledBytes = -1;

  constructor(dir: string) {
    this.#dir = dir;
  }

  /** The corruption that was found in a compacted file. */
  get damage(): string | undefined {
    return this.#corrupt?.reason;
  }

  /** Call it before LevelDB opens the database, because that can start a compaction. */
  open(): Promise<void> {
    return this.#enqueue(async () => {
      const live = this.#listedTables();
      await this.#forEachLink(live, async (path) => {
        // A tool such as `cp -r` turns the links that a crash has left into separate files.
        if ((await Deno.stat(path)).nlink === 1) await Deno.remove(path);
      });
      await this.#pass(live);
    });
  }

  /** Links new files and verifies compacted ones. @param tableFiles Returns the files in use. */
  update(tableFiles: () => string[]): Promise<void> {
    return this.#enqueue(async () => {
      const bytes = manifestBytes(this.#dir);
      if (bytes === this.#settledBytes) return;
      if (await this.#pass(numbersOf(tableFiles()))) this.#settledBytes = bytes;
    });
  }

  /** Starts an {@link update} unless one is running. */
  poll(tableFiles: () => string[]): void {
    this.#polledAt = performance.now();
    if (this.#running === undefined) void this.update(tableFiles);
  }

  /** Polls too, because a database that is being filled gets no ticks. @returns What the write must wait for. */
  beforeWrite(tableFiles: () => string[]): Promise<void> | undefined {
    if (performance.now() - this.#polledAt >= POLL_MS) this.poll(tableFiles);
    return this.#backlog > BACKLOG_MAX ? this.#running : undefined;
  }

  /** Call it after LevelDB has closed the database. An intact database is left without links. */
  close(): Promise<void> {
    return this.#enqueue(async () => {
      const live = this.#listedTables();
      await this.#forEachLink(live, (path) => Deno.remove(path));
      await this.#release(compactedLinks(await readdir(this.#dir), live));
    });
  }

  #listedTables(): Set<number> {
    return new Set(readVersion(this.#dir).tables.keys());
  }

  async #forEachLink(tables: Set<number>, visit: (path: string) => Promise<void>): Promise<void> {
    const names = await readdir(this.#dir);
    const links = names.filter((name) => name.endsWith(LINK_SUFFIX) && tables.has(parseInt(name)));
    await inParallel(links, LINKS_AT_ONCE, (name) => visit(`${this.#dir}/${name}`));
  }

  #enqueue(pass: () => Promise<void>): Promise<void> {
    const running = Promise.resolve(this.#running).then(async () => {
      await this.#attempt(pass);
      if (this.#running === running) this.#running = undefined;
    });
    return this.#running = running;
  }

  /** @returns Whether it succeeded. */
  async #attempt(work: () => Promise<void>): Promise<boolean> {
    // LevelDB meets a failing disk or a corrupt manifest too, and those have their own alerts.
    const isExpected = (error: unknown): boolean =>
      codeOf(error) !== undefined || error instanceof EngineError || error instanceof RangeError;
    const run = (): Promise<boolean> => work().then(() => true);
    return await background("link_sst_files", run, [isExpected], { dir: this.#dir }) ?? false;
  }

  /** @returns Whether nothing is left to do until the manifest changes. */
  async #pass(live: Set<number>): Promise<boolean> {
    const names = await readdir(this.#dir);
    const present = new Set(names);
    const unlinked = [...live].map(tableFileName).filter((name) =>
      !present.has(name + LINK_SUFFIX)
    );
    // LevelDB writes the manifest before it reports a new file as in use.
    let isSettled = !names.some((name) => name.endsWith(".ldb") && !live.has(parseInt(name)));
    await inParallel(unlinked, LINKS_AT_ONCE, async (name) => {
      const path = `${this.#dir}/${name}`;
      if (!await this.#attempt(() => Deno.link(path, path + LINK_SUFFIX))) isSettled = false;
    });
    return await this.#release(compactedLinks(names, live)) && isSettled;
  }

  /** Verifies and removes the links of compacted files. @returns Whether all of them could be read. */
  async #release(links: readonly string[]): Promise<boolean> {
    let isComplete = true;
    this.#backlog = links.length;
    for (const link of links) {
      const isDone = await this.#attempt(async () => {
        const path = `${this.#dir}/${link}`;
        if (this.#corrupt === undefined) {
          const reason = await corruptionOf(path);
          if (reason !== undefined) this.#corrupt = { link, reason };
        }
        if (link !== this.#corrupt?.link) await Deno.remove(path);
      });
      isComplete &&= isDone;
    }
    this.#backlog = 0;
    return isComplete;
  }
}
