// A task of the admin API while its meta server reloads the metadata or loses the leadership.

import assert from "node:assert/strict";
import { ActingClient } from "../../../../../roles/meta/admin/acting_client.ts";
import { Cluster } from "../../../../../src/client/cluster.ts";
import { Rank } from "../../../../../src/schema/access.ts";
import { Recover } from "../../../../../src/schema/messages/operator_rpc.ts";

Deno.test("recover reports success if its poll meets the reload that follows a recovery", async () => {
  const core = { reign: { started: true } };
  const handler = ({ action }, call) =>
    call.reply({ state: action === "start" ? "writing" : "done", detail: "", lines: [] });
  const routes = new Map([[Recover.code, { rpc: Recover, handler }]]);
  let requests = 0;
  const who = () => {
    if (core.reign !== undefined) core.reign.started = ++requests !== 2;
    return { name: "root", rank: Rank.ADMIN };
  };
  const home = { address: "127.0.0.1:1", core, routes, audit: { ended() {} } };
  await using cluster = new Cluster(new ActingClient(home, { from: () => "", who }), {
    meta: [home.address],
  });
  assert.equal((await cluster.admin.recover()).state, "done");
  assert.equal(requests, 3);
  core.reign = undefined;
  await assert.rejects(cluster.admin.recoveryState(), /leader has changed/);
});
