// What a partition answers when meta wants it to have a role: one that has heard of a later one does not take an earlier one.

import assert from "node:assert/strict";
import type { RpcServer } from "../../../../../../src/rpc/contract.ts";
import type { TakeRole } from "../../../../../../src/schema/messages/dup_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../../../src/schema/messages/rpc.ts";
import type { DupRole } from "../../../../../../src/schema/dup_records.ts";
import {
  encodeRoleRow,
  NOTHING_LOADED,
  ROLE_KEY,
} from "../../../../../../storage/rows/dup_rows.ts";
import type { ReplicaDriver } from "../../../../../../roles/replica/driver/replica_driver.ts";
import { RoleKeeper } from "../../../../../../roles/replica/services/duplication/role_keeper.ts";
import { SILENT } from "../../../../../../src/observe/logger.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";

type Answer = ResponseOf<typeof TakeRole>;
type Handler = (request: RequestOf<typeof TakeRole>, call: { reply(answer: Answer): void }) => void;

Deno.test("A partition that has heard of a later role does not say that it has the one of before", () => {
  const engine = new MemoryEngine();
  const role: DupRole = { term: 258, self: 1, masters: [2] };
  const value = encodeRoleRow({ role, sinceUs: 1, ...NOTHING_LOADED });
  engine.writeNow([{ key: ROLE_KEY, value }]);
  const driver = {
    partition: 1,
    engine,
    isPrimary: true,
    propose: () => assert.fail("It has a later one"),
    core: { ballot: 3, committed: 7 },
    guard: { count: 1 },
  };
  const keeper = new RoleKeeper({
    logger: SILENT,
    drivers: new Map([[1, driver as unknown as ReplicaDriver]]),
    tableOf: () => undefined,
    after: () => {},
  });
  let handler: Handler | undefined;
  const server = { handle: (_rpc: unknown, answer: Handler) => void (handler = answer) };
  keeper.register(server as unknown as RpcServer);
  const ask = (term: number) => {
    let said: Answer["taken"][number] | undefined;
    const text = JSON.stringify({ term, self: 1, masters: [1], next: [3] });
    const call = { reply: ({ taken }: Answer) => void (said = taken[0]) };
    handler!({ partitions: [1], role: text, waitMs: 1 }, call);
    return said;
  };
  assert.deepEqual([ask(258)?.term, ask(258)?.problem], [258, ""]);
  assert.deepEqual([ask(257)?.term, ask(257)?.problem], [0, "The partition already has term 258"]);
});
