// The terminal's input, as readline gets it. Readline measures the whole line after every key, which takes quadratic time for a
// paste. Pasted text is therefore collected, and each stretch between two control characters is delivered as a single key.

import process from "node:process";
import { Stream } from "node:stream";

/** A chunk of this many characters was not typed. */
const PASTE_CHARACTERS_MIN = 64;
/** A paste is delivered when nothing has arrived for this long, in ms, or when it has this many characters. */
const GAP_MS = 20;
/** A long paste may arrive over a slow link, so its gap grows with its length, up to this. */
const GAP_MS_MAX = 150;
const CHARACTERS_PER_MS = 10;
const PENDING_CHARACTERS_MAX = 1024 * 1024;
const CTRL_C = "\x03";
/** Text, including tabs, or else an escape sequence or control character. */
// deno-lint-ignore no-control-regex
const TOKENS = /([^\0-\x08\n-\x1f\x7f]+)|\x1b(?:\[[0-?]*[ -/]*[@-~]|O?[ -~])?|./gs;
// deno-lint-ignore no-control-regex
const PLAIN_LINE = /^([^\0-\x08\n-\x1f\x7f]*)[\r\n]+$/;
/** A terminal encloses a paste in these if a program has left bracketed paste on. Readline would insert a "~" for each. */
// deno-lint-ignore no-control-regex
const PASTE_MARKERS = /\x1b\[20[01]~/g;
/** A marker, or the start of one whose rest is in the next chunk. */
// deno-lint-ignore no-control-regex
const MARKER_START = /\x1b\[20[01]|\x1b(\[(20?)?)?$/;
const AFTER_LINE_END = /(?<=\n|\r(?!\n))/;

/** Emits "data" for readline's key decoder, and "keypress" for pasted text. */
export class KeyInput extends Stream implements Disposable {
  /** Takes the plain lines in the middle of a paste, which need no editing. Absent while the keys belong to the pager. */
  onLines: ((lines: readonly string[]) => void) | undefined;
  readonly #decoder = new TextDecoder();
  #pending = "";
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor() {
    super();
    process.stdin.on("data", this.#receive).on("end", this.#end);
  }

  readonly #receive = (chunk: Uint8Array): void => {
    const text = this.#decoder.decode(chunk, { stream: true });
    if (this.#pending === "" && text.length < PASTE_CHARACTERS_MIN && !MARKER_START.test(text)) {
      return void this.emit("data", text);
    }
    this.#pending += text;
    clearTimeout(this.#timer);
    const gapMs = Math.min(GAP_MS_MAX, GAP_MS + this.#pending.length / CHARACTERS_PER_MS);
    if (text.includes(CTRL_C) || this.#pending.length >= PENDING_CHARACTERS_MAX) this.#deliver();
    else this.#timer = setTimeout(() => this.#deliver(), gapMs);
  };

  readonly #end = (): void => {
    this.#deliver();
    this.emit("end");
  };

  #deliver(): void {
    const lines = this.#pending.replace(PASTE_MARKERS, "").split(AFTER_LINE_END);
    this.#pending = "";
    let plain: string[] = [];
    for (const [i, line] of lines.entries()) {
      const isInner = i > 0 && i < lines.length - 1 && this.onLines !== undefined;
      const text = isInner ? PLAIN_LINE.exec(line)?.[1] : undefined;
      if (text !== undefined) {
        plain.push(text);
        continue;
      }
      if (plain.length > 0) this.onLines!(plain);
      plain = [];
      for (const [token, text] of line.matchAll(TOKENS)) {
        if (text === undefined) this.emit("data", token);
        else this.emit("keypress", text, { sequence: text });
      }
    }
  }

  /** Whether a paste is still arriving. */
  get isPasting(): boolean {
    return this.#pending !== "";
  }

  setRawMode(isRaw: boolean): void {
    process.stdin.setRawMode(isRaw);
  }

  pause(): void {
    process.stdin.pause();
  }

  resume(): void {
    process.stdin.resume();
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer);
    process.stdin.off("data", this.#receive).off("end", this.#end);
  }
}
