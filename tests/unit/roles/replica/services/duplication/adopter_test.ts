// Rows of a set that replaced those of a table in several clusters, in a partition that was split a while ago.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../../../src/base/bytes.ts";
import { decodeKey, encodeKey } from "../../../../../../src/schema/key_format.ts";
import { encodeValue } from "../../../../../../src/schema/value_format.ts";
import { encodeRoleRow, ROLE_KEY } from "../../../../../../storage/rows/dup_rows.ts";
import { Adopter } from "../../../../../../roles/replica/services/duplication/adopter.ts";
import type { ReplicaDriver } from "../../../../../../roles/replica/driver/replica_driver.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";
import type { WriteOp } from "../../../../../../storage/rows/write_op.ts";
import { waitFor } from "../../../../../support/wait.ts";

Deno.test("Adopter deletes no rows that a split has given away: others may have written them since", async () => {
  const engine = new MemoryEngine();
  const row = (name: string, versionUs: number) => {
    const value = encodeValue(utf8(name), 0, versionUs, 1);
    return { key: encodeKey(utf8(name), utf8("")), value } as const;
  };
  const role = { term: 1, self: 1, masters: [1] };
  const times = {
    sinceUs: 1,
    loads: [5],
    adopted: new Uint8Array(0),
    takenUs: 9,
    clearsUs: 9,
    ended: [],
  };
  engine.writeNow([
    ...["own", "given away"].map((name) => row(name, 3)),
    { key: ROLE_KEY, value: encodeRoleRow({ role, ...times }) },
  ]);
  const guard = {
    ownsKey: (key: Uint8Array) => fromUtf8(decodeKey(key)!.hashKey) !== "given away",
  };
  const requests: WriteOp[] = [];
  const driver = {
    engine,
    guard,
    core: { ingested: { load: 7 } },
    get isPrimary() {
      return requests.length === 0;
    },
    propose: (op: WriteOp) => Promise.resolve(requests.push(op)),
  } as unknown as ReplicaDriver;
  const adopter = new Adopter({
    clock: { now: () => ({ mono: 0, wall: 0 }) },
    drivers: new Map([[1, driver]]),
    pause: () => Promise.resolve(),
  });
  adopter.tick();
  await waitFor(() => requests.length !== 0);
  const op = requests[0]!;
  assert(op.kind === "adopt");
  assert.deepEqual(op.keys.map((key) => fromUtf8(decodeKey(key)!.hashKey)), ["own"]);
});
