// Two Redis tables with different layouts on a real cluster, as a shell and a Redis client see them.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { Redis } from "ioredis";
import { terminalIo } from "../../roles/shell/io.ts";
import { runShell } from "../../roles/shell/main_shell.ts";
import { openCluster } from "../../src/client/mod.ts";
import { memoryIo } from "../unit/roles/shell/fake_shell.ts";
import { makeStore } from "./backup_store.ts";
import { withCluster } from "./harness.ts";
import { Front } from "./redis_front.ts";
import { randomWrites, REDIS_TYPES } from "./redis_writes.ts";

const DATABASES = [0, 3, 15];
const NAMES = ["user:#", "user:{t}#", "{user:}#", "#}user:", "\xffuser:#"];

const READS = {
  string: [["get", "$"]],
  hash: [["hlen", "$"], ["hkeys", "$"], ["hvals", "$"]],
  set: [["scard", "$"], ["smembers", "$"]],
  zset: [["zcard", "$"], ["zrangebyscore", "$", "-inf", "+inf", "withscores"], ["dump", "$"]],
  list: [["llen", "$"], ["lrange", "$", 0, -1]],
  stream: [["xinfo", "stream", "$", "full", "count", 0], ["xinfo", "groups", "$"]],
};

/** Replies with one character per byte; long ones as their digest. */
function plain(reply) {
  if (Array.isArray(reply)) return reply.map(plain);
  if (!Buffer.isBuffer(reply)) return reply;
  return reply.length > 1000
    ? createHash("sha1").update(reply).digest("hex")
    : reply.toString("latin1");
}

/** One table through its Redis port. */
class Port {
  readonly #clients;

  constructor(readonly name: string, address: string) {
    this.#clients = new Map(DATABASES.map((db) => [db, new Redis(address, { db })]));
  }

  /** Sends a command to database 0. */
  async call(...words) {
    return plain(await this.#send(0, words));
  }

  #send(db, [name, ...args], key?) {
    const bytes = args.flat().map((arg) =>
      Buffer.from(arg === "$" ? key : Buffer.isBuffer(arg) ? arg : String(arg), "latin1")
    );
    return this.#clients.get(db).callBuffer(name, bytes);
  }

  /** Creates, changes or deletes keys of every type, form of name and database. */
  async scramble(random) {
    const [seconds] = await this.call("time");
    const keys = REDIS_TYPES.flatMap((type) =>
      NAMES.map((name) => [name.replace("#", type), type])
    );
    await Promise.all(
      DATABASES.flatMap((db) =>
        [...keys, ["", "hash"]].filter(() => random.chance(0.7)).map(async ([key, type]) => {
          for (const words of randomWrites(random, type, seconds * 1000)) {
            await this.#send(db, words, key).catch((error) =>
              assert.match(error.message, /^(NO|BUSY)GROUP/)
            );
          }
        })
      ),
    );
  }

  /** Every key by "database/name". `times` has the expiry time of the key, and then those of its fields. */
  async snapshot() {
    const all = {};
    await Promise.all(DATABASES.map(async (db) => {
      await Promise.all(
        plain(await this.#send(db, ["keys", "*"])).map(async (key) => {
          const send = (words) => this.#send(db, words, key);
          const type = plain(await send(["type", "$"]));
          const replies = await Promise.all(READS[type].map(send));
          const times = [await send(["pexpiretime", "$"])];
          if (type === "hash") {
            times.push(
              ...await send(["hpexpiretime", "$", "fields", replies[1].length, replies[1]]),
            );
          }
          all[`${db}/${key}`] = { db, key, type, contents: plain(replies), times };
        }),
      );
    }));
    return all;
  }

  [Symbol.dispose]() {
    for (const client of this.#clients.values()) client.disconnect();
  }
}

/** Runs a story with the tables "tags" and "slots". The first has `redis.colocate`, and the second `redis.slots` and a default TTL. */
export async function withRedisTables(story) {
  const { dir, settings } = makeStore();
  await withCluster(
    { replicas: 1, settings: { ...settings, lease: "9s", grace: "10s", thrift: true } },
    async (cluster) => {
      /** Returns the JSON result of the last command, and the warnings. */
      const shell = async (table, commands, expected = 0, meta = cluster.metas[0]) => {
        const { io, printed } = memoryIo();
        const { openFile, createFile, filesIn } = terminalIo();
        const args = [
          "--meta",
          meta,
          "--json",
          "--yes",
          "-e",
          `timeout 60000; use ${table}; ${commands}`,
        ];
        const status = await runShell(args, { io: { ...io, openFile, createFile, filesIn } });
        assert.equal(status, expected, `${commands}: ${printed.out.slice(-2000)}${printed.err}`);
        const last = printed.out.trim().split(/(?<![,[])\n(?![,\]])/).at(-1);
        return { result: JSON.parse(last), text: printed.out + printed.err };
      };
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
      await using stack = new globalThis.AsyncDisposableStack();
      const open = async (name, partitionCount, envs) => {
        await client.admin.createTable(name, {
          partitionCount,
          replicaCount: 1,
          envs: { "redis.types": "all", ...envs },
        });
        const front = stack.use(
          new Front(cluster, [`--redis-tables=${name}`, "--redis-timeout=60s"]),
        );
        return stack.use(new Port(name, (await front.start()).address));
      };
      const tags = await open("tags", 2, { "redis.colocate": "user:h,user:z" });
      const slots = await open("slots", 4, { "redis.slots": "true", default_ttl: "90000" });
      await story({ tags, slots, shell, client, dir, metas: cluster.metas });
    },
  );
  Deno.removeSync(dir, { recursive: true });
}

/** The keys of a snapshot that pass a test. */
export function only(snapshot, passes) {
  return Object.fromEntries(Object.entries(snapshot).filter(([, key]) => passes(key)));
}

/** A snapshot with other expiry times; -1 stands for none. */
export function retimed(snapshot, change) {
  return Object.fromEntries(
    Object.entries(snapshot).map(([id, key]) => [id, { ...key, times: key.times.map(change) }]),
  );
}
