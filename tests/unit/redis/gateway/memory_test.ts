// The memory budget of Redis connections, through real sockets: every test fails if the accounting is unplugged.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { commandMemory, OVERDRAFT_MS } from "../../../../src/redis/gateway/command_memory.ts";
import { TOO_LONG } from "../../../../src/redis/evaluator/evaluation/evaluation_context.ts";
import { keys } from "../../../../src/redis/gateway/commands/keyspace.ts";
import { RedisPort } from "../../../../src/redis/gateway/listener.ts";
import { replyMemory } from "../../../../src/redis/gateway/reply_memory.ts";
import { SpoolSpace } from "../../../../src/redis/gateway/reply_spool.ts";
import { rpcContext } from "../../../../src/rpc/options.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { threadScheduler } from "../../../../src/runtime/scheduler.ts";
import { waitFor } from "../../../support/wait.ts";
import { ManualTimers } from "../../rpc/fixture.ts";
import { MapHost } from "./map_keyspace.ts";
import { RawClient } from "./raw_client.ts";
import { sleep } from "../../../../src/base/async.ts";
import { inVirtualTime } from "../../../support/virtual_time.ts";

const KIB = 1024;
const SHARE_BYTES = 256 * KIB;
const { redis_commands: commands, redis_replies: replies, responses } = threadMemory.accounts;

interface Gateway {
  readonly host: MapHost;
  readonly port: RedisPort;
  connect(count: number): Promise<RawClient[]>;
}

/** Runs a test against a port with small shares, and checks that closed connections leave nothing charged. */
async function withSmallShares(test: (gateway: Gateway) => Promise<void>, options = {}) {
  const host = new MapHost();
  const port = new RedisPort(
    host,
    rpcContext({ identity: { cluster: "", node: "", role: "redis" }, ...options }),
  );
  for (const account of [commands, replies, responses]) account.limitBytes = SHARE_BYTES;
  threadMemory.scriptBytesMax = SHARE_BYTES;
  const address = await port.listen("127.0.0.1:0");
  const clients: RawClient[] = [];
  const connect = async (count: number) => {
    for (let i = 0; i < count; i++) clients.push(await RawClient.connect(address));
    return clients.slice(-count);
  };
  try {
    await test({ host, port, connect });
  } finally {
    for (const client of clients) client[Symbol.dispose]();
    await port.close(0);
    threadMemory.configure(threadMemory.plan);
  }
  await waitFor("the accounts to be empty", () => commands.usedBytes + replies.usedBytes === 0, {
    timeoutMs: 20_000,
  });
}

/** Delays the table's commands of one name, and records how many of them ran at the same time. */
function delay(host: MapHost, name: string) {
  const table = host.anyone!.database(0)!;
  const run = table.run.bind(table);
  const seen = { running: 0, most: 0, gate: Promise.resolve() };
  table.run = async (key, calls, watched) => {
    if (calls[0]!.name !== name) return await run(key, calls, watched);
    seen.most = Math.max(seen.most, ++seen.running);
    await seen.gate;
    await new Promise((resolve) => setTimeout(resolve, 2));
    seen.running--;
    return await run(key, calls, watched);
  };
  return seen;
}

Deno.test("large commands wait for memory and all complete, while a small client is served", () =>
  withSmallShares(async ({ host, connect }) => {
    const appends = delay(host, "append");
    const gate = Promise.withResolvers<void>();
    const [small, ...writers] = await connect(21);
    await small!.say("APPEND k v");
    appends.gate = gate.promise;
    const written = writers.map((one, i) => one.say(`APPEND k${i} ${"v".repeat(100 * KIB)}`));
    await waitFor("the first writes", () => appends.running >= 2);
    for (let i = 0; i < 20; i++) assert.equal(await small!.say("STRLEN k"), ":1");
    gate.resolve();
    assert.deepEqual(await Promise.all(written), writers.map(() => `:${100 * KIB}`));
    assert.ok(appends.most <= 5, `${appends.most} writes ran at the same time`);
  }));

Deno.test("transactions that together exceed the share all commit", () =>
  withSmallShares(async ({ connect }) => {
    const value = "v".repeat(20 * KIB);
    let most = 0;
    await Promise.all((await connect(10)).map(async (client, i) => {
      await client.say("MULTI");
      for (let j = 0; j < 10; j++) {
        assert.equal(await client.say(`SET {${i}}${j} ${value}`), "+QUEUED");
        most = Math.max(most, commands.usedBytes);
      }
      assert.equal(await client.say("EXEC"), `*10${" +OK".repeat(10)}`);
    }));
    assert.ok(most > SHARE_BYTES / 2 && most < 4 * SHARE_BYTES, `${most} bytes were held`);
  }));

Deno.test("a second connection exceeds the share only if the first one is slow", () => {
  const resumed: string[] = [];
  const [first, second] = ["first", "second"].map((name) => {
    return { chargedBytes: 0, receivedBytes: 0, resume: () => resumed.push(name), evict() {} };
  });
  try {
    for (const one of [first, second]) commandMemory.require(one, commands.limitBytes + 1);
    let now = performance.now();
    commandMemory.tick(now);
    for (let i = 0; i < 20; i++) {
      first.receivedBytes += 400 * KIB;
      commandMemory.tick(now += 100);
    }
    assert.deepEqual(resumed, ["first"]);
    commandMemory.tick(now + 1000);
    assert.deepEqual(resumed, ["first", "second"]);
  } finally {
    for (const one of [first, second]) commandMemory.require(one, 0);
  }
});

Deno.test("a transaction stays charged while EXEC runs and further commands arrive", () =>
  withSmallShares(async ({ host, connect }) => {
    const appends = delay(host, "append");
    const gate = Promise.withResolvers<void>();
    appends.gate = gate.promise;
    const [client] = await connect(1);
    await client!.say("MULTI");
    await client!.say(`APPEND k ${"v".repeat(100 * KIB)}`);
    await client!.send("EXEC");
    await waitFor("the transaction to run", () => appends.running === 1);
    const before = commands.usedBytes;
    await client!.send("PING");
    await waitFor("the next command to be read", () => commands.usedBytes !== before);
    const during = commands.usedBytes;
    gate.resolve();
    assert.ok(during > 100 * KIB, `${during} bytes were charged`);
    assert.deepEqual([await client!.hear(), await client!.hear()], [`*1 :${100 * KIB}`, "+PONG"]);
  }));

Deno.test("a connection that is closed in the middle of a transaction releases its memory", () =>
  withSmallShares(async ({ connect }) => {
    const [client] = await connect(1);
    await client!.say("MULTI");
    await client!.say(`SET k ${"v".repeat(100 * KIB)}`);
    assert.ok(commands.usedBytes > 100 * KIB);
  }));

Deno.test("watched keys are charged with their length", () =>
  withSmallShares(async ({ connect }) => {
    const [client] = await connect(1);
    await client.say(`WATCH ${"k".repeat(10 * KIB)}`);
    await client.say("PING");
    assert.ok(commands.usedBytes > 10 * KIB);
  }));

Deno.test("an idle transaction that keeps other clients waiting is discarded with an error", () =>
  withSmallShares(async ({ connect }) => {
    const [idle, other] = await connect(2);
    await idle!.say("MULTI");
    await idle!.say(`SET idle ${"v".repeat(2 * SHARE_BYTES)}`);
    let reply: string | undefined;
    void other!.say(`SET other ${"v".repeat(100 * KIB)}`).then((text) => reply = text);
    let now = performance.now();
    await waitFor("the other client's reply", () => {
      commandMemory.tick(now += OVERDRAFT_MS);
      return reply !== undefined;
    });
    assert.equal(reply, "+OK");
    assert.match(await idle!.say("EXEC"), /^-EXECABORT .*short of memory/);
    assert.equal(await idle!.say("EXISTS idle other"), ":1");
  }, { timers: new ManualTimers() }));

Deno.test("a transaction that keeps arriving is not discarded, however long others wait", () =>
  withSmallShares(async ({ connect }) => {
    const [busy, other] = await connect(2);
    await busy!.say("MULTI");
    await busy!.say(`SET busy ${"v".repeat(2 * SHARE_BYTES)}`);
    const reply = other!.say(`SET other ${"v".repeat(100 * KIB)}`);
    let now = performance.now();
    for (let i = 0; i < 3; i++) {
      await busy!.say(`SET busy ${"v".repeat(1100 * KIB)}`);
      commandMemory.tick(now += OVERDRAFT_MS);
    }
    assert.equal(await busy!.say("EXEC"), "*4 +OK +OK +OK +OK");
    assert.equal(await reply, "+OK");
  }, { timers: new ManualTimers() }));

Deno.test("KEYS refuses a reply above the size limit", async () => {
  const found = Array(1000).fill({ key: new Uint8Array(30 * KIB), type: "" });
  const scan = ({ partition }) => Promise.resolve({ keys: partition === 0 ? found : undefined });
  assert.deepEqual(await keys({ keyspace: { scan } as never }, [utf8("*")]), TOO_LONG);
});

Deno.test("large replies are gathered a few at a time, and small ones do not wait for them", () =>
  withSmallShares(async ({ host, connect }) => {
    const [small, ...readers] = await connect(31);
    await small!.say(`HSET large f ${"v".repeat(50 * KIB)}`);
    // Earlier small replies to the same command must not let the burst through.
    for (let i = 0; i < 20; i++) await small!.say("HVALS missing");
    const reads = delay(host, "hvals");
    const gate = Promise.withResolvers<void>();
    reads.gate = gate.promise;
    const read = readers.map((one) => one.say("HVALS large"));
    await waitFor("the first read", () => reads.running > 0);
    assert.equal(await small!.say("HLEN large"), ":1");
    gate.resolve();
    for (const reply of await Promise.all(read)) assert.ok(reply.length > 50 * KIB);
    assert.ok(reads.most <= 10, `${reads.most} reads ran at the same time`);
  }));

Deno.test("clients that block on one stream share a request, and each gets the entry", () =>
  withSmallShares(async ({ host, connect }) => {
    const [writer, ...readers] = await connect(41);
    const table = host.anyone!.database(0)!;
    const waitForKey = table.waitFor.bind(table);
    let [running, most] = [0, 0];
    table.waitFor = (...args) => {
      most = Math.max(most, ++running);
      return waitForKey(...args).finally(() => running--);
    };
    const read = readers.map((one) => one.say("XREAD BLOCK 0 STREAMS s 0"));
    await waitFor("the clients to block", () => host.arrivals.size === 40 && running > 0);
    await writer!.say(`XADD s 1-1 f ${"v".repeat(50 * KIB)}`);
    for (const reply of await Promise.all(read)) assert.match(reply, / 1-1 .* f \$51200 v+$/);
    assert.ok(most <= 2, `${most} requests waited at the same time`);
  }));

Deno.test("the reads of many blocked clients are spread over iterations, and other clients pass them", () =>
  withSmallShares(async ({ host, connect }) => {
    const [writer, ...readers] = await connect(81);
    const table = host.anyone!.database(0)!;
    const watch = table.watch.bind(table);
    let polls = 0;
    table.watch = (key) => (polls++, watch(key));
    const { nextIteration } = threadScheduler;
    const iterations = [];
    threadScheduler.nextIteration = (task) => iterations.push(task);
    const read = readers.map((one) => one.say("XREAD BLOCK 0 STREAMS s 0"));
    try {
      await waitFor("the clients to block", () => host.arrivals.size === readers.length);
      await writer!.say("XADD s 1-1 f v");
      assert.ok(polls < readers.length, `${polls} reads in one iteration`);
    } finally {
      threadScheduler.nextIteration = nextIteration;
      iterations.forEach(nextIteration);
    }
    for (const reply of await Promise.all(read)) assert.match(reply, / 1-1 /);
  }));

Deno.test("clients that block at the end of a stream share the lookup of its last ID, but not an earlier one", () =>
  withSmallShares(async ({ host, connect }) => {
    const [writer, early, ...late] = await connect(22);
    await writer!.say("XADD s 1-1 f v");
    const table = host.anyone!.database(0)!;
    const run = table.run.bind(table);
    const gate = Promise.withResolvers<void>();
    let lookups = 0;
    table.run = async (key, calls, watched) => {
      const replies = await run(key, calls, watched);
      if (calls[0]!.name === "xinfo" && lookups++ === 0) await gate.promise;
      return replies;
    };
    const first = early!.say("XREAD BLOCK 0 STREAMS s $");
    await waitFor("the first lookup", () => lookups === 1);
    await writer!.say("XADD s 2-1 f v");
    const others = late.map((one) => one.say("XREAD BLOCK 0 STREAMS s $"));
    for (let i = 0; i < 20; i++) await writer!.say("PING");
    gate.resolve();
    assert.match(await first, / 2-1 /);
    await waitFor("the clients to block", () => host.arrivals.size === late.length);
    await writer!.say("XADD s 3-1 f v");
    for (const reply of await Promise.all(others)) assert.doesNotMatch(reply, / 2-1 /);
    assert.ok(lookups < late.length / 2, `${lookups} lookups`);
  }));

Deno.test("a client that blocks at the end of a stream does not retain the reply that named it", () =>
  withSmallShares(async ({ host, connect }) => {
    const [writer, reader] = await connect(2);
    await writer!.say("XADD s 1-1 f v");
    const table = host.anyone!.database(0)!;
    const run = table.run.bind(table);
    const frame = new Uint8Array(SHARE_BYTES);
    frame.set(utf8("1-1"));
    let position: Uint8Array | undefined;
    table.run = async (key, calls, watched) => {
      if (calls[0]!.name === "xread") position = calls[0]!.args.at(-1);
      if (calls[0]!.name !== "xinfo") return await run(key, calls, watched);
      const values = [utf8("last-generated-id"), frame.subarray(0, 3)];
      return [{ kind: "map", items: values.map((value) => ({ kind: "bytes", value })) }];
    };
    await reader!.say("XREAD BLOCK 1 STREAMS s $");
    assert.deepEqual(position, utf8("1-1"));
    assert.notEqual(position!.buffer, frame.buffer);
  }));

Deno.test("subscribers that do not read are disconnected, and one that reads gets every message", () =>
  withSmallShares(async ({ port, connect }) => {
    const [publisher, reader, ...stalled] = await connect(6);
    for (const one of [reader!, ...stalled]) await one.say("SUBSCRIBE news");
    let most = 0;
    // This is less than the limit of one connection, and more than the kernel's buffers take.
    for (let i = 0; i < 120; i++) {
      await publisher!.say(`PUBLISH news ${i}-${"v".repeat(100 * KIB)}`);
      assert.ok((await reader!.hear()).includes(` ${i}-v`));
      most = Math.max(most, responses.usedBytes);
    }
    await waitFor("the stalled subscribers to be closed", () => port.size === 2);
    assert.ok(most < 8 * SHARE_BYTES, `${most} bytes were unsent`);
  }));

Deno.test("the replies of stalled readers move to disk, which frees their memory", () =>
  withSmallShares(async ({ host, connect }) => {
    const bytes = 12_000_000;
    const [writer, ...stalled] = await connect(3);
    await writer!.say(`SETRANGE k ${bytes} v`);
    for (const one of stalled) await one.send("GET k");
    await waitFor("the spool", () => host.spool.usedBytes > bytes && responses.usedBytes === 0, {
      timeoutMs: 60_000,
    });
    assert.equal(await writer!.say("STRLEN k"), `:${bytes + 1}`);
  }));

Deno.test("without a spool, all stalled readers are disconnected at the same time", () => {
  const timers = new ManualTimers();
  const bytes = 12_000_000;
  return withSmallShares(async ({ host, port, connect }) => {
    host.spool = new SpoolSpace("", 0);
    responses.limitBytes = 10 * bytes;
    const [writer, ...stalled] = await connect(4);
    await writer!.say(`SETRANGE k ${bytes} v`);
    for (const one of stalled) await one.send("GET k");
    await waitFor("the replies", () => responses.usedBytes > 3 * bytes);
    // Closing one of them would end the shortage.
    responses.limitBytes = 0.9 * bytes;
    timers.jump(0);
    timers.jump(2000);
    assert.equal(port.size, 1);
  }, { timers });
});

Deno.test("a script that accumulates too much memory is aborted, and garbage does not count", () =>
  withSmallShares(async ({ host }) => {
    const run = async (body: string) => {
      const text = `local t, v = {}, string.rep('v', 10000) for i = 1, 100 do ${body} end return 1`;
      const call = { name: "eval", args: [utf8(text), utf8("0")] };
      const [reply] = (await host.anyone!.database(0)!.run(utf8(""), [call]))!;
      return reply!.kind === "error" ? reply!.text.slice(0, 3) : reply!.kind;
    };
    for (
      const body of [
        "t[i] = i .. v",
        "table.insert(t, i .. v)",
        "t = { t, i .. v }",
        "t[i .. v] = 1",
      ]
    ) {
      assert.equal(await run(body), "OOM", body);
    }
    for (const body of ["t[i] = v", "t.last = i .. v", "local copy = i .. v"]) {
      assert.equal(await run(body), "integer", body);
    }
  }));

for (
  const lines of [["MULTI", "KEYS *", "EXEC"], [`EVAL "return #redis.call('KEYS', '*')" 0`]]
) {
  Deno.test(`Large listings are charged, and only a few are held at once: ${lines.join(", ")}`, () =>
    withSmallShares(async ({ host, connect }) => {
      const [PAGES, CLIENTS] = [20, 8];
      const page = Array.from({ length: 1000 }, (_, i) => ({ key: utf8(`k${i}`), type: "" }));
      let [peakBytes, gathering, gatheringMax] = [0, 0, 0];
      host.anyone!.database(0)!.scan = async ({ partition }) => {
        await new Promise((resolve) => setTimeout(resolve, 2));
        peakBytes = Math.max(peakBytes, replies.usedBytes);
        if (partition === 5) gatheringMax = Math.max(gatheringMax, ++gathering);
        if (partition === PAGES) gathering--;
        return { keys: partition < PAGES ? page : undefined, next: undefined };
      };
      await Promise.all((await connect(CLIENTS)).map(async (client) => {
        let reply = "";
        for (const line of lines) reply = await client.say(line);
        assert.match(reply.slice(0, 20), /[*:]20000/);
      }));
      assert.equal(gatheringMax, 1);
      assert.ok(peakBytes > 4096 * KIB && peakBytes < 12_288 * KIB, `${peakBytes} bytes`);
    }));
}

/** The time of the last step of a burst. It runs ahead of the real clock, so the tests that use it come last. */
let steppedAt = performance.now() + 3_600_000;

/** Sends a read for each key from its own client, and lets none complete until `finish` is called. */
async function stalledBurst({ host, connect }: Gateway, name: string, keys: string[]) {
  const reads = delay(host, name);
  const gate = Promise.withResolvers<void>();
  reads.gate = gate.promise;
  const read = [];
  for (const [i, client] of (await connect(keys.length)).entries()) {
    const before = commands.usedBytes;
    read.push(client.say(`${name} ${keys[i]}`));
    await waitFor("the command to be read", () => commands.usedBytes > before);
  }
  return {
    /** Advances the time by half seconds, and returns the number of reads that have started. */
    async step(count: number) {
      for (let i = 0; i < count; i++) replyMemory.tick(steppedAt += 500);
      await inVirtualTime(() => sleep(20));
      return reads.running;
    },
    finish: () => (gate.resolve(), Promise.all(read)),
  };
}

Deno.test("reads wait behind a slow reply from their partition, but not behind another partition", () =>
  withSmallShares(async (gateway) => {
    const burst = await stalledBurst(gateway, "hkeys", [...Array(20).fill("k0"), "k1"]);
    const started = [await burst.step(1), await burst.step(4)];
    assert.deepEqual(new Set(await burst.finish()), new Set(["*0"]));
    assert.deepEqual(started, [2, 2]);
  }, { timers: new ManualTimers() }));

Deno.test("reads for a partition that does not respond all start within a few seconds", () =>
  withSmallShares(async (gateway) => {
    const burst = await stalledBurst(gateway, "hgetall", Array(20).fill("k0"));
    const started = await burst.step(11);
    await burst.finish();
    assert.equal(started, 20);
  }, { timers: new ManualTimers() }));
