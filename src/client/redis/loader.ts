// Loads the client's Redis and Lua code on first use, because most applications never need it and it is a third of the
// library. Invariant: calls start in the order in which they were made, also while the code is loading.

import { rejecting } from "../calls/requests.ts";
import { type RedisSupport, redisSupport } from "./support.ts";

/** Set while calls wait for the import. */
let loading: Promise<RedisSupport> | undefined;

/** Starts a call that needs the Redis code: synchronously if the code is loaded. What `start` throws is a rejection. */
export function withRedis<T>(start: (support: RedisSupport) => Promise<T>): Promise<T> {
  const support = redisSupport.loaded;
  if (support !== undefined && loading === undefined) return rejecting(() => start(support));
  loading ??= import("./modules.ts").then((module) => module.REDIS_MODULES);
  return loading.then((support) => {
    loading = undefined;
    return start(support);
  }, (error: unknown) => {
    loading = undefined;
    throw error;
  });
}
