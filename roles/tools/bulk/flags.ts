// Flags of the bulk role, and what they mean together.

import {
  type AnySetting,
  bool,
  bytes,
  choice,
  int,
  path,
  text,
} from "../../../src/config/field.ts";
import { readFlags } from "../../../src/config/flags.ts";
import { flagLines } from "../../../src/config/help.ts";
import { DIALECTS } from "../../rows/csv_records.ts";
import { renamesOf } from "../../rows/fields.ts";
import { isLocal, setFolder } from "./places.ts";
import { READ_FORMATS, type ReadOptions } from "../../rows/read_rows.ts";
import type { SetPlan } from "./make_set.ts";
import { DEFAULT_LAYOUT } from "../../../src/schema/redis_layout.ts";
import { COLOCATE_SYNTAX } from "../../../src/schema/redis_colocation.ts";

const PARTITIONS_MAX = 65_536;
const TTL_MAX = 2 ** 31 - 1;

/** The flags of `pegasus bulk`. */
export const FLAGS = {
  input: text({
    default: "",
    doc: "Input file or directory; several may be given, as in --input A B C",
  }),
  output: text({
    default: "",
    doc: "Output directory for the dataset; it must be empty or not exist",
  }),
  stores: path({
    default: "",
    doc: "Repository file, as in the servers' --backup-stores; with it, --input and --output " +
      "are REPOSITORY/DIRECTORY, and local paths must begin with / or .",
  }),
  work: path({
    default: "",
    doc: "Directory for intermediate files when the output is in a repository; if empty, a " +
      "temporary one is used",
  }),
  partitions: int({
    default: 0,
    min: 0,
    max: PARTITIONS_MAX,
    doc: "Partition count of the table; required",
  }),
  table: text({ default: "", doc: "Table name to record in the dataset, for information only" }),
  format: choice(["found", ...READ_FORMATS], {
    default: "found",
    doc: "Input format; found detects it automatically",
  }),
  columns: text({
    default: "",
    doc: "Mapping of input columns to fields, as in user_id=hash_key,features=value",
  }),
  "ignore-columns": text({ default: "", doc: "Comma-separated columns to ignore" }),
  key: text({ default: "", doc: "Column that holds the hash key; every other cell becomes a row" }),
  separator: text({
    default: "",
    doc: "CSV field separator; detected if not given",
  }),
  dialect: choice(["auto", ...DIALECTS], {
    default: "auto",
    doc: "How CSV fields are quoted or escaped; auto is plain between tabs, and otherwise csv",
  }),
  "no-header": bool({
    default: false,
    doc: "Treat the first line as data; two columns are hash_key and value",
  }),
  encoding: text({
    default: "",
    doc:
      "Text encoding, such as windows-1252; the default is UTF-8, or UTF-16 with a byte-order mark",
  }),
  ttl: int({
    default: 0,
    min: 0,
    max: TTL_MAX,
    doc: "TTL in seconds for rows that have none; 0 means no expiry",
  }),
  redis: choice(["no", "tags", "slots"], {
    default: "no",
    doc: "Build for a Redis table: slots if it has redis.slots, and otherwise tags",
  }),
  colocate: text({
    default: "",
    ...COLOCATE_SYNTAX,
    doc: "With --redis tags: the redis.colocate setting of the table",
  }),
  database: text({
    default: "",
    pattern: /^(\d|1[0-5])?$/,
    expected: "a number from 0 to 15",
    doc: "With --redis: hash_key and value are the name and value of a string in this database",
  }),
  duplicates: choice(["refuse", "newest"], {
    default: "refuse",
    doc: 'Handling of duplicate keys; newest keeps the row with the largest "version" column',
  }),
  unfinished: bool({
    default: false,
    doc: "Accept the output of a job that has not written _SUCCESS",
  }),
  workers: int({ default: 0, min: 0, max: 256, doc: "Number of threads; 0 means one per core" }),
  memory: bytes({
    default: "2GiB",
    min: "256MiB",
    max: "4TiB",
    doc: "Memory limit for all threads together",
  }),
} as const;

/** What to make, but for the files. */
export interface MakeRequest {
  /** The operator's file; "" = there is none. */
  readonly stores: string;
  readonly inputs: readonly string[];
  readonly takesUnfinished: boolean;
  readonly plan: Omit<SetPlan, "files">;
}

/** @returns What was asked for, or what is wrong with it; `undefined` = help */
export function readMakeFlags(
  args: readonly string[],
  cores: number,
): MakeRequest | readonly string[] | undefined {
  const flags = readFlags(new Map<string, AnySetting>(Object.entries(FLAGS)), args);
  if (flags.help) return undefined;
  const problems = [...flags.problems];
  const valueOf = <Name extends keyof typeof FLAGS>(name: Name) => {
    const field: AnySetting = FLAGS[name];
    const given = flags.given.get(name);
    const parsed = given === undefined ? undefined : field.parse(given);
    if (parsed?.ok === false) {
      problems.push(`Flag "--${name}": expected ${parsed.expected}, got "${given}"`);
    }
    return (parsed?.ok === true ? parsed.value : field.default) as (typeof FLAGS)[Name]["default"];
  };
  const listed = (value: string) => value.split(",").filter((item) => item !== "");
  const inputs = [valueOf("input"), ...flags.words].filter((input) => input !== "");
  const [output, partitions] = [valueOf("output").replace(/(.)\/+$/, "$1"), valueOf("partitions")];
  if (inputs.length === 0) problems.push("--input is missing: a directory or files with rows");
  if (output === "") problems.push("--output is missing: a new directory for the dataset");
  if (partitions === 0 && !flags.given.has("partitions")) {
    problems.push("--partitions is missing: the table's partition count (shell: app TABLE)");
  }
  const stores = valueOf("stores");
  let to: SetPlan["to"];
  try {
    if (output !== "" && !isLocal(output, stores)) to = setFolder(output, stores);
  } catch (error) {
    problems.push(`Flag "--output": ${(error as Error).message}`);
  }
  const duplicates = valueOf("duplicates");
  const read = readOptions(valueOf, problems);
  const redis = redisPlan(valueOf("redis"), valueOf("database"), valueOf("colocate"), problems);
  const workers = valueOf("workers");
  const request = {
    inputs,
    stores,
    takesUnfinished: valueOf("unfinished"),
    plan: {
      output,
      to,
      work: valueOf("work"),
      partitions,
      read: {
        ...read,
        dialect: DIALECTS.find((name) => name === valueOf("dialect")),
        hasNoHead: valueOf("no-header"),
        ignored: listed(valueOf("ignore-columns")),
        isVersioned: duplicates === "newest",
      },
      ttl: valueOf("ttl"),
      ...redis && { redis },
      duplicates,
      threads: workers === 0 ? cores : workers,
      memoryBytes: valueOf("memory"),
      table: valueOf("table"),
    },
  };
  return problems.length > 0 ? problems : request;
}

/** Interprets `--redis`, `--database` and `--colocate`. */
export function redisPlan(
  placement: string,
  database: string,
  colocation: string,
  problems: string[],
): SetPlan["redis"] {
  const layout = {
    ...DEFAULT_LAYOUT,
    isSlotted: placement === "slots",
    ...colocation && { colocation },
  };
  if (colocation !== "" && placement !== "tags") problems.push("--colocate requires --redis tags");
  if (placement !== "no") {
    return database === "" ? { layout } : { layout, database: Number(database) };
  }
  if (database !== "") problems.push("--database requires --redis tags or --redis slots");
  return undefined;
}

function readOptions(
  valueOf: (name: "format" | "columns" | "key" | "separator" | "encoding") => string,
  problems: string[],
): ReadOptions {
  const given = (name: Parameters<typeof valueOf>[0]) => valueOf(name) || undefined;
  const [separator, encoding] = [given("separator"), given("encoding")];
  if (separator !== undefined && [...separator].length !== 1) {
    problems.push(`Flag "--separator": expected one character, got "${separator}"`);
  }
  try {
    new TextDecoder(encoding);
  } catch {
    problems.push(`Flag "--encoding": expected e.g. windows-1252, got "${encoding}"`);
  }
  let renamed: ReadOptions["renamed"];
  try {
    renamed = renamesOf(valueOf("columns").split(",").filter((pair) => pair !== ""));
  } catch (error) {
    problems.push(`Flag "--columns": ${(error as Error).message}`);
  }
  const format = READ_FORMATS.find((name) => name === valueOf("format"));
  return {
    format,
    separator,
    encoding,
    key: given("key"),
    ...renamed === undefined ? {} : { renamed },
  };
}

/** The text of --help. */
export function bulkHelp(): string {
  return [
    "Builds a bulk-load dataset from JSON Lines, CSV or Parquet files (docs/develop/bulk-load.md).",
    "",
    "Usage: pegasus bulk make --input DIR --output DIR --partitions N [flags]",
    "       pegasus bulk make --stores FILE --input REPOSITORY/DIRECTORY --output REPOSITORY/bulk/NAME ...",
    "       pegasus bulk check DIR        verify every row of a dataset",
    "",
    "Input columns: hash_key, value, and optionally sort_key and either ttl or expires_at.",
    "",
    ...flagLines([...Object.entries<AnySetting>(FLAGS)]),
  ].join("\n");
}
