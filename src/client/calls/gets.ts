// Gets that an application issues in one turn of its event loop travel together: one message for each server, one answer.
// At 32 outstanding that is a fifth less processor time than a message each. Invariants: a get that is not answered here,
// for whatever reason, is sent again by itself with the time that is left, so that retries, routes and errors have one
// place (execute.ts); a read may be repeated. A get without company goes by itself at once. docs/internals/wire-protocol.md, "Gets in one
// frame"; docs/internals/clients.md, "Operations".

import { Err } from "../../base/errors.ts";
import { NO_NODE } from "../../base/ids.ts";
import { getI32LE } from "../../base/integers.ts";
import type { RpcClient } from "../../rpc/contract.ts";
import { atTurnEnd, type Sender, soon } from "../../rpc/outbox.ts";
import {
  ANSWER_HEAD_BYTES,
  ASK_ALONE,
  GET_HEAD_BYTES,
  GETS_MAX,
  NO_ROW,
  putGetHead,
} from "../../schema/codec/point_gets.ts";
import { partitionIndexOfKey } from "../../schema/key_format.ts";
import { Gets } from "../../schema/messages/client_rpc.ts";
import type { Data } from "../options.ts";
import { Call, type TableState } from "./call.ts";
import { GET } from "./call_specs.ts";
import type { Executor } from "./execute.ts";
import { putRowKey } from "./key_slab.ts";
import { stepsOf } from "./tracing.ts";
import { rowTarget } from "./requests.ts";

/** Keys of one message. */
const BYTES_MAX = 64 * 1024;
/** A longer key goes by itself. */
const KEY_BYTES_MAX = 2048;
/** With more than this on their way, a message leaves with what the whole turn brings about. */
const BUSY = 4;
/** Without an answer for so long, another server may serve by now, ms. */
const PATIENCE_MS = 500;
/** After a server had something to say about a get, those of its table go by themselves for so long, ms. */
const ALONE_MS = 1000;
/** A server of an older version is asked again whether it knows such messages after so long, ms. */
const OLD_SERVER_MS = 60_000;

const TOGETHER = { rpc: Gets };
/** Those that belong to a span, or are kept, travel alone. */
const NO_PARENT = "";

/** A get on its way. */
interface WaitingGet {
  readonly table: TableState;
  readonly hashKey: Data;
  readonly sortKey: Data;
  readonly timeoutMs: number;
  readonly resolve: (value: Uint8Array | undefined) => void;
  readonly reject: (error: unknown) => void;
}

/** See the file comment. One per client. */
export class GetMessages {
  readonly #executor: Executor;
  readonly #rpc: RpcClient;
  /** What is being filled, by address. */
  readonly #open = new Map<string, GetMessage>();
  /** Addresses that do not know such messages, and until when that is believed, monotonic ms. */
  readonly #old = new Map<string, number>();
  /** The raw key of the get that is being taken. */
  readonly #key = new Uint8Array(2 + KEY_BYTES_MAX);
  #outstanding = 0;
  /** Monotonic ms of the turn in which messages are open. */
  #now = 0;

  constructor(executor: Executor, rpc: RpcClient) {
    this.#executor = executor;
    this.#rpc = rpc;
  }

  /**
   * Takes a get of a row, if it can travel with others.
   *
   * @returns `undefined` if it must go by itself; then nothing has happened.
   */
  take(
    table: TableState,
    hashKey: Data,
    sortKey: Data,
    timeoutMs: number,
  ): Promise<Uint8Array | undefined> | undefined {
    const { resolver } = table;
    const { map } = resolver;
    if (map === undefined || (this.#outstanding === 0 && this.#executor.isIdle)) return undefined;
    if (sizeOf(hashKey) + sizeOf(sortKey) > KEY_BYTES_MAX) return undefined;
    if (this.#open.size === 0) this.#now = this.#executor.now();
    if (this.#now < table.getsAloneUntil || !resolver.isCurrent(this.#now)) return undefined;
    const keyBytes = putRowKey(this.#key, 0, hashKey, sortKey);
    const index = partitionIndexOfKey(this.#key, map.partitionCount, keyBytes)!;
    const address = map.routes[index]!.primary;
    if (address === NO_NODE || this.#isOld(address)) return undefined;
    return new Promise((resolve, reject) => {
      const get = { table, hashKey, sortKey, timeoutMs, resolve, reject };
      this.#messageTo(address, keyBytes).add(get, map.tableId, index, this.#key, keyBytes);
      this.#outstanding++;
    });
  }

  /** The message that a key fits in. */
  #messageTo(address: string, keyBytes: number): GetMessage {
    const open = this.#open.get(address);
    if (open !== undefined) {
      if (open.hasRoom(keyBytes)) return open;
      open.flush();
    }
    const message = new GetMessage(this.#now, (sent) => this.#send(address, sent));
    this.#open.set(address, message);
    (this.#outstanding > BUSY ? atTurnEnd : soon).add(message);
    return message;
  }

  #isOld(address: string): boolean {
    const until = this.#old.get(address);
    if (until === undefined) return false;
    if (this.#now < until) return true;
    this.#old.delete(address);
    return false;
  }

  #send(address: string, message: GetMessage): void {
    this.#open.delete(address);
    const { gets, startedAt } = message;
    const { patienceMs } = message;
    const request = { gets: message.bytes };
    const { tracing } = this.#executor;
    const steps = tracing.isOn ? stepsOf(tracing.begin(NO_PARENT, false)) : undefined;
    const trace = steps?.attempt(address, startedAt);
    this.#rpc.start(address, Gets, request, patienceMs, (error, response) => {
      this.#outstanding -= gets.length;
      if (steps !== undefined) {
        const call = { spec: TOGETHER, table: gets[0]!.table, startedAt, attempts: 1, error };
        tracing.end(call, steps);
      }
      if (error === Err.OK) return this.#answer(gets, startedAt, response!.answers);
      if (error === Err.HANDLER_NOT_FOUND) {
        this.#old.set(address, this.#executor.now() + OLD_SERVER_MS);
      }
      if (error !== Err.TIMEOUT) return gets.forEach((get) => this.#alone(get, startedAt));
      // Meta knows whether another server serves by now: without new routes each would wait as long once more.
      const tables = new Set(gets.map(({ table }) => table));
      for (const table of tables) {
        const its = gets.filter((get) => get.table === table);
        table.resolver.refresh(() => its.forEach((get) => this.#alone(get, startedAt)));
      }
    }, trace);
  }

  #answer(gets: readonly WaitingGet[], startedAt: number, answers: Uint8Array): void {
    let at = 0;
    for (const get of gets) {
      const length = at + ANSWER_HEAD_BYTES > answers.length ? ASK_ALONE : getI32LE(answers, at);
      at += ANSWER_HEAD_BYTES;
      if (length >= 0 && at + length <= answers.length) {
        // Memory of its own: applications read `value.buffer`, and keep one value of many.
        get.resolve(new Uint8Array(answers.subarray(at, at += length)));
      } else if (length === NO_ROW) get.resolve(undefined);
      else {
        get.table.getsAloneUntil = this.#executor.now() + ALONE_MS;
        this.#alone(get, startedAt);
      }
    }
  }

  /** Sends a get by itself, as one that began when it was issued. */
  #alone({ table, hashKey, sortKey, timeoutMs, resolve, reject }: WaitingGet, startedAt: number) {
    const executor = this.#executor;
    const target = rowTarget(executor.slab, hashKey, sortKey);
    const request = { partition: 0, ...target.head, key: target.key };
    const timing = { kind: "read" as const, startedAt, timeoutMs };
    executor.run(new Call(table, GET, request, target, timing), executor.now())
      .then(resolve, reject);
  }
}

/** The gets for one server while they gather. */
class GetMessage implements Sender {
  readonly gets: WaitingGet[] = [];
  /** Monotonic ms. */
  readonly startedAt: number;
  readonly writeMs = 0;
  readonly #send: (message: GetMessage) => void;
  #bytes = new Uint8Array(1024);
  #isSent = false;
  queuedBytes = 0;
  /** None of its gets waits longer. */
  patienceMs = PATIENCE_MS;

  constructor(startedAt: number, send: (message: GetMessage) => void) {
    this.startedAt = startedAt;
    this.#send = send;
  }

  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.queuedBytes);
  }

  hasRoom(keyBytes: number): boolean {
    return this.gets.length < GETS_MAX &&
      this.queuedBytes + GET_HEAD_BYTES + keyBytes <= BYTES_MAX;
  }

  /** @param key Its first `keyBytes` are copied. */
  add(
    get: WaitingGet,
    tableId: number,
    index: number,
    key: Uint8Array,
    keyBytes: number,
  ): void {
    const at = this.queuedBytes;
    const end = at + GET_HEAD_BYTES + keyBytes;
    if (end > this.#bytes.length) {
      const larger = new Uint8Array(Math.max(2 * this.#bytes.length, end));
      larger.set(this.#bytes);
      this.#bytes = larger;
    }
    const bytes = this.#bytes;
    putGetHead(bytes, at, tableId, index, keyBytes);
    // Most keys are short, and a view of one to copy it costs more.
    for (let i = 0; i < keyBytes; i++) bytes[at + GET_HEAD_BYTES + i] = key[i]!;
    this.queuedBytes = end;
    this.gets.push(get);
    if (get.timeoutMs < this.patienceMs) this.patienceMs = get.timeoutMs;
  }

  flush(): void {
    if (this.#isSent) return;
    this.#isSent = true;
    this.#send(this);
  }
}

/** Most bytes of a part of a key; what is none is refused on the ordinary way. */
function sizeOf(data: Data): number {
  if (typeof data === "string") return data.length * 3;
  return data instanceof Uint8Array ? data.length : Infinity;
}
