// Keeps standard output free of other text in a script that writes data to it, as in "use t; export -". The other commands then print
// to standard error.

import { fromUtf8 } from "../../src/base/bytes.ts";
import { needCommand } from "./commands/all.ts";
import { type Args, type Command, parseArgs } from "./declare.ts";
import type { ShellIo } from "./io.ts";
import { UsageProblem, type Word } from "./words.ts";

/** What a command writes to standard output: the content of a file, or a raw value. */
type DataKind = "file" | "value";

/** The other name of standard output. */
export const STDOUT_PATH = "/dev/stdout";
const DATA_WORDS = /^(--raw|(--output=|-o)?(-|\/dev\/stdout))$/;

function dataKindOf(command: Command, args: Args): DataKind | undefined {
  if (args.has("raw") && !args.has("output")) return "value";
  const results = (command.positionals ?? []).filter(({ isResult }) => isResult === true);
  const paths = [...results.map(({ name }) => name), "output"].map((name) => args.text(name));
  return paths.some((path) => path === "-" || path === STDOUT_PATH) ? "file" : undefined;
}

function dataKindIn(words: readonly Word[]): DataKind | undefined {
  if (!words.some(({ text }) => DATA_WORDS.test(text))) return undefined;
  try {
    const command = needCommand(words[0]!.text, words);
    return dataKindOf(command, parseArgs(command, words.slice(1)));
  } catch (error) {
    // The command reports it when it runs.
    if (!(error instanceof UsageProblem)) throw error;
    return undefined;
  }
}

/** Decides where the commands of a script print. */
export class DataOutput {
  readonly #direct: ShellIo;
  readonly #watched: ShellIo;
  readonly #diverted: ShellIo;
  /** Nothing may follow a file, so this lasts until the shell exits. */
  #writesFile = false;
  /** A program that drives the shell through a pipe may wait for later results, so this lasts only for one batch of commands. */
  #writesValue = false;
  #hasPrinted = false;

  constructor(io: ShellIo) {
    this.#direct = io;
    this.#watched = {
      ...io,
      out: (text) => {
        this.#hasPrinted ||= text.length > 0;
        io.out(text);
      },
    };
    this.#diverted = {
      ...io,
      out: (text) => io.err(typeof text === "string" ? text : fromUtf8(text)),
    };
  }

  /** Looks at the commands that run next. @param isNested They come from `source`, within the current batch. */
  expect(commands: readonly (readonly Word[])[], isNested: boolean): void {
    if (this.#direct.outIsTerminal === true) return;
    const kinds = new Set(commands.map(dataKindIn));
    this.#writesValue = kinds.has("value") || (isNested && this.#writesValue);
    this.#writesFile ||= kinds.has("file");
  }

  /**
   * The streams for one command. Beside raw values, the rows that other commands read are data too, and so is JSON.
   *
   * @throws {UsageProblem} If a file would follow other output
   */
  ioFor(command: Command, args: Args, isJson: boolean): ShellIo {
    const kind = dataKindOf(command, args);
    if (kind === "file" && this.#writesFile && this.#hasPrinted) {
      throw new UsageProblem(
        "Earlier commands have printed to standard output, in front of the data: " +
          "pass all commands with -e, use --table instead of use, or write to a file",
      );
    }
    if (kind !== undefined) return this.#direct;
    const isData = isJson || (command.group === "data" && command.changes !== true);
    return this.#writesFile || (this.#writesValue && !isData) ? this.#diverted : this.#watched;
  }
}
