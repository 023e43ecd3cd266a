// Questions and orders to every server of the cluster at once, or to some.

import { counted } from "../../../src/base/format.ts";
import type { Context } from "../context.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { UNKNOWN_COMMAND, UNKNOWN_SETTING } from "../../../src/base/frozen_texts.ts";
import { Args, argument, type Command } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import { rulesQuestion } from "./compaction.ts";
import type { Json } from "../render.ts";
import { askAll, askLeader, type Reply, type Target, TARGET_FLAGS, targetsOf } from "./targets.ts";

const HEAD = ["address", "role", "version", "commit", "started", "shards", "http_port", "error"];

const serverInfo: Command = {
  name: "server_info",
  group: "cluster",
  brief: "Print the version, commit and start time of all or selected servers",
  examples: ["server_info -t meta-server"],
  result: [{
    address: "text",
    role: "text",
    version: "text?",
    commit: "text?",
    started: "text?",
    shards: "any",
    http_port: "any",
    error: "text",
  }],
  flags: TARGET_FLAGS,
  async run(context, args) {
    const type = args.text("type") ?? "all";
    const targets = await targetsOf(context, args);
    const replies = await askAll(targets, ({ address }) => context.admin.serverInfo(address));
    const rows = replies.map(({ target: { shown: address }, value, error }): Json[] => {
      if (value === undefined) return [address, "", "", "", "", "", "", error];
      const { role, version, commit, startedAt, shardCount, httpPort } = value;
      const started = new Date(startedAt).toISOString();
      return [address, role, version, commit, started, shardCount, httpPort, ""];
    });
    const shown = rows.filter(([, role]) =>
      type === "all" || role === "" || type.startsWith(String(role))
    );
    context.answerTable(HEAD, shown);
    // A silent server is a negative answer.
    const silent = shown.filter((row) => row.at(-1) !== "").length;
    context.isNegative = silent > 0;
    context.note(`${counted(shown.length, "server")}, ${silent} not responding`);
  },
};

/** One value for each server: its output, or its error. */
function answerReplies(context: Context, replies: readonly Reply<string>[]): void {
  const value = replies.map(({ target, value, error }) => ({
    address: target.shown,
    ...(value === undefined ? { error } : { output: value }),
  }));
  const text = replies.map(({ target, value, error }) => {
    if (value === undefined) return `[${target.shown}] ERROR: ${error}`;
    const output = value.trimEnd();
    return output.includes("\n") ? `[${target.shown}]\n${output}` : `[${target.shown}] ${output}`;
  });
  context.answer(value, text.join("\n"));
  const failed = replies.filter(({ value }) => value === undefined).length;
  context.isNegative = failed > 0;
  context.note(`${counted(replies.length - failed, "server")} succeeded, ${failed} failed`);
}

/** Runs a maintenance command on the chosen servers. */
async function remote(
  context: Context,
  targets: readonly Target[],
  command: string,
  words: readonly string[],
): Promise<Reply<string>[]> {
  if (targets.length === 0) throw new Error("There is no such server");
  return await askAll(
    targets,
    ({ address }) => context.admin.remoteCommand(address, command, words),
  );
}

/** Kinds of servers as admin-cli names them, in front of everything else. */
const KINDS: Readonly<Record<string, string>> = { meta: "meta-server", replica: "replica-server" };

/**
 * Words of the arguments without a kind of servers at their beginning, and the arguments with it as --type:
 * `remote_command meta version`, `server_config replica NAME get`.
 */
function kindFirst(args: Args, names: readonly string[]): [words: string[], args: Args] {
  const words = names.flatMap((name) => args.all(name)).map(({ text }) => text);
  const kind = KINDS[words[0] ?? ""];
  if (kind === undefined) return [words, args];
  if (args.has("type")) throw new UsageProblem(`Choose one of "${words[0]}" and --type`);
  const own = new Args();
  for (const word of args.all("list")) own.add("list", word);
  own.add("type", { bytes: utf8(kind), text: kind, quoted: false });
  return [words.slice(1), own];
}

/** Meta and replica servers know different words: where none was chosen, those count that know this one. */
function known(args: Args, replies: Reply<string>[], unknown: string): Reply<string>[] {
  if (args.has("type") || args.has("list")) return replies;
  const answers = replies.filter(({ value, error }) =>
    value !== undefined || !error.includes(unknown)
  );
  return answers.length > 0 ? answers : replies;
}

const remoteCommand: Command = {
  name: "remote_command",
  changes: true,
  group: "cluster",
  brief: "Run a maintenance command on servers and print each response",
  examples: [
    "remote_command -t replica-server help  # list the available commands",
    "remote_command -l 10.0.0.1:34801 kill-partition 1.3  # close one replica of one server",
    "remote_command checkpoint 2  # make all replicas of table 2 durable now",
  ],
  positionals: [
    argument("<command>", "text", "Command to run; help lists them"),
    argument("[arguments...]", "text", "Arguments of the command"),
  ],
  flags: TARGET_FLAGS,
  confirm(args, context) {
    const [[command, ...words]] = kindFirst(args, ["command", "arguments"]);
    if (command !== "compact" && command !== "compact-table") return undefined;
    const ids = words.map((word) => Number.parseInt(word));
    return rulesQuestion(context, ({ tableId }) => ids.length === 0 || ids.includes(tableId));
  },
  async run(context, args) {
    const [[command, ...words], own] = kindFirst(args, ["command", "arguments"]);
    if (command === undefined) throw new UsageProblem("<command> is missing");
    const replies = await remote(context, await targetsOf(context, own), command, words);
    answerReplies(context, known(own, replies, UNKNOWN_COMMAND));
  },
};

const flushLog: Command = {
  name: "flush_log",
  changes: true,
  group: "cluster",
  brief: "Sync the private logs of replica servers to disk now",
  details: [
    "Private logs are synced every second anyway, and acknowledged writes are already durable in",
    "the shared log.",
  ],
  examples: ["flush_log", "flush_log -l 10.0.0.1:34801"],
  flags: TARGET_FLAGS,
  async run(context, args) {
    const targets = await targetsOf(context, args);
    const servers = targets.filter(({ role }) => role !== "meta");
    if (servers.length === 0) throw new UsageProblem("Meta servers have no private logs");
    answerReplies(context, await remote(context, servers, "flush-log", []));
  },
};

const serverConfig: Command = {
  name: "server_config",
  changes: true,
  group: "cluster",
  brief: "Print or change the settings of running servers",
  details: [
    "A setting that requires a restart is rejected, and the error lists the settings that can be",
    "changed at runtime. A change is stored in the cluster and overrides flags, environment",
    "variables and files until it is reset. With -l, it applies only to those servers, until they",
    "restart.",
  ],
  examples: [
    "server_config -t meta-server  # all settings of meta servers",
    "server_config replica list",
    "server_config cure-interval",
    "server_config cure-interval set 2s",
    "server_config cure-interval reset",
  ],
  positionals: [
    argument(
      "[words...]",
      "text",
      "[meta|replica] [list | NAME [get | set VALUE | reset]]; NAME as in docs/reference/configuration.md",
    ),
  ],
  flags: TARGET_FLAGS,
  async run(context, args) {
    const [words, own] = kindFirst(args, ["words"]);
    const [name = "list", action = "get", value, ...more] = words;
    if (
      !["get", "set", "reset"].includes(action) || more.length > 0 ||
      (action === "set") !== (value !== undefined)
    ) {
      throw new UsageProblem('Expected "server_config NAME" or "server_config NAME set VALUE"');
    }
    const targets = await targetsOf(context, own);
    if (name === "list") {
      return answerReplies(context, await remote(context, targets, "config", []));
    }
    const found = await askSetting(context, targets, own, name);
    if (action === "get") return answerReplies(context, found);
    const servers = found.map(({ target }) => target);
    if (action === "reset") {
      if (own.has("list")) {
        throw new UsageProblem("reset applies to all servers of a role: omit -l");
      }
      await storeSetting(context, servers, [name]);
      return answerReplies(context, await askSetting(context, servers, own, name));
    }
    const replies = await remote(context, servers, "config-set", [name, value!]);
    const changed = replies.filter((reply) => reply.value !== undefined).map(({ target }) =>
      target
    );
    if (!own.has("list")) await storeSetting(context, changed, [name, value!]);
    answerReplies(context, replies);
  },
};

/** Stores a setting for the roles of some servers, or removes it if `words` has no value. */
async function storeSetting(
  context: Context,
  servers: readonly Target[],
  words: readonly string[],
): Promise<void> {
  for (const role of new Set(servers.map(({ role }) => role))) {
    await askLeader(context, "store-setting", [role, ...words]);
  }
}

/** The setting of every server that has it: meta and replica servers have different ones. */
async function askSetting(
  context: Context,
  targets: readonly Target[],
  args: Args,
  name: string,
): Promise<Reply<string>[]> {
  const replies = await askAll(targets, async ({ address }) => {
    const found = JSON.parse(await context.admin.remoteCommand(address, "config", [name]));
    const mutable = found.mutable ? "can be changed" : "requires a restart";
    return `${found.value} (default ${found.default}; ${found.allowed}; ${mutable})`;
  });
  return known(args, replies, UNKNOWN_SETTING);
}

/** See the file comment. */
export const SERVER_COMMANDS: readonly Command[] = [
  serverInfo,
  remoteCommand,
  flushLog,
  serverConfig,
];
