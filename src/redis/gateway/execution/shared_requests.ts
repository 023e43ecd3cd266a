// Joins what several connections send to one partition in one event-loop iteration into one request, which is then routed,
// admitted and logged once. A pipeline of 16 commands has only two for each of eight partitions.
// Invariant: reads never share a request with the writes of another connection, because they would wait for replication.

import timers from "node:timers";
import { clear } from "../../../base/arrays.ts";
import type { AgedReplies } from "../../evaluator/values/reply.ts";
import type { KeyedCall, Parts, Suspend } from "../host.ts";

/** The limits of a request with several commands. */
export const REQUEST_COMMANDS_MAX = 1000;
export const REQUEST_BYTES_MAX = 256 * 1024;

/** The commands of one connection for one partition. */
interface Share {
  readonly partition: number;
  readonly commands: readonly KeyedCall[];
  readonly bytes: number;
  readonly isWrite: boolean;
}

/** A request that is being filled. */
class SharedRequest {
  readonly calls: KeyedCall[] = [];
  bytes = 0;
  readonly replies: Promise<AgedReplies>;
  send!: () => void;

  constructor(parts: Parts, readonly id: number) {
    this.replies = new Promise((resolve) => {
      this.send = () => resolve(parts.run(this.calls, true));
    });
  }

  hasRoom({ commands, bytes }: Share): boolean {
    return this.calls.length + commands.length <= REQUEST_COMMANDS_MAX &&
      this.bytes + bytes <= REQUEST_BYTES_MAX;
  }
}

/** The requests of one user for one table. */
class SharedRequests {
  readonly #parts: Parts;
  /** The requests of this iteration. */
  readonly #all: SharedRequest[] = [];
  /** The newest of them by partition, and by whether it writes. Not a Map, for the reason that rpc/calls.ts gives. */
  readonly #filling: (SharedRequest | undefined)[] = [];
  #lastConnection: object | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  run(share: Share, connection: object, suspend: Suspend): Promise<AgedReplies> {
    const { partition, commands, bytes, isWrite } = share;
    if (this.#all.length === 0) {
      // A connection that is the only active one does not wait for the end of the iteration.
      if (connection === this.#lastConnection) {
        return this.#parts.run(commands, commands.length > 1, suspend);
      }
      // Called through the module object, where the simulator replaces it.
      timers.setImmediate(() => this.#flush());
    }
    this.#lastConnection = connection;
    const id = 2 * partition + Number(isWrite);
    let request = this.#filling[id];
    if (request?.hasRoom(share) !== true) {
      this.#all.push(request = this.#filling[id] = new SharedRequest(this.#parts, id));
    }
    const start = request.calls.length;
    for (const call of commands) request.calls.push(call);
    request.bytes += bytes;
    return request.replies.then((replies) => {
      const own: AgedReplies = replies.slice(start, start + commands.length);
      if (replies.agesUs !== undefined) {
        own.agesUs = replies.agesUs.slice(start, start + commands.length);
      }
      return own;
    });
  }

  #flush(): void {
    for (const request of this.#all) {
      this.#filling[request.id] = undefined;
      request.send();
    }
    clear(this.#all);
  }
}

const byParts = new WeakMap<Parts, SharedRequests>();

/** Like {@link Parts.run} with `isPipeline`. A failure may be caused by the commands of another connection. */
export function runShared(
  parts: Parts,
  share: Share,
  connection: object,
  suspend: Suspend,
): Promise<AgedReplies> {
  let requests = byParts.get(parts);
  if (requests === undefined) byParts.set(parts, requests = new SharedRequests(parts));
  return requests.run(share, connection, suspend);
}
