// SCAN through a gateway keeps the meta server off its path, and still follows splits.

import assert from "node:assert/strict";
import { Resolver } from "../../../../src/client/routes/resolver.ts";
import { waitFor } from "../../../support/wait.ts";
import { Gateway } from "./gateway.ts";

const KEYS = Array.from({ length: 80 }, (_, i) => `key${i}`);

/** The distinct keys of a complete scan. `afterFirstPage` runs once. */
async function scanAll(client, afterFirstPage) {
  const found = new Set();
  let cursor;
  while (cursor !== "0") {
    const words = (await client.say(`SCAN ${cursor ?? 0} COUNT 5`)).split(" ");
    assert.equal(words[0], "*2", words.join(" "));
    if (cursor === undefined) await afterFirstPage?.();
    cursor = words[2];
    for (const word of words) if (word.startsWith("key")) found.add(word);
  }
  return found;
}

Deno.test("SCAN refreshes routes only at its start and end, and misses no key after a split", async () => {
  await using gateway = await Gateway.start();
  const client = await gateway.connect();
  assert.equal(await client.say(`MSET ${KEYS.join(" 1 ")} 1`), "+OK");
  const { load } = Resolver.prototype;
  using _ = { [Symbol.dispose]: () => Resolver.prototype.load = load };
  let refreshes = 0;
  Resolver.prototype.load = function (deadline, isFresh) {
    if (isFresh) refreshes++;
    return load.call(this, deadline, isFresh);
  };
  assert.deepEqual(await scanAll(client), new Set(KEYS));
  assert.equal(refreshes, 2);

  const { admin } = gateway.cluster;
  const split = async () => {
    await admin.splitTable("first", "start", 8);
    await waitFor(
      "the split",
      async () => (await admin.splitTable("first", "query")).splitTo === 0,
    );
  };
  assert.deepEqual(await scanAll(client, split), new Set(KEYS));
});

Deno.test("keys that one SCAN has read ahead do not hide a newer key from another", async () => {
  await using gateway = await Gateway.start();
  const client = await gateway.connect("admin", 1);
  await client.say("MSET key1 1 key2 1 key4 1");
  const page = async (cursor) => (await client.say(`SCAN ${cursor} COUNT 1`)).split(" ");
  const early = (await page(0))[2];
  await client.say("SET key3 1");
  const late = (await page((await page(0))[2]))[2];
  await page(early);
  assert.equal((await page(late)).at(-1), "key3");
});
