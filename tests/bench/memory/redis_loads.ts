// The Redis loads that make a gateway or a server hold most memory.

import { Buffer } from "node:buffer";
import { jobOf, MOVE_DUE } from "../../support/redis_backlog.ts";
import { pause, valueOf } from "./load.ts";
import { command, OutcomeClient } from "./redis_client.ts";

/** A load, which returns the outcomes of its commands. */
interface RedisLoad {
  /** The name of the data that it reads. */
  readonly reads?: keyof typeof DATA;
  run(address: string): Promise<string[]>;
}

const MIB = 2 ** 20;
const times = <T>(count: number, make: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i));
const members = (name: string, i: number) => times(2000, (j) => `user:${name}${i}:${j}`);
/** Backlogs just within the base limits of a script, and beyond them. */
const QUEUES = [[90_000, 20], [300_000, 20], [10_000, 1000], [40_000, 1000]]
  .map(([jobs, bytes]) => ({ jobs, bytes }));

/** The commands that write the data of the loads. */
export const DATA = {
  strings: () => times(1000, (i) => command("SET", `m${i}`, valueOf(i, 100_000))),
  value: () => [command("SET", "value", valueOf(0, 2 * MIB))],
  hash: () => times(5000, (i) => command("HSET", "hash", `f${i}`, valueOf(i, 1000))),
  sets: () => [
    ...times(45, (i) => command("SADD", "set", ...members("", i))),
    ...["a", "b", "c"].flatMap((name) =>
      times(15, (i) => command("SADD", `set:${name}`, ...members(name, i)))
    ),
  ],
  sorted: () =>
    ["a", "b"].flatMap((name) =>
      times(10, (i) => command("ZADD", `{z}${name}`, ...members(name, i).flatMap((m, j) => [j, m])))
    ),
  queues: () =>
    QUEUES.flatMap(({ jobs, bytes }, queue) =>
      times(jobs / 500, (i) => {
        const items = times(500, (j) => [500 * i + j, jobOf(500 * i + j, bytes)]);
        return command("ZADD", `{q${queue}}delayed`, ...items.flat());
      })
    ),
  keys: () =>
    times(
      80,
      (i) => command("MSET", ...times(1000, (j) => [`{k${i}}:session:${1e15 + j}`, "v"]).flat()),
    ),
};

/** Connects some clients, and then lets all of them act at the same time. */
function clients(
  count: number,
  act: (client: OutcomeClient, index: number) => Promise<string[]>,
): RedisLoad["run"] {
  return async (address) => {
    const all: OutcomeClient[] = [];
    try {
      while (all.length < count) all.push(await OutcomeClient.connect(address));
      return (await Promise.all(all.map(act))).flat();
    } finally {
      for (const { socket } of all) socket.destroy();
    }
  };
}

function each(count: number, make: (index: number) => Uint8Array): RedisLoad["run"] {
  return clients(count, (client, i) => client.send(make(i)));
}

async function inSequence(client: OutcomeClient, commands: Uint8Array[]): Promise<string[]> {
  const outcomes: string[] = [];
  for (const one of commands) outcomes.push(...await client.send(one));
  return outcomes;
}

function transactions(count: number, writes: number): RedisLoad["run"] {
  return clients(count, async (client, i) => {
    const sets = times(writes, (j) => command("SET", `{x${i}}${j}`, valueOf(j, 10_000)));
    return (await client.send(command("MULTI"), ...sets, command("EXEC"))).slice(-1);
  });
}

/** Client 0 publishes when all have subscribed. Of the others, the first `readers` read their messages. */
function publish(count: number, readers: number, messages: number, bytes: number) {
  return (address: string): Promise<string[]> => {
    const subscribed: Promise<unknown>[] = [];
    return clients(1 + count, async (client, i) => {
      if (i === 0) {
        await pause(0).then(() => Promise.all(subscribed));
        await client.send(...times(messages, (j) => command("PUBLISH", "news", valueOf(j, bytes))));
        return [];
      }
      await (subscribed[i] = client.send(command("SUBSCRIBE", "news")));
      if (i <= readers) return await client.receive(messages);
      client.socket.pause();
      return [];
    })(address);
  };
}

const SCRIPTS = [
  "for i = 1, 2000 do t[i] = i .. v end return #t",
  "for i = 1, 1e7 do t[i] = { id = i, name = 'n' .. i } end return #t",
  "for i = 1, 2000 do t[i] = redis.call('GET', KEYS[1]) end return #t",
  "for i = 1, 2000 do t[i] = v end return #cjson.encode(t)",
].map((body) => command("EVAL", `local t, v = {}, redis.call('GET', KEYS[1]) ${body}`, 1, "m1"));

/** The loads by name. */
export const REDIS_LOADS: Readonly<Record<string, RedisLoad>> = {
  values: {
    run: clients(4, (client, i) => {
      const value = Buffer.concat(times(4, (j) => valueOf(4 * i + j, 4 * MIB)));
      const pair = [command("SET", `large${i}`, value), command("GET", `large${i}`)];
      return inSequence(client, times(5, () => pair).flat());
    }),
  },
  members: {
    run: clients(4, (client, i) => {
      const member = Buffer.concat(times(4, (j) => valueOf(4 * i + j, 4 * MIB)));
      return inSequence(client, [
        command("ZADD", `long${i}`, 1, member),
        command("ZRANGE", `long${i}`, 0, -1),
        command("ZREM", `long${i}`, member),
      ]);
    }),
  },
  // The requests are tiny, and their write batches large.
  growth: { run: each(24, (i) => command("SETRANGE", `grown${i}`, 15 * MIB, "v")) },
  sets: { run: each(100, (i) => command("SET", `v${i}`, valueOf(i, MIB))) },
  multi: { run: transactions(100, 300) },
  "large-multi": { run: transactions(30, 1500) },
  "wide-multi": {
    run: clients(4, async (client, i) => {
      const sets = times(1600, (j) => command("SET", `wide${i}:${j}`, valueOf(j, 10_000)));
      return (await client.send(command("MULTI"), ...sets, command("EXEC"))).slice(-1);
    }),
  },
  mget: {
    reads: "strings",
    run: each(100, (i) => command("MGET", ...times(50, (j) => `m${(50 * i + j) % 1000}`))),
  },
  gets: { reads: "value", run: each(200, () => command("GET", "value")) },
  "long-mget": {
    reads: "strings",
    run: each(10, () => command("MGET", ...times(1000, (j) => `m${j}`))),
  },
  "long-list": {
    // The most arguments that fit into a command.
    run: each(
      1,
      () =>
        Buffer.from(`*1500002\r\n$4\r\nSADD\r\n$4\r\nlong\r\n${"$1\r\nx\r\n".repeat(1_500_000)}`),
    ),
  },
  scripts: { reads: "strings", run: clients(3, (client) => inSequence(client, SCRIPTS)) },
  "long-scripts": {
    run: each(60, (i) => command("EVAL_RO", "for i = 1, 1e7 do local t = { i .. '' } end", 1, i)),
  },
  backlogs: {
    reads: "queues",
    // Each queue has a script in its partition, and one that needs a distributed transaction.
    run: each(2 * QUEUES.length, (i) => {
      const tag = `{q${i >> 1}}`;
      return command("EVAL", MOVE_DUE, 2, `${tag}delayed`, `${i % 2 ? tag : i}ready`, "+inf");
    }),
  },
  hgetall: { reads: "hash", run: each(50, () => command("HGETALL", "hash")) },
  smembers: { reads: "sets", run: each(10, () => command("SMEMBERS", "set")) },
  sunion: { reads: "sets", run: each(5, () => command("SUNION", "set:a", "set:b", "set:c")) },
  zunionstore: {
    reads: "sorted",
    run: each(5, (i) => command("ZUNIONSTORE", `{z}out${i}`, 2, "{z}a", "{z}b")),
  },
  rewrites: {
    // Each command reads the members that the one before it is still writing.
    run: clients(3, (client, i) => {
      const names = times(5, (j) => members("r", j)).flat();
      const write = (round) => command("HSET", "fields", ...names.flatMap((m) => [m, i + round]));
      return inSequence(client, times(3, write));
    }),
  },
  bitmaps: {
    run: clients(3, async (client, i) => {
      const bits = times(500, (j) => command("SETBIT", `bloom${i}`, 8e6 - (j >> 1), 1 - j % 2));
      return (await client.send(command("MULTI"), ...bits, command("EXEC"))).slice(-1);
    }),
  },
  keys: { reads: "keys", run: each(5, () => command("KEYS", "*session*")) },
  "script-keys": {
    reads: "keys",
    run: each(20, () => command("EVAL", "return #redis.call('KEYS', '*session*')", 0)),
  },
  "multi-keys": {
    reads: "keys",
    run: clients(20, async (client) => {
      const list = command("KEYS", "*session*");
      return (await client.send(command("MULTI"), list, command("EXEC"))).slice(-1);
    }),
  },
  publish: { run: publish(2000, 2000, 3, 200_000) },
  "slow-subscribers": { run: publish(201, 1, 2000, 10_000) },
  xread: {
    run: clients(2001, async (client, i) => {
      if (i > 0) return await client.send(command("XREAD", "BLOCK", 30_000, "STREAMS", "s", "$"));
      await pause(3000);
      return await client.send(command("XADD", "s", "*", "f", valueOf(0, 200_000)));
    }),
  },
};
