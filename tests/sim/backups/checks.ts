// What must hold of a store of backups at every moment: whatever is listed is whole, and of one moment if it says so.
// docs/internals/backup-format.md, "Rules".

import { partitionId } from "../../../src/base/ids.ts";
import type { BackupManifest, BackupPart, ObjectRef } from "../../../src/schema/backup_records.ts";
import type { SimObjects } from "./objects.ts";

/** A rule that was broken. */
export class Violation extends Error {
  override readonly name = "Violation";
}

/** Numbers of the writes that a partition had, by decree. */
export type WritesOf = (partition: number) => readonly number[] | undefined;

/** What each listed backup needs, with the hash that was declared; "" = it says its hash itself. */
export class Needs {
  readonly #store: SimObjects;
  readonly #byManifest = new Map<string, ReadonlyMap<string, string>>();

  constructor(store: SimObjects) {
    this.#store = store;
  }

  /** An object came, changed or went. @throws {Violation} */
  changed(name: string): void {
    if (name.startsWith("backups/")) {
      this.#byManifest.delete(name);
      const manifest = this.#store.peek(name)?.record as BackupManifest | undefined;
      if (manifest !== undefined) this.#byManifest.set(name, needsOf(this.#store, name, manifest));
      return;
    }
    for (const [who, needs] of this.#byManifest) {
      const sha256 = needs.get(name);
      if (sha256 !== undefined) check(this.#store, { object: name, sha256 }, who);
    }
  }
}

function check(
  store: SimObjects,
  { object, sha256 }: Pick<ObjectRef, "object" | "sha256">,
  who: string,
): void {
  const found = store.peek(object);
  if (found === undefined) throw new Violation(`B5: ${who} needs ${object}, which is not there`);
  if (sha256 !== "" && found.sha256 !== sha256) {
    throw new Violation(`B5: ${who} needs ${object}, which has another content`);
  }
}

/** Everything that a backup needs is there, as it was declared. */
function needsOf(
  store: SimObjects,
  name: string,
  { tables }: BackupManifest,
): ReadonlyMap<string, string> {
  const needs = new Map<string, string>();
  const need = (ref: Pick<ObjectRef, "object" | "sha256">, who: string) => {
    check(store, ref, who);
    needs.set(ref.object, ref.sha256);
  };
  for (const { id, parts, partitionCount } of tables) {
    if (parts.length !== partitionCount) {
      throw new Violation(
        `B5: ${name} has ${parts.length} of ${partitionCount} parts of table ${id}`,
      );
    }
    for (const ref of parts) {
      const who = `${name}, partition ${id}.${ref.index},`;
      need(ref, who);
      const part = store.peek(ref.object)!.record as BackupPart;
      if (part.decree !== ref.decree) throw new Violation(`B1: ${who} has another decree`);
      if (part.tail !== undefined) need(part.tail, who);
      for (const file of part.files) {
        need({ object: `tables/${file.name.slice(0, 2)}/${file.name}`, sha256: "" }, who);
      }
    }
  }
  return needs;
}

/** No write is in it that was sent after one that is not. */
export function checkMoment(store: SimObjects, manifest: string, writesOf: WritesOf): void {
  const { cut, tables } = store.peek(manifest)!.record as BackupManifest;
  if (cut !== "all") return;
  let [lastIn, firstOut] = [0, Infinity];
  for (const { id, parts } of tables) {
    for (const { index, decree } of parts) {
      const writes = writesOf(partitionId(id, index));
      if (writes === undefined) continue;
      if (decree > 0) lastIn = Math.max(lastIn, writes[decree - 1] ?? Infinity);
      firstOut = Math.min(firstOut, writes[decree] ?? Infinity);
    }
  }
  if (lastIn > firstOut) {
    throw new Violation(`B2: ${manifest} has write ${lastIn} and lacks write ${firstOut}`);
  }
}

/** What is not needed: the sweep takes it, some days later. */
export function uselessOf(store: SimObjects): string[] {
  const needed = new Set<string>();
  for (const name of store.names("backups/")) {
    for (
      const { object } of (store.peek(name)!.record as BackupManifest).tables.flatMap((t) =>
        t.parts
      )
    ) {
      const part = store.peek(object)!.record as BackupPart;
      needed.add(object).add(part.tail?.object ?? "");
      for (const file of part.files) needed.add(`tables/${file.name.slice(0, 2)}/${file.name}`);
    }
  }
  return ["tables/", "parts/", "tails/"].flatMap((folder) => store.names(folder))
    .filter((name) => !needed.has(name));
}
