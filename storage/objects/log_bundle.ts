// Bundles of the archive: the newly committed mutations of many partitions in one object, each partition in a section of
// its own that can be fetched alone. Invariant: a section holds its decrees without a gap. docs/internals/backup-format.md, "Bundles".

import { concatBytes, equalBytes, utf8 } from "../../src/base/bytes.ts";
import type { Decree } from "../../src/base/ids.ts";
import { getU32LE, putU32LE } from "../../src/base/integers.ts";
import type {
  ArchiveHole,
  ArchiveIndex,
  ArchiveSection,
  ArchiveWhole,
} from "../../src/schema/backup_records.ts";
import { BACKUP_VERSION } from "../../src/schema/backup_records.ts";
import type { Mutation } from "../../src/schema/mutation.ts";
import { type ListedObject, type ObjectStore, StoreProblem } from "./object_store.ts";
import { readRecord, recordText, sha256Hex } from "./record_text.ts";
import { mutationFrame, mutationsIn } from "./tail_format.ts";
import { hasTransactionStep } from "./transaction_history.ts";

const MAGIC = utf8("PEGASUS1");
const END_BYTES = 4 + MAGIC.length;
/** The index of a bundle is most often within its last bytes: one question instead of two. */
const LOOK_BYTES = 16 * 1024;

/** Folder of the bundles that were made in an hour. @param wall Unix ms. */
export function archiveFolder(wall: number): string {
  const [day = "", time = ""] = new Date(wall).toISOString().split("T");
  return `log/${day.replaceAll("-", "")}/${time.slice(0, 2)}/`;
}

/** Name of a bundle. @param wall When it is made, Unix ms. */
export function bundleName(wall: number, node: string, shard: number): string {
  return `${bundlePrefix(wall)}-${node.replaceAll(/[^\w.-]/g, "_")}-${shard}`;
}

/** The start of the names of bundles that are written at a time. Later bundles sort after it. @param wall Unix ms. */
export function bundlePrefix(wall: number): string {
  return `${archiveFolder(wall)}${String(Math.floor(wall)).padStart(13, "0")}`;
}

/** When a bundle was written, in Unix ms. */
export function bundleTime(name: string): number {
  return parseInt(name.slice(name.lastIndexOf("/") + 1)) || 0;
}

/** What a section tells beside its mutations. */
export type SectionAbout = Pick<ArchiveSection, "madeAt" | "afterUs" | "isFirst">;

/** Gathers mutations for one bundle. */
export class BundleWriter {
  readonly #parts: Uint8Array[] = [];
  readonly #sections: ArchiveSection[] = [];
  readonly #holes: ArchiveHole[] = [];
  #whole: Pick<ArchiveIndex, "at" | "whole"> = {};
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  get isEmpty(): boolean {
    return this.#sections.length + this.#holes.length === 0;
  }

  /** @param mutations Consecutive; at least one. */
  add(partition: string, mutations: readonly Mutation[], about: SectionAbout = {}): void {
    // From every writer, under every ballot: the same bytes.
    const frames = mutations.map((one) => mutationFrame({ ...one, ballot: 0, lastCommitted: 0 }));
    const body = concatBytes(frames);
    const [first, last] = [mutations[0]!, mutations.at(-1)!];
    this.#sections.push({
      partition,
      first: first.decree,
      last: last.decree,
      firstUs: first.timestampUs,
      lastUs: last.timestampUs,
      offset: this.#bytes,
      bytes: body.length,
      sha256: sha256Hex(body),
      hasTransactions: mutations.some(hasTransactionStep),
      ...about,
    });
    this.#parts.push(body);
    this.#bytes += body.length;
  }

  /** Notes that mutations are missing for good. */
  miss(
    partition: string,
    first: Decree,
    last: Decree,
    { madeAt, loadedUs }: Pick<ArchiveHole, "madeAt" | "loadedUs"> = {},
  ): void {
    this.#holes.push({
      partition,
      first,
      last,
      ...(madeAt === undefined ? {} : { madeAt }),
      ...(loadedUs === undefined ? {} : { loadedUs }),
    });
  }

  /** Notes where everything is archived that was committed at a moment. @param at Unix ms. */
  tell(at: number, whole: readonly ArchiveWhole[]): void {
    this.#whole = { at, whole };
  }

  finish(): Uint8Array {
    const [sections, holes] = [this.#sections, this.#holes];
    const index: ArchiveIndex = {
      version: BACKUP_VERSION,
      requires: [],
      sections,
      holes,
      ...this.#whole,
    };
    const text = recordText(index);
    const length = new Uint8Array(4);
    putU32LE(length, 0, text.length);
    return concatBytes([...this.#parts, text, length, MAGIC]);
  }
}

/** What a bundle has. @throws {StoreProblem} */
export async function readBundleIndex(
  store: ObjectStore,
  { name, bytes }: Pick<ListedObject, "name" | "bytes">,
): Promise<ArchiveIndex> {
  const look = Math.min(bytes, LOOK_BYTES);
  let end = await store.get(name, { offset: bytes - look, length: look });
  const isWhole = end.length >= END_BYTES && equalBytes(end.subarray(-MAGIC.length), MAGIC);
  if (!isWhole) throw new StoreProblem("wrong", `"${name}" is not a complete log archive bundle`);
  const length = getU32LE(end, end.length - END_BYTES) + END_BYTES;
  if (length > bytes) {
    throw new StoreProblem("wrong", `"${name}" is corrupt: its index is too long`);
  }
  if (length > end.length) end = await store.get(name, { offset: bytes - length, length });
  return readRecord<ArchiveIndex>(end.subarray(end.length - length, -END_BYTES), name);
}

/** The mutations of a section, each a view. @throws {StoreProblem} */
export async function readSection(
  store: ObjectStore,
  bundle: string,
  { offset, bytes, sha256, first }: ArchiveSection,
): Promise<Mutation[]> {
  const body = await store.get(bundle, { offset, length: bytes });
  if (sha256Hex(body) !== sha256) {
    throw new StoreProblem("wrong", `"${bundle}" is corrupt: checksum mismatch in a section`);
  }
  return [...mutationsIn(body, bundle, first)];
}
