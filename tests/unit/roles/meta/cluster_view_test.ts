// What commands see of the cluster that wait in a meta server while another one begins to lead.

import assert from "node:assert/strict";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import type { MetaCore } from "../../../../src/meta/meta.ts";
import type { RpcClient } from "../../../../src/rpc/contract.ts";
import { CoreView } from "../../../../roles/meta/cluster_view.ts";
import { OwnServers } from "../../../../roles/meta/regions/own_servers.ts";
import { OwnTables } from "../../../../roles/meta/regions/own_tables.ts";

Deno.test("A command that waits while its meta server stops leading sends its caller to the next one", async () => {
  const core = { reign: undefined } as unknown as MetaCore;
  const view = new CoreView(core);
  const call = () => Promise.reject(new Error("No server is asked"));
  const servers = new OwnServers(view, { call } as unknown as RpcClient);
  const tables = new OwnTables(core, view, call, call);
  const isSentOn = (error: unknown) =>
    error instanceof StoreError && error.code === Err.FORWARD_TO_OTHERS;
  // As switch_dup, add_dup and whatever another cluster asks for look again after each wait.
  await assert.rejects(async () => await servers.streams(1), isSentOn);
  assert.throws(() => servers.isWhole(1, new Map()), isSentOn);
  assert.throws(() => tables.byId(1), isSentOn);
  assert.throws(() => tables.self, isSentOn);
});
