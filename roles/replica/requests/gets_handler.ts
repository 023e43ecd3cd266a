// Gets that came in one message: one look at the clock, then one lookup after the other, straight into one answer.
// Invariant: only a lookup that succeeded is answered here; whatever is in its way - no replica, no lease, rights, limits,
// a damaged row - makes the client ask for that row by itself, and there it hears why. docs/internals/wire-protocol.md, "Gets in one
// frame".

import { EMPTY } from "../../../src/base/bytes.ts";
import type { Clock } from "../../../src/base/clock.ts";
import { Err } from "../../../src/base/errors.ts";
import { PARTITION_INDEX_END } from "../../../src/base/ids.ts";
import { getI32LE, putU32LE } from "../../../src/base/integers.ts";
import { ReadSums } from "../../../src/observe/read_sums.ts";
import type { IncomingCall, RpcServer } from "../../../src/rpc/contract.ts";
import type { CallObserver } from "../../../src/rpc/options.ts";
import {
  ANSWER_HEAD_BYTES,
  ASK_ALONE,
  GET_HEAD_BYTES,
  GETS_MAX,
  NO_ROW,
} from "../../../src/schema/codec/point_gets.ts";
import { isUserKey } from "../../../src/schema/key_format.ts";
import { Get, Gets } from "../../../src/schema/messages/client_rpc.ts";
import type { ResponseOf } from "../../../src/schema/messages/rpc.ts";
import { isExpired, secondsSince2016, userDataOf } from "../../../src/schema/value_format.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { type Admission, refusable, type Served } from "./admission.ts";
import { PendingRequest } from "./pending_request.ts";
import type { ReadWatch } from "./read_watch.ts";
import type { RequestTraces } from "./request_traces.ts";

/** Values of one answer; rows beyond are asked for by themselves. */
const ANSWER_BYTES_MAX = 1024 * 1024;
const BUFFER_BYTES_MIN = 16 * 1024;

/** What the handler needs of its shard. */
export interface GetsHost {
  readonly clock: Clock;
  readonly admission: Admission;
  /** Hears of reads that took long. */
  readonly watch: ReadWatch;
  /** Counts each get as if it had come by itself; absent = they are not counted. */
  readonly observer?: CallObserver | undefined;
  /** Keeps what requests waited for. @default it is not kept */
  readonly traces?: Pick<RequestTraces, "isOn" | "read"> | undefined;
}

/** Registers the handler. */
export function registerGets(server: RpcServer, host: GetsHost): void {
  const desk = new GetsDesk(host);
  server.handle(Gets, ({ gets }, call) => desk.serve(gets, call));
}

/** Who answers gets of a partition, and those that he has answered. */
type Counted = Served & { readonly sums: ReadSums };

/** See the file comment. */
class GetsDesk {
  readonly #host: GetsHost;
  /** Answers are made here and copied when they are sent. */
  #out = new Uint8Array(BUFFER_BYTES_MIN);
  #used = 0;
  readonly #first = new FirstGet();

  constructor(host: GetsHost) {
    this.#host = host;
  }

  /** @param pending Absent in the first attempt, which is the only one as a rule. */
  serve(
    gets: Uint8Array,
    call: IncomingCall<ResponseOf<typeof Gets>>,
    pending?: PendingRequest,
  ): void {
    const { admission, clock, observer } = this.#host;
    const now = clock.now();
    if (admission.shedsRead(refusable(call), now)) return;
    const nowSeconds = secondsSince2016(now.wall);
    this.#used = 0;
    // Who leads a partition cannot change while the message is served; its lease can end.
    const replicas = new Map<number, Counted | undefined>();
    const seen: (readonly [number, Uint8Array])[] = [];
    const cold = new Map<Engine, Uint8Array[]>();
    let slowMs = Infinity;
    let count = 0;
    let at = 0;
    while (at + GET_HEAD_BYTES <= gets.length && count < GETS_MAX) {
      const tableId = getI32LE(gets, at) >>> 0;
      const index = gets[at + 4]! | (gets[at + 5]! << 8);
      const start = at + GET_HEAD_BYTES;
      at = start + (getI32LE(gets, at + 6) >>> 0);
      if (at > gets.length) break;
      count++;
      const key = gets.subarray(start, at);
      const partition = tableId * PARTITION_INDEX_END + index;
      let replica = replicas.get(partition);
      if (replica === undefined) {
        const served = admission.leading(partition, call.who, Gets.rights);
        replica = served && { ...served, sums: new ReadSums() };
        replicas.set(partition, replica);
      }
      const isFull = this.#used > ANSWER_BYTES_MAX;
      if (
        replica === undefined || isFull || !isUserKey(key) || !admission.mayGet(replica, key, now)
      ) {
        this.#head(ASK_ALONE);
        continue;
      }
      const { engine } = replica;
      if (pending === undefined && engine.isCold?.(key) === true) {
        const keys = cold.get(engine);
        if (keys === undefined) cold.set(engine, [key]);
        else keys.push(key);
      }
      if (cold.size > 0) continue;
      const bytes = this.#look(engine, key, nowSeconds);
      if (bytes === ASK_ALONE) continue;
      slowMs = Math.min(slowMs, replica.guard.slowReadMs);
      replica.sums.add(key.length, Math.max(0, bytes));
      if (observer?.seesKeys === true) seen.push([partition, key]);
    }
    if (at !== gets.length) {
      return call.fail(Err.INVALID_ARGUMENT, "The batch of gets is truncated");
    }
    if (cold.size > 0) return this.#fetch(cold, gets, call);
    for (const [partition, key] of seen) observer!.sawRead(Get, partition, key);
    call.reply({ answers: this.#out.subarray(0, this.#used) });
    const end = clock.now().mono;
    const start = pending?.loadedFrom ?? now.mono;
    const { traces } = this.#host;
    if (traces?.isOn === true && count > 0) {
      this.#first.gets = gets;
      traces.read(refusable(call), this.#first, undefined, start, end, count);
      this.#first.gets = EMPTY;
    }
    this.#tell(replicas, end, start, slowMs);
  }

  /** Serves the message anew when its rows are in memory. */
  #fetch(
    cold: ReadonlyMap<Engine, readonly Uint8Array[]>,
    gets: Uint8Array,
    call: IncomingCall<ResponseOf<typeof Gets>>,
  ): void {
    // The bytes of a message are the socket's again when its turn is over.
    const kept = new Uint8Array(gets);
    const fetching = Array.from(cold, ([engine, keys]) => engine.fetch!(keys));
    const pending = new PendingRequest(refusable(call), (next) => this.serve(kept, call, next));
    this.#host.admission.retryAfter(Promise.all(fetching), pending);
  }

  /** They left together, so each took as long as all. */
  #tell(
    replicas: ReadonlyMap<number, Counted | undefined>,
    end: number,
    start: number,
    slowMs: number,
  ): void {
    const ms = end - start;
    let rows = 0;
    for (const [partition, replica] of replicas) {
      if (replica === undefined || replica.sums.count === 0) continue;
      rows += replica.sums.count;
      this.#host.observer?.readTogether(Get, partition, replica.sums, ms);
    }
    if (this.#out.length > 4 * ANSWER_BYTES_MAX) this.#out = new Uint8Array(BUFFER_BYTES_MIN);
    if (ms < slowMs) return;
    const facts = { rpc: Gets.name, partition: 0, ms, rows, bytes: this.#used, key: undefined };
    this.#host.watch.note(facts, slowMs, { bytes: Infinity, rows: Infinity }, end);
  }

  /** Adds the answer for a key. @returns The length of the value, NO_ROW, or ASK_ALONE */
  #look(engine: Engine, key: Uint8Array, now: number): number {
    let stored;
    try {
      stored = engine.peek === undefined ? engine.get(key) : engine.peek(key);
    } catch {
      return this.#head(ASK_ALONE);
    }
    if (stored === undefined || isExpired(stored, now)) return this.#head(NO_ROW);
    const value = userDataOf(stored);
    this.#head(value.length, value.length);
    this.#out.set(value, this.#used);
    this.#used += value.length;
    return value.length;
  }

  #head(length: number, room = 0): number {
    const end = this.#used + ANSWER_HEAD_BYTES + room;
    if (end > this.#out.length) {
      const larger = new Uint8Array(Math.max(2 * this.#out.length, end));
      larger.set(this.#out.subarray(0, this.#used));
      this.#out = larger;
    }
    putU32LE(this.#out, this.#used, length);
    this.#used += ANSWER_HEAD_BYTES;
    return length;
  }
}

/** What the first get of a message asks for; looked at only if the message was slow. */
class FirstGet {
  gets: Uint8Array = EMPTY;

  get partition(): number {
    const { gets } = this;
    return (getI32LE(gets, 0) >>> 0) * PARTITION_INDEX_END + (gets[4]! | (gets[5]! << 8));
  }

  get key(): Uint8Array {
    return this.gets.subarray(GET_HEAD_BYTES, GET_HEAD_BYTES + getI32LE(this.gets, 6));
  }
}
