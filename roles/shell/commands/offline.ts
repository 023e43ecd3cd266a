// Commands on the files of a server, and on the formats inside. The engine of a server that runs cannot be opened;
// its logs and manifests can be read.

import { counted } from "../../../src/base/format.ts";
import { fromHex, toHex } from "../../../src/base/bytes.ts";
import { formatPartition } from "../../../src/base/ids.ts";
import { decodeKey, encodeKey } from "../../../src/schema/key_format.ts";
import {
  decodeValue,
  EPOCH_2016_SECONDS,
  isExpired,
  secondsSince2016,
} from "../../../src/schema/value_format.ts";
import type { WriteBatch } from "../../../src/schema/write_batch.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, option } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import type { LoggedRecord } from "../../offline/offline.ts";
import { formatBytes, formatTime, type Json, jsonKeys } from "../render.ts";
import { jsonBytes } from "../../rows/json_values.ts";
import { HASH_KEY, SORT_KEY } from "./data.ts";
import { boundedInt, MAX_COUNT, NO_VALUE } from "./scan_flags.ts";
import { FORMAT, writeRows } from "./bulk.ts";
import { partitionFlag } from "./common.ts";

const group = "offline";
const DIR = argument(
  "<dir>",
  "file",
  "Replica directory (.../replicas/1.3) or its engine directory (.../data.N)",
);

const LOG_DIR = option("-l, --log_dir", "file", "Directory of the shared logs", {
  default: "their previous location",
});

/** Reads the writes that only the logs have, and makes the command fail if some of them cannot be read. */
async function laterWrites(context: Context, args: Args, engine: Engine): Promise<WriteBatch> {
  const { loggedWrites } = await import("../../offline/offline_rescue.ts");
  const { writes, damage, warning } = loggedWrites(
    args.needText("dir"),
    args.text("log_dir"),
    engine,
  );
  if (warning !== undefined) context.warn(warning);
  for (const place of damage.slice(0, PLACES_SHOWN_MAX)) context.warn(place);
  context.isNegative = damage.length > 0;
  return writes;
}

/** A stored value for people. */
function storedValue(context: Context, stored: Uint8Array): { value: Json; text: string } {
  const decoded = decodeValue(stored, 1);
  if (decoded === undefined) return { value: null, text: "not a value of version 1" };
  const { expireTs, userData } = decoded;
  const expires = expireTs === 0 ? "never" : formatTime(expireTs + EPOCH_2016_SECONDS);
  const expired = isExpired(stored, secondsSince2016(Date.now()));
  return {
    value: { value: jsonBytes(userData), expire_ts: expireTs, expires, expired },
    text: `${context.show(userData)}, expires ${expires}${expired ? " (expired)" : ""}`,
  };
}

const localInfo: Command = {
  group,
  name: "local_info",
  brief: "List the replicas in a data directory, with their manifests",
  details: ["The server may be running. Sizes are file sizes."],
  examples: ["local_info data/replica"],
  positionals: [argument("<dir>", "file", "A data directory or a replica directory")],
  async run(context, args) {
    const { replicasIn } = await import("../../offline/offline.ts");
    const head = ["replica", "table", "generation", "ballot", "durable", "engine", "log", "state"];
    const rows = replicasIn(args.needText("dir")).map((replica): Json[] => {
      const { manifest, aside, problem, name, engineBytes, logBytes } = replica;
      const of = (key: string) => (manifest?.[key] ?? null) as Json;
      const quarantined = context.json ? "moved aside" : "quarantined";
      const state = problem || (aside === "" ? "in use" : `${quarantined}: ${aside}`);
      const sizes = [engineBytes, logBytes].map((n) => context.size(n));
      return [
        name,
        of("tableName"),
        ...["generation", "ballot", "durable"].map(of),
        ...sizes,
        state,
      ];
    });
    context.answerTable(head, rows);
    context.note(counted(rows.length, "replica"));
  },
};

const localGet: Command = {
  group,
  name: "local_get",
  brief: "Read a row from the storage engine and logs of a stopped server",
  examples: ["local_get data/replica/replicas/1.3 user:1 name  # from this replica"],
  positionals: [DIR, HASH_KEY, SORT_KEY],
  flags: [LOG_DIR],
  async run(context, args) {
    const { openOffline, rowsIn, shownIn } = await import("../../offline/offline.ts");
    const dir = args.needText("dir");
    const shows = shownIn(dir);
    const engine = await openOffline(dir);
    try {
      const key = encodeKey(args.needBytes("hash_key"), args.needBytes("sort_key"));
      const writes = await laterWrites(context, args, engine);
      const range = { gte: key, lt: Uint8Array.from([...key, 0]) };
      const [[, stored] = []] = await Array.fromAsync(rowsIn(engine, shows, writes, range));
      context.isNegative ||= stored === undefined;
      if (stored === undefined) return context.answer(null, "Not found");
      const { value, text } = storedValue(context, stored);
      context.answer(value, text);
    } finally {
      await engine.close();
    }
  },
};

const localScan: Command = {
  group,
  name: "local_scan",
  isLong: true,
  brief: "Print the rows of a replica of a stopped server, including expired rows",
  examples: ["local_scan data/replica/replicas/1.3 -n 10"],
  positionals: [DIR],
  flags: [MAX_COUNT, NO_VALUE, LOG_DIR],
  async run(context, args) {
    const { openOffline, rowsIn, shownIn } = await import("../../offline/offline.ts");
    const max = boundedInt(args, "max_count", 1, 1e15) ?? Infinity;
    const dir = args.needText("dir");
    const shows = shownIn(dir);
    const engine = await openOffline(dir);
    const writer = context.openRows();
    try {
      const writes = await laterWrites(context, args, engine);
      for await (const [raw, stored] of rowsIn(engine, shows, writes)) {
        const key = decodeKey(raw);
        if (key === undefined) continue;
        const { value, text } = storedValue(context, stored);
        const json = jsonKeys(key);
        const name = context.showKeys(key);
        if (args.has("no_value")) await writer.item(json, name);
        else await writer.item({ ...json, ...value as object }, `${name} => ${text}`);
        if (writer.count >= max || context.signal.aborted) break;
      }
    } finally {
      await writer.end(counted(writer.count, "row"));
      await engine.close();
    }
  },
};

const sstDump: Command = {
  group,
  name: "sst_dump",
  brief: "Describe the SST files in the storage engine of a stopped server",
  details: ["Prints LevelDB's file counts and sizes per level, and the key range of each file."],
  examples: ["sst_dump data/replica/replicas/1.3"],
  positionals: [DIR],
  async run(context, args) {
    const { describeOffline } = await import("../../offline/offline.ts");
    const { stats, tables, bytes } = await describeOffline(args.needText("dir"));
    const text = [`${formatBytes(bytes)} in total`, stats.trimEnd(), tables.trimEnd()].join("\n\n");
    context.answer({ bytes, stats, tables }, text);
  },
};

const mlogDump: Command = {
  group,
  name: "mlog_dump",
  isLong: true,
  brief: "Print the records of a log: mutations and ballots",
  details: [
    "Given a replica directory, the command reads its private log. The server may be running.",
    "Corruption is reported regardless of the partition filter, and the exit status is then 1.",
  ],
  examples: [
    "mlog_dump data/replica/shared.0 -p 1.3  # from a shared log",
    "mlog_dump data/replica/replicas/1.3 -d",
  ],
  positionals: [
    argument(
      "<path>",
      "file",
      "A segment (log.0000000001), a directory of segments, or a replica directory",
    ),
  ],
  flags: [
    option("-p, --partition", "text", "Only this partition, such as 1.3"),
    option("-d, --detailed", "bool", "Also print keys and values"),
    MAX_COUNT,
  ],
  async run(context, args) {
    const { segmentsAt, recordsOf } = await import("../../offline/offline.ts");
    const given = args.text("partition");
    const only = given === undefined ? undefined : partitionFlag(given);
    const max = boundedInt(args, "max_count", 1, 1e15) ?? Infinity;
    const segments = segmentsAt(args.needText("path"));
    const writer = context.openRows();
    try {
      for (const [index, path] of segments.entries()) {
        for (const record of recordsOf(path, index === segments.length - 1)) {
          if (writer.count >= max || context.signal.aborted) return;
          // It is not known whose records were where nothing can be read.
          const isDamage = record.kind === "damage";
          if (only !== undefined && record.partition !== only && !isDamage) continue;
          if (isDamage) context.isNegative = true;
          await writer.item(
            recordJson(record, args.has("detailed")),
            recordText(context, record, args.has("detailed")),
          );
        }
      }
    } finally {
      await writer.end(
        `${counted(writer.count, "record")} in ${counted(segments.length, "segment")}`,
      );
    }
  },
};

function recordText(context: Context, record: LoggedRecord, detailed: boolean): string {
  const { file, offset, partition, sequence, kind, ballot, decree, committed, ops } = record;
  const place = `${file}:${offset}`;
  if (kind === "damage") return `${place} CORRUPT: ${record.problem}`;
  const name = `${place} ${formatPartition(partition)} #${sequence}`;
  if (kind === "ballot") {
    return `${name} ballot ${ballot}, reconcile end ${committed < 0 ? "none" : committed}`;
  }
  const time = new Date(record.timestampUs / 1000).toISOString();
  const head = `${name} mutation ${ballot}.${decree}, committed ${committed}, ${time}, ` +
    counted(ops.length, "operation");
  if (!detailed) return head;
  return [
    head,
    ...ops.map(({ key, value }) => {
      const row = decodeKey(key);
      const shown = row === undefined ? `(own row ${toHex(key)})` : context.showKeys(row);
      return value === undefined
        ? `  del ${shown}`
        : `  put ${shown} => ${
          row === undefined ? counted(value.length, "byte") : storedValue(context, value).text
        }`;
    }),
  ].join("\n");
}

function recordJson(record: LoggedRecord, detailed: boolean): Json {
  const { file, offset, partition, generation, sequence, kind, ballot, decree, committed } = record;
  const { timestampUs, ops, problem } = record;
  if (kind === "damage") return { file, offset, kind, problem };
  return {
    file,
    offset,
    gpid: formatPartition(partition),
    generation,
    sequence,
    kind,
    ballot,
    decree,
    committed,
    timestamp_us: timestampUs,
    operations: ops.length,
    ...(detailed
      ? {
        ops: ops.map(({ key, value }) => ({
          key: toHex(key),
          value: value === undefined ? null : toHex(value),
        })),
      }
      : {}),
  };
}

function hexOf(text: string): Uint8Array {
  const bytes = fromHex(text);
  if (bytes === undefined) throw new UsageProblem(`"${text}" is not hexadecimal`);
  return bytes;
}

const keyToHex: Command = {
  group,
  name: "key_to_hex",
  aliases: ["rdb_key_str2hex"],
  brief: "Encode a row's key in its stored form, as hexadecimal",
  examples: ["key_to_hex user:1 name"],
  positionals: [HASH_KEY, SORT_KEY],
  run(context, args) {
    const hex = toHex(encodeKey(args.needBytes("hash_key"), args.needBytes("sort_key")));
    context.answer(hex, hex);
  },
};

const hexToKey: Command = {
  group,
  name: "hex_to_key",
  aliases: ["rdb_key_hex2str"],
  brief: "Decode a stored key from hexadecimal into its hash key and sort key",
  examples: ["hex_to_key 0006757365723a316e616d65"],
  positionals: [argument("<hex>", "text", "Stored key in hexadecimal")],
  run(context, args) {
    const key = decodeKey(hexOf(args.needText("hex")));
    if (key === undefined) throw new UsageProblem("This is not a row key");
    context.answerPairs([
      ["hash_key", context.json ? jsonBytes(key.hashKey) : context.show(key.hashKey)],
      ["sort_key", context.json ? jsonBytes(key.sortKey) : context.show(key.sortKey)],
    ]);
  },
};

const hexToValue: Command = {
  group,
  name: "hex_to_value",
  aliases: ["rdb_value_hex2str"],
  brief: "Decode a stored value from hexadecimal into its value and expiry time",
  examples: ["hex_to_value 000000000000000000000000416461"],
  positionals: [argument("<hex>", "text", "Stored value in hexadecimal, including its header")],
  run(context, args) {
    const stored = hexOf(args.needText("hex"));
    if (decodeValue(stored, 1) === undefined) throw new UsageProblem("This is not a stored value");
    const { value, text } = storedValue(context, stored);
    context.answer(value, text);
  },
};

// local_export: the rows of a replica's files, also of damaged ones.

const PLACES_SHOWN_MAX = 20;

const localExport: Command = {
  group,
  name: "local_export",
  isLong: true,
  brief: "Export all readable rows of a replica to a file, even if the replica is corrupt",
  details: [
    "Use this command on a quarantined replica, a replica of a stopped server, or one that no",
    "longer accepts writes. Load the file with import. Unless the server was shut down gracefully,",
    "the last writes are read from its shared logs.",
    "Unreadable ranges are reported, and the exit status is 1. A row whose latest version was in",
    "such a range is missing or has an older value. hex_to_key decodes the reported keys.",
    'See docs/operate/disaster-recovery.md, "The last replica is corrupt".',
  ],
  examples: ["local_export data/replica/replicas/1.3.err.1795000000 rows.jsonl"],
  positionals: [
    argument("<dir>", "file", "Replica directory (.../replicas/1.3)"),
    argument("<file>", "file", "Output file, which is overwritten", { isResult: true }),
  ],
  flags: [FORMAT, LOG_DIR],
  async run(context, args) {
    const { ReplicaRescue } = await import("../../offline/offline_rescue.ts");
    const rescue = new ReplicaRescue(args.needText("dir"), args.text("log_dir"));
    if (rescue.warning !== undefined) context.warn(rescue.warning);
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

// local_restore: replicas of a stopped server that were moved aside are used again.

const localRestore: Command = {
  group,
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
  positionals: [argument("<dir...>", "file", "Data directories of the server")],
  flags: [
    LOG_DIR,
    option("-p, --partition", "text", "Only these partitions, such as 1.3,1.4"),
  ],
  async run(context, args) {
    const only = args.text("partition")?.split(",").map(partitionFlag);
    const { restoreOffline } = await import("../../offline/offline_restore.ts");
    const outcomes = await restoreOffline({
      dirs: args.texts("dir"),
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
export const OFFLINE_COMMANDS: readonly Command[] = [
  localInfo,
  localGet,
  localScan,
  sstDump,
  mlogDump,
  keyToHex,
  hexToKey,
  hexToValue,
  localExport,
  localRestore,
];
