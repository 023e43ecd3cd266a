// The standard streams of a job that runs for days. None of them can block or end it: a process that stops reading from its
// source makes the source buffer all writes in memory.

import { sleep } from "../../../src/base/async.ts";
import { utf8 } from "../../../src/base/bytes.ts";

/** Further output is dropped while this much is waiting for a reader. */
const QUEUED_BYTES_MAX = 32 * 1024 * 1024;
const BACKGROUND_POLL_MS = 500;

interface Stream {
  write(bytes: Uint8Array): Promise<number>;
}

/** Writes in order and without blocking. Text that cannot be written, as to a closed pipe or a full disk, is dropped. */
export class Output {
  #queuedBytes = 0;
  #last: Promise<void> = Promise.resolve();

  get isBusy(): boolean {
    return this.#queuedBytes > 0;
  }

  write(stream: Stream, text: string): void {
    if (this.#queuedBytes > QUEUED_BYTES_MAX) return;
    const bytes = utf8(text);
    this.#queuedBytes += bytes.length;
    this.#last = this.#last.then(async () => {
      for (let at = 0; at < bytes.length;) at += await stream.write(bytes.subarray(at));
    }).catch(() => {}).finally(() => this.#queuedBytes -= bytes.length);
  }

  drained(): Promise<void> {
    return this.#last;
  }
}

/** Reports each line as soon as it is typed, so that none waits in the terminal for a later prompt. */
export async function watchEnter(onEnter: () => void): Promise<void> {
  const buffer = new Uint8Array(4096);
  while (Deno.stdin.isTerminal()) {
    // The read fails while the job is in the background, and returns nothing after Ctrl-D.
    const count = await Deno.stdin.read(buffer).catch(() => null);
    if (count === null) await sleep(BACKGROUND_POLL_MS);
    else if (buffer[count - 1] === 0x0a) onEnter();
  }
}
