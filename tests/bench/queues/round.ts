// One round of a queue library: a producer fills a new queue with empty jobs, and then four workers process them.

import { fileURLToPath } from "node:url";
import {
  freePorts,
  isListening,
  type PeerProcesses,
  startPeer,
  versionOf,
  waitUntil,
} from "../../../roles/tools/bench/peers/processes.ts";
import { DENO, JOBS, PYTHON, resultOf } from "../../external/redis_applications/jobs.ts";
import { unmet } from "../../support/requirements.ts";

export const QUEUE_LIBRARIES: readonly string[] = ["bullmq", "bull", "rq", "dramatiq"];

/** Rates are in jobs per second. */
export interface QueueRates {
  readonly version: string;
  readonly added: number;
  readonly processed: number;
}

/** Why a library cannot run on this machine; `undefined` if it can. */
export function missingFor(library: string): string | undefined {
  return JOBS.find(({ name }) => name === library)!.requirements.map(unmet).find(Boolean);
}

/** The workers are spread over `addresses`, and stop after `seconds` or when the queue is empty. */
export function queueRound(
  library: string,
  addresses: readonly string[],
  { backlog, seconds }: { backlog: number; seconds: number },
): Promise<QueueRates> {
  const [runtime, file] = library.startsWith("bull")
    ? [DENO, "javascript_queues.mjs"]
    : [PYTHON, "python_queues.py"];
  const script = fileURLToPath(new URL(file, import.meta.url));
  return resultOf(library, [...runtime, script, library, `${backlog}`, `${seconds}`, ...addresses]);
}

/** Starts one Redis server that syncs every write before it responds. */
export function startSyncingRedis(): Promise<PeerProcesses> {
  return startPeer("redis", async (group) => {
    const [port] = await freePorts(1);
    const addresses = [`127.0.0.1:${port}`];
    const place = ["--bind", "127.0.0.1", "--port", `${port}`, "--dir", group.dir];
    const durable = ["--save", "", "--appendonly", "yes", "--appendfsync", "always"];
    group.start("redis-server", [...place, ...durable], "redis-server");
    await waitUntil("Redis", () => isListening(addresses));
    const version = versionOf("redis-server", ["--version"], /v=(\S+)/);
    return { addresses, description: `redis ${version}, one process, appendfsync always` };
  });
}
