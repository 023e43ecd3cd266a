// Commands on the cluster and its servers.

import { formatPartition } from "../../../src/base/ids.ts";
import { Err, type FunctionLevel, StoreError } from "../../../src/client/mod.ts";
import type { ConfigChange } from "../../../src/schema/types.ts";
import { balanceSummary } from "../../../src/meta/balance/balance_summary.ts";
import type { Context } from "../context.ts";
import { argument, type Command, eitherText, option } from "../declare.ts";
import type { Json } from "../render.ts";
import { namesOf, RESOLVE } from "./targets.ts";
import { NODES_COMMAND } from "./nodes.ts";
import { SERVER_COMMANDS } from "./servers.ts";
import { alternative, partitionOf } from "./common.ts";

const LEVELS: readonly FunctionLevel[] = ["stopped", "blind", "freezed", "steady", "lively"];
const CHANGES: readonly ConfigChange[] = [
  "ASSIGN_PRIMARY",
  "UPGRADE_TO_PRIMARY",
  "ADD_SECONDARY",
  "DOWNGRADE_TO_SECONDARY",
  "DOWNGRADE_TO_INACTIVE",
  "REMOVE",
];

const clusterInfo: Command = {
  name: "cluster_info",
  group: "cluster",
  brief: "Describe the cluster",
  examples: ["cluster_info -j"],
  flags: [RESOLVE],
  async run(context, args) {
    const { admin } = context;
    const info = await admin.clusterInfo();
    const named = await namesOf(context, args, [...info.metaServers, info.primaryMeta]);
    // While tables are to be rebuilt there is nothing to balance, and meta refuses to plan it.
    const balance = info.details.has("warning") ? [] : await balanceOf(context);
    const pairs: [string, Json][] = [
      ["cluster_name", info.cluster],
      ["meta_servers", info.metaServers.map(named).join(",")],
      ["primary_meta_server", named(info.primaryMeta)],
      ["coordinator", info.coordinator],
      ["meta_function_level", info.level],
      ...balance,
      ...[...info.details].sort(([a], [b]) => a < b ? -1 : 1),
    ];
    context.answerPairs(pairs);
  },
};

/** How far the servers are from equal shares; nothing for who may not ask. */
async function balanceOf(context: Context): Promise<[string, Json][]> {
  const { admin } = context;
  try {
    return balanceSummary(await admin.balance("plan"), await admin.listNodes());
  } catch (error) {
    if (!(error instanceof StoreError) || error.code !== Err.ACL_DENY) throw error;
    context.note("Administrators also see how the servers are balanced");
    return [];
  }
}

const getMetaLevel: Command = {
  name: "get_meta_level",
  group: "cluster",
  brief: "Print the meta server's effective function level, and why it is lower than the level set",
  result: "text",
  async run(context) {
    const { level, details } = await context.admin.clusterInfo();
    context.answer(level, level);
    const reason = details.get("level_reason");
    if (reason !== undefined) context.note(reason);
  },
};

const setMetaLevel: Command = {
  name: "set_meta_level",
  changes: true,
  group: "cluster",
  brief: "Set the function level, which limits what the meta server changes automatically",
  details: [
    "blind: partition configurations never change, even when servers fail",
    "freezed: dead primaries are removed, but nothing is repaired",
    "steady: unhealthy partitions are repaired (the normal level)",
    "lively: replicas are also moved to rebalance the servers",
  ],
  examples: ["set_meta_level lively"],
  positionals: [argument("<level>", "text", "Function level", { choices: LEVELS })],
  async run(context, args) {
    const level = args.needText("level") as FunctionLevel;
    const previous = await context.admin.setMetaLevel(level);
    context.answer({ level, previous }, `OK, it was ${previous}`);
  },
};

const propose: Command = {
  name: "propose",
  changes: true,
  group: "cluster",
  brief: "Propose a single change to a partition's configuration",
  examples: [
    "propose 1.3 ADD_SECONDARY 10.0.0.3:34801",
    "propose 1.3 DOWNGRADE_TO_INACTIVE 10.0.0.2:34801 -f",
    "propose -g 1.3 -p ADD_SECONDARY -t 10.0.0.1:34801 -n 10.0.0.3:34801",
    "propose 1.3 ASSIGN_PRIMARY 10.0.0.3:34801 --empty --yes",
  ],
  positionals: [
    argument("[partition]", "text", "Partition, such as 1.3"),
    argument("[change]", "text", "Type of change", { choices: CHANGES }),
    argument("[server]", "node", "Server that the change applies to"),
  ],
  flags: [
    alternative("-g, --gpid", "text", "partition"),
    { ...alternative("-p, --type", "text", "change"), choices: CHANGES },
    alternative("-n, --node", "node", "server"),
    option("-t, --target", "node", "Server that executes the change", {
      default: "the current primary",
    }),
    option(
      "-f, --force",
      "bool",
      "Replace pending proposals; with ASSIGN_PRIMARY, drop members that cannot become primary",
    ),
    option(
      "--empty",
      "bool",
      "With ASSIGN_PRIMARY: recreate the partition empty when no replica is left; its rows are lost",
    ),
  ],
  confirm(args) {
    if (!args.has("empty")) return undefined;
    return `Permanently discard all rows of partition ${eitherText(args, "partition", "gpid")}?`;
  },
  async run(context, args) {
    const partition = partitionOf(eitherText(args, "partition", "gpid"));
    await context.admin.propose(partition, eitherText(args, "change", "type") as ConfigChange, {
      node: eitherText(args, "server", "node"),
      target: args.text("target") ?? "",
      force: args.has("force"),
      empty: args.has("empty"),
    });
    context.answer("OK", `OK, proposed for ${formatPartition(partition)}`);
  },
};

/** Both of the above in one, as admin-cli has it. */
const metaLevel: Command = {
  name: "meta_level",
  changes: true,
  group: "cluster",
  brief: "Print or set the function level; combines get_meta_level and set_meta_level",
  examples: ["meta_level", "meta_level steady"],
  positionals: [
    argument("[level]", "text", "Function level", { choices: LEVELS }),
  ],
  run: (context, args) => (args.has("level") ? setMetaLevel : getMetaLevel).run(context, args),
};

/** See the file comment. */
export const CLUSTER_COMMANDS: readonly Command[] = [
  clusterInfo,
  NODES_COMMAND,
  getMetaLevel,
  setMetaLevel,
  metaLevel,
  propose,
  ...SERVER_COMMANDS,
];
