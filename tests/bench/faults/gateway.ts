// A Redis gateway in its own process, and a client of it for the fault benchmark.

import { Redis } from "ioredis";
import type { TestCluster } from "../../support/harness.ts";
import { Front } from "../../support/redis_front.ts";
import { type Gateway, TIMEOUT_MS } from "./system.ts";

/** The commands of one connection run in order, so the load uses several. */
const CONNECTIONS = 32;
const RECONNECT_MS = 100;

/** The client never sends a command twice, because the gateway could not recognize the retry. */
export async function startGateway(
  cluster: TestCluster,
  flags: readonly string[],
): Promise<Gateway> {
  let front = await new Front(cluster, flags).start();
  const port = () => Number(front.address.split(":")[1]);
  const connect = (options = {}) =>
    new Redis(port(), "127.0.0.1", {
      autoResendUnfulfilledCommands: false,
      enableReadyCheck: false,
      maxRetriesPerRequest: null,
      retryStrategy: () => RECONNECT_MS,
      ...options,
    }).on("error", () => {});
  const pool = Array.from({ length: CONNECTIONS }, () => connect({ commandTimeout: TIMEOUT_MS }));
  let count = 0;
  const next = () => pool[count++ % CONNECTIONS]!;
  return {
    client: {
      get: async (key) => await next().get(key) ?? undefined,
      put: async (key, value) => void await next().set(key, value),
      increment: async (key) => void await next().incr(key),
      count: async (key) => Number(await next().get(key)),
    },
    setLarge: (bytes) => connect().set("large", "x".repeat(bytes)).catch(String),
    async restart() {
      await front[Symbol.asyncDispose]();
      front = await new Front(cluster, flags).start();
      for (const redis of pool) redis.options.port = port();
    },
  };
}
