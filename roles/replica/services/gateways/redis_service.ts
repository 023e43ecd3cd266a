// The fronts of a shard for Redis clients, at ports of their own. A server that has none does not load their code.
// docs/develop/redis.md, "Embedded gateway".

import type { ShardHost, ShardService } from "../../service.ts";
import type { ShardFront } from "./shard_front.ts";

/** Running requests get so long to end when the server stops, ms. */
const CLOSE_GRACE_MS = 1000;

/** See the file comment. */
export function startRedis(host: ShardHost): ShardService | undefined {
  if (host.settings.redisListener.redisListen === "") return undefined;
  let front: ShardFront | undefined;
  return {
    async openFront() {
      const { ShardFront } = await import("./shard_front.ts");
      front = new ShardFront(host);
      return await front.listen();
    },
    stopServing: () => front?.close(CLOSE_GRACE_MS),
  };
}
