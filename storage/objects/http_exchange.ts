// One question to a store over HTTP, and one answer. What may pass is asked again, after growing pauses; what hangs is
// given up. Invariant: no text of an error holds more than the host, the object and a word of the store, because headers
// and answers hold signatures and keys. docs/operate/backup-restore.md, "Backup repositories".

import { sleep } from "../../src/base/async.ts";
import { concatBytes } from "../../src/base/bytes.ts";
import { messageOf } from "../../src/base/errors.ts";
import { StoreProblem } from "./object_store.ts";

/** A question, made anew for every try: signatures are only good for some minutes. */
export interface Question {
  readonly url: string;
  readonly method: string;
  readonly headers: Headers;
  readonly body?: Uint8Array;
}

export interface Answer {
  readonly status: number;
  readonly headers: Headers;
  readonly body: Uint8Array;
}

/** Who is silent for longer does not answer any more. */
const SILENCE_MS = 30_000;
/** A body that is sent tells nothing of its progress: a store that takes it more slowly than this has stopped. */
const SLOWEST_BYTES_PER_MS = 256;
const TRIES_MAX = 6;
const FIRST_PAUSE_MS = 200;
/** Timeouts, two at the same object, too many requests, and what proxies and servers say when they cannot now. */
const BUSY = new Set([408, 409, 425, 429, 500, 502, 503, 504]);

/** How a test makes time shorter. */
export interface Patience {
  readonly silenceMs: number;
  readonly firstPauseMs: number;
}

export const USUAL_PATIENCE: Patience = {
  silenceMs: SILENCE_MS,
  firstPauseMs: FIRST_PAUSE_MS,
};

/**
 * Asks until there is an answer that stays.
 *
 * @param what "write tables/ab/abc", for errors.
 * @param isFinal Whether a response with a busy status names a lasting cause.
 * @returns Any answer but a busy one; redirections are answers.
 * @throws {StoreProblem} `busy` or `unreachable`
 */
export async function ask(
  what: string,
  make: () => Promise<Question>,
  patience: Patience,
  triesMax = TRIES_MAX,
  isFinal: (answer: Answer) => boolean = () => false,
): Promise<Answer> {
  for (let tries = 1;; tries++) {
    const question = await make();
    const { host } = new URL(question.url);
    let why: string;
    let cause: unknown;
    try {
      const answer = await exchange(question, patience.silenceMs);
      if (!BUSY.has(answer.status) || isFinal(answer)) return answer;
      why = `${host} answers ${answer.status}`;
    } catch (error) {
      if (error instanceof DOMException) {
        // It may hang for hours: the caller can wait better than a loop.
        throw new StoreProblem("unreachable", `Cannot ${what}: ${host} is not responding`);
      }
      cause = error;
      why = `${host} is unreachable: ${reasonOf(error)}`;
    }
    if (tries >= triesMax) {
      const kind = cause === undefined ? "busy" : "unreachable";
      throw new StoreProblem(kind, `Cannot ${what}: ${why}`);
    }
    // All servers of a cluster were refused at the same moment.
    const pauseMs = patience.firstPauseMs * 2 ** (tries - 1) * (0.5 + Math.random());
    await sleep(pauseMs);
  }
}

async function exchange(question: Question, silenceMs: number): Promise<Answer> {
  const { url, method, headers, body } = question;
  const watch = new AbortController();
  const giveUp = () => watch.abort(new DOMException("silent", "TimeoutError"));
  let timer = setTimeout(giveUp, silenceMs + (body?.length ?? 0) / SLOWEST_BYTES_PER_MS);
  try {
    const init = { method, headers, redirect: "manual" as const, signal: watch.signal };
    const sent = body === undefined ? init : { ...init, body: body as Uint8Array<ArrayBuffer> };
    const response = await fetch(url, sent);
    const parts: Uint8Array[] = [];
    for await (const part of response.body ?? []) {
      clearTimeout(timer);
      timer = setTimeout(giveUp, silenceMs);
      parts.push(part);
    }
    const whole = parts.length === 1 ? parts[0]! : concatBytes(parts);
    return { status: response.status, headers: response.headers, body: whole };
  } finally {
    clearTimeout(timer);
  }
}

/** The last words of the innermost cause: those before repeat the address with everything in it. */
function reasonOf(error: unknown): string {
  let inner = error;
  while (inner instanceof Error && inner.cause !== undefined) inner = inner.cause;
  const text = messageOf(inner);
  return text.replace(/^.*: (?=[^:]+$)/s, "").replace(/ \(os error \d+\)$/, "");
}
