// What a stream sends while its partition changes under it.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../../../src/base/bytes.ts";
import { BytePace } from "../../../../../../src/base/byte_pace.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import { DupAsk, DupCompare } from "../../../../../../src/schema/messages/dup_rpc.ts";
import { encodeMutation } from "../../../../../../src/schema/mutation.ts";
import { encodeBody } from "../../../../../../src/schema/mutation_body.ts";
import { encodeValue } from "../../../../../../src/schema/value_format.ts";
import {
  encodeRoleRow,
  NOTHING_LOADED,
  ROLE_KEY,
} from "../../../../../../storage/rows/dup_rows.ts";
import type { ReplicaDriver } from "../../../../../../roles/replica/driver/replica_driver.ts";
import { StreamLink } from "../../../../../../roles/replica/services/duplication/stream_link.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";

const settled = () => new Promise((resolve) => setTimeout(resolve, 0));

/** A stream that stands at the mutation 2. `sent`: codes of the messages with rows, which are never answered. */
function linkOf(isComparing: boolean) {
  const engine = new MemoryEngine();
  const core = {
    status: "primary",
    readable: true,
    committed: 2,
    timestampOf: (decree: number) => decree,
    mutation: (decree: number) => {
      const op = { key: encodeKey(utf8("h"), utf8("s")), value: encodeValue(EMPTY, 0, decree, 1) };
      const head = { ballot: 1, decree, lastCommitted: decree - 1, timestampUs: decree };
      return encodeMutation({ ...head, body: encodeBody([], [op]) });
    },
  };
  const store = { engine, checkpoints: [], older: { until: { decree: 0 } } };
  const driver = { engine, core, store, guard: { count: 1 } } as unknown as ReplicaDriver;
  const position = { decree: 2, timestampUs: 2 };
  const place = { position, isKnown: true, isComparing, walk: 1, compared: EMPTY };
  const target = { ...place, isQuiet: false, wantsTime: false, sinceUs: 1 };
  const sent: number[] = [];
  const none = { rows: 0, rawBytes: 0, packedBytes: 0, retries: 0, skipped: 0, breaks: 0 };
  const link = new StreamLink({
    clock: { now: () => ({ mono: 1, wall: 1 }) },
    driver,
    source: { cluster: 1, table: 1, index: 0, count: 1 },
    peer: {
      places: undefined,
      look: () => Promise.resolve(),
      call: (_index, rpc) => {
        if (rpc.code === DupAsk.code) return Promise.resolve({ target } as never);
        sent.push(rpc.code);
        return new Promise<never>(() => {});
      },
    },
    to: 2,
    isFirst: false,
    stream: {
      ...{ self: 1, index: 0, count: 1, begin: "rows", failMode: "slow", sinceUs: 1 },
      isRepeating: false,
    },
    heard: () => undefined,
    seen: () => [],
    pause: async () => void await settled(),
    pace: new BytePace(Infinity),
    counters: { ...none, won: 0, lost: 0 },
    bringBack: () => Promise.resolve(),
    beat: () => {},
  });
  return { link, engine, core, driver, sent };
}

/** A stream that follows, when a client has written the next mutation. @returns Batches that leave */
async function shippedWhen(ownCount: number): Promise<number> {
  const { link, core, driver, sent } = linkOf(false);
  link.tick();
  await settled();
  assert.equal(link.view.state, "following");
  Object.assign(core, { committed: 3 });
  Object.assign(driver.guard, { count: ownCount });
  link.tick();
  await settled();
  link.close();
  await settled();
  return sent.length;
}

Deno.test("StreamLink sends nothing after a split in the name of the whole partition: the other half is told elsewhere", async () => {
  assert.equal(await shippedWhen(1), 1);
  assert.equal(await shippedWhen(2), 0);
});

Deno.test("StreamLink compares no row of a load that no log has: a forced switch would remove it here only", async () => {
  for (const loaded of [{ loads: [5] }, { ended: [5] }]) {
    const { link, engine, driver, sent } = linkOf(true);
    Object.assign(driver.guard, { ownsKey: () => true });
    const key = encodeKey(utf8("of the set"), EMPTY);
    const role = { term: 1, self: 1, masters: [1] };
    const own = encodeRoleRow({ role, sinceUs: 1, ...NOTHING_LOADED, ...loaded });
    engine.writeNow([
      { type: "put", key, value: encodeValue(EMPTY, 0, 5) },
      { type: "put", key: ROLE_KEY, value: own },
    ]);
    link.tick();
    for (let i = 0; i < 10; i++) await settled();
    assert.deepEqual(sent, []);
    assert.match(link.view.detail, /waits until the rows of a bulk load/);
    engine.writeNow([{ type: "put", key, value: encodeValue(EMPTY, 0, 9, 1) }]);
    for (let i = 0; i < 10; i++) await settled();
    link.close();
    assert.deepEqual([sent, link.view.detail], [[DupCompare.code], ""]);
  }
});
