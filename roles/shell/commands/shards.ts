// shards: the threads of a replica server, each with its own log, port and part of the partitions.

import { shardAddresses } from "../../../src/schema/shard_address.ts";
import { StoreError } from "../../../src/client/mod.ts";
import type { Command } from "../declare.ts";
import type { Json } from "../render.ts";
import { UsageProblem } from "../words.ts";
import { NODE } from "./common.ts";

const COLUMNS = {
  shard: "int",
  address: "text",
  primaries: "int?",
  secondaries: "int?",
  learners: "int?",
  data: "int?",
  log: "int?",
  heap: "int?",
  requests: "int?",
  errors: "int?",
  state: "text",
} as const;
const HEAD = Object.keys(COLUMNS);

/** The states of a shard. Scripts match the JSON values, so those do not change. */
const STATES = {
  serving: { text: "serving", json: "serves" },
  full: { text: "disk full", json: "no room for writes" },
  failed: { text: "log failed", json: "its log has failed" },
} as const;

export const SHARD_COMMAND: Command = {
  name: "shards",
  group: "cluster",
  brief:
    "Describe a replica server's shards (threads): partitions, data, log, memory and request totals",
  examples: ["shards 10.0.0.1:34801"],
  result: [COLUMNS],
  positionals: [NODE],
  async run(context, args) {
    const name = args.needText("node");
    const node = (await context.admin.listNodes()).find((one) => one.node === name);
    if (node === undefined) throw new UsageProblem(`There is no server "${name}"; see nodes`);
    const rows = await Promise.all(
      shardAddresses(node).map(async (address, i): Promise<Json[]> => {
        try {
          const load = await context.admin.replicaLoad(address);
          const { partitions, logBytes, logFailed, heapBytes, diskFull } = load;
          const having = (status: string) =>
            partitions.filter((one) => one.status === status).length;
          const sum = (of: (one: (typeof partitions)[number]) => number) =>
            partitions.reduce((all, one) => all + of(one), 0);
          return [
            ...[i, address, having("primary"), having("secondary"), having("learner")],
            ...[sum(({ bytes }) => bytes), logBytes, heapBytes].map((bytes) => context.size(bytes)),
            sum(({ requests }) => requests.reduce((all, count) => all + count, 0)),
            sum(({ errors }) => errors),
            STATES[logFailed ? "failed" : diskFull ? "full" : "serving"][
              context.json ? "json" : "text"
            ],
          ];
        } catch (error) {
          if (!(error instanceof StoreError)) throw error;
          return [i, address, ...HEAD.slice(2, -1).map(() => null), error.message];
        }
      }),
    );
    context.answerTable(HEAD, rows);
  },
};
