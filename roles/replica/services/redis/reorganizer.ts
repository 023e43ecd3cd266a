// Runs the steps that build rank indexes and store strings in chunks, when commands ask for them. Each step is a complete write,
// so requests are kept only in memory: after a failure, the next command that needs the work asks again.
// docs/internals/redis-format.md, "Background reorganization".

import { Semaphore } from "../../../../src/base/async.ts";
import { EMPTY, latin } from "../../../../src/base/bytes.ts";
import { type Clock, monoOf } from "../../../../src/base/clock.ts";
import { background } from "../../../../src/observe/background.ts";
import type { Evaluate } from "../../../../src/redis/evaluator/view/context.ts";
import { restOf } from "../../../../src/redis/evaluator/formats/heads.ts";
import { OK, type Reply } from "../../../../src/redis/evaluator/values/reply.ts";
import type { LongEvaluations } from "../../../../src/runtime/long_evaluations.ts";
import { decodeKey, encodeKey } from "../../../../src/schema/key_format.ts";
import { isWriteFailure, type Replica } from "../../replica.ts";
import { mayWrite, proposeCommand } from "./own_command.ts";
import { SPACE_COSTS } from "../../../../src/redis/evaluator/values/disk_space.ts";

/** A step may hold a string of 16 MiB. */
const RUNNING_MAX = 2;
/** The memory for waiting requests, and what each takes besides its name. */
const WAITING_BYTES_MAX = 4 * 1024 * 1024;
const REQUEST_BYTES = 1024;
/** A request that achieved nothing is ignored for up to this long. It exceeds the longest backoff of clients. */
const FUTILE_MS = 2000;

/** The reorganizations of one shard. */
export class Reorganizer {
  readonly #clock: Clock;
  readonly #turns: LongEvaluations;
  readonly #step: Evaluate;
  readonly #slots = new Semaphore(RUNNING_MAX);
  readonly #waiting = new Set<string>();
  #waitingBytes = 0;
  /** The keys with a leaf that is being split in many steps. */
  readonly #building = new Set<string>();
  readonly #futile = new Set<string>();
  #futileUntil = 0;

  constructor(clock: Clock, turns: LongEvaluations, step: Evaluate) {
    this.#step = step;
    this.#clock = clock;
    this.#turns = turns;
  }

  /** Takes the raw key of a request row. @returns Whether its command must be retried later. */
  request(replica: Replica | undefined, row: Uint8Array): boolean {
    if (replica === undefined) return false;
    const { hashKey, sortKey } = decodeKey(row.slice())!;
    const rest = restOf(sortKey);
    const isQueued = this.#add(replica, hashKey, rest.subarray(1));
    return rest[0] === 1 && (isQueued || this.#building.has(nameOf(replica, hashKey)));
  }

  /** @returns Whether the work can be expected to make progress. */
  #add(replica: Replica, hashKey: Uint8Array, position: Uint8Array): boolean {
    if (!mayWrite(replica)) return false;
    const name = nameOf(replica, hashKey, position);
    if (monoOf(this.#clock) >= this.#futileUntil) this.#futile.clear();
    if (this.#futile.has(name)) return false;
    if (this.#waiting.has(name) || this.#waitingBytes >= WAITING_BYTES_MAX) return true;
    const bytes = REQUEST_BYTES + 2 * name.length;
    this.#waitingBytes += bytes;
    void this.#runSteps(replica, hashKey, position).then(() => this.#waitingBytes -= bytes);
    return true;
  }

  async #runSteps(replica: Replica, hashKey: Uint8Array, first: Uint8Array): Promise<void> {
    let position = first;
    for (let name: string; !this.#waiting.has(name = nameOf(replica, hashKey, position));) {
      this.#waiting.add(name);
      const run = (): Promise<Reply> =>
        this.#slots.run(() => this.#run(replica, hashKey, position));
      const reply = await background("reorganize_key", run, [
        isWriteFailure,
        () => !replica.isPrimary,
      ]);
      this.#waiting.delete(name);
      if (reply?.kind === "simple") break;
      if (reply?.kind !== "bytes") {
        if (this.#futile.add(name).size === 1) this.#futileUntil = monoOf(this.#clock) + FUTILE_MS;
        break;
      }
      position = reply.value.slice();
      this.#building.add(nameOf(replica, hashKey));
    }
    if (position !== first) this.#building.delete(nameOf(replica, hashKey));
  }

  async #run(
    replica: Replica,
    hashKey: Uint8Array,
    position: Uint8Array,
  ): Promise<Reply> {
    const call = { name: "reorganize", args: [hashKey, position] };
    // If a transaction has locked the key, the next request may succeed.
    const runner = {
      evaluate: this.#step,
      spaceCostOf: () => SPACE_COSTS.stores,
      keepsValue: true,
    };
    return await proposeCommand(replica, hashKey, call, runner, this.#turns) ?? OK;
  }
}

function nameOf({ partition }: Replica, hashKey: Uint8Array, position = EMPTY): string {
  return `${partition} ${latin(encodeKey(hashKey, position))}`;
}
