// Loads the client's Redis and Lua code on first use, because most applications never need it and it is a third of the
// library. Invariant: calls start in the order in which they were made, also while the code is loading.

import { rejecting } from "./calls/requests.ts";
import type { RedisSupport } from "./redis_support.ts";

let loaded: RedisSupport | undefined;
/** Set while calls wait for the import. */
let loading: Promise<RedisSupport> | undefined;

/** Called by redis_support.ts when it has been evaluated, whoever imported it. */
export function provideRedis(support: RedisSupport): void {
  loaded = support;
}

/** Starts a call that needs the Redis code: synchronously if the code is loaded. What `start` throws is a rejection. */
export function withRedis<T>(start: (support: RedisSupport) => Promise<T>): Promise<T> {
  const support = loaded;
  if (support !== undefined && loading === undefined) return rejecting(() => start(support));
  loading ??= import("./redis_support.ts").then((module) => module.REDIS_SUPPORT);
  return loading.then((support) => {
    loading = undefined;
    return start(support);
  }, (error: unknown) => {
    loading = undefined;
    throw error;
  });
}
