// Flags of the bulk role, and what they mean together.

import { type AnySetting, bool, bytes, choice, int, path, text } from "../../src/config/field.ts";
import { readFlags } from "../../src/config/flags.ts";
import { flagLines } from "../../src/config/help.ts";
import { renamesOf } from "../rows/fields.ts";
import { isLocal, setFolder } from "./places.ts";
import { READ_FORMATS, type ReadOptions } from "../rows/read_rows.ts";
import type { SetPlan } from "./make_set.ts";

const PARTITIONS_MAX = 65_536;
const TTL_MAX = 2 ** 31 - 1;

/** The flags of `pegasus bulk`. */
export const FLAGS = {
  input: text({ default: "", doc: "Folder or file with rows; more may follow: --input A B C" }),
  output: text({ default: "", doc: "Folder for the set; nothing may be there" }),
  stores: path({
    default: "",
    doc: "File of the stores, as servers have it with --backup-stores: then --input and --output " +
      "are STORE/FOLDER, and files of this machine begin with / or .",
  }),
  work: path({
    default: "",
    doc: "Folder for what lies between if the set goes to a store; empty = a temporary one",
  }),
  partitions: int({ default: 0, min: 0, max: PARTITIONS_MAX, doc: "Of the table; required" }),
  table: text({ default: "", doc: "Name of the table, for people who find the set" }),
  format: choice(["found", ...READ_FORMATS], {
    default: "found",
    doc: "How the files are written",
  }),
  columns: text({
    default: "",
    doc: "What the files call their fields: user_id=hash_key,features=value",
  }),
  "ignore-columns": text({ default: "", doc: "Columns to leave out, with commas between" }),
  key: text({ default: "", doc: "Column of hash keys: each other cell is a row" }),
  separator: text({
    default: "",
    doc: "The character between the fields of CSV; found if not told",
  }),
  encoding: text({ default: "", doc: "What text is saved in, such as windows-1252; found if UTF" }),
  ttl: int({
    default: 0,
    min: 0,
    max: TTL_MAX,
    doc: "Life of rows that tell none, s; 0 = for ever",
  }),
  duplicates: choice(["refuse", "newest"], {
    default: "refuse",
    doc: 'Rows with the same key: newest keeps the largest of a column "version"',
  }),
  unfinished: bool({ default: false, doc: "Take files of a job that has not written _SUCCESS" }),
  workers: int({ default: 0, min: 0, max: 256, doc: "Threads; 0 = one for each core" }),
  memory: bytes({ default: "2GiB", min: "256MiB", max: "4TiB", doc: "What all threads may hold" }),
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
  if (inputs.length === 0) problems.push("--input is missing: a folder or files with rows");
  if (output === "") problems.push("--output is missing: a new folder for the set");
  if (partitions === 0 && !flags.given.has("partitions")) {
    problems.push("--partitions is missing: as many as the table has (shell: app TABLE)");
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
        ignored: listed(valueOf("ignore-columns")),
        isVersioned: duplicates === "newest",
      },
      ttl: valueOf("ttl"),
      duplicates,
      threads: workers === 0 ? cores : workers,
      memoryBytes: valueOf("memory"),
      table: valueOf("table"),
    },
  };
  return problems.length > 0 ? problems : request;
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
    "Makes finished tables of files of rows, for a bulk load (docs/develop/bulk-load.md).",
    "",
    "Usage: pegasus bulk make --input DIR --output DIR --partitions N [flags]",
    "       pegasus bulk make --stores FILE --input STORE/FOLDER --output STORE/bulk/NAME ...",
    "       pegasus bulk check DIR        proves a set, row by row",
    "",
    "Rows have the columns hash_key, sort_key (may be absent), value, and perhaps ttl or expires_at.",
    "",
    ...flagLines([...Object.entries<AnySetting>(FLAGS)]),
  ].join("\n");
}
