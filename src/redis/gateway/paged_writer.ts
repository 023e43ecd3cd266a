// Writes a reply whose parts are produced page by page (src/redis/evaluator/view/paging.ts). Invariant: if the content differs from the
// length that was sent before it, the writer throws while the reply is still incomplete, so a client never accepts a wrong reply.

import { utf8 } from "../../base/bytes.ts";
import { OutBuffer } from "../../base/out_buffer.ts";
import { Refusal, type Reply } from "../evaluator/values/reply.ts";
import {
  DeferredReply,
  type ListKind,
  type PagedContent,
  type Work,
} from "../evaluator/view/paging.ts";
import { head, isPaired, listHead, raw, type RespVersion, writeReply } from "./reply_writer.ts";

const LINE_END = utf8("\r\n");

export function hasDeferred(reply: Reply): boolean {
  if (reply.kind === "bytes") return false;
  return reply instanceof DeferredReply || ("items" in reply && reply.items.some(hasDeferred));
}

/** How the items of a string or a list are written. */
interface Encoding<T> {
  head(out: OutBuffer, length: number): void;
  lengthOf(page: readonly T[]): number;
  /** @param at The length of the pages before. */
  write(out: OutBuffer, page: readonly T[], at: number): Work<void>;
  /** Whether the page may be of any size when it is written. */
  isUnbounded(page: readonly T[]): boolean;
}

const BULK: Encoding<Uint8Array> = {
  head: (out, length) => head(out, "$", length),
  lengthOf: (page) => page.reduce((sum, { length }) => sum + length, 0),
  *write(out, page) {
    for (const part of page) raw(out, part);
    yield [];
  },
  isUnbounded: () => false,
};

/** Encodes a reply incrementally. Its caller empties the buffer between two steps. */
export class PagedWriter {
  /** @param keptBytes Content of unknown length is read only once if it has at most this size. */
  constructor(readonly version: RespVersion, readonly keptBytes: number) {}

  /** @throws {Refusal} */
  *write(out: OutBuffer, reply: Reply): Work<void> {
    if (!(reply instanceof DeferredReply)) {
      if (!("items" in reply)) return writeReply(out, reply, this.version);
      listHead(out, reply.kind, reply.items.length, this.version);
      return yield* this.#items(out, reply.kind, reply.items, 0);
    }
    const { content } = reply;
    if (content.kind === "computed") return yield* this.write(out, yield* content.work);
    if (content.kind === "bulk") {
      yield* this.#content(out, content, BULK);
      return raw(out, LINE_END);
    }
    yield* this.#content(out, content, {
      head: (out, length) => listHead(out, content.kind, length, this.version),
      lengthOf: (page) => page.length,
      write: (out, page, at) => this.#items(out, content.kind, page, at),
      isUnbounded: (page) => page.some(hasDeferred),
    });
  }

  *#items(out: OutBuffer, kind: ListKind, items: readonly Reply[], at: number): Work<void> {
    const hasPairs = isPaired(kind, this.version);
    for (const item of items) {
      if (hasPairs && at++ % 2 === 0) head(out, "*", 2);
      if (hasDeferred(item)) yield* this.write(out, item);
      else writeReply(out, item, this.version);
    }
    yield [];
  }

  *#content<T>(
    out: OutBuffer,
    { pages, length }: PagedContent<T>,
    encoding: Encoding<T>,
  ): Work<void> {
    let kept: OutBuffer | undefined;
    if (length === undefined) {
      [kept, length] = [new OutBuffer(), 0];
      for (const page of pages()) {
        if (kept && (kept.end > this.keptBytes || encoding.isUnbounded(page))) kept = undefined;
        if (kept === undefined) yield [];
        else yield* encoding.write(kept, page, length);
        length += encoding.lengthOf(page);
      }
    }
    encoding.head(out, length);
    if (kept !== undefined) return raw(out, kept.take());
    let at = 0;
    let last: readonly T[] = [];
    for (const page of pages()) {
      const start = at;
      at += encoding.lengthOf(page);
      if (at > length) break;
      if (at === length && at > start) last = page;
      yield* encoding.write(out, at < length ? page : [], start);
    }
    if (at !== length) {
      throw new Refusal(
        "ERR the rows of the key do not match its stored size: see docs/operate/redis-tables.md",
      );
    }
    yield* encoding.write(out, last, length - encoding.lengthOf(last));
  }
}
