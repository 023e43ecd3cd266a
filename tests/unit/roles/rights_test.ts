// What rights mean where more than one request is concerned: gets that travel together, messages between servers, sessions and
// scans. All requests of all callers at every door: tests/external/permissions_test.ts.

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { indexOf, tableOf } from "../../../src/base/ids.ts";
import { getI32LE } from "../../../src/base/integers.ts";
import { ASK_ALONE, GET_HEAD_BYTES, NO_ROW } from "../../../src/schema/codec/point_gets.ts";
import * as client from "../../../src/schema/messages/client_rpc.ts";
import { RPC_BY_CODE } from "../../../src/schema/messages/registry.ts";
import type { Rpc } from "../../../src/schema/messages/rpc.ts";
import { key, scanRequest } from "./replica/reads_fixture.ts";
import { emptied } from "./rights/network_door.ts";
import { CALLERS, PARTITIONS, SecuredCluster } from "./secured_cluster.ts";
import { putGetHead } from "../../support/point_gets.ts";

/** Users who may read the closed table, and all. */
const READERS = "reader owner admin server";
const ALL = "plain reader writer owner admin server";
const read = { stale: false, stalenessMaxMs: 0 };

async function withCluster(story: (cluster: SecuredCluster) => Promise<void>): Promise<void> {
  const cluster = await SecuredCluster.start();
  try {
    await story(cluster);
  } finally {
    await cluster.close();
  }
}

Deno.test("Gets that travel together tell nothing of a table that the caller may not read", async () => {
  await withCluster(async (cluster) => {
    const { replica } = cluster.addresses;
    const raw = key("h", "s");
    const gets = new Uint8Array(GET_HEAD_BYTES + raw.length);
    gets.set(raw, GET_HEAD_BYTES);
    for (const [table, readers] of [["closed", READERS], ["shared", ALL]] as const) {
      const partition = PARTITIONS[table];
      putGetHead(gets, 0, tableOf(partition), indexOf(partition), raw.length);
      for (const caller of CALLERS.filter((name) => ALL.split(" ").includes(name))) {
        const { answers } = await cluster.as(caller).call(replica, client.Gets, { gets }, 5000);
        const expected = readers.split(" ").includes(caller) ? NO_ROW : ASK_ALONE;
        assert.equal(getI32LE(answers, 0), expected, `${caller} of ${table}`);
      }
    }
  });
});

Deno.test("A message between servers is dropped, and kept in the audit, if anybody else sends it", async () => {
  const messages = [...RPC_BY_CODE.values()].filter(({ kind }) => kind === "oneway");
  assert.ok(messages.length > 10);
  await withCluster(async (cluster) => {
    const { replica } = cluster.addresses;
    for (const caller of ["plain", "admin", "server"] as const) {
      cluster.audited.length = 0;
      for (const rpc of messages) cluster.as(caller).send(replica, emptied(rpc), undefined);
      // It comes after them.
      assert.equal(await cluster.ask(caller, replica, client.ServerInfo, {}), "OK");
      const refused = messages.map(({ name }) => `${caller} ${name} ACL_DENY`);
      assert.deepEqual(cluster.audited, caller === "server" ? [] : refused);
    }
  });
});

Deno.test("What a user left at a server is his: sessions with their answers, and open scans", async () => {
  await withCluster(async (cluster) => {
    const { replica } = cluster.addresses;
    const partition = PARTITIONS.shared;
    const [ada, eve] = [cluster.as("owner"), cluster.as("plain")];
    const call = <Q, A>(who: typeof ada, rpc: Rpc<Q, A>, request: Q) =>
      who.call(replica, rpc, request, 5000);
    const { decree: session } = await call(ada, client.OpenSession, { partition });
    const put = (sequence: number, value: string) => ({
      ...{
        partition,
        session,
        sequence,
        answeredBelow: 0,
        follows: 0,
        key: key("h", `${sequence}`),
      },
      ...{ value: utf8(value), expireTs: 0 },
    });
    await call(ada, client.Put, put(1, "ada"));
    for (const sequence of [1, 2]) {
      const stolen = cluster.ask("plain", replica, client.Put, put(sequence, "eve"));
      assert.equal(await stolen, "SESSION_EXPIRED");
    }
    await call(ada, client.Put, put(2, "ada"));
    const { value } = await call(eve, client.Get, { ...read, partition, key: key("h", "2") });
    assert.deepEqual(value, utf8("ada"));

    const scan = scanRequest({ partition, batchSize: 1 });
    const { context } = await call(ada, client.GetScanner, scan);
    assert.notEqual(context, 0);
    const next = { partition, context };
    assert.equal((await call(eve, client.ClearScanner, next)).released, false);
    assert.equal(await cluster.ask("plain", replica, client.Scan, next), "SCAN_CONTEXT_LOST");
    assert.equal((await call(ada, client.Scan, next)).rows.count, 1);
  });
});
