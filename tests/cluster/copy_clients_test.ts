// A table that follows another cluster, as all kinds of clients meet it: writes are refused at once, however patient the
// client is, and messages of Redis' clients are passed on. docs/operate/cross-region-replication.md, "Setting up replication"; docs/develop/redis.md.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { Err, openCluster, type StoreError } from "../../src/client/mod.ts";
import { encodeKey } from "../../src/schema/key_format.ts";
import { OriginalTable } from "../support/original_client.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";
import { withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";
import { waitFor } from "../support/wait.ts";
import { assertNames } from "../support/errors.ts";

const WAIT_MS = 60_000;
/** That is not waited for. */
const PATIENCE_MS = 3_600_000;
const OPTIONS = { replicas: 1, settings: { thrift: true } };

/** What a client of Apache Pegasus is told in the end, which repeats after the name that sends it for new routes. */
async function writeAsOriginal(meta: string): Promise<string> {
  const table = await OriginalTable.open(meta, "t", 1);
  const row = { key: encodeKey(utf8("h"), EMPTY), value: utf8("v"), expire_ts_seconds: 0 };
  let frame = "";
  await waitFor(async () => {
    ({ frame } = await table.call("PUT", "h", row));
    return frame !== "ERR_INVALID_STATE";
  });
  await table.close();
  return frame;
}

Deno.test("Who writes to a copy is refused at once in the words of his client, and messages are passed on", async () => {
  await withCluster(OPTIONS, (first) =>
    withCluster(OPTIONS, async (second) => {
      await first.probe.createTable("t", 1, 1, new Map([["redis.types", "all"]]));
      await first.waitForTable("t", 1);
      await using west = openCluster({ meta: first.metas, timeoutMs: WAIT_MS });
      await using east = openCluster({ meta: second.metas, timeoutMs: PATIENCE_MS });
      const { regions } = west.admin;
      await regions.add("west", 1, [], true);
      await regions.add("east", 2, second.metas);
      await regions.share("t", "east");
      const follows = async () => {
        const [dup] = await regions.status("t");
        return dup!.streams.length > 0 && dup!.streams.every(({ state }) => state === "following");
      };
      await waitFor(follows);

      const refused = await east.table("t").set("h", "s", "v")
        .then(() => undefined, (error: StoreError) => error);
      assert.deepEqual([refused?.code, refused?.outcome], [Err.WRONG_CLUSTER, "not done"]);
      assertNames(refused!.message, "west");
      assert.equal(await writeAsOriginal(second.metas[0]!), "ERR_OPERATION_DISABLED");

      const flags = ["--redis-tables=t", "--redis-timeout=10m"];
      await using here = await new Front(first, flags).start();
      await using there = await new Front(second, flags).start();
      using writer = await RawClient.connect(here.address);
      using reader = await RawClient.connect(there.address);
      using listener = await RawClient.connect(there.address);
      for (const line of ["SET k v", "HSET m f v", "PUBLISH news none"]) {
        assert.match(await reader.say(line), /^-READONLY You can't write .* go to west/, line);
      }
      assert.match(await listener.say("SUBSCRIBE news"), /^\*3 /);
      assert.match(await writer.say("PUBLISH news first"), /^:/);
      assert.equal(await listener.hear(), "*3 $7 message $4 news $5 first");
      await regions.switchTo("t", "east");
      // Now it is the other way round.
      assert.equal(await reader.say("PUBLISH news second"), ":1");
      assert.equal(await listener.hear(), "*3 $7 message $4 news $6 second");
      assert.match(await writer.say("SET k v"), /^-READONLY /);
    }));
});
