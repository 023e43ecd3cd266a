// The options of the Spark data source. Spark shows options in plans and logs, so none of them holds a secret: credentials
// are named by their files. docs/develop/spark.md, "Options".

import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { utf8 } from "../../../src/base/bytes.ts";
import { PROCESS } from "../../../src/config/common_settings.ts";
import {
  type AnySetting,
  bytes,
  choice,
  duration,
  hostPorts,
  int,
  path,
  text,
  type Values,
} from "../../../src/config/field.ts";
import { suggestion } from "../../../src/config/suggest.ts";
import { HASH_KEY_BYTES_MAX } from "../../../src/schema/key_format.ts";
import { SECURITY_FLAGS } from "../../process/client_security.ts";
import { isSameName } from "../../rows/fields.ts";
import { fromBase64 } from "../../rows/json_values.ts";
import { FLAGS as BULK } from "../bulk/flags.ts";

const table = text({ default: "", doc: "Table name" });
const stores = path({ default: "", doc: "Repository file" });

const compression = choice(["none", "zstd"], { default: "none", doc: "Client-side compression" });

const CONNECTION = {
  meta: hostPorts({ default: ["127.0.0.1:34601"], doc: "Meta servers" }),
  table,
  cluster: text({ default: "", doc: "Expected cluster name" }),
  timeout: duration({ default: "30s", min: "100ms", max: "1h", doc: "Timeout of a request" }),
  compression,
  ...SECURITY_FLAGS,
} as const;

const FILTER = {
  hashKey: text({ default: "", doc: "The only hash key to read" }),
  hashKeys: text({ default: "", doc: "The only hash keys to read, as a JSON array" }),
} as const;

const MAPPING = {
  key: text({ default: "", doc: "The hash key column, and optionally the sort key column" }),
  layout: choice(["columns", "json", "value"], {
    default: "columns",
    doc: "How the other columns are stored",
  }),
  keyPrefix: text({ default: "", doc: "What precedes the key column's value in a hash key" }),
  expiryColumn: text({ default: "", doc: "The column with the expiry time" }),
  database: BULK.database,
} as const;

const READ = {
  ...MAPPING,
  ...FILTER,
  keyPattern: text({ default: "", doc: "A Redis glob pattern for the keys to read" }),
  onMismatch: choice(["fail", "null", "skip"], {
    default: "fail",
    doc: "Handling of a stored value that does not fit the schema",
  }),
} as const;

/** The options that give columns their roles. */
export type MappingOptions = Values<typeof MAPPING> & { readonly versionColumn?: string };

/** The options that all reads have. */
export type ReadOptions = Values<typeof READ>;

/** What Spark itself adds for a stream. */
const SPARK_OPTIONS = ["checkpointLocation", "queryName"];

/** A SQL view has one set of options for its reads and writes. */
const SHARED_OPTIONS = ["operation", "ttl", "taskRowsPerSecond", "keyPattern", "onMismatch"];

const KINDS = {
  scan: {
    purpose: "reading a live table",
    required: ["meta", "table"],
    fields: { ...CONNECTION, ...READ },
  },
  backup: {
    purpose: "reading a backup",
    required: ["stores", "store", "table"],
    fields: {
      stores,
      store: text({ default: "", doc: "Repository name" }),
      table,
      cluster: text({
        default: PROCESS.fields.cluster.default,
        doc: "Cluster that made the backup",
      }),
      backup: text({ default: "", pattern: /^\d*$/, expected: "a number", doc: "Backup number" }),
      compression,
      ...READ,
    },
  },
  write: {
    purpose: "writing to a live table",
    required: ["meta", "table"],
    fields: {
      ...CONNECTION,
      ...MAPPING,
      operation: choice(["write", "merge", "delete"], {
        default: "write",
        doc: "What happens to the key of each row",
      }),
      ttl: BULK.ttl,
      taskRowsPerSecond: int({ default: 0, min: 0, max: 1e9, doc: "Rate limit of each task" }),
    },
  },
  build: {
    purpose: "building a dataset",
    required: ["dataset", "stores", "partitions"],
    fields: {
      dataset: text({
        default: "",
        pattern: /^$|^[\w-]+(\/(?!\.+(\/|$))[\w.=%-]+)+$/,
        expected: 'REPOSITORY/NAME, such as "east/monday"',
        doc: "Dataset, as bulk_load names it",
      }),
      stores,
      partitions: int({ default: 1, min: 1, max: 65_536, doc: "Partition count" }),
      table,
      ttl: BULK.ttl,
      duplicates: BULK.duplicates,
      redis: BULK.redis,
      colocate: BULK.colocate,
      compression,
      ...MAPPING,
      versionColumn: text({ default: "", doc: "The column that orders duplicates" }),
      sortMemory: bytes({
        default: "32MiB",
        min: "1MiB",
        max: "1GiB",
        doc: "Sort buffer of a task",
      }),
    },
  },
} as const;

/** The checked options of one kind of job. */
export type Options<Kind extends keyof typeof KINDS> = Values<(typeof KINDS)[Kind]["fields"]>;

/** Options as the adapter sends them. */
export interface GivenOptions {
  readonly options: Readonly<Record<string, string>>;
  /** The directory to which Spark copies `--files`. Relative paths are looked up there first. */
  readonly filesDir: string;
}

const PATH_OPTION = /^(stores|keytab|tls.*|.*File)$/;

function spelled(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

/** Checks options, whose names may have any case and separator. @throws {Error} That names every wrong option */
export function readOptions<Kind extends keyof typeof KINDS>(
  kind: Kind,
  { options, filesDir }: GivenOptions,
): Options<Kind> {
  const { purpose, required } = KINDS[kind];
  const fields = Object.entries<AnySetting>(KINDS[kind].fields);
  const values = Object.fromEntries(fields.map(([name, field]) => [name, field.default]));
  const problems: string[] = [];
  const ignored = kind === "build" ? [] : [...SPARK_OPTIONS, ...SHARED_OPTIONS];
  for (const [given, value] of Object.entries(options)) {
    const found = fields.find(([name]) => isSameName(name, given));
    if (found === undefined) {
      if (ignored.some((name) => isSameName(name, given))) continue;
      const known = fields.map(([name]) => spelled(name));
      const hint = isSameName(given, "password")
        ? ': Spark may log options, so name a file in "password_file"'
        : suggestion(given, known) || `: expected ${known.join(", ")}`;
      problems.push(`Unknown option "${given}" for ${purpose}${hint}`);
      continue;
    }
    const [name, field] = found;
    const parsed = field.parse(value);
    if (value === "" && name in FILTER) {
      problems.push(
        `Option "${given}" is invalid: select the empty hash key with hash_keys='[""]'`,
      );
    } else if (!parsed.ok) {
      problems.push(`Option "${given}" is invalid: expected ${parsed.expected}`);
    } else if (!PATH_OPTION.test(name) || value === "") values[name] = parsed.value;
    else values[name] = [resolve(filesDir, value)].find(existsSync) ?? resolve(value);
  }
  for (const name of required) {
    if (!options[name]) problems.push(`Option "${name}" is required for ${purpose}`);
  }
  const needKey = ["layout", "keyPrefix", "expiryColumn", "versionColumn"];
  if (kind !== "build") needKey.push("database");
  for (const given of values["key"] ? [] : Object.keys(options)) {
    if (!needKey.some((name) => name in values && isSameName(name, given))) continue;
    problems.push(`Option "${given}" requires the option "key", which names the key column`);
  }
  if (values["versionColumn"] && values["duplicates"] !== "newest") {
    problems.push('Option "version_column" requires duplicates="newest"');
  }
  if (kind === "build" && values["redis"] !== "no" && values["compression"] !== "none") {
    problems.push('Option "compression" does not apply to Redis keys, which are not compressed');
  }
  if (values["colocate"] && values["redis"] !== "tags") {
    problems.push('Option "colocate" requires redis="tags"');
  }
  if (values["database"] && values["redis"] === "no") {
    problems.push('Option "database" requires redis="tags" or redis="slots"');
  }
  if (problems.length > 0) throw new Error(problems.join("\n"));
  return values as Options<Kind>;
}

/** The hash keys that a read is limited to, or `undefined` for all. @throws {Error} If the options are malformed */
export function hashKeysOf({ hashKey, hashKeys }: Values<typeof FILTER>): Uint8Array[] | undefined {
  if (hashKeys === "") return hashKey === "" ? undefined : [utf8(hashKey)];
  if (hashKey !== "") throw new Error('The options "hash_key" and "hash_keys" cannot be combined');
  const invalid = new Error(
    'Option "hash_keys" is invalid: expected a list of strings, bytes or integers, or JSON such as ["ada", {"base64": "/w=="}]',
  );
  let list: unknown;
  try {
    list = JSON.parse(
      hashKeys,
      (_, item, context?: { readonly source: string }) =>
        typeof item === "number" && /^-?\d+$/.test(context!.source) ? context!.source : item,
    );
  } catch {
    throw invalid;
  }
  if (!Array.isArray(list)) throw invalid;
  return list.map((item) => {
    const decoded = typeof item?.base64 === "string" ? fromBase64(item.base64) : undefined;
    const key = typeof item === "string" ? utf8(item) : decoded;
    if (key === undefined || key.length > HASH_KEY_BYTES_MAX) throw invalid;
    return key;
  });
}
