// A store of objects outside the servers. Invariant: an object is there whole or not at all, and has one content for
// ever. docs/internals/backup-format.md, "Objects"; back ends pass tests/conformance/object_store_suite.ts.

import { withTimeout } from "../../src/base/async.ts";

/** What a caller does about a failure differs only by this. */
export type StoreProblemKind =
  /** There is no such object. */
  | "absent"
  /** It is in an archive storage class, and cannot be read until it has been retrieved. */
  | "archived"
  /** Rights or credentials are missing. */
  | "denied"
  /** No room. */
  | "full"
  /** Later. */
  | "busy"
  /** No answer: it may have happened. */
  | "unreachable"
  /** The bytes are not those that were declared, or the store does what no such store does. */
  | "wrong";

/** A failed operation of a store. The text names store and object, never a secret. */
export class StoreProblem extends Error {
  override readonly name = "StoreProblem";
  readonly kind: StoreProblemKind;

  constructor(kind: StoreProblemKind, message: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.kind = kind;
  }
}

/** Whether an object is missing or corrupt, which no retry will change. */
export function isMissingOrCorrupt(error: unknown): error is StoreProblem {
  return error instanceof StoreProblem && (error.kind === "absent" || error.kind === "wrong");
}

/** Whether another server, or a later attempt, might read the object. The error may have come from another thread. */
export function isAccessFailure(error: unknown): boolean {
  const { name, kind } = error as Partial<StoreProblem>;
  return name === "StoreProblem" && kind !== "absent" && kind !== "wrong" && kind !== "archived";
}

/** Settles like `work`, or fails as `unreachable` after `ms`. The work may still complete later. */
export async function inTime<T>(work: Promise<T>, ms: number, message: string): Promise<T> {
  const done = await withTimeout(work.then((value) => ({ value })), ms);
  if (done === undefined) throw new StoreProblem("unreachable", message);
  return done.value;
}

/** A part of an object. */
export interface ByteRange {
  readonly offset: number;
  readonly length: number;
}

/** One object in a listing. */
export interface ListedObject {
  readonly name: string;
  readonly bytes: number;
  /** By the store's clock, Unix milliseconds. */
  readonly modifiedAt: number;
}

const NAME = /^(?!\.{1,2}(\/|$))[\w.=%-]+(\/(?!\.{1,2}(\/|$))[\w.=%-]+)*$/;

/** Names come out of records that others wrote: none may lead out of the store. @throws {StoreProblem} `wrong` */
export function checkName(name: string): void {
  if (NAME.test(name)) return;
  throw new StoreProblem("wrong", `${JSON.stringify(name)} is not a valid object name`);
}

/** A name as the path of an address: "%3A" in it is no colon. */
export function pathOf(name: string): string {
  return name.replaceAll("%", "%25");
}

/**
 * Every method may throw a {@link StoreProblem}. Names: letters, digits, ".", "/", "-", "_", "=", "%"; an object is never at the
 * same time the folder of others.
 */
export interface ObjectStore {
  /** Whole or not at all; doing it again changes nothing. @param sha256 Of the body, hex */
  put(name: string, body: Uint8Array, sha256: string): Promise<void>;
  /** @param range What of it lies beyond the object's end is left out. */
  get(name: string, range?: ByteRange): Promise<Uint8Array>;
  /** In the order of names. @param after Only names beyond this one */
  list(prefix: string, after?: string): AsyncIterable<ListedObject>;
  /** What is absent counts as done. */
  remove(names: readonly string[]): Promise<void>;
}
