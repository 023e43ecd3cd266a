// The prompt: node:readline with history, completion and Ctrl-C that stops a command and not the shell. Ctrl-R
// searches the history backwards (history_search.ts), which Node's readline does not do by itself.

import { createInterface, type Interface } from "node:readline";
import process from "node:process";
import { environment, expandHome, isFolder } from "./io.ts";
import { complete, type KnownNames } from "./complete.ts";
import { History } from "./history.ts";
import { clearLine, searchHistory } from "./history_search.ts";
import { KeyInput } from "./key_input.ts";
import type { Screen } from "./pager.ts";
import { COMMANDS } from "./commands/all.ts";
import type { Runner } from "./runner.ts";
import { completePart } from "./words.ts";
import { sleep } from "../../src/base/async.ts";
import { counted } from "../../src/base/format.ts";
import { suspendJob } from "../process/job_control.ts";

/** A paste has ended when no input has arrived for this long. */
const PASTE_GAP_MS = 200;

/** Where the prompt stands: standard output may be a file. */
const screen = process.stdout.isTTY ? process.stdout : process.stderr;

/** Reads and runs lines until exit or Ctrl-D. */
export async function runPrompt(runner: Runner): Promise<void> {
  // Completion may come late; a cluster that does not answer must not hold the prompt back.
  let names: Omit<KnownNames, "clusters"> = { tables: [], nodes: [] };
  const learnNames = () => void runner.names().then((found) => names = found);
  learnNames();
  const history = new History();
  using keys = new KeyInput();
  const editor = createInterface({
    input: keys as unknown as NodeJS.ReadableStream,
    output: screen,
    ...history.options,
    completer: (line: string): [string[], string] => {
      const { candidates, word } = complete(line, COMMANDS, {
        ...names,
        clusters: runner.clusterNames,
        files: filesFrom,
      });
      return [candidates.map((one) => one.endsWith("/") ? one : `${one} `), word];
    },
  });
  const typed = new TypedLines(editor, keys);
  runner.ask = (question) => typed.next(question);
  runner.askSecret = (question) => typed.secret(question);
  searchHistory(keys, editor, history.options.history);
  runner.isInteractive = true;
  runner.screen = readerScreen(keys);
  runner.state.usesPager ??= wantsPager();
  editor.on("SIGINT", () => {
    if (typed.statement !== "") runner.failTransaction();
    history.add(typed.statement);
    typed.forget();
    editor.setPrompt(promptText(runner));
    if (runner.isRunning) runner.interrupt();
    else dropLine(editor);
  });
  editor.on("SIGTSTP", () => suspend(editor, typed));
  editor.on("history", (lines: string[]) => history.show(lines));
  try {
    for (;;) {
      const line = await nextStatement(runner, typed);
      if (line === undefined) break;
      history.add(line);
      await runner.run(line, false);
      if (runner.state.isLeaving) break;
      if (runner.hasStopped) await typed.dropPasted();
      if (/^\s*(cc|create|drop|recall|rename|source)\b/i.test(line)) learnNames();
    }
  } finally {
    editor.close();
  }
}

/** Reads lines until no quote or JSON value is open. @returns `undefined` after Ctrl-D. */
async function nextStatement(runner: Runner, typed: TypedLines): Promise<string | undefined> {
  for (;;) {
    const prompt = promptText(runner);
    const line = await typed.next(
      typed.statement === "" ? prompt : "...> ".padStart(prompt.length),
    );
    if (line === undefined) {
      if (typed.statement !== "") screen.write("\nThe unfinished command was not run\n");
      return undefined;
    }
    const text = `${typed.statement}${line}\n`;
    const { length, error } = completePart(text, false);
    const isComplete = error !== undefined || length === text.length;
    typed.statement = isComplete ? "" : text;
    if (isComplete) return text;
    typed.continueStatement(length, "...> ".padStart(prompt.length));
  }
}

/** Handles Ctrl-Z, which raw mode delivers as a key. */
function suspend(editor: Interface, typed: TypedLines): void {
  process.stdin.setRawMode(false);
  suspendJob();
  process.stdin.setRawMode(true);
  if (typed.isAsking) editor.prompt(true);
}

function promptText(runner: Runner): string {
  const { tableName, transaction } = runner.state;
  const table = tableName === undefined ? "" : ` ${tableName}`;
  if (transaction === undefined) return `pegasus${table}> `;
  return `pegasus${table} (${transaction.hasFailed ? "failed " : ""}transaction)> `;
}

/** The terminal, if escape sequences and a reader are there. */
function readerScreen(stdin: KeyInput): Screen | undefined {
  const isScreen = process.stdout.isTTY && process.stderr.isTTY && environment("TERM") !== "dumb";
  if (!isScreen) return undefined;
  return {
    size() {
      try {
        return Deno.consoleSize();
      } catch {
        return { rows: 0, columns: 80 };
      }
    },
    takeKeys(take) {
      const editors = stdin.listeners("keypress") as ((...given: unknown[]) => void)[];
      const hear = (text: string | undefined, key: { name?: string; ctrl?: boolean } = {}) =>
        take({ name: `${key.ctrl === true ? "ctrl-" : ""}${key.name ?? ""}`, text: text ?? "" });
      const { onLines } = stdin;
      stdin.onLines = undefined;
      // In this order: without a listener readline stops reading keys.
      stdin.on("keypress", hear);
      for (const editor of editors) stdin.removeListener("keypress", editor);
      return () => {
        stdin.onLines = onLines;
        for (const editor of editors) stdin.on("keypress", editor);
        stdin.removeListener("keypress", hear);
      };
    },
  };
}

function wantsPager(): boolean {
  const chosen = environment("PEGASUS_PAGER") ?? environment("PAGER");
  return chosen === undefined || !["off", "cat", ""].includes(chosen);
}

/** Files and folders whose paths begin so; hidden ones only if their dot is typed. */
function filesFrom(start: string): string[] {
  const folder = start.slice(0, start.lastIndexOf("/") + 1);
  const name = start.slice(folder.length);
  try {
    return [...Deno.readDirSync(folder === "" ? "." : expandHome(folder))]
      .filter((entry) => entry.name.startsWith(name) && (name !== "" || entry.name[0] !== "."))
      .map(({ name, isDirectory, isSymlink }) => {
        const path = folder + name;
        return isDirectory || (isSymlink && isFolder(expandHome(path))) ? `${path}/` : path;
      });
  } catch {
    // No such folder, or it may not be read.
    return [];
  }
}

/** Lines as they were typed or pasted; those that came while a command ran wait for their turn. */
class TypedLines {
  readonly #editor: Interface;
  #waiting: string[] = [];
  /** What is typed now is a secret. */
  isSecret = false;
  /** A prompt is on the screen. */
  isAsking = false;
  /** The lines of an unfinished statement. */
  statement = "";
  #isClosed = false;
  #wake: () => void = () => {};

  constructor(editor: Interface, private readonly keys: KeyInput) {
    this.#editor = editor;
    editor.on("line", (line: string) => {
      this.#waiting.push(line);
      this.#wake();
    });
    keys.onLines = (lines) => {
      if (this.#isClosed) return;
      screen.write(`${lines.join("\r\n")}\r\n`);
      this.#waiting = this.#waiting.concat(lines);
      this.#wake();
    };
    editor.on("close", () => {
      this.#isClosed = true;
      this.#wake();
    });
  }

  /** The next line; `undefined` after Ctrl-D. */
  async next(prompt: string): Promise<string | undefined> {
    const early = this.#waiting.shift();
    if (early !== undefined) {
      // Its echo stands above the answer of the command before it.
      screen.write(`${prompt}${early}\n`);
      return early;
    }
    if (!this.#isClosed) {
      this.#editor.setPrompt(prompt);
      // Text that was pasted or typed ahead keeps its cursor.
      this.#editor.prompt(true);
    }
    while (this.#waiting.length === 0 && !this.#isClosed) {
      this.isAsking = true;
      await new Promise<void>((resolve) => this.#wake = resolve);
      this.isAsking = false;
    }
    return this.#waiting.shift();
  }

  /**
   * Adds the waiting lines to the statement as long as they leave its last command open. Parsing it again after each line would
   * take quadratic time.
   *
   * @param start The offset of that command
   */
  continueStatement(start: number, prompt: string): void {
    const textOf = (count: number): string =>
      this.#waiting.slice(0, count).map((line) => `${line}\n`).join("");
    let [open, closed] = [0, this.#waiting.length + 1];
    // A pasted value usually ends in the last line, so the search starts there.
    for (let step = 1; closed - open > 1; step *= 2) {
      const count = Math.max(closed - step, (open + closed) >> 1);
      const { length, error } = completePart(this.statement + textOf(count), false);
      if (length === start && error === undefined) open = count;
      else closed = count;
    }
    this.statement += textOf(open);
    screen.write(this.#waiting.splice(0, open).map((line) => `${prompt}${line}\n`).join(""));
  }

  /** Discards the input that followed a failed command, including the part of a paste that is still arriving. */
  async dropPasted(): Promise<void> {
    const pending = (): string => [...this.#waiting, this.#editor.line].join("\n");
    let text: string;
    do {
      text = pending();
      await sleep(PASTE_GAP_MS);
    } while (text !== pending() || this.keys.isPasting);
    this.#waiting = [];
    if (!this.#isClosed && this.#editor.line !== "") clearLine(this.#editor);
    const count = text.split("\n").filter((line) => line.trim() !== "").length;
    if (count > 0) {
      screen.write(`\rSkipped ${counted(count, "line")} of input after the failed command\n`);
    }
  }

  /** A line that is neither shown nor remembered. @throws {Error} If none is given */
  async secret(prompt: string): Promise<string> {
    this.#waiting = [];
    const show = screen.write;
    this.isSecret = true;
    try {
      const typed = this.next(prompt);
      screen.write = () => true;
      const answer = await typed;
      if (answer === undefined || answer === "") throw new Error("No password was given");
      return answer;
    } finally {
      screen.write = show;
      screen.write("\n");
      this.isSecret = false;
    }
  }

  /** Ctrl-C means everything that was typed ahead, and the secret that is being typed. */
  forget(): void {
    this.statement = "";
    this.#waiting = [];
    if (!this.isSecret) return;
    // It must not stand at the next prompt.
    clearLine(this.#editor);
    this.#waiting.push("");
    this.#wake();
  }
}

/** Ctrl-C at the prompt: forget what was typed. */
function dropLine(editor: Interface): void {
  screen.write("^C\n");
  clearLine(editor);
  editor.prompt();
}
