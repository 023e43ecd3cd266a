// Commands about the shell itself, and hash, which says where a row is stored.

import { crc64 } from "../../../src/base/crc.ts";
import { partitionIndexOf, placingPart, slotOfHashKey } from "../../../src/schema/key_format.ts";
import { VERSION } from "../../process/version.ts";
import { argument, type Command, option } from "../declare.ts";
import type { Json } from "../render.ts";
import { HASH_KEY, SORT_KEY } from "./data.ts";
import { OPTIONAL_TABLE } from "./common.ts";

const version: Command = {
  name: "version",
  group: "session",
  brief: "Print the version of the shell",
  run(context) {
    context.answer(VERSION, VERSION);
  },
};

const exit: Command = {
  name: "exit",
  aliases: ["quit"],
  group: "session",
  brief: "Exit the shell",
  run(context) {
    context.state.isLeaving = true;
    context.hasAnswered = true;
  },
};

const clear: Command = {
  name: "clear",
  group: "session",
  brief: "Clear the screen",
  run(context) {
    context.output.clearScreen?.();
  },
};

const use: Command = {
  name: "use",
  group: "session",
  brief: "Select the table for data commands, or print the selected table",
  examples: ["use users"],
  positionals: [OPTIONAL_TABLE],
  async run(context, args) {
    const name = args.text("table");
    if (name !== undefined) {
      await context.admin.tableConfig(name);
      context.state.tableName = name;
    }
    const chosen = context.state.tableName;
    const text = chosen === undefined ? "No table is selected" : `OK, using "${chosen}"`;
    context.answer(chosen ?? null, text);
  },
};

const cc: Command = {
  name: "cc",
  group: "session",
  brief: "Connect to another cluster, or list the named clusters",
  details: [
    "Names come from add_cluster and from ~/.pegasus_clusters (or --clusters FILE). Each line of",
    "that file is NAME HOST:PORT,HOST:PORT, followed by user=ada password-file=PATH if the cluster",
    "needs different credentials. If the cluster does not respond, the shell stays with the",
    "current one.",
  ],
  examples: ["cc", "cc east", "cc 10.0.0.1:34601,10.0.0.2:34601  # by its meta servers"],
  positionals: [
    argument(
      "[cluster]",
      "cluster",
      "Cluster name, or comma-separated meta server addresses (host:port)",
    ),
  ],
  async run(context, args) {
    const { connections } = context;
    const wanted = args.text("cluster");
    if (wanted !== undefined) {
      await connections.change(wanted);
      context.state.tableName = undefined;
    }
    const { name = "", metas } = connections;
    if (wanted !== undefined) {
      const text = `OK, connected to ${name === "" ? metas.join(",") : name}`;
      return context.answer({ cluster: name, meta_servers: metas.join(",") }, text);
    }
    const isCurrent = (known: { readonly metas: readonly string[] }) =>
      known.metas.join() === metas.join();
    const named = await connections.named();
    const all = named.some(isCurrent) ? named : [{ name: "", metas }, ...named];
    const listed = all.map((known): Json[] => {
      return [isCurrent(known) ? "*" : "", known.name, known.metas.join(",")];
    });
    context.answerTable(["current", "cluster", "meta_servers"], listed);
  },
};

const timeout: Command = {
  name: "timeout",
  group: "session",
  brief: "Set or print the operation timeout",
  examples: ["timeout 10000"],
  positionals: [argument("[ms]", "int", "Timeout in milliseconds")],
  run(context, args) {
    const ms = args.int("ms");
    if (ms !== undefined && ms <= 0) {
      throw new Error(`The timeout is ${ms} ms, expected more than 0`);
    }
    context.state.timeoutMs = ms ?? context.state.timeoutMs;
    context.answer(context.state.timeoutMs, `${context.state.timeoutMs} ms`);
  },
};

const escapeAll: Command = {
  name: "escape_all",
  group: "session",
  brief: "Set or print whether all non-ASCII bytes are shown as \\xHH",
  examples: ["escape_all true"],
  positionals: [argument("[value]", "text", "true or false", { choices: ["true", "false"] })],
  run(context, args) {
    if (args.has("value")) context.state.escapeAll = args.isTrue("value", false);
    context.answer(context.state.escapeAll, String(context.state.escapeAll));
  },
};

const pager: Command = {
  name: "pager",
  group: "session",
  brief: "Set or print whether long output is paged at the prompt",
  details: [
    "Space shows the next screen, Enter shows the next line, / searches, G shows the rest, and q",
    "stops the command. Paging is off if $PEGASUS_PAGER is off or $PAGER is cat. Output of",
    "scripts, pipes and --json is never paged.",
  ],
  examples: ["pager off"],
  positionals: [argument("[value]", "text", "on or off", { choices: ["on", "off"] })],
  run(context, args) {
    if (args.has("value")) context.state.usesPager = args.text("value") === "on";
    const isOn = context.state.usesPager !== false;
    context.answer(isOn, isOn ? "on" : "off");
  },
};

const hash: Command = {
  name: "hash",
  group: "data",
  brief: "Print the hash of a key and the servers that store it",
  examples: ["hash user:1 name", "hash user:1 '' --table users"],
  result: {
    key_hash: "text",
    app_id: "int",
    partition_index: "int",
    primary: "text",
    secondaries: "text",
  },
  positionals: [HASH_KEY, SORT_KEY],
  flags: [option("--table", "table", "Table to use")],
  async run(context, args) {
    const [hashKey, sortKey] = [args.needBytes("hash_key"), args.needBytes("sort_key")];
    const hashed = hashKey.length > 0 ? placingPart(hashKey) : sortKey;
    const slot = slotOfHashKey(hashKey);
    const hash = slot === undefined ? crc64(hashed).toString() : `slot ${slot}`;
    const pairs: [string, Json][] = [["key_hash", hash]];
    const name = args.text("table") ?? context.state.tableName;
    if (name !== undefined) {
      const config = await context.admin.tableConfig(name);
      const index = partitionIndexOf(hashKey, sortKey, config.partitionCount);
      const partition = config.partitions[index];
      pairs.push(
        ["app_name", name],
        ["app_id", config.tableId],
        ["partition_count", config.partitionCount],
        ["partition_index", index],
        ["primary", partition?.primary ?? ""],
        ["secondaries", partition?.secondaries.join(",") ?? ""],
      );
    }
    context.answerPairs(pairs);
  },
};

/** See the file comment. */
export const SESSION_COMMANDS: readonly Command[] = [
  version,
  exit,
  clear,
  use,
  cc,
  timeout,
  escapeAll,
  pager,
  hash,
];
