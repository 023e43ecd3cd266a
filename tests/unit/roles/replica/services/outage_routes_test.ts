// The routes that replica servers put together during a meta outage.

import assert from "node:assert/strict";
import { mergeRoutes } from "../../../../../roles/replica/services/routes/outage_routes.ts";
import { indexOf, partitionId } from "../../../../../src/base/ids.ts";
import { emptyConfig } from "../../../../../src/schema/partition_config.ts";
import { tableInfo } from "../../../../support/table_info.ts";

function replica(index: number, primary: string, ballot: number, isServed: boolean, more = {}) {
  const { tableId = 1, count = 0 }: { tableId?: number; count?: number } = more;
  const config = { ...emptyConfig(partitionId(tableId, index), 3, ballot), primary, count };
  return { config, isServed };
}

function merged(...replicas: ReturnType<typeof replica>[]) {
  const tables = [1, 2].map((tableId) => ({ ...tableInfo(), tableId, partitionCount: 2 }));
  const found = mergeRoutes(replicas.map((one) => ({ tables, replicas: [one], version: 2 })));
  const routes = found?.partitions.map((one) =>
    `${indexOf(one.partition)}${one.primary}${one.ballot}`
  );
  return found && [found.partitionCount, routes!.sort().join(" "), found.isComplete];
}

Deno.test("the primary that serves is preferred, and otherwise the newest configuration", () => {
  const first = [replica(0, "a", 3, true), replica(0, "", 4, false)];
  const second = [replica(1, "c", 5, false), replica(1, "b", 4, false)];
  assert.deepEqual(merged(...first, ...second), [2, "0a3 1c5", false]);
  assert.deepEqual(merged(...first, replica(1, "c", 5, true)), [2, "0a3 1c5", true]);
});

Deno.test("a table that is half split lists its unborn children with their parents", () => {
  const split = [replica(0, "a", 4, true, { count: 4 }), replica(2, "a", 1, true, { count: 4 })];
  assert.deepEqual(merged(...split, replica(1, "b", 3, true)), [4, "0a4 1b3 2a1 3b0", true]);
  assert.deepEqual(merged(split[0]!, replica(1, "b", 3, true)), [4, "0a4 1b3 3b0", false]);
});

Deno.test("a name that two served tables claim, or none, is not resolved", () => {
  assert.equal(
    merged(replica(0, "a", 3, true), replica(0, "b", 1, true, { tableId: 2 })),
    undefined,
  );
  assert.equal(merged(replica(0, "a", 3, false)), undefined);
});
