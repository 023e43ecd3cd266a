// Checks that a change feed's initial rows and its changes add up to the stored rows.

import assert from "node:assert/strict";
import { toHex } from "../../src/base/bytes.ts";
import type { Table } from "../../src/client/mod.ts";

/**
 * @param followed The table in the library under test
 * @param current The same table in this version's library
 * @param change Runs after the initial rows, and changes keys that start with `prefix`.
 */
export async function checkMirror(
  followed: Table,
  current: Table,
  prefix: string,
  change: () => Promise<unknown>,
): Promise<void> {
  const nameOf = ({ hashKey, sortKey }) => `${toHex(hashKey)} ${toHex(sortKey)}`;
  const mirror = new Map<string, string>();
  let stored: Map<string, string> | undefined;
  const differences = () =>
    [...new Set([...mirror.keys(), ...stored!.keys()])].filter((name) =>
      mirror.get(name) !== stored!.get(name)
    );
  const signal = AbortSignal.timeout(90_000);
  for await (const event of followed.changes({ from: "rows", prefix, signal })) {
    if (event.kind === "row" || event.kind === "put") mirror.set(nameOf(event), toHex(event.value));
    if (event.kind === "delete") mirror.delete(nameOf(event));
    if (event.kind === "ready") await change();
    if (event.kind !== "ready" && (event.kind !== "progress" || stored === undefined)) continue;
    const scan = current.fullScan({
      stored: true,
      hashKeyFilter: { type: "prefix", pattern: prefix },
    });
    stored = new Map(await Array.fromAsync(scan, (row) => [nameOf(row), toHex(row.value)]));
    if (stored.size > 0 && differences().length === 0) return;
  }
  assert.fail(`The feed's copy differs in the rows ${stored && differences().slice(0, 5)}`);
}
