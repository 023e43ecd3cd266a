// What the rules of a table make of one row. docs/operate/tables.md, "Compaction rules".

import { startsWithBytes } from "../../src/base/bytes.ts";
import { decodeKey, type RowKey } from "../../src/schema/key_format.ts";
import type { RowAction, RowOperation, RowRule } from "../../src/schema/row_rules.ts";
import {
  EXPIRE_TS_MAX,
  isExpired,
  nextSecondSince2016,
  secondsSince2016,
} from "../../src/schema/value_format.ts";
import { containsBytes, endsWithBytes } from "./match.ts";
import type { RedisLayout } from "../../src/schema/redis_layout.ts";
import { ROW_LAYOUT } from "./ops.ts";
import type { RuleSubject } from "./write_context.ts";

/** The last moment there is would mean never. */
const LAST_END = EXPIRE_TS_MAX - 1;

/**
 * What becomes of a row: `"remove"`, its new end in seconds since 2016, or nothing. Of several new ends the last one
 * counts, and every operation looks at the end the row has.
 *
 * @param stored A version 1 value. @param wallMs Now, Unix ms.
 * @param redis In a Redis table, the rules see a key as one row with the key's name and TTL.
 */
export function verdictOn(
  operations: readonly RowOperation[],
  key: Uint8Array,
  stored: Uint8Array,
  wallMs: number,
  redis?: RedisLayout,
): "remove" | number | undefined {
  const now = secondsSince2016(wallMs);
  const row = decodeKey(key);
  // Sweeps delete expired rows.
  if (row === undefined || isExpired(stored, now)) return undefined;
  const subject = ROW_LAYOUT.ruleSubject(row, stored, wallMs, redis);
  if (subject === undefined) return undefined;
  const { expireTs } = subject;
  let end = expireTs;
  for (const { rules, action } of operations) {
    if (!rules.every((rule) => isMatch(rule, row, subject, now))) continue;
    if (action.kind === "remove") return "remove";
    end = endAfter(action, expireTs, wallMs) ?? end;
  }
  return end === expireTs ? undefined : end;
}

function isMatch(
  rule: RowRule,
  row: RowKey,
  { name, expireTs }: RuleSubject,
  now: number,
): boolean {
  if (rule.on === "life") {
    if (expireTs === 0) return rule.min === 0 && rule.max === 0;
    return now + rule.min <= expireTs && expireTs <= now + rule.max;
  }
  if (rule.on === "sortKey" || name === undefined) return hasPattern(row[rule.on], rule);
  // A prefix or postfix must not delete the keys of another application, which may use the same names in its database.
  return hasPattern(name.key, rule) &&
    (name.database === 0 || rule.allDatabases || rule.match === "anywhere");
}

function hasPattern(key: Uint8Array, rule: Exclude<RowRule, { on: "life" }>): boolean {
  switch (rule.match) {
    case "anywhere":
      return containsBytes(key, rule.pattern);
    case "prefix":
      return startsWithBytes(key, rule.pattern);
    case "postfix":
      return endsWithBytes(key, rule.pattern);
  }
}

/** `undefined` if the row keeps its end: one that never ends has none that could move. */
function endAfter(
  { kind, seconds }: Exclude<RowAction, { kind: "remove" }>,
  expireTs: number,
  wallMs: number,
): number | undefined {
  if (kind === "at") return Math.min(seconds, LAST_END);
  if (kind === "fromNow") return Math.min(nextSecondSince2016(wallMs) + seconds, LAST_END);
  return expireTs === 0 ? undefined : Math.min(expireTs + seconds, LAST_END);
}
