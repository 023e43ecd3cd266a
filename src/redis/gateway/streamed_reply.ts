// A reply that is produced while it is sent. Whoever holds one must send it or close it, because it keeps a snapshot open.

import type { Pages } from "../evaluator/view/paging.ts";
import type { Reply } from "../evaluator/values/reply.ts";
import type { OutBuffer } from "../../base/out_buffer.ts";
import type { Client } from "./client.ts";
import { failureReply } from "./errors.ts";
import { PagedWriter } from "./paged_writer.ts";
import { writeReply } from "./reply_writer.ts";

/** A reply of unknown length is kept in memory up to this size for each row of the row budget. */
const KEPT_BYTES_PER_ROW = 100;

/** What the pages of a reply come from. */
export interface PageSource {
  /** Provides what the last page was waiting for. @throws {StoreError} */
  load(): Promise<unknown> | undefined;
  close(): void;
}

/** Code that does not expect one sees an error. */
export class StreamedReply {
  readonly kind = "error";
  readonly text = "ERR the reply is too large to be used here";

  /** @param reply Has deferred parts (src/redis/evaluator/view/paging.ts). */
  constructor(readonly reply: Reply, readonly source: PageSource) {}
}

/** Releases a reply that is not going to be sent. */
export function discard(reply: unknown): void {
  if (reply instanceof StreamedReply) reply.source.close();
}

/**
 * Writes a reply, and closes it. A failure before its first byte becomes an error reply.
 *
 * @param drain Sends the output, and waits for a slow client. It resolves with false if the client has gone.
 * @returns The error text of a later failure. RESP cannot abort a reply, so the connection must then be closed.
 */
export async function streamReply(
  { reply, source }: StreamedReply,
  { version, host }: Pick<Client, "version" | "host">,
  out: OutBuffer,
  drain: () => boolean | Promise<boolean>,
): Promise<string | undefined> {
  const steps = new PagedWriter(version, KEPT_BYTES_PER_ROW * host.rowsMax).write(out, reply);
  let hasBegun = false;
  try {
    for (; await drain(); await source.load()) {
      const before = out.end;
      try {
        if (steps.next().done === true) break;
      } finally {
        hasBegun ||= out.end > before;
      }
    }
  } catch (error) {
    const failure = failureReply(error, false) as Extract<Reply, { kind: "error" }>;
    host.counts.failed(failure.text);
    if (hasBegun) return failure.text;
    writeReply(out, failure, version);
  } finally {
    source.close();
  }
  return undefined;
}

/** A source for pages that arrive asynchronously. */
export class AwaitedPages implements PageSource {
  #pending: (() => Promise<unknown>) | undefined;

  constructor(readonly close: () => void) {}

  *of<T>(pages: AsyncIterator<readonly T[]>): Pages<T> {
    for (;;) {
      let next: IteratorResult<readonly T[]> | undefined;
      this.#pending = async () => next = await pages.next();
      while (next === undefined) yield [];
      if (next.done === true) return;
      yield next.value;
    }
  }

  load(): Promise<unknown> | undefined {
    const pending = this.#pending;
    this.#pending = undefined;
    return pending?.();
  }
}
