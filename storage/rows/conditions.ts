// The checks of check_and_set and check_and_mutate, and the integer texts they and incr share. Exact
// semantics: docs/reference/data-operations.md, "Conditional writes" and "Integers as text".

import { compareBytes, startsWithBytes } from "../../src/base/bytes.ts";
import { parseInt64 } from "../../src/schema/int64_text.ts";
import type { CheckType } from "../../src/schema/messages/client_rpc.ts";
import { containsBytes, endsWithBytes } from "./match.ts";

export { isInt64, parseInt64 } from "../../src/schema/int64_text.ts";

/** Result of a check; `invalid`: it cannot be decided (not an integer, unknown type). */
export type CheckOutcome = "passed" | "failed" | "invalid";

/**
 * Compares a row with a condition.
 *
 * @param value User data of the row; `undefined` if there is none or it is expired.
 */
export function checkCondition(
  type: CheckType,
  value: Uint8Array | undefined,
  operand: Uint8Array,
  readsOctal = false,
): CheckOutcome {
  switch (type) {
    case "no_check":
      return "passed";
    case "not_exist":
      return outcome(value === undefined);
    case "not_exist_or_empty":
      return outcome(value === undefined || value.length === 0);
    case "exist":
      return outcome(value !== undefined);
    case "not_empty":
      return outcome(value !== undefined && value.length > 0);
    default:
      // A missing row fails every comparison, even one whose operand is not an integer.
      return value === undefined ? missing(type) : compareWith(type, value, operand, readsOctal);
  }
}

/** Whether a check depends on the bytes of a value. The others need only its row, which exists and is empty if the value is. */
export function comparesValue(type: CheckType): boolean {
  return !["no_check", "not_exist", "not_exist_or_empty", "exist", "not_empty"].includes(type);
}

function missing(type: CheckType): CheckOutcome {
  return compareWith(type, ZERO, ZERO, false) === "invalid" ? "invalid" : "failed";
}

/** Valid on both sides of every comparison; tells known check types from unknown ones. */
const ZERO = new Uint8Array([0x30]);

function compareWith(
  type: CheckType,
  value: Uint8Array,
  operand: Uint8Array,
  readsOctal: boolean,
): CheckOutcome {
  switch (type) {
    case "match_anywhere":
      return outcome(containsBytes(value, operand));
    case "match_prefix":
      return outcome(startsWithBytes(value, operand));
    case "match_postfix":
      return outcome(endsWithBytes(value, operand));
    case "bytes_less":
      return outcome(compareBytes(value, operand) < 0);
    case "bytes_less_or_equal":
      return outcome(compareBytes(value, operand) <= 0);
    case "bytes_equal":
      return outcome(compareBytes(value, operand) === 0);
    case "bytes_greater_or_equal":
      return outcome(compareBytes(value, operand) >= 0);
    case "bytes_greater":
      return outcome(compareBytes(value, operand) > 0);
    default:
      return compareIntegers(type, value, operand, readsOctal);
  }
}

function compareIntegers(
  type: CheckType,
  value: Uint8Array,
  operand: Uint8Array,
  readsOctal: boolean,
): CheckOutcome {
  const left = parseInt64(value, readsOctal);
  const right = parseInt64(operand, readsOctal);
  if (left === undefined || right === undefined) return "invalid";
  switch (type) {
    case "int_less":
      return outcome(left < right);
    case "int_less_or_equal":
      return outcome(left <= right);
    case "int_equal":
      return outcome(left === right);
    case "int_greater_or_equal":
      return outcome(left >= right);
    case "int_greater":
      return outcome(left > right);
    default:
      return "invalid";
  }
}

function outcome(passed: boolean): CheckOutcome {
  return passed ? "passed" : "failed";
}
