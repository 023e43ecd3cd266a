// Decides what each column of a DataFrame means, for reads and writes alike. With the option "key", the options name the key
// columns and the others are data. Without it, the columns are the fields of a row, as in a Parquet file for `import`.
// docs/develop/spark.md, "Layouts".

import { messageOf } from "../../../src/base/errors.ts";
import { suggestion } from "../../../src/config/suggest.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import { isSameName } from "../../rows/fields.ts";
import { type ColumnType, columnType, type SparkType } from "./column_types.ts";
import type { MappingOptions } from "./options.ts";

/** The columns of a DataFrame. */
export type Schema = readonly (readonly [name: string, type: SparkType, isNullable?: boolean])[];

/** A column whose type can be stored. */
export interface Column {
  readonly index: number;
  readonly name: string;
  readonly type: ColumnType;
  readonly isNullable: boolean;
}

type Role = "hashKey" | "sortKey" | "expiry" | "ttl" | "writeTime" | "version";

/** The role of each column. */
export interface Mapping extends Readonly<Partial<Record<Role, Column>>> {
  readonly columns: readonly Column[];
  /** Whether the columns are the fields of a stored row. */
  readonly isRaw: boolean;
  readonly use: Use;
  readonly layout: MappingOptions["layout"];
  /** The columns that are stored as values. */
  readonly data: readonly Column[];
}

/** What is done with the DataFrame. A versioned write keeps the newest of several rows with one key. */
export type Use = "read" | "write" | "versioned write" | "merge" | "delete";

/** The columns of a read without a schema. */
export const ROW_SCHEMA: Schema = [
  ["hash_key", "binary"],
  ["sort_key", "binary"],
  ["value", "binary"],
  ["expire_ts", "timestamp"],
  ["write_ts", "timestamp"],
];

const INTEGERS = ["bigint", "int", "smallint", "tinyint"];
const VERSIONS = [...INTEGERS, "double", "float", "timestamp"];

/** The role of each row field, and its types if they are restricted. A write ignores `write_ts`, so it takes what was read. */
const FIELDS: Readonly<Record<string, readonly [Role | "value", (readonly string[])?]>> = {
  hash_key: ["hashKey"],
  sort_key: ["sortKey"],
  value: ["value"],
  expire_ts: ["expiry", ["timestamp"]],
  write_ts: ["writeTime", ["timestamp"]],
  ttl: ["ttl", INTEGERS],
  expires_at: ["expiry", ["timestamp", ...INTEGERS]],
  version: ["version", VERSIONS],
};

/** @throws {Error} That names every column which is missing, unknown or of a wrong type */
export function mappingOf(schema: Schema, options: MappingOptions, use: Use): Mapping {
  const problems: string[] = [];
  const columns = schema.flatMap(([name, type, isNullable = true], index): Column[] => {
    if (schema.findIndex(([other]) => other === name) < index) {
      problems.push(`Several columns are named "${name}": rename or drop one`);
    }
    try {
      return [{ index, name, type: columnType(type), isNullable }];
    } catch (error) {
      problems.push(`Column "${name}" has ${messageOf(error)}, which is not supported: cast it`);
      return [];
    }
  });
  if (problems.length > 0) throw new Error(problems.join("\n"));
  const mapping = options.key === ""
    ? rawMapping(columns, use, problems)
    : keyedMapping(columns, options, use, problems);
  if (use === "merge" && mapping.layout !== "columns") {
    problems.push('operation="merge" requires the option "key" and layout="columns"');
  }
  for (const key of [mapping.hashKey, mapping.sortKey]) {
    if (key?.type.isKey !== false) continue;
    problems.push(
      `Column "${key.name}" has the type ${key.type.name}, which cannot be a key: cast it`,
    );
  }
  if (problems.length > 0) throw new Error(problems.join("\n"));
  return mapping;
}

function checkType({ name, type }: Column, types: readonly string[], problems: string[]): void {
  if (types.includes(type.name)) return;
  problems.push(
    `Column "${name}" has the type ${type.name}, expected one of ${types.join(", ")}: cast it`,
  );
}

function rawMapping(columns: readonly Column[], use: Use, problems: string[]): Mapping {
  const fields = use === "read"
    ? ROW_SCHEMA.map(([name]) => name)
    : Object.keys(FIELDS).filter((name) => name !== "version" || use === "versioned write");
  const roles: Partial<Record<Role | "value", Column>> = {};
  const hasRowFields = columns.some(({ name }) => fields.some((one) => isSameName(one, name)));
  for (const column of hasRowFields ? columns : []) {
    const { name } = column;
    const field = fields.find((one) => isSameName(one, name));
    if (field === undefined) {
      const hint = suggestion(name, fields) ||
        `: name the key column in the option "key", or use only ${fields.join(", ")}`;
      problems.push(`Unknown column "${name}"${hint}`);
      continue;
    }
    const [role, types] = FIELDS[field]!;
    if (types !== undefined) checkType(column, types, problems);
    if (roles[role] !== undefined) {
      problems.push(`The columns "${roles[role].name}" and "${name}" mean the same: drop one`);
    }
    // Text is written as its bytes, even if they are not UTF-8.
    const isBytes = use !== "read" && column.type.name === "string";
    roles[role] = isBytes ? { ...column, type: columnType("binary") } : column;
  }
  if (!hasRowFields) {
    problems.push(`Name the key column in the option "key", such as key="${columns[0]?.name}"`);
  } else if (use !== "read") {
    for (const field of use === "delete" ? ["hash_key"] : ["hash_key", "value", "version"]) {
      if (fields.includes(field) && roles[FIELDS[field]![0]] === undefined) {
        problems.push(`Column "${field}" is missing`);
      }
    }
  }
  const { value, ...others } = roles;
  return { ...others, columns, use, isRaw: true, layout: "value", data: value ? [value] : [] };
}

function keyedMapping(
  columns: readonly Column[],
  { key, layout, expiryColumn, versionColumn = "" }: MappingOptions,
  use: Use,
  problems: string[],
): Mapping {
  const roles: Partial<Record<Role, Column>> = {};
  const assign = (role: Role, option: string, name: string, types?: readonly string[]): void => {
    const column = columns.find((one) => one.name === name) ??
      columns.find((one) => isSameName(one.name, name));
    if (column === undefined) {
      const names = columns.map((one) => one.name);
      const hint = suggestion(name, names) || `: the columns are ${names.join(", ")}`;
      problems.push(`Option "${option}" names the missing column "${name}"${hint}`);
      return;
    }
    if (role !== "version" && Object.values(roles).includes(column)) {
      problems.push(`Option "${option}" names the column "${name}", which is already a key`);
    }
    if (types !== undefined) checkType(column, types, problems);
    roles[role] = column;
  };
  const keys = columns.some(({ name }) => name === key) ? [key] : key.split(",");
  assign("hashKey", "key", keys[0]!);
  if (keys.length > 1) assign("sortKey", "key", keys[1]!);
  if (keys.length > 2) {
    problems.push('Option "key" takes a hash key and a sort key: join further columns with concat');
  } else if (use === "delete") {
    return {
      ...roles,
      columns,
      use,
      isRaw: false,
      layout: keys.length > 1 ? "value" : layout,
      data: [],
    };
  } else if (keys.length > 1 && layout === "columns") {
    problems.push('Two key columns require layout="json" or layout="value"');
  }
  if (expiryColumn !== "") assign("expiry", "expiry_column", expiryColumn, ["timestamp", "bigint"]);
  const data = columns.filter((column) => !Object.values(roles).includes(column));
  if (versionColumn !== "") assign("version", "version_column", versionColumn, VERSIONS);
  if (use === "versioned write" && (versionColumn === "" || layout === "columns")) {
    problems.push(
      'duplicates="newest" requires the option "version_column", and layout="json" or layout="value"',
    );
  }
  // The only value cannot also hold the version.
  if (layout === "value" && data.length > 1 && data.includes(roles.version!)) {
    data.splice(data.indexOf(roles.version!), 1);
  }
  const isWrongCount = data.length > 1 || (data.length === 0 && use !== "read");
  if (layout === "value" && isWrongCount && problems.length === 0) {
    problems.push(`layout="value" requires one column besides the keys, found ${data.length}`);
  }
  if (layout === "columns" && columns.some(({ name }) => name === "")) {
    problems.push("A column has an empty name: rename it");
  }
  return { ...roles, columns, use, isRaw: false, layout, data };
}

/**
 * Checks the options that depend on the kind of the table.
 *
 * @param layout `undefined` unless it is a Redis table.
 * @returns The layout, if each row of the DataFrame is a Redis key.
 * @throws {Error} That names the option
 */
export function redisKeysOf<Layout extends RedisLayout>(
  mapping: Mapping,
  options: { readonly database: string; readonly compression: string },
  layout: Layout | undefined,
): Layout | undefined {
  if (layout === undefined && options.database !== "") {
    throw new Error('Option "database" requires a Redis table, which has a redis.* setting');
  }
  if (layout === undefined || mapping.isRaw) return undefined;
  if (mapping.sortKey !== undefined) throw new Error("A Redis table takes only one key column");
  if (options.compression !== "none") {
    throw new Error('Option "compression" does not apply to Redis keys, which are not compressed');
  }
  return layout;
}
