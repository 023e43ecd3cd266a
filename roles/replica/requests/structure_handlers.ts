// Commands on data structures at the border of a replica server. A read is evaluated like a get, in one turn behind the
// lease check; a write is evaluated when it becomes part of a mutation. Either may find out that it needs ranges which are
// not in memory (storage/engine/kept_ranges.ts), or members that are on the disk only (cold_rows.ts): they are read, and the
// command begins again, checked in full. Semantics:
// docs/internals/redis-format.md.

import { latin } from "../../../src/base/bytes.ts";
import type { Clock, Now } from "../../../src/base/clock.ts";
import { Err } from "../../../src/base/errors.ts";
import type { PartitionId } from "../../../src/base/ids.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import { RowsMissing } from "../../../src/replication/io.ts";
import type { StructureOp } from "../../../storage/rows/write_op.ts";
import type { Handler, IncomingCall, RpcServer } from "../../../src/rpc/contract.ts";
import { withReply } from "../../../src/rpc/with_reply.ts";
import { isHeadKey, isUserKey } from "../../../src/schema/key_format.ts";
import type { RequestOf, ResponseOf } from "../../../src/schema/messages/rpc.ts";
import {
  Structure,
  StructureRead,
  structureRights,
  StructureWait,
} from "../../../src/schema/messages/structure_rpc.ts";
import {
  sizeProblem,
  STRUCTURE_BYTES_MAX,
  structureBytes,
} from "../../../src/schema/messages/write_size.ts";
import {
  expireTsOf,
  isExpired,
  secondsSince2016,
  timestampUsOf,
  userDataOf,
} from "../../../src/schema/value_format.ts";
import type { CommandCall, Evaluate } from "../../../src/redis/evaluator/command.ts";
import { decodeHead } from "../../../src/redis/evaluator/heads.ts";
import type { Reply } from "../../../src/redis/evaluator/reply.ts";
import { KeptTexts } from "../../../src/redis/evaluator/scripts/texts.ts";
import type { Engine, WantedRows } from "../../../storage/engine/engine.ts";
import {
  type Draw,
  encodeAnswers,
  type SceneRows,
  StructureScene,
  TooMuchWork,
} from "../../../storage/rows/structure_scene.ts";
import { fetchCold } from "../driver/cold_rows.ts";
import type { WriteCall } from "../driver/write_calls.ts";
import { type Admission, type ReadNeeds, refusable, type Served, userOf } from "./admission.ts";
import { RangeQueue } from "./range_queue.ts";
import type { RequestTraces } from "./request_traces.ts";

/** Estimated bytes that a write costs beyond its keys and arguments. */
const WRITE_OVERHEAD_BYTES = 64;
/** Rows that one request may hold in memory. */
const HELD_BYTES_MAX = 64 * 1024 * 1024;

/** What the handlers need of their shard. */
export interface StructureHost {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly admission: Admission;
  /** Runs work at the end of the turn of the event loop; absent where that takes too long. */
  readonly endOfTurn?: ((work: () => void) => void) | undefined;
  readonly traces?: RequestTraces | undefined;
}

type ReadRequest = RequestOf<typeof StructureRead>;
type WriteRequest = RequestOf<typeof Structure>;

type WaitRequest = RequestOf<typeof StructureWait>;
type WaitCall = IncomingCall<ResponseOf<typeof StructureWait>>;

const READ_NEEDS: ReadNeeds<Omit<ReadRequest, "commands" | "tracksAbsence">> = {
  rpc: StructureRead,
  owns: (guard, { keys }) => keys.every((key) => guard.ownsKey(key)),
};

/** Requests that wait for a key, per shard, and for how long at most before they are told to ask again, ms. */
const WAITING_MAX = 10_000;
const WAIT_MS_MAX = 10_000;
/** So long before its deadline a request is answered, ms. */
const ANSWER_MS = 500;

type Commands = typeof import("../../../src/redis/evaluator/command_table.ts");

let known: Commands | undefined;

/** The commands come with the first request: an idle server is 4 MB smaller without them. */
export async function loadCommands(): Promise<Commands> {
  return known = await import("../../../src/redis/evaluator/command_table.ts");
}

/** Registers the handlers. */
export function registerStructures(server: RpcServer, host: StructureHost): void {
  const withCommands = (call: IncomingCall<never>, go: (commands: Commands) => void): void => {
    if (known !== undefined) return go(known);
    loadCommands().then((commands) => {
      go(commands);
      // Outside of a batch of input nothing else makes mutations of writes.
      host.admission.flush();
    }).catch((error) => {
      host.logger.error("The first command on data structures failed", { error: String(error) });
      call.fail(Err.INTERNAL);
    });
  };
  const desk = new StructureDesk(host);
  const read: Handler<ReadRequest, ResponseOf<typeof StructureRead>> = (request, call) =>
    withCommands(refusable(call), (commands) => {
      const problem = keysProblem(request) ?? readProblem(request, commands);
      if (problem !== undefined) return call.fail(Err.INVALID_ARGUMENT, problem);
      desk.read(request, call, new RowsNeeded(commands.evaluate), false);
    });
  server.handle(StructureRead, read);
  server.handle(StructureWait, (request, call) => {
    const problem = keysProblem(request);
    if (problem !== undefined) return call.fail(Err.INVALID_ARGUMENT, problem);
    desk.wait(request, request.commands.length === 0 ? call : reading(request, call, read), false);
  });
  const texts = new KeptTexts();
  server.handle(Structure, (sent, call) => {
    // What a shard keeps for its users comes from them alone.
    const hasTexts = sent.scripts.length > 0;
    const rights = structureRights(sent);
    if (hasTexts && !host.admission.find(sent.partition, refusable(call), rights)) return;
    const request = texts.wholeOf(sent);
    if (request === undefined) return call.fail(Err.INVALID_ARGUMENT, "A script is not here");
    const problem = keysProblem(request);
    if (problem !== undefined) return call.fail(Err.INVALID_ARGUMENT, problem);
    const tooLong = sizeProblem(structureBytes(request), STRUCTURE_BYTES_MAX);
    if (tooLong !== undefined) return call.fail(Err.INVALID_DATA, tooLong);
    withCommands(refusable(call), ({ evaluate }) => desk.write(request, call, evaluate));
  });
}

/** A call that waits, and is answered with what its commands read when a key is there. */
function reading(
  request: WaitRequest,
  call: WaitCall,
  read: Handler<ReadRequest, ResponseOf<typeof StructureRead>>,
): WaitCall {
  const { deadline, peer, who } = call;
  const caller = { deadline, peer, ...who && { who }, fail: call.fail.bind(call) };
  const readNow = () =>
    read({ ...request, tracksAbsence: false }, {
      ...caller,
      reply: ({ replies }) => call.reply({ isThere: true, replies }),
    });
  // A key comes while a mutation is being applied; no other input is taken before the read.
  return {
    ...caller,
    reply: (answer) => answer.isThere ? queueMicrotask(readNow) : call.reply(answer),
  };
}

function keysProblem({ keys }: Pick<ReadRequest, "keys">): string | undefined {
  return keys.length > 0 && keys.every(isUserKey)
    ? undefined
    : "Expected the raw keys of all heads";
}

function readProblem({ commands }: ReadRequest, { COMMANDS }: Commands): string | undefined {
  const write = commands.find(({ name }) => COMMANDS.get(name.toLowerCase())?.access === "write");
  return write === undefined ? undefined : `"${write.name}" changes something: send it as a write`;
}

/** As many as are read at least. */
const ROWS_MIN = 64;
/** A command that asks so often does not come to an end. */
const ROUNDS_MAX = 100;

/** What evaluates a request, and the ranges that it has asked for and holds until it is answered. */
class RowsNeeded {
  readonly wanted: WantedRows[] = [];
  readonly draw: Draw = {};
  /** When a read was first looked up, monotonic ms; -1 = not yet. */
  startedAt = -1;
  /** Heads of keys that a read does not declare and has found locked. It waits for them as for its declared keys. */
  readonly undeclared: Uint8Array[] = [];
  /** Single rows that have to be fetched, and those that were: a command waits for each of them once. */
  readonly #cold = new Map<string, Uint8Array>();
  readonly #fetched = new Set<string>();
  readonly #releases: (() => void)[] = [];
  #bytes = 0;
  #rounds = 0;
  /** Rows that it has asked for. */
  #rows = 0;

  constructor(readonly evaluate: Evaluate) {}

  /** See `mustFetch` of StructureOp. */
  readonly mustFetch = (key: Uint8Array): boolean => {
    const name = latin(key);
    if (this.#fetched.has(name)) return false;
    this.#cold.set(name, key.slice());
    return true;
  };

  /** Whether the request waits for rows. */
  get lacksRows(): boolean {
    return this.wanted.length > 0 || this.#cold.size > 0;
  }

  /** Reads the single rows beside the event loop, so that they are in memory. */
  async fetch(engine: Engine): Promise<void> {
    const keys = [...this.#cold.values()];
    for (const name of this.#cold.keys()) this.#fetched.add(name);
    this.#cold.clear();
    if (keys.length > 0) await engine.fetch?.(keys);
  }

  /** @returns Why there is no going on; `undefined` if it may begin again. @throws {EngineError} */
  async load(engine: Engine): Promise<string | undefined> {
    if (++this.#rounds > ROUNDS_MAX) return "What the command reads changes faster than it is read";
    // Each time the commands begin again: a request that goes on asking for a few rows gets as many as it had before.
    await this.fetch(engine);
    const ahead = this.#bytes < HELD_BYTES_MAX / 4 ? this.#rows : 0;
    for (const rows of this.wanted.splice(0)) {
      const count = Math.max(rows.count, ahead, ROWS_MIN);
      this.#rows += count;
      const { bytes, release } = await engine.kept!.load({ ...rows, count });
      this.#releases.push(release);
      this.#bytes += bytes;
      if (this.#bytes > HELD_BYTES_MAX) {
        return `The command needs more than ${HELD_BYTES_MAX} bytes of rows at once`;
      }
    }
    return undefined;
  }

  release(): void {
    for (const release of this.#releases.splice(0)) release();
  }
}

/** See the file comment. */
class StructureDesk {
  readonly #host: StructureHost;
  readonly #turns: RangeQueue;
  #waiting = 0;

  constructor(host: StructureHost) {
    this.#host = host;
    this.#turns = new RangeQueue(() => host.clock.now().mono, host.endOfTurn);
  }

  read(
    request: ReadRequest,
    call: IncomingCall<ResponseOf<typeof StructureRead>>,
    needed: RowsNeeded,
    waited: boolean,
  ): void {
    const now = this.#host.clock.now();
    const again = () => this.read(request, call, needed, true);
    const plain = refusable(call);
    const next = waited ? undefined : again;
    const { admission } = this.#host;
    const head = needed.undeclared.length === 0
      ? request
      : { ...request, keys: [...request.keys, ...needed.undeclared] };
    const replica = admission.reader(head, plain, READ_NEEDS, now, next, again);
    // It was refused, or waits without holding anything.
    if (replica === undefined) return needed.release();
    if (needed.startedAt < 0) {
      needed.startedAt = now.mono;
      const fetching = fetchCold(replica.engine, () => request.keys);
      if (fetching !== undefined) return void fetching.then(again);
    }
    try {
      const { engine, guard } = replica;
      const driver = request.stale ? HIDES_NOTHING : admission.driverOf(request.partition)!;
      const answer = evaluateRead(request, { engine, guard, driver }, now, needed);
      if (request.tracksAbsence) this.#versionAbsentKeys(request, answer.versions, now);
      guard.readBytes.charge(answer.replies.length);
      call.reply(answer);
      const { clock, traces } = this.#host;
      if (traces?.isOn === true) {
        const { slowReadMs } = guard.envs;
        traces.read(plain, request, slowReadMs, needed.startedAt, clock.now().mono, 1);
      }
    } catch (error) {
      if (error instanceof KeyHidden) {
        needed.undeclared.push(error.key);
        return again();
      }
      if (error instanceof RowsMissing) return this.#load(request.partition, plain, needed, again);
      if (error instanceof TooMuchWork) call.fail(Err.INVALID_DATA, error.message);
      else {
        this.#host.logger.warn("Read failed", { rpc: StructureRead.name, error: String(error) });
        call.fail(Err.INVALID_STATE);
      }
    }
    needed.release();
  }

  /** Replaces the version 0 of absent heads with one that changes when the key is created. Only the primary can. */
  #versionAbsentKeys({ partition, keys }: ReadRequest, versions: number[], now: Now): void {
    const { core, absentKeys } = this.#host.admission.driverOf(partition)!;
    if (!core.readable || absentKeys === undefined) return;
    const isPending = (key: Uint8Array) => core.isPending?.(key) !== false;
    for (const [i, key] of keys.entries()) {
      if (versions[i] !== 0 || !isHeadKey(key)) continue;
      versions[i] = absentKeys.versionOf(key, now.wall, isPending);
    }
  }

  /**
   * @param waited It was throttled, or waited for its rows, and is checked again.
   * @param isFetched The rows were on the disk only.
   */
  wait(
    request: WaitRequest,
    call: WaitCall,
    waited: boolean,
    isFetched = false,
  ): void {
    const now = this.#host.clock.now();
    const again = waited ? undefined : () => this.wait(request, call, true);
    const replica = this.#host.admission.reader(request, refusable(call), READ_NEEDS, now, again);
    if (replica === undefined) return;
    const { engine, guard } = replica;
    const { keys, versions } = request;
    const fetching = isFetched ? undefined : fetchCold(engine, () => keys);
    if (fetching !== undefined) {
      return void fetching.then(() => this.wait(request, call, true, true));
    }
    const isThere = () =>
      keys.some((key, i) => {
        const stored = engine.get(key);
        return lives(stored, now.wall) && timestampUsOf(stored!) !== versions[i];
      });
    if (isThere()) return call.reply({ isThere: true, replies: undefined });
    if (engine.kept === undefined || this.#waiting >= WAITING_MAX) {
      return call.fail(Err.BUSY, "Too many requests wait for a key");
    }
    this.#waiting++;
    const end = (isThere: boolean) => {
      this.#waiting--;
      clearTimeout(timer);
      // Rights may have been taken away meanwhile.
      const refusal = guard.forbids(call.who, StructureWait.rights);
      if (refusal === undefined) call.reply({ isThere, replies: undefined });
      else call.fail(refusal.error, refusal.detail);
    };
    const callOff = engine.kept.watch(keys, () => end(true), request.isSoon);
    const ms = Math.min(WAIT_MS_MAX, Math.max(0, call.deadline - now.mono - ANSWER_MS));
    const timer = setTimeout(() => {
      callOff();
      end(false);
    }, ms);
  }

  write(request: WriteRequest, call: WriteCall, evaluate: Evaluate): void {
    const { partition, session, sequence, answeredBelow, follows } = request;
    const needed = new RowsNeeded(evaluate);
    const { keys, commands, watched, mayPublish } = request;
    const want = (rows: WantedRows) => void needed.wanted.push(rows);
    const { draw, mustFetch } = needed;
    const asked = { keys, commands, watched, mayPublish };
    const op: StructureOp = { kind: "structure", ...asked, evaluate, want, mustFetch, draw };
    const bytes = structureBytes(request) + WRITE_OVERHEAD_BYTES;
    const submit = (waited: boolean) => {
      const head = { session, sequence, answeredBelow, follows, user: userOf(call) };
      const write = { token, op, ...head, bytes };
      const rights = structureRights(request);
      // The heads of its keys were fetched when it came.
      this.#host.admission.write(partition, write, token, rights, waited);
    };
    const token: WriteCall = withReply(call, {
      reply: (response) => {
        needed.release();
        call.reply(response);
      },
      fail: (code, detail) => {
        if (code === Err.TRY_AGAIN && needed.lacksRows) {
          return this.#load(partition, refusable(call), needed, () => {
            submit(true);
            this.#host.admission.flush();
          });
        }
        needed.release();
        call.fail(code, detail);
      },
    });
    submit(false);
  }

  /** Reads what is wanted, in turn with others, and goes on. */
  #load(
    partition: PartitionId,
    call: IncomingCall<never>,
    needed: RowsNeeded,
    goOn: () => void,
  ): void {
    const fail = (code: number, detail?: string) => {
      needed.release();
      call.fail(code, detail);
    };
    if (needed.wanted.length === 0) {
      const engine = this.#host.admission.engineOf(partition);
      if (engine === undefined || this.#host.clock.now().mono > call.deadline) {
        return fail(Err.INVALID_STATE);
      }
      return void needed.fetch(engine).then(goOn);
    }
    const begin = () => this.#load(partition, call, needed, goOn);
    // A holder of rows must hear of its end, so that it gives them back.
    const turn = this.#turns.take(Infinity, begin);
    if (turn === "full") return fail(Err.BUSY, "Too many range reads wait for their turn");
    if (turn === "wait") return;
    this.#turns.hold(() => {
      const engine = this.#host.admission.engineOf(partition);
      const isLate = this.#host.clock.now().mono > call.deadline;
      if (engine?.kept === undefined || isLate) return void fail(Err.INVALID_STATE);
      return needed.load(engine).then(
        (problem) => problem === undefined ? goOn() : fail(Err.INVALID_DATA, problem),
        (error) => {
          this.#host.logger.warn("Read failed", { rpc: Structure.name, error: String(error) });
          fail(Err.INVALID_STATE);
        },
      );
    });
  }
}

/** Whether a head is that of a key, to the millisecond. */
function lives(stored: Uint8Array | undefined, wallMs: number): boolean {
  if (stored === undefined || isExpired(stored, secondsSince2016(wallMs))) return false;
  const head = decodeHead(userDataOf(stored), expireTsOf(stored));
  return typeof head === "string" || head.expireMs === 0 || head.expireMs > wallMs;
}

const generation = { newest: 0n };

/** Stale reads do not wait for locks. */
const HIDES_NOTHING: Served["driver"] = { hidesRow: () => false };

/** A script or SORT has come to a key that it does not declare, and that linearizable reads have to wait for. */
class KeyHidden extends RowsMissing {
  /** The raw key of its head. */
  readonly key: Uint8Array;

  constructor(key: Uint8Array) {
    super();
    this.key = new Uint8Array(key);
  }
}

/** Rows for commands that only read. */
class ReadRows implements SceneRows {
  readonly memory: SceneRows["memory"];
  readonly #engine: Engine;
  readonly #driver: Served["driver"];
  readonly #wallMs: number;

  constructor({ engine, driver }: Served, wallMs: number) {
    this.#engine = engine;
    this.#driver = driver;
    this.#wallMs = wallMs;
    this.memory = engine.kept;
  }

  stored(key: Uint8Array): Uint8Array | undefined {
    // Commands read the head of a key before its members.
    if (isHeadKey(key) && this.#driver.hidesRow(key, this.#wallMs)) throw new KeyHidden(key);
    return this.#engine.get(key);
  }

  isCold(key: Uint8Array): boolean {
    return this.#engine.isCold?.(key) === true;
  }

  /** Nothing is changed. */
  storedNow(): undefined {}
  within(): void {}
  undo(): void {}

  mark(): number {
    return 0;
  }

  put(): never {
    throw new Error("A read changes nothing");
  }

  remove(): never {
    return this.put();
  }
}

/** The rows of some keys, as commands see them at a moment. */
function sceneOf(
  keys: readonly Uint8Array[],
  replica: Served,
  now: Now,
  evaluate: Evaluate,
  { want, mustFetch, draw }: Pick<StructureOp, "want" | "mustFetch" | "draw">,
): StructureScene {
  return new StructureScene({
    evaluate,
    rows: new ReadRows(replica, now.wall),
    rules: replica.guard.envs,
    isWhole: replica.guard.isWhole,
    timestampUs: Math.floor(now.wall * 1000),
    keys,
    want,
    mustFetch,
    generation,
    draw,
  });
}

/**
 * Replies to commands that only read, and when they are no longer true by themselves, seconds since 2016; `undefined`: they
 * need rows that are not in memory, or have to wait for a lock.
 *
 * @throws {EngineError}
 */
export function repliesAtOnce(
  keys: readonly Uint8Array[],
  commands: readonly CommandCall[],
  replica: Served,
  now: Now,
  evaluate: Evaluate,
): { readonly replies: readonly Reply[]; readonly endsAt: number } | undefined {
  const asks = { want: () => {}, mustFetch: () => true, draw: {} };
  const scene = sceneOf(keys, replica, now, evaluate, asks);
  try {
    return { replies: scene.run(commands), endsAt: scene.endsAt };
  } catch (error) {
    if (error instanceof RowsMissing || error instanceof TooMuchWork) return undefined;
    throw error;
  }
}

function evaluateRead(
  { keys, commands }: ReadRequest,
  replica: Served,
  now: Now,
  needed: RowsNeeded,
): ResponseOf<typeof StructureRead> {
  const want = (wanted: WantedRows) => void needed.wanted.push(wanted);
  const { evaluate, mustFetch, draw } = needed;
  const scene = sceneOf(keys, replica, now, evaluate, { want, mustFetch, draw });
  const { result } = encodeAnswers(scene.run(commands));
  return { replies: result, versions: keys.map((key) => scene.versionOf(key)) };
}
