// Long output at the prompt, a screen at a time. The shell may start no programs, so it has a pager of its own, which
// only goes forward: what was shown stays in the terminal above. Invariant: never more is kept than a command writes
// between two calls of `ready`.

import type { ShellIo, Written } from "./io.ts";
import { fromUtf8 } from "../../src/base/bytes.ts";

/** A terminal with a reader. */
export interface Screen {
  /** Measured anew for every screen: windows change. */
  size(): { readonly rows: number; readonly columns: number };
  /** Gives all keys to `take` until the returned function is called. */
  takeKeys(take: (key: Key) => void): () => void;
}

/** A key: its name, or the character it stands for. */
export interface Key {
  readonly name: string;
  readonly text: string;
}

/** No paging below so many rows. */
const ROWS_MIN = 4;
const BAR = "-- more: Space next screen, Enter next line, / search, G all, q quit --";

/** See the file comment. */
export class Pager {
  /** What the command writes to. */
  readonly io: ShellIo;
  /** Aborted by q: the rest is not wanted. */
  readonly quit = new AbortController();
  readonly #screen: Screen;
  readonly #interrupt: () => void;
  readonly #show: (text: string) => void;
  /** Whole lines that wait for a key, and at the end perhaps a part of one. */
  #waiting: string[] = [];
  /** Rows that may still be written before a key is asked for. */
  #budget: number;
  /** Where the unfinished line at the cursor ends. */
  #column = 0;
  /** The keys are the pager's. */
  #giveBack: (() => void) | undefined;
  #wake: () => void = () => {};
  #isRead = Promise.resolve();
  /** What is looked for; `undefined`: nothing. */
  #wanted: string | undefined;
  #lastWanted = "";
  /** The search that is being typed. */
  #typed: string | undefined;

  /** @param signal Ctrl-C. @param interrupt What Ctrl-C does while the keys are the pager's. */
  constructor(io: ShellIo, screen: Screen, signal: AbortSignal, interrupt: () => void) {
    this.#screen = screen;
    this.#show = io.out;
    this.#interrupt = interrupt;
    this.#budget = this.#rows;
    const write = (text: Written) => this.#write(typeof text === "string" ? text : fromUtf8(text));
    this.io = { ...io, out: write, err: write, ready: () => this.#isRead };
    signal.addEventListener("abort", () => this.#drop(), { once: true });
  }

  /** Resolves when everything has been read, or the rest is not wanted. */
  async finish(): Promise<void> {
    await this.#isRead;
    if (this.#wanted !== undefined) this.#show(`No more matches for "${this.#wanted}"\n`);
  }

  get #rows(): number {
    const { rows } = this.#screen.size();
    return rows < ROWS_MIN ? Infinity : rows - 1;
  }

  #write(text: string): void {
    if (this.quit.signal.aborted) return;
    for (const line of text.split(/(?<=\n)/)) {
      const last = this.#waiting.at(-1);
      if (last !== undefined && !last.endsWith("\n")) {
        this.#waiting[this.#waiting.length - 1] += line;
      } else this.#waiting.push(line);
    }
    if (this.#giveBack === undefined) this.#flow();
  }

  /** Writes what the screen has room for, and asks for a key if something is left. */
  #flow(): void {
    let shown = 0;
    for (const line of this.#waiting) {
      if (this.#wanted !== undefined) {
        if (!line.toLowerCase().includes(this.#wanted)) {
          shown++;
          continue;
        }
        this.#wanted = undefined;
      }
      if (this.#budget <= 0) break;
      this.#show(line);
      this.#budget -= this.#rowsOf(line);
      shown++;
    }
    this.#waiting.splice(0, shown);
    if (this.#waiting.length > 0) this.#ask();
    else this.#goOn();
  }

  /** Rows that a line ends; one that is not finished takes its own with its end. */
  #rowsOf(line: string): number {
    const { columns } = this.#screen.size();
    const width = this.#column + widthOf(line);
    const isWhole = line.endsWith("\n");
    this.#column = isWhole || line.includes("\r") ? 0 : width;
    return isWhole ? Math.max(1, Math.ceil(width / Math.max(1, columns))) : 0;
  }

  #ask(): void {
    if (this.#giveBack === undefined) {
      this.#isRead = new Promise((resolve) => this.#wake = resolve);
      this.#giveBack = this.#screen.takeKeys((key) => this.#take(key));
    }
    this.#bar(BAR);
  }

  #bar(text: string): void {
    this.#show(`\r\x1b[K${text.slice(0, Math.max(0, this.#screen.size().columns - 1))}`);
  }

  #goOn(): void {
    this.#giveBack?.();
    this.#giveBack = undefined;
    this.#wake();
  }

  #take({ name, text }: Key): void {
    if (name === "ctrl-c") return this.#interrupt();
    if (this.#typed !== undefined) return this.#typeSearch(name, text);
    if (text === "/") {
      this.#typed = "";
      return this.#bar("/");
    }
    if (text === "q" || text === "Q" || name === "escape" || name === "ctrl-d") return this.#end();
    const rows = this.#rows;
    if (name === "space" || name === "pagedown" || text === "f") this.#budget = rows;
    else if (name === "return" || name === "enter" || name === "down" || text === "j") {
      this.#budget = 1;
    } else if (text === "d") this.#budget = Math.ceil(rows / 2);
    else if (text === "G" || name === "end") this.#budget = Infinity;
    else if (text === "n" && this.#lastWanted !== "") return this.#search(this.#lastWanted);
    else return;
    this.#bar("");
    this.#flow();
  }

  #typeSearch(name: string, text: string): void {
    const typed = this.#typed!;
    if (name === "return" || name === "enter") {
      this.#typed = undefined;
      return typed === "" ? this.#bar(BAR) : this.#search(typed.toLowerCase());
    }
    if (name === "escape") {
      this.#typed = undefined;
      return this.#bar(BAR);
    }
    if (name === "backspace") this.#typed = [...typed].slice(0, -1).join("");
    else if (!/\p{Cc}/u.test(text)) this.#typed = typed + text;
    this.#bar(`/${this.#typed}`);
  }

  /** Leaves out what stands in front of the next line with this text. */
  #search(text: string): void {
    this.#wanted = this.#lastWanted = text;
    this.#budget = this.#rows - 1;
    this.#bar("");
    this.#show("...\n");
    this.#flow();
  }

  #end(): void {
    this.quit.abort();
    this.#drop();
  }

  #drop(): void {
    this.#waiting = [];
    if (this.#giveBack !== undefined) this.#bar("");
    this.#budget = Infinity;
    this.#goOn();
  }
}

/** Cells that a text takes on a screen, colours left out. */
function widthOf(text: string): number {
  // deno-lint-ignore no-control-regex
  const plain = text.replace(/\x1b\[[\d;]*[A-Za-z]|[\r\n]/g, "");
  let width = 0;
  for (const char of plain) {
    const isWide =
      /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\uff00-\uff60]|\p{RGI_Emoji}/v
        .test(char);
    width += isWide ? 2 : 1;
  }
  return width;
}
