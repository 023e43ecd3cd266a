// Which bundles belong to the history of each cluster that has written to a repository.

import assert from "node:assert/strict";
import { encodeBody } from "../../../../src/schema/mutation_body.ts";
import { ArchiveReader } from "../../../../storage/objects/archive_reader.ts";
import { bundleName, BundleWriter } from "../../../../storage/objects/log_bundle.ts";
import { excludedFor, withoutBundles } from "../../../../storage/objects/writer_history.ts";

/** Each bundle has one mutation, whose timestamp is the bundle's time. */
function storeOf(bundles: [at: number, decree: number, after: number][]) {
  const objects = new Map(bundles.map(([at, decree, after]) => {
    const writer = new BundleWriter();
    const mutation = { decree, timestampUs: at * 1000, body: encodeBody([], []) };
    writer.add("1.0", [mutation], { afterUs: after * 1000 });
    return [bundleName(at, "r1", 0), writer.finish()];
  }));
  return {
    get: (name, { offset, length }) =>
      Promise.resolve(objects.get(name).subarray(offset, offset + length)),
    async *list(prefix, after = "") {
      for (const [name, { length: bytes }] of objects) {
        if (name.startsWith(prefix) && name > after) yield { name, bytes };
      }
    },
  };
}

async function historyOf(store, periods, writer): Promise<number[]> {
  const view = withoutBundles(store, await excludedFor(store, periods, writer));
  const start = { partition: "1.0", from: 1, afterUs: 0, createdAt: 0, untilUs: 0 };
  const { mutations } = new ArchiveReader(view).read(start);
  return await Array.fromAsync(mutations, ({ timestampUs }) => timestampUs / 1000);
}

/** The last common mark is written at 15, the disks are copied at 25, and their copy claims the repository at 45. */
const FIRST = [[10, 1, 0], [20, 2, 10], [30, 3, 20], [40, 4, 30]];
const SECOND = [...FIRST, [50, 3, 20], [60, 4, 50]];

Deno.test("Each writer's history has the common bundles and its own", async () => {
  const [store, periods] = [storeOf(SECOND), [{ from: 15, until: 45 }]];
  await assert.rejects(historyOf(store, [], 1), /decrees were reused/);
  assert.deepEqual(await historyOf(store, periods, 1), [10, 20, 30, 40]);
  assert.deepEqual(await historyOf(store, periods, 2), [10, 20, 50, 60]);
});

Deno.test("Before its claim, a cluster's history ends at its last mark", async () => {
  const [store, periods] = [storeOf(FIRST), [{ from: 15, until: Infinity }]];
  assert.deepEqual(await historyOf(store, periods, 1), [10, 20, 30, 40]);
  assert.deepEqual(await historyOf(store, periods, 2), [10]);
});

Deno.test("A second claim continues the history of either earlier writer", async () => {
  for (
    const [from, last, expected] of [
      [35, [70, 5, 40], [10, 20, 30, 40, 70]],
      [47, [70, 4, 50], [10, 20, 50, 70]],
      [15, [70, 3, 20], [10, 20, 70]],
    ]
  ) {
    const [store, periods] = [storeOf([...SECOND, last]), [{ from: 15, until: 45 }, {
      from,
      until: 65,
    }]];
    assert.deepEqual(await historyOf(store, periods, 2), [10, 20, 50, 60]);
    assert.deepEqual(await historyOf(store, periods, 3), expected);
  }
});
