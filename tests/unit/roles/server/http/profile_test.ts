// Profiles cover the threads of shards.

import assert from "node:assert/strict";
import { profileHandlers } from "../../../../../roles/server/http/profile.ts";
import { utf8 } from "../../../../../src/base/bytes.ts";

function shardNamed(functionName) {
  return {
    cpuProfile: async () => ({
      nodes: [
        { id: 1, callFrame: { functionName: "(root)" }, children: [2] },
        { id: 2, callFrame: { functionName } },
      ],
      startTime: 0,
      endTime: 20,
      samples: [2, 2],
      timeDeltas: [10, 10],
    }),
    heapSnapshot: async ({ progress }) => progress(utf8(functionName)),
  };
}

const { cpu, heap } = profileHandlers(() => ["zero", "one"].map(shardNamed));
const ask = (query) => ({ args: new Map(new URLSearchParams(query)) });

Deno.test("A CPU profile has the samples of every thread below that thread's name", async () => {
  const { nodes, samples, timeDeltas } = JSON.parse((await cpu(ask("seconds=1"))).body);
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const nameOf = (id) => byId.get(id).callFrame.functionName;
  assert.equal(byId.size, nodes.length);
  assert.deepEqual(nodes[0].children.map(nameOf), ["(shard-0)", "(shard-1)", "(main)"]);
  assert.deepEqual(byId.get(nodes[0].children[1]).children.map(nameOf), ["one"]);
  assert.deepEqual(samples.slice(0, 4).map(nameOf), ["zero", "zero", "one", "one"]);
  assert.equal(timeDeltas.length, samples.length);
});

Deno.test("A heap snapshot is of the chosen thread, or of the first shard", async () => {
  const textOf = async (query) => new Response((await heap(ask(query))).body).text();
  assert.deepEqual([await textOf(""), await textOf("thread=shard-1")], ["zero", "one"]);
  assert.equal((await heap(ask("thread=shard-2"))).status, 400);
});
