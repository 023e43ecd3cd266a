// local_partition_split: more partitions for a table whose servers are stopped.

import { counted } from "../../../src/base/format.ts";
import { PARTITION_INDEX_END } from "../../../src/base/ids.ts";
import { argument, type Command } from "../declare.ts";
import { UsageProblem } from "../words.ts";

export const SPLIT_COMMAND: Command = {
  group: "offline",
  name: "local_partition_split",
  brief: "Split the replicas of a stopped server into a new table with more partitions",
  details: [
    "Run the command with the same options on every data directory of every server. Then start the",
    "meta server with an empty metadata store and rebuild it with recover. The old table is not",
    "modified. To avoid downtime, use copy_data with a table that has more partitions.",
    'See docs/operate/scaling.md, "Splitting partitions".',
  ],
  examples: ["local_partition_split data/replica 3 103 16 users_16"],
  positionals: [
    argument("<dir>", "file", "Data directory"),
    argument("<app_id>", "int", "ID of the table to split"),
    argument("<new_app_id>", "int", "ID of the new table; it must never have been used"),
    argument(
      "<partition_count>",
      "int",
      "Partition count of the new table, a multiple of the old count",
    ),
    argument("<new_name>", "text", "Name of the new table"),
  ],
  async run(context, args) {
    const number = (name: string, max: number) => {
      const given = args.int(name)!;
      if (given >= 1 && given <= max) return given;
      throw new UsageProblem(`<${name}> is ${given}, expected 1 to ${max}`);
    };
    const newName = args.needText("new_name");
    if (!/^[0-9A-Za-z._:-]{1,128}$/.test(newName)) {
      throw new UsageProblem(
        `<new_name> is "${newName}", expected 1 to 128 characters of 0-9 A-Z a-z . _ : -`,
      );
    }
    const request = {
      tableId: number("app_id", 2 ** 32 - 1),
      newTableId: number("new_app_id", 2 ** 32 - 1),
      newCount: number("partition_count", PARTITION_INDEX_END),
      newName,
    };
    const { splitReplicas } = await import("../../offline/offline_split.ts");
    const progress = context.progress(0);
    const { replicas, rows } = await splitReplicas(
      args.needText("dir"),
      request,
      (done) => progress.update(done, done),
    );
    const text = `OK, ${counted(replicas, "replica")} with ${counted(rows, "row")}`;
    context.answer({ replicas, rows }, text);
  },
};
