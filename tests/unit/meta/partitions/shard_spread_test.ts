// The primaries of a new table on servers with several shards.

import assert from "node:assert/strict";
import { World } from "../world.ts";

Deno.test("A new table has equally many primaries on each server, and spreads them over its shards", () => {
  for (const [servers, shards] of [[6, 4], [4, 8], [5, 8], [4, 4], [8, 8], [3, 6]]) {
    const w = new World(servers);
    for (const node of w.nodes.values()) {
      node.shardPorts = Array.from({ length: shards }, (_, i) => 7 + i);
    }
    w.run(2000);
    const id = w.table("t", 64);
    const configs = Array.from({ length: 64 }, (_, i) => w.stored(id, i));
    const sizes = (keyOf) =>
      Array.from(Map.groupBy(configs, keyOf).values(), ({ length }) => length);
    const perShard = sizes(({ primary, partition }) => `${primary} ${partition % shards}`);
    assert.equal(Math.max(...sizes(({ primary }) => primary)), Math.ceil(64 / servers));
    assert.ok(perShard.length >= 0.9 * servers * shards, `${servers} x ${shards}: ${perShard}`);
    assert.ok(Math.max(...perShard) <= Math.ceil(64 / servers / shards) + 1, String(perShard));
  }
});
