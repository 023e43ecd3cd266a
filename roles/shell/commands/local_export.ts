// local_export: the rows of a replica's files, also of damaged ones.

import type { Command } from "../declare.ts";
import { counted } from "../render.ts";
import { FORMAT, writeRows } from "./bulk.ts";

const PLACES_SHOWN_MAX = 20;

const localExport: Command = {
  group: "offline",
  name: "local_export",
  isLong: true,
  brief: "Export all readable rows of a replica to a file, even if the replica is corrupt",
  details: [
    "Use this command on a quarantined replica, a replica of a stopped server, or one that no",
    "longer accepts writes. Load the file with import.",
    "Unreadable ranges are reported, and the exit status is 1. A row whose latest version was in",
    "such a range is missing or has an older value. hex_to_key decodes the reported keys.",
    'See docs/operate/disaster-recovery.md, "The last replica is corrupt".',
  ],
  examples: ["local_export data/replica/replicas/1.3.err.1795000000 rows.jsonl"],
  positionals: [
    { name: "dir", type: "file", brief: "Replica directory (.../replicas/1.3)" },
    { name: "file", type: "file", brief: "Output file, which is overwritten" },
  ],
  flags: [FORMAT],
  async run(context, args) {
    const { ReplicaRescue } = await import("../../offline/offline_rescue.ts");
    const rescue = new ReplicaRescue(args.needText("dir"));
    const rows = await writeRows(context, args, 0, rescue.batches());
    const { damage } = rescue;
    for (const place of damage.slice(0, PLACES_SHOWN_MAX)) context.note(place);
    if (damage.length > PLACES_SHOWN_MAX) {
      context.note(`... and ${damage.length - PLACES_SHOWN_MAX} more`);
    }
    context.isNegative = damage.length > 0;
    const path = args.needText("file");
    const rest = damage.length > 0 ? `, ${counted(damage.length, "place")} cannot be read` : "";
    context.answerFile(
      path,
      { rows, damaged: damage.length, places: damage, file: path },
      `${counted(rows, "row")} written to ${path}${rest}`,
    );
  },
};

/** See the file comment. */
export const LOCAL_EXPORT_COMMANDS: readonly Command[] = [localExport];
