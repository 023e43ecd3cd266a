// The features of a shard: how they are started, found and closed, and that a server's metrics have theirs.

import assert from "node:assert/strict";
import { openMetrics } from "../../../../src/observe/metrics.ts";
import {
  RunningServices,
  type ShardHost,
  type ShardService,
  shareOf,
} from "../../../../roles/replica/service.ts";
import { Scrubber } from "../../../../roles/replica/services/maintenance/scrubber.ts";
import { Sweeper } from "../../../../roles/replica/services/maintenance/sweeper.ts";
import { withCluster } from "./group_fixture.ts";
import { isBuiltAddon } from "../../../../storage/leveldb/addon/level_library.ts";

const NO_HOST = {} as ShardHost;

Deno.test("Services start in the order of their list, find earlier ones, and close in the reverse order", async () => {
  const story: string[] = [];
  class First implements ShardService {
    readonly commands = { one: { brief: "One", run: () => "1" } };
    close() {
      story.push("first closes");
    }
  }
  class Last implements ShardService {
    openFront = () => Promise.resolve(7);
    close() {
      story.push("last closes");
    }
  }
  const startLast = (host: ShardHost) => {
    story.push(host.find(First).commands.one.run());
    return new Last();
  };
  const services = new RunningServices([() => new First(), () => undefined, startLast], NO_HOST);
  assert.deepEqual(Object.keys(services.commands), ["one"]);
  assert.equal(await services.openFront(), 7);
  await services.close();
  assert.deepEqual(story, ["1", "last closes", "first closes"]);
  const wrongOrder = () => new RunningServices([startLast, () => new First()], NO_HOST);
  assert.throws(wrongOrder, /First stands later in the list/);
  assert.deepEqual([shareOf(1000, { shardCount: 3 }), shareOf(0, { shardCount: 3 })], [334, 0]);
});

Deno.test("A server's metrics have what its features count", async () => {
  const registry = openMetrics();
  await withCluster(0, async (cluster) => {
    cluster.options = { registry };
    const { services } = await cluster.start(0);
    Object.assign(services.find(Sweeper).counters, { examined: 100, deleted: 7 });
    Object.assign(services.find(Scrubber).counters, { bytes: 5000, passes: 3 });
    const lines = (await registry.text()).split("\n");
    for (
      const line of [
        "pegasus_sweep_examined_rows_total 100",
        "pegasus_sweep_deleted_rows_total 7",
        "pegasus_scrub_bytes_total 5000",
        "pegasus_engine_mmap_enabled 0",
        `pegasus_engine_published_addon ${isBuiltAddon ? 0 : 1}`,
        "pegasus_rule_examined_rows_total 0",
        "pegasus_archive_failures_total 0",
        "pegasus_feed_subscribers 0",
      ]
    ) assert.ok(lines.includes(line), line);
  });
});
