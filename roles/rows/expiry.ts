// The expiry time that a row of a file gets in a table.

import {
  EPOCH_2016_SECONDS,
  EXPIRE_TS_MAX,
  nextSecondSince2016,
} from "../../src/schema/value_format.ts";
import type { FileRow } from "./fields.ts";

/** Seconds since 2016; 0 = never. A time before 2016 becomes 1, which has always passed. */
export function expiryOf(
  { ttl, expiresAt }: Pick<FileRow, "ttl" | "expiresAt">,
  nowMs: number,
): number {
  if (expiresAt > 0) return Math.max(1, expiresAt - EPOCH_2016_SECONDS);
  return ttl > 0 ? Math.min(EXPIRE_TS_MAX, nextSecondSince2016(nowMs) + ttl) : 0;
}
