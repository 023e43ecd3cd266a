// Keeps the SCAN cursors and loaded scripts that gateways share (src/schema/redis_shared_state.ts). Entries belong to the partition
// that admitted the request, so a user sees none of a table that the user may not read.

import { latin } from "../../../../src/base/bytes.ts";
import type { PartitionId } from "../../../../src/base/ids.ts";
import { RecentMap } from "../../../../src/base/recent_map.ts";
import { sha1 } from "../../../../src/base/sha1.ts";
import type { CommandCall } from "../../../../src/redis/evaluator/values/arguments.ts";
import {
  bytes,
  integer,
  OK,
  refusal,
  type Reply,
} from "../../../../src/redis/evaluator/values/reply.ts";
import { memoryOf } from "../../../../src/redis/evaluator/view/evaluation_memory.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { SharedState } from "../../../../src/schema/redis_shared_state.ts";

/** A cursor with its database, or a SHA-1 digest, is no longer than this. */
const NAME_BYTES_MAX = 40;

/** The shared state of one shard. */
export class SharedStateStore {
  readonly #scripts = new RecentMap<string, Uint8Array>(threadMemory.caches.sharedScripts);
  /** SCRIPT FLUSH renames a partition's scripts, which then wait for their eviction. */
  readonly #flushes = new Map<PartitionId, number>();

  execute(partition: PartitionId, { name, args }: CommandCall): Reply {
    const { scanPositions } = memoryOf(threadMemory);
    const nameAt = (i: number): string =>
      `${partition} ${latin(args[i]!.subarray(0, NAME_BYTES_MAX))}`;
    const flushes = this.#flushes.get(partition) ?? 0;
    switch (`${name} ${args.length}`) {
      case `${SharedState.FIND_CURSOR} 1`:
        return bytes(scanPositions.find(nameAt(0)));
      case `${SharedState.ADVANCE_CURSOR} 3`:
        return integer(Number(scanPositions.advance(nameAt(0), nameAt(1), args[2]!)));
      case `${SharedState.FIND_SCRIPT} 1`:
        return bytes(this.#scripts.get(`${flushes} ${nameAt(0)}`));
      case `${SharedState.LOAD_SCRIPT} 1`: {
        const text = new Uint8Array(args[0]!);
        this.#scripts.set(`${flushes} ${partition} ${sha1(text)}`, text, text.length);
        return OK;
      }
      case `${SharedState.FLUSH_SCRIPTS} 0`:
        this.#flushes.set(partition, flushes + 1);
        return OK;
      default:
        return refusal("ERR unknown request for shared state");
    }
  }
}
