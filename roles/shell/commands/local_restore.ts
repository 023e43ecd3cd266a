// local_restore: replicas of a stopped server that were moved aside are used again.

import { formatPartition, parsePartition } from "../../../src/base/ids.ts";
import type { Command } from "../declare.ts";
import { counted, type Json } from "../render.ts";
import { UsageProblem } from "../words.ts";

const localRestore: Command = {
  group: "offline",
  name: "local_restore",
  isOnce: true,
  brief: "Return the quarantined replicas (1.3.err.TIME) of a stopped server to service",
  details: [
    "List all data directories of the server. If a partition has several copies, the one with the",
    "most history is chosen; an active replica with as much history is kept. The other copies stay",
    "quarantined. After it starts, the server asks the cluster whether each copy is still valid.",
    "The exit status is 1 if some replicas are unusable; local_export can read their rows.",
    'See docs/operate/disks.md, "Quarantined replicas".',
  ],
  examples: [
    "local_restore data/replica",
    "local_restore /mnt/ssd1 /mnt/ssd2 -l /mnt/log  # two data disks and a shared-log disk",
    "local_restore data/replica -p 1.3  # even if meta discarded it (1.3.gar.TIME)",
  ],
  positionals: [{ name: "dir", type: "file", brief: "Data directories of the server", rest: true }],
  flags: [
    {
      name: "log_dir",
      short: "l",
      type: "file",
      brief: "Directory of the shared logs",
      default: "their previous location",
    },
    {
      name: "partition",
      short: "p",
      type: "text",
      brief: "Only these partitions, such as 1.3,1.4",
    },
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
        ? "There are no quarantined replicas"
        : `${counted(restored, "replica")} restored, ${outcomes.length - restored} still ` +
          "quarantined",
    );
  },
};

/** See the file comment. */
export const LOCAL_RESTORE_COMMANDS: readonly Command[] = [localRestore];
