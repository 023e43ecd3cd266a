// How commands name Redis keys, and report those that they could not handle.

import { counted } from "../../../src/base/format.ts";
import type { Cluster } from "../../../src/client/mod.ts";
import { hasMemberRows } from "../../../src/redis/evaluator/formats/head_row.ts";
import type { KeyName } from "../../../src/redis/evaluator/key_rows/names.ts";
import type { StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import { jsonBytes } from "../../rows/json_values.ts";
import type { Context } from "../context.ts";
import type { Json } from "../render.ts";
import { settingsOf } from "./key_reader.ts";

const SHOWN_MAX = 20;

export const REPAIR_HINT = "see check_redis_keys";

export function showName(context: Context, { database, key }: KeyName): string {
  return `${context.show(key)}${database === 0 ? "" : ` in database ${database}`}`;
}

export function showKey(context: Context, { type, name }: StoredKey): string {
  return `Redis ${type === "unknown" ? "key" : type} ${showName(context, name)}`;
}

export function jsonName({ database, key }: KeyName): Record<string, Json> {
  return { database, key: jsonBytes(key) };
}

export function warnOfInternalKey(context: Context, { name }: StoredKey): void {
  context.warn(
    `The target keeps its own ${showName(context, name)}, an internal key of the Redis gateways`,
  );
}

/** Counts the keys that a command fails on, names the first ones, and makes the command exit with status 1. */
export class KeyFailures {
  count = 0;

  constructor(readonly context: Context) {}

  add(key: StoredKey, text: string): void {
    const { context } = this;
    context.isNegative = true;
    if (++this.count <= SHOWN_MAX) context.warn(`${showKey(context, key)} ${text}`);
  }

  /** The end of the command's summary. */
  get summary(): string {
    return this.count === 0 ? "" : `, ${counted(this.count, "key")} failed`;
  }
}

/** Notices Redis collections among the rows for a table that is not known to allow them. */
export class CollectionNotice {
  #given: Promise<void> | undefined;

  constructor(readonly context: Context, readonly cluster: Cluster, readonly table: string) {}

  /** @throws {Error} If the table's settings are unknown, so that the rows might corrupt a key */
  check(rows: readonly { sortKey: Uint8Array; value: Uint8Array }[]): Promise<void> | undefined {
    const hasHead = rows.some(({ sortKey, value }) => sortKey.length === 0 && hasMemberRows(value));
    return hasHead ? this.give() : this.#given;
  }

  give(): Promise<void> {
    return this.#given ??= settingsOf(this.cluster, this.table).then((settings) => {
      if (settings === undefined) {
        throw new Error(
          "The table's Redis settings cannot be read through this proxy: connect to its cluster",
        );
      }
      this.context.warn(
        `The rows include Redis collections, so table "${this.table}" needs redis.types=all`,
      );
    });
  }
}
