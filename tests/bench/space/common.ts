// Rows and measurements that both parts of the space benchmark use.

import { readdirSync, statSync } from "node:fs";
import { randomBytes } from "node:crypto";

export const MIB = 1024 * 1024;
export const KEY_BYTES = 16;
export const PARTITIONS = 8;

/** Failure detection as by default, because the harness's is too quick for a saturated server. */
export const SETTINGS = {
  "beacon-interval": "1s",
  "beacon-timeout": "2s",
  "lease": "20s",
  "grace": "25s",
  "log-level": "info",
};

const POOL = randomBytes(17 * MIB);

/** Distinct keys in scattered order. */
export function keyOf(i: number): string {
  return `key:${String(i * 7_368_787 % 999_999_937).padStart(KEY_BYTES - 4, "0")}`;
}

/** A value that does not compress. */
export function valueOf(i: number, bytes: number): Uint8Array {
  const at = i * (bytes + 1) % (16 * MIB);
  return POOL.subarray(at, at + bytes);
}

/** Bytes on disk of the files below a directory whose relative path matches. */
export function bytesIn(dir: string, pattern = /./): number {
  let bytes = 0;
  for (const path of readdirSync(dir, { recursive: true, encoding: "utf8" })) {
    if (!pattern.test(path)) continue;
    bytes += 512 * (statSync(`${dir}/${path}`, { throwIfNoEntry: false })?.blocks ?? 0);
  }
  return bytes;
}

export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
