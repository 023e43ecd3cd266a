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

const CONNECTION = {
  meta: hostPorts({ default: ["127.0.0.1:34601"], doc: "Meta servers" }),
  table,
  cluster: text({ default: "", doc: "Expected cluster name" }),
  timeout: duration({ default: "30s", min: "100ms", max: "1h", doc: "Timeout of a request" }),
  compression: choice(["none", "zstd"], { default: "none", doc: "Client-side compression" }),
  ...SECURITY_FLAGS,
} as const;

const FILTER = {
  hashKey: text({ default: "", doc: "The only hash key to read" }),
  hashKeys: text({ default: "", doc: "The only hash keys to read, as a JSON array" }),
} as const;

const KINDS = {
  scan: {
    purpose: "reading a live table",
    required: ["meta", "table"],
    fields: { ...CONNECTION, ...FILTER },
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
      ...FILTER,
    },
  },
  write: {
    purpose: "writing to a live table",
    required: ["meta", "table"],
    fields: {
      ...CONNECTION,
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
      database: BULK.database,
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
  for (const [given, value] of Object.entries(options)) {
    const found = fields.find(([name]) => isSameName(name, given));
    if (found === undefined) {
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
    'Option "hash_keys" is invalid: expected a JSON array such as ["ada", {"base64": "/w=="}]',
  );
  let list: unknown;
  try {
    list = JSON.parse(hashKeys);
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
