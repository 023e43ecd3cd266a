// Renders what a command produces for the shell. Invariant: with --json every command writes exactly one line
// with one JSON value to standard output, whatever happens, and messages that are not part of the result go to
// standard error. With --output the result goes to a file.

import { type Json, jsonText } from "../rows/json_values.ts";
import type { Output } from "./context.ts";
import type { ShellIo, TextSink, Written } from "./io.ts";
import { progressText } from "./render.ts";

/** A command waits for its file while more characters than this are not written. */
const UNWRITTEN_MAX = 256 * 1024;

/** The output of one command at the prompt or in a script. */
export class TerminalOutput implements Output {
  readonly json: boolean;
  /** Receives the result instead of standard output. */
  sink: TextSink | undefined;
  readonly #io: ShellIo;
  readonly #forFile: Written[] = [];
  /** Items for the sink, and the write that is running or has failed. */
  #unwritten = "";
  #writing: Promise<void> | undefined;
  #hasFailed = false;
  #isAbandoned = false;
  #showsProgress = false;

  constructor(io: ShellIo, json: boolean) {
    this.#io = io;
    this.json = json;
  }

  get style(): Output["style"] {
    if (this.sink !== undefined) return undefined;
    return { columns: this.#io.columns?.() ?? Infinity, useColour: this.#io.useColour };
  }

  value(value: Json, text: string): void {
    this.#out(this.json ? `${jsonText(value)}\n` : text === "" ? "" : `${text}\n`);
  }

  bytes(bytes: Uint8Array): void {
    this.#out(bytes);
    // A prompt would cover the last line.
    if (this.sink === undefined && this.#io.outIsTerminal === true) this.#out("\n");
  }

  item(value: Json, text: string, index: number): Promise<void> {
    return this.#stream(this.json ? `${index === 0 ? "[" : ","}${jsonText(value)}` : `${text}\n`);
  }

  async endItems(count: number): Promise<void> {
    if (this.json) await this.#stream(count === 0 ? "[]\n" : "]\n");
  }

  note(text: string): void {
    this.#drawProgress("");
    if (!this.#isAbandoned) this.#io.err(`${text}\n`);
  }

  clearScreen(): void {
    if (this.#io.outIsTerminal === true) this.#io.out("\x1b[H\x1b[2J");
  }

  progress(file = ""): ((line: string) => void) | undefined {
    if (!this.#io.errIsTerminal || (file === "-" && this.#io.outIsTerminal)) return undefined;
    return (line) => this.#drawProgress(line);
  }

  /** Replaces the progress line, or removes it if `line` is "". All other output removes it first. */
  #drawProgress(line: string): void {
    if (this.#isAbandoned || (line === "" && !this.#showsProgress)) return;
    this.#showsProgress = line !== "";
    this.#io.err(progressText(line));
  }

  /** Writes the result to the file of --output, if there is one. */
  async finish(): Promise<void> {
    this.#drawProgress("");
    await this.#writing;
    for (const text of this.#forFile.splice(0)) await this.sink?.write(text);
    await this.sink?.close();
  }

  /** Drops all further output of a failed command, and leaves the file of --output unchanged. */
  async abandon(): Promise<void> {
    this.#drawProgress("");
    this.#isAbandoned = true;
    await this.#writing?.catch(() => {});
    await this.sink?.discard();
  }

  #out(text: Written): void {
    if (this.#isAbandoned) return;
    this.#drawProgress("");
    if (this.sink === undefined) this.#io.out(text);
    else this.#forFile.push(text);
  }

  async #stream(text: string): Promise<void> {
    if (this.#isAbandoned) return;
    this.#drawProgress("");
    if (this.sink === undefined) {
      this.#io.out(text);
      return await this.#io.ready?.();
    }
    this.#unwritten += text;
    if (this.#writing === undefined) {
      this.#writing = this.#writeItems(this.sink);
      this.#writing.catch(() => this.#hasFailed = true);
    }
    if (this.#hasFailed || this.#unwritten.length > UNWRITTEN_MAX) await this.#writing;
  }

  /** The items that arrive during one write share the next one. */
  async #writeItems(sink: TextSink): Promise<void> {
    do {
      const text = this.#unwritten;
      this.#unwritten = "";
      await sink.write(text);
    } while (this.#unwritten !== "" && !this.#isAbandoned);
    this.#writing = undefined;
  }
}
