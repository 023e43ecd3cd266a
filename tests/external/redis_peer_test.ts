// The gateway beside a real redis-server: keys move between them in both directions.

import { assertEquals } from "@std/assert";
import { needs } from "../support/requirements.ts";
import { freePort } from "../support/terminal.ts";
import { waitFor } from "../support/wait.ts";
import { RawClient } from "../unit/fronts/redis/raw_client.ts";
import { Gateway } from "../unit/roles/redis/gateway.ts";

async function startRedis() {
  const port = freePort();
  // Payloads are validated in depth, so that a malformed one is refused.
  const flags = `--bind 127.0.0.1 --port ${port} --sanitize-dump-payload yes --save`.split(" ");
  const server = new Deno.Command("redis-server", { args: [...flags, ""], stdout: "null" }).spawn();
  const connect = () =>
    waitFor("redis-server", () => RawClient.connect(`127.0.0.1:${port}`).catch(() => undefined));
  const stop = async () => {
    server.kill();
    await server.status;
  };
  return { port, connect, [Symbol.asyncDispose]: stop };
}

/** Commands that create keys, and commands whose replies must be equal after a move. */
const KEYS: Readonly<Record<string, { make: readonly string[]; read: readonly string[] }>> = {
  stream: {
    make: [
      `EVAL "for i = 1, 250 do redis.call('xadd', KEYS[1], i .. '-' .. (300 - i), 'n', i, 'f' .. i % 2, ('x'):rep(i * 70)) end" 1 stream`,
      "XADD stream 18446744073709551615-5 last -7",
      "XDEL stream 3-297",
      "XGROUP CREATE stream workers 0",
      "XGROUP CREATE stream idle $",
      "XGROUP CREATECONSUMER stream workers nobody",
      "XREADGROUP GROUP workers bob COUNT 3 STREAMS stream >",
      "XREADGROUP GROUP workers ada COUNT 2 STREAMS stream >",
      "XCLAIM stream workers ada 0 1-299",
      "XACK stream workers 2-298",
    ],
    read: [
      "XRANGE stream - +",
      "XREVRANGE stream + - COUNT 120",
      "XPENDING stream workers",
      "XINFO GROUPS stream",
      `EVAL_RO "local all = redis.call('xpending', KEYS[1], 'workers', '-', '+', 9) for _, one in ipairs(all) do one[3] = 0 end return all" 1 stream`,
    ],
  },
  empty: { make: ["XGROUP CREATE empty g 5-5 MKSTREAM"], read: ["XINFO GROUPS empty"] },
  hash: {
    make: [
      `EVAL "for i = 1, 6000 do local v = '' for j = 1, 25 do v = v .. redis.sha1hex(i .. ' ' .. j) end redis.call('hset', KEYS[1], i, v) end" 1 hash`,
      "PEXPIREAT hash 4000000000000",
    ],
    read: ["HLEN hash", "HMGET hash 1 3000 6000", "PERSIST hash"],
  },
};

/** Runs DUMP at one address and RESTORE at another, as MIGRATE would. */
async function moveBack(from: string, port: number, key: string): Promise<string> {
  const script = `redis-cli -h 127.0.0.1 -p ${from.split(":")[1]} --user admin ` +
    `--pass "admin password" --no-auth-warning -D "" --raw DUMP ${key} | ` +
    `redis-cli -h 127.0.0.1 -p ${port} -x RESTORE ${key} 0`;
  const { stdout } = await new Deno.Command("sh", { args: ["-c", script] }).output();
  return new TextDecoder().decode(stdout).trim();
}

Deno.test(
  "MIGRATE moves streams and large hashes here, and DUMP back",
  needs("redis"),
  async () => {
    await using gateway = await Gateway.start();
    await using redis = await startRedis();
    using peer = await redis.connect();
    const own = await gateway.connect();
    const target = `${gateway.address.replace(":", " ")} "" 0 60000`;
    for (const [key, { make, read }] of Object.entries(KEYS)) {
      for (const line of make) await peer.say(line);
      assertEquals(
        await peer.say(`MIGRATE ${target} COPY REPLACE AUTH2 admin "admin password" KEYS ${key}`),
        "+OK",
      );
      for (const line of read) assertEquals(await own.say(line), await peer.say(line), line);
      await peer.say(`DEL ${key}`);
      assertEquals(await moveBack(gateway.address, redis.port, key), "OK");
      for (const line of read) assertEquals(await peer.say(line), await own.say(line), line);
    }
  },
);
