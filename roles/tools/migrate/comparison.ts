// Compares keys of the source with the target: type, value, expiry time, and the expiry times of hash fields.

import type { KeyName } from "./change_set.ts";
import { NoDatabase, RETRYABLE } from "./connection.ts";
import { Digest } from "./digest.ts";
import { type KeyValue, payloadParts } from "./rdb_file.ts";
import type { Report } from "./report.ts";
import { ErrorReply, type Response } from "./resp.ts";
import type { Target } from "./target.ts";
import { pagedParts } from "./target_pages.ts";
import { keyExpiry } from "./value_commands.ts";

/** Hash fields that expire within this time are not compared. */
const HORIZON_MS = 60_000;
/** A key that expires within this time may be missing, because the clocks differ. */
const CLOCK_SKEW_MS = 1000;
/** A larger value is read in pages. */
const DUMPED_ELEMENTS_MAX = 10_000;
const DUMPED_BYTES_MAX = 1024 * 1024;

/** A key as the source has it. */
export interface Expected extends KeyName {
  readonly expireMs: number;
  readonly digest: Digest;
  readonly horizonMs: number;
}

export interface Difference extends KeyName {
  readonly reason: string;
}

export async function expectedOf(
  { db, key, expireMs, parts }: KeyValue,
  report: Report,
): Promise<Expected> {
  const horizonMs = Date.now() + HORIZON_MS;
  const digest = new Digest(horizonMs);
  for (const part of parts) {
    digest.add(part);
    await report.pause();
  }
  return { db, key, expireMs, digest, horizonMs };
}

function expiresSoon(expireMs: number): boolean {
  return expireMs !== 0 && expireMs < Date.now() + CLOCK_SKEW_MS;
}

/** @param keys Of one database. */
export async function differences(
  target: Target,
  keys: readonly Expected[],
  report: Report,
): Promise<Difference[]> {
  const isSmall = ({ digest }: Expected) =>
    digest.count <= DUMPED_ELEMENTS_MAX && digest.bytes <= DUMPED_BYTES_MAX;
  const requests = keys.flatMap((
    one,
  ) => [["PEXPIRETIME", one.key], [isSmall(one) ? "DUMP" : "TYPE", one.key]]);
  const found: Difference[] = [];
  try {
    const responses = await target.ask(keys[0]?.db ?? 0, requests);
    for (const [i, one] of keys.entries()) {
      const reason = await differenceOf(
        target,
        one,
        responses[2 * i]!,
        responses[2 * i + 1]!,
        report,
      );
      if (reason !== undefined && !expiresSoon(one.expireMs)) {
        found.push({ db: one.db, key: one.key, reason });
      }
    }
  } catch (error) {
    if (!(error instanceof NoDatabase)) throw error;
    return keys.map(({ db, key }) => ({ db, key, reason: error.message }));
  }
  return found;
}

/** @param dumped The reply to DUMP. If it is neither a payload nor nil, the value is read in pages. */
async function differenceOf(
  target: Target,
  expected: Expected,
  expiry: Response,
  dumped: Response,
  report: Report,
): Promise<string | undefined> {
  if (expiry instanceof ErrorReply) {
    if (!RETRYABLE.test(expiry.text)) return expiry.text;
    expiry = await target.must(expected.db, ["PEXPIRETIME", expected.key]);
  }
  const actual = new Digest(expected.horizonMs);
  if (dumped instanceof Uint8Array) { for (const part of payloadParts(dumped)) actual.add(part); }
  else if (dumped !== null) {
    for await (const part of pagedParts(target, expected, expected.digest.isLongString)) {
      actual.add(part);
      await report.pause();
    }
  }
  const expireMs = Math.max(0, expiry as number);
  if (expected.digest.type === "none" && expiresSoon(expireMs)) return undefined;
  const text = (ms: number) => ms === 0 ? "none" : ms;
  const isSame = actual.type === "none" || keyExpiry(expireMs) === keyExpiry(expected.expireMs);
  return expected.digest.differenceOf(actual) ??
    (isSame
      ? undefined
      : `its expiry time is ${text(expected.expireMs)} in the source and ${
        text(expireMs)
      } in the target`);
}
