// Writes of a cluster of Apache Pegasus that a partition cannot take: they come again for ever, so the metric and the log name
// the reason.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../../src/base/bytes.ts";
import { Err } from "../../../../../../src/base/errors.ts";
import { partitionId } from "../../../../../../src/base/ids.ts";
import { type Logger, SILENT } from "../../../../../../src/observe/logger.ts";
import type { Handler, RpcServer } from "../../../../../../src/rpc/contract.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import type { TakeWrites } from "../../../../../../src/schema/messages/dup_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../../../src/schema/messages/rpc.ts";
import { encodeBody } from "../../../../../../src/schema/mutation_body.ts";
import { encodeValue } from "../../../../../../src/schema/value_format.ts";
import { WriteTaker } from "../../../../../../roles/replica/services/duplication/write_taker.ts";
import type { ReplicaDriver } from "../../../../../../roles/replica/driver/replica_driver.ts";
import {
  encodeRoleRow,
  NOTHING_LOADED,
  ROLE_KEY,
} from "../../../../../../storage/rows/dup_rows.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";
import { tableInfo } from "../../../../../support/table_info.ts";

type Request = RequestOf<typeof TakeWrites>;
type Response = ResponseOf<typeof TakeWrites>;

const REQUEST: Request = {
  partition: partitionId(1, 0),
  cluster: 2,
  rows: encodeBody([], []),
  isExact: false,
  isChosen: false,
  problem: "",
  unread: [],
};

/** A partition of a table that no cluster ships to, and what was logged. */
function takerOf(denial?: string, skips = false) {
  const aside: unknown[] = [];
  const logged: unknown[] = [];
  const tell = (_message: string, fields: unknown) => void logged.push(fields);
  const logger: Logger = { ...SILENT, warn: tell, error: tell };
  const engine = new MemoryEngine();
  const role = { term: 129, self: 1, masters: [1] };
  engine.writeNow([{
    key: ROLE_KEY,
    value: encodeRoleRow({ role, sinceUs: 1, ...NOTHING_LOADED }),
  }]);
  const never = () => assert.fail("Nothing may be stored");
  const driver = { partition: REQUEST.partition, engine, isPrimary: true, propose: never };
  const taker = new WriteTaker({
    clock: { now: () => ({ mono: 1, wall: 1 }) },
    logger,
    tableOf: () => tableInfo(),
    find: (_partition, call) => {
      if (denial !== undefined) return void call.fail(Err.ACL_DENY, denial);
      return driver as unknown as ReplicaDriver;
    },
    takesFrom: () => skips,
    skipsOf: () => skips,
    setAside(_partition, lines) {
      aside.push(...lines);
      return Promise.resolve("/data/refused_writes/1.0.jsonl");
    },
    nameOf: (cluster) => cluster === 2 ? "old" : undefined,
    ownTable: never,
    merged: never,
  });
  let handler: Handler<Request, Response> | undefined;
  const server = { handle: (_rpc: unknown, given: typeof handler) => void (handler = given) };
  taker.register(server as unknown as RpcServer);
  const take = (request: Partial<Request>) =>
    new Promise<Response | { readonly code: number; readonly detail: string }>((resolve) => {
      const fail = (code: number, detail = "") => resolve({ code, detail });
      handler!({ ...REQUEST, ...request }, { reply: resolve, fail } as never);
    });
  return { taker, take, logged, aside };
}

Deno.test("What cannot be read of another cluster's writes is counted and logged with its reason", async () => {
  const { taker, take, logged } = takerOf();
  const problem = '"RPC_NO_SUCH" is not an idempotent write';
  const reason = `${problem}; set_dup_fail_mode ${tableInfo().name} old skip saves it to a file`;
  assert.deepEqual(await take({ problem }), { code: Err.INVALID_DATA, detail: reason });
  await take({ problem });
  assert.equal(taker.series[0]!.refused, 2);
  assert.deepEqual(logged, [{ table: tableInfo().name, cluster: 2, reason }]);
});

Deno.test("What cannot be read is put aside as it came, where the fail mode says so", async () => {
  const { taker, take, logged, aside } = takerOf(undefined, true);
  const reason = '"RPC_NO_SUCH" is not an idempotent write';
  const write = { reason, task: "RPC_NO_SUCH", message: utf8("m"), us: 1_700_000_000_000_000 };
  assert.deepEqual(await take({ problem: reason, unread: [write] }), { won: 0, lost: 0 });
  assert.deepEqual(aside, [{
    reason,
    cluster: 2,
    written: "2023-11-14T22:13:20.000Z",
    message: "RPC_NO_SUCH",
    content: "m",
  }]);
  assert.deepEqual([taker.series[0]!.refused, taker.series[0]!.aside], [0, 1]);
  assert.match(JSON.stringify(logged), /refused_writes/);
});

Deno.test("A cluster that may not ship is counted and logged as any that is refused", async () => {
  const detail = "User old has no right";
  const { taker, take, logged } = takerOf(detail);
  assert.deepEqual(await take({}), { code: Err.ACL_DENY, detail });
  assert.equal(taker.series[0]!.refused, 1);
  assert.deepEqual(logged, [{ table: tableInfo().name, cluster: 2, reason: detail }]);
});

Deno.test("A message without rows is done, whatever the table takes", async () => {
  const { taker, take } = takerOf();
  assert.deepEqual(await take({}), { won: 0, lost: 0 });
  assert.deepEqual(taker.series, []);
});

Deno.test("A table that takes nothing of a cluster says so, and an id that is another's there", async () => {
  const { take } = takerOf();
  const reasonOf = async (cluster: number) => {
    const key = encodeKey(utf8("h"), utf8("s"));
    const rows = encodeBody([], [{ key, value: encodeValue(utf8("v"), 0, 1, cluster) }]);
    const answer = await take({ cluster, rows });
    assert.ok("code" in answer);
    assert.equal(answer.code, Err.TRY_AGAIN);
    return answer.detail;
  };
  const { name } = tableInfo();
  assert.match(await reasonOf(2), new RegExp(`add_dup ${name} old --thrift in$`));
  assert.match(
    await reasonOf(9),
    /add_dup .* CLUSTER --thrift in; none has this id here: clusters/,
  );
  assert.match(await reasonOf(1), /the id 1, which is this cluster's: clusters have the same ids/);
});
