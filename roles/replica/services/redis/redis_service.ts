// Redis in a shard: the handlers of its requests, and the embedded gateway, whose code is loaded only if it is configured.
// docs/internals/redis-gateway.md.

import type { ShardHost, ShardService } from "../../service.ts";
import type { ShardFront } from "./shard_front.ts";
import { loadCommands, registerStructures } from "./structure_handlers.ts";
import { keyFrom } from "../../../../src/redis/evaluator/formats/heads.ts";
import type { ResumeEdit } from "../maintenance/sweeper.ts";
import { EditRunner } from "./edit_runner.ts";
import { importUnchanged } from "../../../../storage/fs/program_files.ts";

/** Running requests get so long to end when the server stops, ms. */
const CLOSE_GRACE_MS = 1000;

/** For the sweeper. Each step reads its progress from the head, so the handlers may continue the same edit concurrently. */
export function editResumer({ admission }: ShardHost): ResumeEdit {
  const runner = new EditRunner(admission);
  return async (partition, hashKey) =>
    runner.start(partition, keyFrom(hashKey), await loadCommands());
}

/** See the file comment. */
export function startRedis(host: ShardHost): ShardService | undefined {
  registerStructures(host.server, host);
  if (host.settings.redisListener.redisListen === "") return undefined;
  let front: ShardFront | undefined;
  return {
    async openFront() {
      const { ShardFront } = await importUnchanged(() => import("./shard_front.ts"));
      front = new ShardFront(host);
      return await front.listen();
    },
    frontLoad: () => front?.load,
    stopServing: () => front?.close(CLOSE_GRACE_MS),
  };
}
