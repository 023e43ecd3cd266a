// Runs command lines: finds the command, parses its words, asks before it destroys something, runs it once or
// again and again, and turns whatever happens into output and an exit status. Invariant: no command and no error
// ends the shell; only `exit` does.

import { counted } from "../../src/base/format.ts";
import { sleep, unlessAborted } from "../../src/base/async.ts";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { errorName, messageOf } from "../../src/base/errors.ts";
import { TerminalOutput } from "./terminal_output.ts";
import { META_SERVERS } from "../../src/client/routes/meta_client.ts";
import { TLS_MISMATCH } from "../../src/rpc/frame.ts";
import { Err, StoreError } from "../../src/client/mod.ts";
import { lookalikeHint } from "../../src/config/lookalikes.ts";
import { suggestion } from "../../src/config/suggest.ts";
import { needCommand } from "./commands/all.ts";
import { runOf } from "./commands/begin.ts";
import type { Connections } from "./connections.ts";
import { Context, type ShellState } from "./context.ts";
import { applyOptions, type Args, type Command, flagsOf, parseArgs } from "./declare.ts";
import { parseLine, SyntaxProblem, UsageProblem, type Word } from "./words.ts";
import { DataOutput, STDOUT_PATH } from "./data_output.ts";
import { usageLine } from "./help.ts";
import { Pager, type Screen } from "./pager.ts";
import { expandHome, type ShellIo, type Written } from "./io.ts";
import { jsonText } from "../rows/json_values.ts";
import { visible } from "./render.ts";
import { argsOf, refuseCutJson, withRedisAdvice } from "./hints.ts";

/** How long a command is waited for after Ctrl-C, ms: one that looks at it ends what it has begun. */
const GRACE_MS = 300;
const LONG_GRACE_MS = 5000;

const SOURCE_DEPTH_MAX = 16;

/** Exit statuses. */
export const STATUS_OK = 0;
export const STATUS_FAILED = 1;
export const STATUS_USAGE = 2;

/** What follows one of these is meant for the table or the cluster it chooses, and for no other. */
const CHOOSING: ReadonlySet<string> = new Set(["use", "cc"]);

/** Ctrl-C, and the command did not end by itself. */
class Interrupted extends Error {
  override readonly message = "Interrupted";
}

/** One call of a command. */
interface Call {
  readonly command: Command;
  readonly args: Args;
}

/** See the file comment. */
export class Runner {
  readonly state: ShellState;
  /** Asks the user at the prompt; `undefined` = there is none. */
  ask: (question: string) => Promise<string | undefined>;
  /** The same for what is not shown while it is typed. */
  askSecret: ((question: string) => Promise<string>) | undefined;
  /** The terminal at which a user reads; absent: nothing waits for a key. */
  screen: Screen | undefined;
  /** The last call of {@link run} ended the script: a command failed, was interrupted, or was `exit`. */
  hasStopped = false;
  /** The commands are typed or pasted at the prompt. */
  isInteractive = false;
  /** The commands that the last command, `source`, has read. */
  #script: Context["script"] = [];
  readonly #io: ShellIo;
  readonly #data: DataOutput;
  readonly #connections: Connections;
  #abort: AbortController | undefined;
  /** The last command asked for a row that does not exist. */
  #isMissing = false;
  /** Leaves the running command behind. */
  #leave = (): void => {};

  constructor(io: ShellIo, connections: Connections, state: ShellState) {
    this.#io = io;
    this.#data = new DataOutput(io);
    this.#connections = connections;
    this.state = state;
    this.askSecret = io.askSecret?.bind(io);
    this.ask = (question) => io.ask?.(question) ?? Promise.resolve(undefined);
  }

  /** Whether a command is running. */
  get isRunning(): boolean {
    return this.#abort !== undefined;
  }

  /** Stops the running command; for the second time at once, whatever it does. */
  interrupt(): void {
    if (this.#abort?.signal.aborted === true) this.#leave();
    else this.#abort?.abort();
  }

  /** Clusters known by name. */
  get clusterNames(): string[] {
    return this.#connections.known.map(({ name }) => name);
  }

  /** Names for completion. Empty if the cluster does not answer. */
  async names(): Promise<{ tables: string[]; nodes: string[] }> {
    try {
      const { admin } = this.#connections.cluster;
      const [{ tables }, nodes] = await Promise.all([
        admin.listTables("available"),
        admin.listNodes(),
      ]);
      return { tables: tables.map(({ name }) => name), nodes: nodes.map(({ node }) => node) };
    } catch {
      return { tables: [], nodes: [] };
    }
  }

  /**
   * Runs the commands of a text, which may have many lines.
   *
   * @param keepGoing Go on after a failed command, unless it was to choose a table or a cluster.
   * @returns The first status that is not 0.
   */
  async run(text: string, keepGoing: boolean): Promise<number> {
    let commands: Word[][];
    try {
      commands = parseLine(text);
    } catch (error) {
      return this.reportInvalidScript(error);
    }
    return await this.#runAll(commands, keepGoing, 0);
  }

  /** @param depth The number of `source` commands that are running. */
  async #runAll(commands: Context["script"], keepGoing: boolean, depth: number): Promise<number> {
    if (depth > SOURCE_DEPTH_MAX) {
      return this.reportInvalidScript(
        new UsageProblem(`source is nested more than ${SOURCE_DEPTH_MAX} levels deep`),
      );
    }
    let first = STATUS_OK;
    this.hasStopped = false;
    if (!this.isInteractive) this.#data.expect(commands, depth > 0);
    for (const [index, words] of commands.entries()) {
      this.#isMissing = false;
      this.#script = [];
      const { signal } = this.#abort = new AbortController();
      let status = await this.#call(words, commands[index + 1], depth, signal)
        .finally(() => this.#abort = undefined);
      const hasFailed = status !== STATUS_OK && (!this.#isMissing || this.state.stopAtMissing);
      if (hasFailed || signal.aborted) this.failTransaction();
      // A transaction without one of its changes is not what was meant.
      const isWhole = !CHOOSING.has(words[0]!.text.toLowerCase()) &&
        this.state.transaction === undefined;
      this.hasStopped = (hasFailed && !(keepGoing && isWhole)) || this.state.isLeaving ||
        signal.aborted;
      if (!this.hasStopped && this.#script.length > 0) {
        status = await this.#runAll(this.#script, keepGoing, depth + 1);
      }
      if (first === STATUS_OK) first = status;
      if (!this.hasStopped) continue;
      if (!this.state.isLeaving) this.#tellRest(words, commands.length - index - 1);
      break;
    }
    return first;
  }

  /** Prints an error that belongs to no command. @returns The exit status. */
  reportInvalidScript(error: unknown): number {
    this.hasStopped = true;
    this.failTransaction();
    return this.#report(error, undefined, { json: this.state.json, hasAnswered: false });
  }

  /** Prevents the commit of the open transaction, because one of its commands did not run. */
  failTransaction(): void {
    if (this.state.transaction !== undefined) this.state.transaction.hasFailed = true;
  }

  #resolvePaths({ command, args }: Call): void {
    for (const { name, type } of [...command.positionals ?? [], ...flagsOf(command)]) {
      if (type !== "file") continue;
      args.map(name, (path) => path === STDOUT_PATH ? "-" : expandHome(path));
    }
  }

  /** What is left out must not look as if it was done. */
  #tellRest(words: readonly Word[], count: number): void {
    if (count === 0) return;
    const verb = count === 1 ? "was" : "were";
    this.#io.err(`${counted(count, "command")} after "${words[0]!.text}" ${verb} not run\n`);
  }

  async #call(
    words: readonly Word[],
    next: readonly Word[] | undefined,
    depth: number,
    signal: AbortSignal,
  ): Promise<number> {
    // Before the words are understood it is known whether a program reads the answer.
    const isJsonAsked = words.some(({ text, quoted }) =>
      !quoted && (text === "--json" || text === "-j")
    );
    const json = this.state.json || isJsonAsked;
    let command: Command | undefined;
    let call: Call | undefined;
    try {
      refuseCutJson(words, next, this.isInteractive && depth === 0);
      command = needCommand(words[0]!.text, words);
      call = wantsHelp(words) ? helpOn(command) : { command, args: argsOf(command, words) };
      this.#resolvePaths(call);
      const everyMs = watchMsOf(call.args);
      await this.#confirm(call, signal);
      if (everyMs === 0) return await this.#paged(call, signal);
      return await this.#watch(call, everyMs, signal);
    } catch (error) {
      const explained = call === undefined
        ? await withRedisAdvice(error, words, this.state, this.#connections)
        : error;
      return this.#report(explained, command, { json, hasAnswered: false });
    }
  }

  /** @throws {Error} If the user does not agree, or there is none to ask. */
  async #confirm(call: Call, signal: AbortSignal): Promise<void> {
    const { command, args } = call;
    if (command.confirm === undefined || args.has("yes") || this.state.yes) return;
    const question = await command.confirm(args, this.#contextOf(call, signal).context);
    if (question === undefined) return;
    const asking = this.ask(`${question} [y/N] `);
    const answer = await unlessAborted(asking, signal, 0, () => new Interrupted()).catch(() => {
      this.#io.err("\n");
      return "";
    });
    if (answer === undefined) {
      throw new UsageProblem(`${question} There is no terminal to confirm this: add --yes`);
    }
    if (!/^\s*y(es)?\s*$/i.test(answer)) throw new Error("Nothing was done");
  }

  #contextOf(
    { command, args }: Call,
    signal: AbortSignal,
    io = this.#io,
  ): { context: Context; output: TerminalOutput } {
    const output = new TerminalOutput(io, this.state.json || args.has("json"));
    const context = new Context(io, output, this.state, this.#connections, signal);
    context.ask = this.ask;
    context.askSecret = this.askSecret;
    applyOptions(context, command, args);
    return { context, output };
  }

  /** Runs a command once. What only reads may print more than a screen, and ends when the rest is not wanted. */
  async #paged(call: Call, signal: AbortSignal): Promise<number> {
    const { command, args } = call;
    const isText = !this.state.json && !args.has("json") && !args.has("output") && !args.has("raw");
    const mayWait = command.changes !== true && this.state.usesPager !== false && isText;
    if (this.screen === undefined || !mayWait) return await this.#once(call, signal);
    const pager = new Pager(this.#io, this.screen, signal, () => this.interrupt());
    const either = AbortSignal.any([signal, pager.quit.signal]);
    const status = await this.#once(call, either, pager.io);
    await pager.finish();
    return pager.quit.signal.aborted ? STATUS_OK : status;
  }

  async #once(call: Call, signal: AbortSignal, screen?: ShellIo): Promise<number> {
    const { command, args } = call;
    const io = screen ?? this.#data.ioFor(command, args, this.state.json || args.has("json"));
    const { context, output } = this.#contextOf(call, signal, io);
    const file = args.text("output");
    try {
      if (file !== undefined) output.sink = await this.#io.createFile(file);
      // Long commands look at the signal and end properly; the others are left behind after a moment.
      const graceMs = command.isLong === true ? LONG_GRACE_MS : GRACE_MS;
      const left = new Promise<never>((_, reject) => this.#leave = () => reject(new Interrupted()));
      const running = Promise.resolve(runOf(command, this.state)(context, args));
      await unlessAborted(Promise.race([running, left]), signal, graceMs, () => new Interrupted());
      if (!context.hasAnswered) context.answer(null, "");
      await output.finish();
      this.#script = context.script;
      if (file !== undefined && file !== "-") this.#tellFile(context, file, io);
      return context.isNegative || context.isMissing ? STATUS_FAILED : STATUS_OK;
    } catch (error) {
      // It may have failed while it closed the file.
      await output.abandon().catch(() => {});
      // One value per command on standard output: rows that are already out there keep the place.
      const hasAnswered = context.hasAnswered && output.sink === undefined;
      const said = { json: context.json, hasAnswered };
      return this.#report(await this.#withHint(error, call, context), command, said, io);
    } finally {
      this.#isMissing = context.isMissing;
    }
  }

  /** What to do: a table that does not exist was perhaps only misspelt, a meta server is somewhere else. */
  async #withHint(error: unknown, { command, args }: Call, context: Context): Promise<unknown> {
    // What has a cause was explained where that was known; it may be about another cluster.
    if (!(error instanceof StoreError) || error.cause instanceof StoreError) return error;
    if (error.code === Err.CONNECT_FAILED && error.detail.includes(META_SERVERS)) {
      if (error.detail.includes(TLS_MISMATCH)) {
        return new StoreError(error.code, `${error.detail}; use --tls-ca FILE to connect with TLS`);
      }
      // The TLS library reports certificate errors as text only. This affects nothing but the hint.
      if (error.detail.includes("certificate")) return error;
      const hint = "; is a meta server running there? Use --meta or cc to choose another";
      return new StoreError(error.code, error.detail + hint);
    }
    // Some operations report a missing table like any other missing object.
    const isObject = error.code === Err.OBJECT_NOT_FOUND &&
      command.positionals?.[0]?.type === "table";
    if (error.code !== Err.APP_NOT_EXIST && !isObject) return error;
    const places = [...command.positionals ?? [], ...flagsOf(command)];
    const given = places.filter(({ type }) => type === "table").map(({ name }) => args.text(name));
    const { tables } = await this.names();
    const wanted = [...given, context.state.tableName].find((name) =>
      name !== undefined && !tables.includes(name)
    );
    if (wanted === undefined) return error;
    const hint = suggestion(wanted, tables) || '; "ls" lists the tables';
    return new StoreError(error.code, error.detail + hint);
  }

  #tellFile(context: Context, file: string, io: ShellIo): void {
    if (context.json) io.out(`${jsonText({ file })}\n`);
    else this.#io.err(`Written to ${file}\n`);
  }

  /** Until Ctrl-C; a failure is shown and the next round tries again: one watches when something is wrong. */
  async #watch(call: Call, everyMs: number, signal: AbortSignal): Promise<number> {
    const isScreen = this.#io.useColour && !call.args.has("output") && !call.args.has("json") &&
      !this.state.json;
    let status = STATUS_OK;
    for (;;) {
      const round = isScreen ? new ScreenRound(this.#io) : undefined;
      const last = await this.#once(call, signal, round?.io);
      if (signal.aborted) return status;
      round?.show(`${call.command.name}, every ${everyMs / 1000} s`);
      status = last;
      if (status === STATUS_USAGE) return status;
      await sleep(everyMs, signal);
      if (signal.aborted) return status;
    }
  }

  #report(
    error: unknown,
    command: Command | undefined,
    { json, hasAnswered }: { readonly json: boolean; readonly hasAnswered: boolean },
    io = this.#io,
  ): number {
    const isUsage = error instanceof UsageProblem || error instanceof SyntaxProblem;
    const said = messageOf(error);
    const message = isUsage ? said + lookalikeHint(said) : said;
    if (json) {
      const code = error instanceof StoreError
        ? errorName(error.code)
        : isUsage
        ? "USAGE"
        : "FAILED";
      const outcome = isUnknown(error, command) ? "unknown" : "not done";
      // The code stands beside it.
      const detail = error instanceof StoreError ? error.detail : message;
      const text = `${jsonText({ error: { code, outcome, message: detail } })}\n`;
      if (hasAnswered) io.err(text);
      else io.out(text);
    } else {
      const hint = isUsage && command !== undefined
        ? `\nUsage: ${usageLine(command)}; see "help ${command.name}" for details`
        : "";
      const note = isUnknown(error, command)
        ? "\nThe outcome is unknown: the command may have taken effect"
        : "";
      io.err(`${this.#red("ERROR:")} ${visible(message)}${note}${hint}\n`);
    }
    return isUsage ? STATUS_USAGE : STATUS_FAILED;
  }

  #red(text: string): string {
    return this.#io.useColour ? `\x1b[31m${text}\x1b[39m` : text;
  }
}

/** What a watched command prints, kept until it is whole: the screen changes at once. */
class ScreenRound {
  readonly io: ShellIo;
  readonly #real: ShellIo;
  #text = "";

  constructor(real: ShellIo) {
    this.#real = real;
    const keep = (text: Written) => {
      this.#text += typeof text === "string" ? text : fromUtf8(text);
    };
    this.io = { ...real, errIsTerminal: false, out: keep, err: keep };
  }

  show(title: string): void {
    const time = new Date().toISOString().slice(11, 19);
    this.#real.out(`\x1b[H\x1b[2J${title}, ${time} UTC; Ctrl-C to stop\n\n${this.#text}`);
  }
}

/** `set --help` is `help set`. */
function wantsHelp(words: readonly Word[]): boolean {
  const end = words.findIndex(({ text, quoted }) => !quoted && text === "--");
  const options = end < 0 ? words : words.slice(0, end);
  return options.some(({ text, quoted }) => !quoted && text === "--help");
}

function helpOn({ name }: Command): Call {
  const help = needCommand("help");
  return { command: help, args: parseArgs(help, parseLine(`help ${name}`)[0]!.slice(1)) };
}

/** Milliseconds of --watch, 0 without it. @throws {UsageProblem} */
function watchMsOf(args: Args): number {
  const seconds = args.int("watch");
  if (seconds === undefined) return 0;
  if (seconds < 1) throw new UsageProblem(`--watch is ${seconds}, expected 1 second or more`);
  return seconds * 1000;
}

/** For a change the difference matters to the person at the prompt. */
function isUnknown(error: unknown, command: Command | undefined): boolean {
  if (command?.changes !== true) return false;
  return error instanceof Interrupted ||
    (error instanceof StoreError && error.outcome === "unknown");
}
