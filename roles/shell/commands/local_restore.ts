// local_restore: replicas of a stopped server that were moved aside are used again.

import { formatPartition, parsePartition } from "../../../src/base/ids.ts";
import type { Command } from "../declare.ts";
import { counted, type Json } from "../render.ts";
import { UsageProblem } from "../words.ts";

const localRestore: Command = {
  group: "offline",
  name: "local_restore",
  isOnce: true,
  brief: "Use replicas of a stopped server again that were moved aside as damaged (1.3.err.TIME)",
  details: [
    "Of several copies of a partition the one with the most history is used; one in use that has as",
    "much stays. Exit status 1: some cannot be used.",
    'See docs/operate/disks.md, "Quarantined replicas":',
    "Name all data directories of the server. Copies that are not used stay aside. After its start the",
    "server asks the cluster whether a copy still counts. local_export reads the rows of those that",
    "cannot be used.",
  ],
  examples: [
    "local_restore data/replica",
    "local_restore /mnt/ssd1 /mnt/ssd2 -l /mnt/log  # several disks, one for the shared logs",
    "local_restore data/replica -p 1.3  # this one, also if meta had no use for it (1.3.gar.TIME)",
  ],
  positionals: [{ name: "dir", type: "file", brief: "The data directories", rest: true }],
  flags: [
    {
      name: "log_dir",
      short: "l",
      type: "file",
      brief: "Directory of the shared logs",
      default: "where they were",
    },
    { name: "partition", short: "p", type: "text", brief: "Only these, as in 1.3,1.4" },
  ],
  async run(context, args) {
    const given = args.text("partition")?.split(",");
    const only = given?.map((text) => {
      const partition = parsePartition(text);
      if (partition !== undefined) return partition;
      throw new UsageProblem(`--partition is "${text}", expected e.g. 1.3`);
    });
    const { restoreOffline } = await import("../../offline/offline_restore.ts");
    const outcomes = await restoreOffline({
      dirs: args.all("dir").map(({ text }) => text),
      logDir: args.text("log_dir") ?? "",
      ...(only === undefined ? {} : { only: new Set(only) }),
    });
    const rows = outcomes.map(({ copy, left }): Json[] => {
      const [table, last] = "held" in copy
        ? [copy.manifest.tableName, copy.lastDecree]
        : [null, null];
      const name = copy.path.slice(copy.path.lastIndexOf("/") + 1);
      return [formatPartition(copy.partition), table, name, last, left || "in use again"];
    });
    context.answerTable(["replica", "table", "directory", "last_decree", "state"], rows);
    const restored = outcomes.filter(({ left }) => left === "").length;
    context.isNegative = outcomes.some(({ isUnusable }) => isUnusable);
    context.note(
      outcomes.length === 0
        ? "Nothing was moved aside"
        : `${counted(restored, "replica")} in use again, ${outcomes.length - restored} left aside`,
    );
  },
};

/** See the file comment. */
export const LOCAL_RESTORE_COMMANDS: readonly Command[] = [localRestore];
