// The terminal's input, as readline gets it. Readline measures the whole line after every key, which takes quadratic time for a
// paste. Pasted text is therefore collected, and each stretch between two control characters is delivered as a single key.

import process from "node:process";
import { Stream } from "node:stream";

/** A chunk of this many characters was not typed. */
const PASTE_CHARACTERS_MIN = 64;
/** A paste is delivered when nothing has arrived for this long, in ms, or when it has this many characters. */
const GAP_MS = 20;
const PENDING_CHARACTERS_MAX = 1024 * 1024;
const CTRL_C = "\x03";
/** Text, including tabs, or else an escape sequence or control character. */
// deno-lint-ignore no-control-regex
const TOKENS = /([^\0-\x08\n-\x1f\x7f]+)|\x1b(?:\[[0-?]*[ -/]*[@-~]|O?[ -~])?|./gs;

/** Emits "data" for readline's key decoder, and "keypress" for pasted text. */
export class KeyInput extends Stream implements Disposable {
  readonly #decoder = new TextDecoder();
  #pending = "";
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor() {
    super();
    process.stdin.on("data", this.#receive).on("end", this.#end);
  }

  readonly #receive = (chunk: Uint8Array): void => {
    const text = this.#decoder.decode(chunk, { stream: true });
    if (this.#pending === "" && text.length < PASTE_CHARACTERS_MIN) {
      return void this.emit("data", text);
    }
    this.#pending += text;
    clearTimeout(this.#timer);
    if (text.includes(CTRL_C) || this.#pending.length >= PENDING_CHARACTERS_MAX) this.#deliver();
    else this.#timer = setTimeout(() => this.#deliver(), GAP_MS);
  };

  readonly #end = (): void => {
    this.#deliver();
    this.emit("end");
  };

  #deliver(): void {
    const pending = this.#pending;
    this.#pending = "";
    for (const [token, text] of pending.matchAll(TOKENS)) {
      if (text === undefined) this.emit("data", token);
      else this.emit("keypress", text, { sequence: text });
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
