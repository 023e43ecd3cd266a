// Proposes the steps of unfinished edits on a primary. It keeps no state that matters: if it stops for any reason, the next
// command on the key or the sweeper starts it again. docs/internals/redis-large-writes.md, "Edits".

import { Semaphore } from "../../../../src/base/async.ts";
import { EMPTY, latin, utf8 } from "../../../../src/base/bytes.ts";
import { background } from "../../../../src/observe/background.ts";
import type { Evaluate } from "../../../../src/redis/evaluator/view/context.ts";
import { splitName, storedName } from "../../../../src/redis/evaluator/values/databases.ts";
import { hashKeyFor } from "../../../../src/redis/evaluator/formats/heads.ts";
import { KeyBusy, markOf } from "../../../../src/redis/evaluator/formats/marks.ts";
import { SpaceNeed } from "../../../../src/redis/evaluator/values/disk_space.ts";
import { editOf } from "../../../../src/redis/evaluator/formats/stored_edit.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { clusterIdOf, userDataOf } from "../../../../src/schema/value_format.ts";
import { isWriteFailure, type Replica } from "../../replica.ts";
import type { Admission } from "../../requests/admission.ts";
import { type CommandRunner, proposeCommand } from "./own_command.ts";

/** The number of elements per step starts low, because their size is unknown, and doubles while steps stay below the bytes. */
const STEP = { first: 16, elementsMax: 1000, bytes: 512 * 1024 } as const;
/** Steps of different keys that are in flight in one shard. */
const CONCURRENT_STEPS = 4;

/** Drives committed edits to completion. */
export class EditRunner {
  readonly #admission: Admission;
  /** By partition and key. */
  readonly #running = new Set<string>();
  readonly #slots = new Semaphore(CONCURRENT_STEPS);

  constructor(admission: Admission) {
    this.#admission = admission;
  }

  /** Wraps an evaluator so that every edit which makes a command wait is continued (E2). */
  resuming(partition: number, commands: CommandRunner): Evaluate {
    return (context, call) => {
      try {
        return commands.evaluate(context, call);
      } catch (error) {
        if (error instanceof KeyBusy && error.editedKey !== undefined) {
          const key = storedName(splitName(call.name)?.database ?? 0, error.editedKey);
          this.start(partition, key.slice(), commands);
        }
        throw error;
      }
    };
  }

  /** Continues the edit of a key in the background. @param key Its stored name. */
  start(partition: number, key: Uint8Array, commands: CommandRunner): void {
    const name = `${partition} ${latin(key)}`;
    const replica = this.#admission.driverOf(partition);
    if (replica === undefined || this.#running.has(name)) return;
    this.#running.add(name);
    void background("redis_edit", () => this.#run(replica, key, commands), [
      isWriteFailure,
      () => !replica.isPrimary,
    ])
      .finally(() => this.#running.delete(name));
  }

  async #run(replica: Replica, key: Uint8Array, commands: CommandRunner): Promise<void> {
    const hashKey = hashKeyFor(key, replica.guard.envs);
    if (belongsToPeer(replica, hashKey)) return;
    for (let size: number = STEP.first;;) {
      const name = needsSpace(replica, hashKey, commands) ? "edit grow" : "edit step";
      const call = { name, args: [key, utf8(String(size))] };
      const reply = await this.#slots.run(() =>
        proposeCommand(replica, hashKey, call, commands, this.#admission.longEvaluations)
      );
      if (reply?.kind === "integer") {
        const fitting = Math.ceil(size * STEP.bytes / Math.max(1, Number(reply.value)));
        size = Math.min(2 * size, fitting, STEP.elementsMax);
      } else if (reply?.kind !== "error") return;
      else if (size > 1) size = Math.ceil(size / 4);
      else throw new Error(`A large Redis command cannot be finished: ${reply.text}`);
    }
  }
}

/** Whether the edit stores a long list, which could use up the space that a full disk keeps for deletes (E8). */
function needsSpace({ engine }: Replica, hashKey: Uint8Array, commands: CommandRunner): boolean {
  const head = engine?.get(encodeKey(hashKey, EMPTY));
  const mark = head && markOf(userDataOf(head));
  const edit = mark?.edit.length ? editOf(mark) : undefined;
  if (edit?.input === undefined) return false;
  return commands.spaceCostOf({ name: edit.name, args: [hashKey, ...edit.args] }).need !==
    SpaceNeed.DELETE;
}

/** Whether another master is taking the steps (E7). A table can get a second master in the middle of an edit. */
function belongsToPeer(
  { engine, guard: { envs: { role } } }: Replica,
  hashKey: Uint8Array,
): boolean {
  const head = engine?.get(encodeKey(hashKey, EMPTY));
  if (role === undefined || head === undefined) return false;
  return clusterIdOf(head) !== role.self && role.masters.includes(clusterIdOf(head));
}
