// What the shell needs from the outside world, as an interface, so that tests can hold a shell in their hand;
// `terminalIo` is the real one. The only file of the shell that touches process and disk, but for
// line_editor.ts and offline.ts.

import dns from "node:dns/promises";
import { existsSync, fstatSync } from "node:fs";
import { isIP } from "node:net";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { fileProblem, writingFile } from "../process/file_problem.ts";
import { removeOnExit } from "../process/partial_files.ts";
import { withoutEcho } from "../process/signals.ts";
import type { PlacedFile } from "../rows/fields.ts";
import { type FoundFile, inputFiles, placedFile } from "../rows/input_files.ts";
import { publishFile } from "../../storage/fs/durable_file.ts";

/** What is written: text in UTF-8, or bytes as they are. */
export type Written = string | Uint8Array;

/** Receives the content of an output file. */
export interface TextSink {
  write(text: Written): Promise<void>;
  /** The text is whole: only now it stands in the file. */
  close(): Promise<void>;
  /** The text will never be whole: the file is as it was. */
  discard(): Promise<void>;
}

/** A file being read in chunks. */
export interface ByteSource {
  /** Bytes in all; 0 if unknown. */
  readonly size: number;
  readonly chunks: AsyncIterable<Uint8Array>;
  /** The same bytes, anywhere; absent: it is a pipe. */
  readonly file?: PlacedFile;
}

/** What commands use of the machine. The HTTP API provides it from the request and the response. */
export interface CommandFiles {
  /** The name behind an IP address; `undefined` if it has none. Absent: names cannot be looked up. */
  hostNameOf?(ip: string): Promise<string | undefined>;
  /** Files of rows in a folder; `undefined`: the path is none. Absent: there are no folders. */
  filesIn?(path: string, takesUnfinished: boolean): readonly FoundFile[] | undefined;
  /** The password that is in a file. Absent: files are those of this process. */
  passwordOf?(path: string): string;
  /** @param path "-" = standard input */
  openFile(path: string): Promise<ByteSource>;
  /** @param path "-" = standard output */
  createFile(path: string): Promise<TextSink>;
}

/** The terminal and the files. */
export interface ShellIo extends CommandFiles {
  out(text: Written): void;
  err(text: string): void;
  /** Resolves when the reader reads on; absent: whatever is written has been taken. */
  ready?(): Promise<void>;
  readonly inputIsTerminal: boolean;
  readonly errIsTerminal: boolean;
  /** Absent: it is none. */
  readonly outIsTerminal?: boolean;
  /** Escape sequences for colours are welcome. */
  readonly useColour: boolean;
  /** Asks the user at the terminal, never on an output that goes elsewhere; absent or `undefined`: there is none. */
  ask?(question: string): Promise<string | undefined>;
  /** Asks for something that is not shown while it is typed; absent: there is no user at the terminal. */
  askSecret?(question: string): Promise<string>;
  /** Calls `handler` for every Ctrl-C that no prompt takes. Absent: there is none. @returns Ends that. */
  onInterrupt?(handler: () => void): () => void;
  /** Everything on standard input. */
  readInput(): Promise<Uint8Array>;
  /** Standard input as it arrives. Absent if it is a terminal, or a file, which is checked as a whole before it runs. */
  pipedInput?(): AsyncIterable<Uint8Array>;
  /** The width of the terminal on standard output; absent or `undefined` if there is none. */
  columns?(): number | undefined;
}

/** The process's streams and files. */
export function terminalIo(): ShellIo {
  const errIsTerminal = Deno.stderr.isTerminal();
  const inputIsTerminal = Deno.stdin.isTerminal();
  const outIsTerminal = Deno.stdout.isTerminal();
  // Where a person sees a question: what goes into a file or a pipe is none of it.
  const screen = errIsTerminal ? Deno.stderr : outIsTerminal ? Deno.stdout : undefined;
  const isAttended = inputIsTerminal && screen !== undefined;
  const isPlain = (environment("NO_COLOR") ?? "") !== "" || environment("TERM") === "dumb";
  return {
    out: (text) => writeAll(Deno.stdout, text),
    err: (text) => writeAll(Deno.stderr, text),
    inputIsTerminal,
    errIsTerminal,
    outIsTerminal,
    useColour: errIsTerminal && outIsTerminal && !isPlain,
    ...(isAttended
      ? {
        ask: (question: string) => readTyped(screen, question),
        askSecret: (question: string) => readHidden(screen, question),
      }
      : {}),
    hostNameOf,
    onInterrupt: (handler) => {
      const hear = withoutEcho(handler);
      Deno.addSignalListener("SIGINT", hear);
      return () => Deno.removeSignalListener("SIGINT", hear);
    },
    filesIn: (path, takesUnfinished) =>
      isFolder(path) ? inputFiles([path], takesUnfinished) : undefined,
    readInput: async () => await new Response(Deno.stdin.readable).bytes(),
    ...(inputIsTerminal || fstatSync(0).isFile() ? {} : { pipedInput: () => Deno.stdin.readable }),
    columns: () => outIsTerminal ? Deno.consoleSize().columns || undefined : undefined,
    async openFile(path) {
      if (path === "-") return { size: 0, chunks: Deno.stdin.readable };
      try {
        const { size, isFile } = await Deno.stat(path);
        const { readable: chunks } = await Deno.open(path);
        return isFile ? { size, chunks, file: placedFile(path, size) } : { size, chunks };
      } catch (error) {
        throw fileProblem("read", `"${path}"`, error);
      }
    },
    createFile,
  };
}

/** Replaces a leading ~ with the home directory, unless the working directory has a file of that name. */
export function expandHome(path: string): string {
  const home = /^~(\/|$)/.test(path) && !existsSync("~") ? environment("HOME") : undefined;
  return home ? home + path.slice(1) : path;
}

/** Whether a path leads to a folder. */
export function isFolder(path: string): boolean {
  try {
    return Deno.statSync(path).isDirectory;
  } catch {
    return false;
  }
}

/**
 * Opens a file to be written. What stands there stays until the new text is whole: that grows beside it, under a
 * name of its own, as others may write the same file now. Only what cannot be replaced, like a pipe, is written to
 * at once.
 */
export async function createFile(path: string): Promise<TextSink> {
  if (path === "-") return STANDARD_OUTPUT;
  return await writingFile(path, async () => {
    const place = await placeOf(path);
    if (place === undefined) return new PipeSink(path, await Deno.open(path, { write: true }));
    const part = `${place.target}.${crypto.randomUUID().slice(0, 8)}.part`;
    const file = await Deno.open(part, { write: true, createNew: true });
    const sink = new FileSink(path, file, part, place.target);
    try {
      if (place.mode !== undefined) await Deno.chmod(part, place.mode);
    } catch (error) {
      await sink.discard();
      throw error;
    }
    return sink;
  });
}

const STANDARD_OUTPUT: TextSink = {
  write: (text) => Promise.resolve(writeAll(Deno.stdout, text)),
  close: () => Promise.resolve(),
  discard: () => Promise.resolve(),
};

/** What is read while it is written. */
class PipeSink implements TextSink {
  protected readonly path: string;
  protected readonly file: Deno.FsFile;

  constructor(path: string, file: Deno.FsFile) {
    this.path = path;
    this.file = file;
  }

  async write(text: Written): Promise<void> {
    const bytes = bytesOf(text);
    await writingFile(this.path, async () => {
      for (let at = 0; at < bytes.length;) at += await this.file.write(bytes.subarray(at));
    });
  }

  async close(): Promise<void> {
    this.file.close();
  }

  async discard(): Promise<void> {
    this.file.close();
  }
}

/** A file that gets its text, or none of it. */
class FileSink extends PipeSink {
  readonly #part: string;
  readonly #target: string;
  readonly #removal: Disposable;
  #isOpen = true;

  constructor(path: string, file: Deno.FsFile, part: string, target: string) {
    super(path, file);
    this.#part = part;
    this.#target = target;
    this.#removal = removeOnExit(part);
  }

  override async close(): Promise<void> {
    await writingFile(this.path, async () => {
      // A disk may be full only now.
      await this.file.sync();
      this.#close();
      publishFile(this.#part, this.#target);
      this.#removal[Symbol.dispose]();
    });
  }

  override async discard(): Promise<void> {
    using _ = this.#removal;
    this.#close();
    await Deno.remove(this.#part);
  }

  #close(): void {
    if (this.#isOpen) this.file.close();
    this.#isOpen = false;
  }
}

/** The file behind a path, with its rights if it exists; `undefined`: it is none, and cannot be replaced. */
async function placeOf(path: string): Promise<{ target: string; mode?: number } | undefined> {
  let found: Deno.FileInfo;
  try {
    found = await Deno.stat(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return { target: path };
    throw error;
  }
  if (!found.isFile) return undefined;
  // A user who may not write to a file may not replace it.
  (await Deno.open(path, { write: true })).close();
  const target = await Deno.realPath(path);
  return found.mode === null ? { target } : { target, mode: found.mode & 0o777 };
}

/** What takes text at once. */
interface Output {
  writeSync(bytes: Uint8Array): number;
}

/** Reads a line from the terminal, which lets it be edited; what stands there at Ctrl-D. */
async function readTyped(screen: Output, question: string): Promise<string> {
  writeAll(screen, question);
  const typed: number[] = [];
  // A terminal gives no more than a line at a time.
  const chunk = new Uint8Array(4096);
  for (;;) {
    const count = await Deno.stdin.read(chunk) ?? 0;
    for (const byte of chunk.subarray(0, count)) {
      if (byte === 10) return fromUtf8(Uint8Array.from(typed));
      typed.push(byte);
    }
    if (count === 0) return fromUtf8(Uint8Array.from(typed));
  }
}

/** Reads a line from the terminal without showing it. @throws {Error} After Ctrl-C or Ctrl-D */
async function readHidden(screen: Output, question: string): Promise<string> {
  // In this order: what is typed as soon as the question stands there is not shown either.
  Deno.stdin.setRaw(true);
  try {
    writeAll(screen, question);
    const typed: number[] = [];
    const chunk = new Uint8Array(256);
    for (;;) {
      const count = await Deno.stdin.read(chunk);
      for (const byte of chunk.subarray(0, count ?? 0)) {
        if (byte === 13 || byte === 10) return fromUtf8(Uint8Array.from(typed));
        if (byte === 3 || byte === 4) throw new Error("No password was given");
        // Backspace takes a whole character: its bytes above 0x7f follow the first one.
        if (byte !== 127 && byte !== 8) typed.push(byte);
        else while (((typed.pop() ?? 0) & 0xc0) === 0x80);
      }
      if (count === null) throw new Error("No password was given");
    }
  } finally {
    Deno.stdin.setRaw(false);
    writeAll(screen, "\n");
  }
}

/** As the system's own resolver knows it: hosts file, DNS. */
async function hostNameOf(ip: string): Promise<string | undefined> {
  if (isIP(ip) === 0) return undefined;
  try {
    // The port is of no interest, but must be one.
    const { hostname } = await dns.lookupService(ip, 80);
    return hostname === ip ? undefined : hostname;
  } catch {
    return undefined;
  }
}

/** A variable of the environment; `undefined` also if reading it is not permitted. */
export function environment(name: string): string | undefined {
  try {
    return Deno.env.get(name);
  } catch {
    return undefined;
  }
}

/** Exit status of a program whose output is not read, as shells have it: 128 + SIGPIPE. */
const STATUS_NO_READER = 141;

function bytesOf(text: Written): Uint8Array {
  return typeof text === "string" ? utf8(text) : text;
}

function writeAll(stream: Output, text: Written): void {
  const bytes = bytesOf(text);
  for (let at = 0; at < bytes.length;) {
    try {
      at += stream.writeSync(bytes.subarray(at));
    } catch (error) {
      // `shell ... | head`: the reader has seen enough. What was still to be done is not done.
      if (error instanceof Deno.errors.BrokenPipe) Deno.exit(STATUS_NO_READER);
      // A pipe that is full for the moment; there is nothing to do meanwhile.
      if (!(error instanceof Deno.errors.WouldBlock)) throw error;
    }
  }
}
