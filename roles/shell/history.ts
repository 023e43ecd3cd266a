// The prompt's history. It holds whole statements rather than the lines that were typed, and so no passwords or confirmations.

import { lenientTextOf } from "../process/saved_text.ts";
import { environment } from "./io.ts";
import { asOneLine } from "./words.ts";

const HISTORY_LINES_MAX = 1000;

/** The history of one prompt, which starts with the contents of the shared file. */
export class History {
  readonly #path = historyPath();
  /** Newest first. */
  #entries = readHistory(this.#path);
  /** The list that readline shows. */
  #shown = [...this.#entries];

  /** The options of readline's `createInterface`. */
  get options(): { history: string[]; historySize: number } {
    return { history: this.#shown, historySize: HISTORY_LINES_MAX };
  }

  /** Makes readline's list equal to this history. Call it whenever readline has added a line. */
  show(lines: string[]): void {
    this.#shown = lines;
    lines.splice(0, lines.length, ...this.#entries);
  }

  add(statement: string): void {
    const line = asOneLine(statement);
    if (line.trim() === "") return;
    this.#entries = [...new Set([line, ...this.#entries])].slice(0, HISTORY_LINES_MAX);
    this.show(this.#shown);
    rememberLine(this.#path, line);
  }
}

function historyPath(): string | undefined {
  const chosen = environment("PEGASUS_HISTORY");
  if (chosen !== undefined && chosen !== "") return chosen;
  const home = environment("HOME");
  return home === undefined ? undefined : `${home}/.pegasus_history`;
}

/** Newest first, as readline keeps it; each line once. */
function readHistory(path: string | undefined): string[] {
  try {
    if (path === undefined) return [];
    const lines = lenientTextOf(Deno.readFileSync(path)).split(/\r?\n/).filter((line) =>
      line !== ""
    );
    const kept = [...new Set(lines.reverse())].slice(0, HISTORY_LINES_MAX);
    // Lines are only appended, so the file has to be made short again.
    if (lines.length > 2 * HISTORY_LINES_MAX) writeHistory(path, kept.toReversed());
    return kept;
  } catch {
    // No history yet, or no permission to read it: not worth a word.
    return [];
  }
}

/** Appended, because several prompts share the file. */
function rememberLine(path: string | undefined, line: string): void {
  if (path !== undefined) writeHistory(path, [line], true);
}

function writeHistory(path: string, lines: readonly string[], append = false): void {
  try {
    const text = lines.map((line) => `${line}\n`).join("");
    Deno.writeTextFileSync(path, text, { mode: 0o600, append });
  } catch {
    // A read-only home costs the history, not the shell.
  }
}
