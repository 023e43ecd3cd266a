// A change that meta has refused never happens later, whatever has become of its reason when another copy of the request
// arrives (docs/internals/meta.md, "Changing a configuration", rule 3).

import assert from "node:assert/strict";
import type { MetaBody } from "../../../../src/meta/state/io.ts";
import { membersOf } from "../../../../src/meta/state/config_change.ts";
import type { ConfigChange, PartitionConfig } from "../../../../src/schema/types.ts";
import { Err, World } from "../world.ts";

type Request = MetaBody<"updateConfig">;

/** Five servers that do only what a test says, and a table with one partition on three of them. */
function still() {
  const w = new World(5);
  const id = w.table("orders");
  for (const node of w.nodes.values()) node.obeys = false;
  const config = w.stored(id);
  const members = membersOf(config);
  const [spare] = [...w.nodes.keys()].filter((name) => !members.includes(name));
  return { w, id, config, spare: spare! };
}

/** The request is refused, `mend` takes the reason away, and its second copy arrives. */
function repeatLater(w: World, id: number, request: Request, mend: () => void): void {
  const before = w.stored(id);
  const refused = w.ok("updateConfig", request);
  assert.equal(refused.error, Err.INVALID_VERSION);
  const now = w.stored(id);
  assert.deepEqual(refused.config, now, "the asker hears of the ballot that voids its request");
  assert.deepEqual({ ...now, ballot: before.ballot }, before, "and nothing else has changed");
  mend();
  const stored = w.stored(id);
  assert.equal(w.ok("updateConfig", request).error, Err.INVALID_VERSION);
  assert.deepEqual(w.stored(id), stored, "the late copy changed nothing");
}

Deno.test("A server that was dead when it should become a member does not become one by a late copy", () => {
  const { w, id, config, spare } = still();
  w.node(spare).up = false;
  w.run(8000);
  const request = w.request(config, "UPGRADE_TO_SECONDARY", spare, config.primary);
  repeatLater(w, id, request, () => {
    w.node(spare).up = true;
    w.run(1000);
  });
});

Deno.test("A learner that may have been collected as garbage does not become a member", () => {
  const { w, id, config, spare } = still();
  w.run(11 * 60_000);
  repeatLater(w, id, w.request(config, "UPGRADE_TO_SECONDARY", spare, config.primary), () => {});
});

Deno.test("A member that its cut-off primary may not remove is not removed by a late copy", () => {
  const { w, id, config } = still();
  const { primary, secondaries } = config;
  const [silent] = secondaries;
  const change: ConfigChange = "DOWNGRADE_TO_INACTIVE";
  const request = w.request(config, change, silent!, primary, config.committedHint, secondaries);
  repeatLater(w, id, request, () => {
    // Now the member is dead, and the same wish would be granted.
    w.node(silent!).up = false;
    w.run(8000);
  });
});

Deno.test("A split that was taken back does not happen by a late copy when it is wanted again", () => {
  const { w, id, config } = still();
  const order = (action: "start" | "cancel") =>
    w.ok("splitTable", { table: "orders", action, partitionCount: 0, parent: undefined });
  const request = w.request(config, "SPLIT", config.primary, config.primary);
  order("start");
  order("cancel");
  repeatLater(w, id, { ...request, config: { ...request.config, count: 2 } }, () => order("start"));
  assert.equal(w.tree.get(`/tables/${id}/1`), undefined, "no child");
});

Deno.test("What the configuration itself forbids is refused without a new ballot", () => {
  const { w, id, config, spare } = still();
  const request = w.request(config, "UPGRADE_TO_SECONDARY", spare, config.primary);
  const wrong: Partial<PartitionConfig>[] = [{ secondaries: [] }, { ballot: config.ballot + 2 }];
  for (const part of wrong) {
    const answer = w.ok("updateConfig", { ...request, config: { ...request.config, ...part } });
    assert.equal(answer.error, Err.INVALID_VERSION);
  }
  assert.equal(w.stored(id).ballot, config.ballot);
});

Deno.test("A refusal is answered when its ballot is stored, and not before", () => {
  const { w, id, config, spare } = still();
  w.node(spare).up = false;
  w.run(8000);
  w.holdStore = true;
  const request = w.request(config, "UPGRADE_TO_SECONDARY", spare, config.primary);
  const first = w.send("updateConfig", request);
  const repeated = w.send("updateConfig", request);
  assert.deepEqual([w.answer(first), w.answer(repeated)], [undefined, undefined]);
  w.release();
  const { error, config: told } = w.answer<"updateConfig">(repeated)!.response!;
  assert.deepEqual([error, told], [Err.INVALID_VERSION, w.stored(id)]);
});
