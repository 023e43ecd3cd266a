// A write whose transfer takes longer than the prepare timeout removes no member, of its own partition or of any other.
// Writes to other partitions do not wait for it.

import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { pipeline } from "node:stream/promises";
import { sleep } from "../../src/base/async.ts";
import { openCluster } from "../../src/client/mod.ts";
import { parseAddress } from "../../src/rpc/tcp_transport.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const SERVERS = ["r1", "r2", "r3"];
const PIECE_BYTES = 8192;

/** Passes on at most 160 kB/s of large messages. */
async function* throttle(chunks, onPiece) {
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length; at += PIECE_BYTES) {
      if (chunk.length >= PIECE_BYTES) await sleep(50).then(onPiece);
      yield chunk.subarray(at, at + PIECE_BYTES);
    }
  }
}

Deno.test("a large write over slow links removes no member, and blocks no other partition", async () => {
  let pieces = 0;
  const dialMap = Deno.makeTempFileSync();
  const [proxies, sockets] = [[], []];
  async function proxyFor(address) {
    const proxy = net.createServer({ noDelay: true }, (from) => {
      const to = net.connect({ ...parseAddress(address), noDelay: true });
      sockets.push(from, to);
      void Promise.allSettled([
        pipeline(from, (chunks) => throttle(chunks, () => pieces++), to),
        pipeline(to, from),
      ]);
    });
    proxies.push(proxy);
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    return [address, `127.0.0.1:${proxy.address().port}`];
  }
  // On a busy machine, only the prepare timeout should be able to remove a member.
  const settings = {
    "lease": "20s",
    "grace": "25s",
    "degraded-servers": "off",
    "rpc-frame-timeout": "1m",
    "inflight-bytes-max": "512KiB",
    "mutation-bytes-max": "256KiB",
  };
  const flagsOf = (name) => SERVERS.includes(name) ? [`--dial-map=${dialMap}`] : [];
  try {
    await withCluster({ later: 3, settings, flagsOf }, async (cluster) => {
      const routes = await Promise.all(SERVERS.map((name) => proxyFor(cluster.addressOf(name))));
      Deno.writeTextFileSync(dialMap, JSON.stringify(Object.fromEntries(routes)));
      for (const name of SERVERS) await cluster.start(name);
      await cluster.waitForNodes(3);
      await cluster.createTable("t", 3, 3);
      await cluster.createTable("other", 3, 3);
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
      const table = client.table("t");
      let isDone = false;
      const small = Array.from({ length: 12 }, async (_, i) => {
        for (; !isDone; await sleep(200)) await table.set(`small ${i}`, "", "v");
      });
      const writeOthers = () =>
        Promise.all(small.map((_, i) => client.table("other").set(`${i}`, "", "v")));
      await writeOthers();
      const large = table.set("large", "", new Uint8Array(1_000_000)).finally(() => isDone = true);
      await waitFor("the transfer", () => pieces > 0);
      await writeOthers();
      const piecesBefore = pieces;
      await Promise.all([large, ...small]);
      assert.ok(piecesBefore < pieces, "The other table has waited for the transfer");
      assert.match(cluster.outputOf("m1"), /UPGRADE_TO_SECONDARY/);
      assert.deepEqual(cluster.outputOf("m1").match(/.*DOWNGRADE.*/g), null);
    });
  } finally {
    for (const socket of sockets) socket.destroy();
    await Promise.all(proxies.map((proxy) => once(proxy.close(), "close")));
    Deno.removeSync(dialMap);
  }
});
