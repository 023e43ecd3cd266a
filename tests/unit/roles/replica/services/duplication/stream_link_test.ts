// What a stream sends while its partition changes under it.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../../../src/base/bytes.ts";
import { BytePace } from "../../../../../../src/base/byte_pace.ts";
import { FilesError } from "../../../../../../src/base/files.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import { DupAsk, DupCompare, DupShip } from "../../../../../../src/schema/messages/dup_rpc.ts";
import type { RequestOf } from "../../../../../../src/schema/messages/rpc.ts";
import { encodeMutation } from "../../../../../../src/schema/mutation.ts";
import { encodeBody } from "../../../../../../src/schema/mutation_body.ts";
import { clusterIdOf, encodeValue } from "../../../../../../src/schema/value_format.ts";
import {
  encodeRoleRow,
  NOTHING_LOADED,
  ROLE_KEY,
} from "../../../../../../storage/rows/dup_rows.ts";
import type { ReplicaDriver } from "../../../../../../roles/replica/driver/replica_driver.ts";
import { unpackRows } from "../../../../../../roles/replica/services/duplication/row_packing.ts";
import { StreamLink } from "../../../../../../roles/replica/services/duplication/stream_link.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";

const settled = () => new Promise((resolve) => setTimeout(resolve, 0));

/**
 * A stream that stands at the mutation 2. `sent`: codes of the messages with rows, which are never answered, except that an
 * empty target responds to a checksum. `copied`: the origins of the rows that were sent.
 */
function linkOf(
  isComparing: boolean,
  { isEmpty = false, wantsAll = false, heard = undefined } = {},
) {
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
  const target = { ...place, isQuiet: false, wantsTime: false, sinceUs: 1, wantsAll };
  const sent: number[] = [];
  const copied: number[] = [];
  const none = { rows: 0, rawBytes: 0, packedBytes: 0, retries: 0, skipped: 0, breaks: 0 };
  const now = { mono: 1, wall: 1 };
  const link = new StreamLink({
    clock: { now: () => ({ ...now }) },
    driver,
    source: { cluster: 1, table: 1, index: 0, count: 1 },
    peer: {
      places: undefined,
      look: () => Promise.resolve(),
      call: (_index, rpc, request) => {
        if (rpc.code === DupAsk.code) return Promise.resolve({ target } as never);
        sent.push(rpc.code);
        const message = request(0) as RequestOf<typeof DupCompare>;
        if (isEmpty && message.step === "sum") {
          const verdict = { isEqual: false, hasNone: true, wanted: [], dropped: 0 };
          return Promise.resolve({ ...verdict, target } as never);
        }
        copied.push(...unpackRows(message)!.map(({ value }) => clusterIdOf(value)));
        return new Promise<never>(() => {});
      },
    },
    to: 2,
    isFirst: false,
    stream: {
      ...{ self: 1, index: 0, count: 1, begin: "rows", failMode: "slow", sinceUs: 1 },
      isRepeating: false,
    },
    heard: () => heard,
    seen: () => [],
    pause: async () => void await settled(),
    pace: new BytePace(Infinity),
    counters: { ...none, won: 0, lost: 0 },
    bringBack: () => Promise.resolve(),
    beat: () => {},
  });
  return { link, engine, core, driver, sent, copied, now };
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

Deno.test("StreamLink retries a failed read of the log, and compares rows only if the failure lasts", async () => {
  for (const [failsMs, breaks] of [[2000, 0], [60_000, 1]]) {
    const { link, core, sent, now } = linkOf(false);
    link.tick();
    await settled();
    const { mutation } = core;
    core.committed = 3;
    core.mutation = () => {
      throw new FilesError("io", "Input/output error");
    };
    link.tick();
    await settled();
    now.mono += failsMs;
    for (let i = 0; i < 10; i++) await settled();
    core.mutation = mutation;
    for (let i = 0; i < 10; i++) await settled();
    link.close();
    await settled();
    assert.equal(link.view.breaks, breaks);
    if (breaks === 0) assert.deepEqual(sent, [DupShip.code]);
  }
});

Deno.test("StreamLink compares no row of a load that no log has: a forced switch would remove it here only", async () => {
  for (const loaded of [{ loads: [5] }, { ended: [5] }]) {
    const { link, engine, driver, sent } = linkOf(true);
    Object.assign(driver.guard, { ownsKey: () => true });
    const key = encodeKey(utf8("of the set"), EMPTY);
    const role = { term: 1, self: 1, masters: [1] };
    const own = encodeRoleRow({ role, sinceUs: 1, ...NOTHING_LOADED, ...loaded });
    engine.writeNow([
      { key, value: encodeValue(EMPTY, 0, 5) },
      { key: ROLE_KEY, value: own },
    ]);
    link.tick();
    for (let i = 0; i < 10; i++) await settled();
    assert.deepEqual(sent, []);
    assert.match(link.view.detail, /waits until the rows of a bulk load/);
    engine.writeNow([{ key, value: encodeValue(EMPTY, 0, 9, 1) }]);
    for (let i = 0; i < 10; i++) await settled();
    link.close();
    assert.deepEqual([sent, link.view.detail], [[DupCompare.code], ""]);
  }
});

Deno.test("StreamLink sends another follower only its own rows, unless that follower is new or was recreated", async () => {
  const heard = { timestampUs: 5, keepsUs: 0, sinceUs: 1 };
  for (
    const [target, origins] of [
      [{}, [1]],
      [{ heard }, [1]],
      [{ wantsAll: true }, [0, 1, 3]],
      [{ heard: { ...heard, sinceUs: 7 } }, [0, 1, 3]],
      [{ heard: { ...heard, keepsUs: 5 } }, [0, 1, 3]],
    ]
  ) {
    const { link, engine, driver, copied } = linkOf(true, { isEmpty: true, ...target });
    Object.assign(driver.guard, { ownsKey: () => true });
    const role = { term: 131, self: 1, masters: [3] };
    engine.writeNow([
      { key: ROLE_KEY, value: encodeRoleRow({ role, sinceUs: 1, ...NOTHING_LOADED }) },
      ...[0, 1, 3].map((cluster) => ({
        key: encodeKey(utf8(`h${cluster}`), EMPTY),
        value: encodeValue(EMPTY, 0, 2, cluster),
      })),
    ]);
    link.tick();
    for (let i = 0; i < 10; i++) await settled();
    link.close();
    assert.deepEqual(copied, origins);
  }
});
