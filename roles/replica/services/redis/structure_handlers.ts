// Commands on data structures at the border of a replica server. A read is evaluated like a get, in one turn behind the
// lease check; a write is evaluated when it becomes part of a mutation. Either may find out that it needs ranges which are
// not in memory (storage/engine/row_cache.ts), or members that are on the disk only (pending_request.ts): they are read, and the
// command begins again, checked in full. Semantics:
// docs/internals/redis-format.md.

import { ByteSlab } from "../../../../src/base/byte_slab.ts";
import { compareBytes, EMPTY } from "../../../../src/base/bytes.ts";
import type { RowPage } from "../../../../src/schema/row_page.ts";
import { BUDGET_ROW_BYTES } from "../../../../storage/engine/engine.ts";
import { type Clock, monoOf, type Now } from "../../../../src/base/clock.ts";
import { Err } from "../../../../src/base/errors.ts";
import type { Logger } from "../../../../src/observe/logger.ts";
import type { StructureOp } from "../../../../storage/rows/write_op.ts";
import type { Handler, IncomingCall, RpcServer } from "../../../../src/rpc/contract.ts";
import { withReply } from "../../../../src/rpc/with_reply.ts";
import { DATA_RIGHTS, OR_GUEST } from "../../../../src/schema/access.ts";
import { hashOfGroup, isHeadKey, isUserKey } from "../../../../src/schema/key_format.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import {
  PLAIN_READ,
  Structure,
  StructureRead,
  structureRights,
  StructureWait,
} from "../../../../src/schema/messages/structure_rpc.ts";
import {
  sizeProblem,
  STRUCTURE_BYTES_MAX,
  structureBytes,
} from "../../../../src/schema/messages/write_size.ts";
import {
  encodeValue,
  expireTsOf,
  isExpired,
  secondsSince2016,
  timestampUsOf,
  userDataOf,
} from "../../../../src/schema/value_format.ts";
import { type Evaluate, rulesWith } from "../../../../src/redis/evaluator/view/context.ts";
import { BASE_LIMITS } from "../../../../src/redis/evaluator/values/limits.ts";
import { decodeHead, hasExpired } from "../../../../src/redis/evaluator/formats/heads.ts";
import { memoryOf } from "../../../../src/redis/evaluator/view/evaluation_memory.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { array, encodeReply, NIL } from "../../../../src/redis/evaluator/values/reply.ts";
import { KeptTexts } from "../../../../src/redis/evaluator/commands/scripts/texts.ts";
import { expiryMsOf } from "../../../../storage/rows/redis/row_layout.ts";
import {
  EvaluationContext,
  KeyLocked,
  OtherPartition,
  TooMuchWork,
} from "../../../../src/redis/evaluator/evaluation/evaluation_context.ts";
import type { WriteCall } from "../../driver/write_calls.ts";
import {
  type Admission,
  type Readable,
  type ReadHead,
  type ReadNeeds,
  refusable,
} from "../../requests/admission.ts";
import { writeRequestOf } from "../../requests/write_handlers.ts";
import { MissingRows } from "../../requests/pending_request.ts";
import { reportReadFailure } from "../../requests/read_failure.ts";
import type { RequestTraces } from "../../requests/request_traces.ts";
import { isGuestRequest } from "./guest_requests.ts";
import { Reorganizer } from "./reorganizer.ts";
import { type KeyAges, ShardAges } from "./key_ages.ts";
import type { RowRange } from "../../../../src/schema/row_span.ts";
import type { RowSource } from "../../../../src/redis/evaluator/view/row_source.ts";
import { ReadView } from "../../../../src/schema/read_view.ts";
import { NEEDS_PAGING } from "../../../../src/redis/evaluator/view/row_budget.ts";
import { KeyBusy } from "../../../../src/redis/evaluator/formats/marks.ts";
import { isSharedState } from "../../../../src/schema/redis_shared_state.ts";
import { SharedStateStore } from "./shared_state.ts";
import { EditRunner } from "./edit_runner.ts";
import { importUnchanged } from "../../../../storage/fs/program_files.ts";

const MIB = 1024 * 1024;

function tooMuchWork(): string {
  const written = Math.floor(memoryOf(threadMemory).limits.changedBytes / MIB);
  const replied = BASE_LIMITS.replyBytes / MIB;
  return `not executed: a transaction may write ${written} MiB, reply with ${replied} MiB, and take about a second`;
}

/** What the handlers need of their shard. */
export interface StructureHost {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly admission: Admission;
  readonly traces?: RequestTraces | undefined;
}

type ReadRequest = RequestOf<typeof StructureRead>;
type WriteRequest = RequestOf<typeof Structure>;

type WaitRequest = RequestOf<typeof StructureWait>;
type WaitCall = IncomingCall<ResponseOf<typeof StructureWait>>;

const READ_NEEDS: ReadNeeds<
  Omit<ReadRequest, "commands" | keyof typeof PLAIN_READ> & ReadHead
> = {
  rpc: StructureRead,
  followsKey: true,
  keys: ({ keys, pipelined }) => pipelined === undefined ? keys : keys.slice(0, pipelined),
  owns: (guard, { keys }) => keys.every((key) => guard.ownsKey(key)),
};

/** The same for a user who only needs to know which keys a write will find. */
const WRITER_NEEDS: typeof READ_NEEDS = { ...READ_NEEDS, rpc: { rights: DATA_RIGHTS.write } };

/** The same for a read of messages or function libraries. */
const GUEST_NEEDS: typeof READ_NEEDS = {
  ...READ_NEEDS,
  rpc: { rights: DATA_RIGHTS.read | OR_GUEST },
};

/** Higher ages are reported as this. */
const AGE_MS_MAX = 600_000;

/** A pipeline reads at most this many keys from disk, because they are fetched before their size is known. */
const COLD_COMMANDS_MAX = 16;

/** How many of the first `count` keys a pipeline may read within that limit. */
function warmPrefix(
  engine: Readable["engine"] | undefined,
  keys: readonly Uint8Array[],
  count: number,
): number {
  if (count <= COLD_COMMANDS_MAX || engine?.isCold() !== true) return count;
  for (let i = 0, cold = 0; i < count; i++) {
    if (engine.isCold(keys[i]) && ++cold > COLD_COMMANDS_MAX) return i;
  }
  return count;
}

/** The range budget within which one evaluation reads straight from the engine, which takes about a millisecond, and the cost of a seek. */
const DIRECT_BYTES_MAX = 1024 * 1024;
const DIRECT_READ_COST = 8 * 1024;
/** Further ranges of the same key, as in GEOSEARCH, use spans, which serve many ranges without a seek for each. */
const DIRECT_RANGES_MAX = 2;

/** Requests that wait for a key, per shard, and for how long at most before they are told to ask again, ms. */
const WAITING_MAX = 10_000;
const WAIT_MS_MAX = 10_000;
/** So long before its deadline a request is answered, ms. */
const ANSWER_MS = 500;

type Commands = typeof import("../../../../src/redis/evaluator/commands/command_table.ts");

/** For the replies to reads. */
const slab = new ByteSlab();

let known: Commands | undefined;

/** The commands come with the first request: an idle server is 4 MB smaller without them. */
export async function loadCommands(): Promise<Commands> {
  return known = await importUnchanged(() =>
    import("../../../../src/redis/evaluator/commands/command_table.ts")
  );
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
      call.fail(Err.INTERNAL, String(error));
    });
  };
  const desk = new StructureDesk(host);
  const shared = new SharedStateStore();
  const read: Handler<ReadRequest, ResponseOf<typeof StructureRead>> = (request, call) =>
    withCommands(refusable(call), (commands) => {
      const problem = keysProblem(request) ?? readProblem(request, commands);
      if (problem !== undefined) return call.fail(Err.INVALID_ARGUMENT, problem);
      const evaluate: Evaluate = isSharedState(request.commands[0]?.name ?? "")
        ? (_, command) => shared.execute(request.partition, command)
        : budgeted(desk.edits.resuming(request.partition, commands), request);
      desk.read(request, call, evaluate);
    });
  server.handle(StructureRead, read);
  server.handle(StructureWait, (request, call) => {
    const problem = keysProblem(request);
    if (problem !== undefined) return call.fail(Err.INVALID_ARGUMENT, problem);
    desk.wait(request, request.commands.length === 0 ? call : reading(request, call, read));
  });
  const texts = new KeptTexts(threadMemory.caches.receivedScripts);
  server.handle(Structure, (sent, call) =>
    withCommands(refusable(call), (commands) => {
      // What a shard keeps for its users comes from them alone.
      const hasTexts = sent.scripts.length > 0;
      const rights = structureRights(sent, commands.needsRead) |
        (desk.admitsGuests(sent) ? OR_GUEST : 0);
      if (hasTexts && !host.admission.find(sent.partition, refusable(call), rights)) return;
      const request = texts.wholeOf(sent);
      if (request === undefined) {
        return call.fail(Err.INVALID_ARGUMENT, "This server has not cached the script");
      }
      const problem = keysProblem(request);
      if (problem !== undefined) return call.fail(Err.INVALID_ARGUMENT, problem);
      const bytes = structureBytes(request);
      const tooLong = sizeProblem(bytes, STRUCTURE_BYTES_MAX);
      if (tooLong !== undefined) return call.fail(Err.INVALID_DATA, tooLong);
      desk.write(request, call, commands, rights, bytes);
    }));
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
    read({ ...request, ...PLAIN_READ }, {
      ...caller,
      reply: ({ replies }) => call.reply({ isThere: true, replies }),
    });
  // A key comes while a mutation is being applied; no other input is taken before the read.
  return {
    ...caller,
    reply: (answer) => answer.isThere ? queueMicrotask(readNow) : call.reply(answer),
  };
}

/** Gives each command the row budget of its request. */
function budgeted(
  evaluate: Evaluate,
  { rowsMax, isPipeline }: ReadRequest | WriteRequest,
): Evaluate {
  if (rowsMax === undefined) return evaluate;
  return (context, { name, args }) => {
    const reply = evaluate(context, { name, args, rowsMax });
    // As for a script that needs a transaction, the pipeline stops so that no later command overtakes this one.
    if (isPipeline && reply === NEEDS_PAGING) throw new OtherPartition();
    return reply;
  };
}

function readFailure(error: unknown, logger: Logger): [code: number, detail: string | undefined] {
  if (error instanceof KeyBusy) return [Err.KEY_BUSY, error.message];
  if (error instanceof TooMuchWork) return [Err.INVALID_DATA, error.message];
  return [Err.INVALID_STATE, reportReadFailure(logger, StructureRead.name, error)];
}

function keysProblem(request: WaitRequest | ReadRequest | WriteRequest): string | undefined {
  const { keys, commands } = request;
  const least = "isPipeline" in request && request.isPipeline ? commands.length : 1;
  const isValid = keys.length >= Math.max(1, least) && keys.every(isUserKey);
  return isValid ? undefined : "Expected the raw keys of all heads";
}

function readProblem(
  { commands, existenceOnly }: ReadRequest,
  { isWriteCall }: Commands,
): string | undefined {
  // Such a request may be admitted without the permission `read`.
  if (existenceOnly !== undefined && isSharedState(commands[0]?.name ?? "")) {
    return "Shared state cannot be read with existenceOnly";
  }
  const write = commands.find(isWriteCall);
  return write === undefined ? undefined : `"${write.name}" modifies data: send it as a write`;
}

/** See the file comment. */
class StructureDesk {
  readonly #host: StructureHost;
  readonly #ages: ShardAges;
  readonly edits: EditRunner;
  #reorganizer: Reorganizer | undefined;
  #waiting = 0;

  constructor(host: StructureHost) {
    this.#host = host;
    this.edits = new EditRunner(host.admission);
    this.#ages = new ShardAges(host.clock);
  }

  /** Whether the table has guests, and they may send this request. */
  admitsGuests(request: WaitRequest | ReadRequest | WriteRequest): boolean {
    const envs = this.#host.admission.driverOf(request.partition)?.guard.envs;
    return envs?.guests !== undefined && isGuestRequest(request, envs.isSlotted);
  }

  #needsOf(request: WaitRequest | ReadRequest): typeof READ_NEEDS {
    return this.admitsGuests(request) ? GUEST_NEEDS : READ_NEEDS;
  }

  read(
    request: ReadRequest,
    call: IncomingCall<ResponseOf<typeof StructureRead>>,
    evaluate: Evaluate,
  ): void {
    const { admission, clock, logger, traces } = this.#host;
    const missing = this.#missingRows(request, call);
    const draw = {};
    // A key that the read does not declare is added when it is found locked, so that admission waits for it too.
    const { partition, stale, stalenessMaxMs, keys, commands } = request;
    const pipelined = this.#pipelined("read", request);
    const head = { partition, stale, stalenessMaxMs, keys, pipelined };
    const needs = request.existenceOnly === "write" ? WRITER_NEEDS : this.#needsOf(request);
    // The hold starts before the read waits for locks, so that no new lock follows them.
    if (request.holdMs !== undefined) {
      if (admission.find(partition, refusable(call), needs.rpc.rights) === undefined) return;
      admission.readHolds.add(partition, keys, request.holdMs, monoOf(clock));
    }
    admission.read(head, refusable(call), needs, ({ engine, guard }, now, pending) => {
      try {
        const source = this.#sourceOf(request, engine, now, missing);
        const formats = admission.driverOf(partition)?.formats;
        const context = new EvaluationContext(source, {
          memory: memoryOf(threadMemory),
          rules: rulesWith(guard.envs, formats, guard.envs.defaultTtlSeconds),
          isWhole: guard.isWhole,
          mayPublish: false,
          scope: { kind: "partition", keys, mayLeave: request.mayLeave === true },
          timestampUs: Math.floor(now.wall * 1000),
          generation,
          draw,
          pacing: missing,
          onRequest: (key) => this.#reorganize(request, key),
        });
        const evaluated = pipelined === undefined
          ? context.run(commands, source.aging(evaluate))
          : context.runPipeline(commands, pipelined, source.aging(evaluate));
        if (evaluated === undefined) return admission.load(partition, pending);
        const replies = encodeReply(array(evaluated), slab);
        const versions = pipelined !== undefined
          ? []
          : keys.map((key) =>
            source.shows(key) ? versionOf(key, engine.get(key), context.nowMs) : 0
          );
        if (request.tracksAbsence) this.#versionAbsentKeys(request, versions, now);
        guard.readBytes.charge(replies.length);
        const formerVersions = this.#formerVersions(request, versions);
        call.reply({ replies, versions, agesUs: source.agesUs, formerVersions });
        missing.release();
        if (traces?.isOn !== true) return;
        const startedAt = pending.loadedFrom ?? now.mono;
        traces.read(pending.call, request, guard.envs.slowReadMs, startedAt, clock.now().mono, 1);
      } catch (error) {
        if (error instanceof KeyLocked) {
          head.keys = [...head.keys, error.key];
          return pending.retry();
        }
        if (error instanceof OtherPartition) {
          missing.release();
          return call.reply({ replies: encodeReply(NIL), ...NO_VERSIONS });
        }
        pending.fail(...readFailure(error, logger));
      }
    }, missing);
  }

  #missingRows(
    { commands }: ReadRequest | WriteRequest,
    { deadline }: { readonly deadline: number },
  ): MissingRows {
    const { admission, clock } = this.#host;
    const memory = memoryOf(threadMemory);
    // A transaction that is refused asks for a smaller page.
    const bytesMax = commands[0]?.name === "stored rows" ? 0 : memory.limits.readBytes;
    const leftMs = (): number => deadline - monoOf(clock);
    return new MissingRows(admission.longEvaluations, { bytesMax, memory, leftMs });
  }

  #reorganize({ partition, waitsForIndex }: ReadRequest | WriteRequest, key: Uint8Array): boolean {
    const { admission, clock } = this.#host;
    this.#reorganizer ??= new Reorganizer(clock, admission.longEvaluations, known!.reorganize);
    return this.#reorganizer.request(admission.driverOf(partition), key) && waitsForIndex === true;
  }

  #sourceOf(
    request: ReadRequest,
    engine: Readable["engine"],
    now: Now,
    missing: MissingRows,
  ): ReadSource {
    const driver = this.#host.admission.driverOf(request.partition)!;
    const locks = request.stale ? HIDES_NOTHING : driver;
    if (request.existenceOnly !== undefined) {
      return new ExistenceSource(engine, locks, now, missing);
    }
    const ages = request.wantsAges === true && !request.stale
      ? this.#ages.of(engine.watchers, driver.core.ballot)
      : undefined;
    return new ReadSource(engine, locks, now, missing, ages);
  }

  /** How many commands of a pipeline may be executed; `undefined` for other requests. */
  #pipelined(what: "read" | "write", request: ReadRequest | WriteRequest): number | undefined {
    if (!request.isPipeline) return undefined;
    const { admission, clock } = this.#host;
    const driver = admission.driverOf(request.partition);
    const { keys, commands: { length } } = request;
    const wanted = what === "read" ? warmPrefix(driver?.engine, keys, length) : length;
    return driver?.guard.allowance(what, wanted, monoOf(clock)) ?? 0;
  }

  /** Only reads for WATCH need them, and those track absent keys. */
  #formerVersions(
    { partition, keys, tracksAbsence }: ReadRequest,
    versions: readonly number[],
  ): number[] | undefined {
    if (!tracksAbsence) return undefined;
    const { reorganizedKeys } = this.#host.admission.driverOf(partition)!;
    const former = versions.map((version, i) =>
      reorganizedKeys?.formerVersion(keys[i]!, version) ?? 0
    );
    return former.some((version) => version > 0) ? former : undefined;
  }

  /** Replaces the version 0 of absent heads with one that changes when the key is created. Only the primary can. */
  #versionAbsentKeys({ partition, keys }: ReadRequest, versions: number[], now: Now): void {
    const { core, absentKeys } = this.#host.admission.driverOf(partition)!;
    if (!core.readable || absentKeys === undefined) return;
    const isPending = (key: Uint8Array) => core.hasPendingPut?.(key) !== false;
    for (const [i, key] of keys.entries()) {
      if (versions[i] !== 0 || !isHeadKey(key)) continue;
      versions[i] = absentKeys.versionOf(key, now.wall, isPending);
    }
  }

  wait(request: WaitRequest, call: WaitCall): void {
    this.#host.admission.read(
      request,
      refusable(call),
      this.#needsOf(request),
      (replica, now) => this.#watch(request, call, replica, now),
    );
  }

  #watch(request: WaitRequest, call: WaitCall, { engine, guard }: Readable, now: Now): void {
    const { keys, versions } = request;
    const isThere = () =>
      keys.some((key, i) => {
        const stored = engine.get(key);
        return lives(stored, now.wall) && timestampUsOf(stored!) !== versions[i];
      });
    try {
      if (isThere()) return call.reply({ isThere: true, replies: undefined });
    } catch (error) {
      const detail = reportReadFailure(this.#host.logger, StructureWait.name, error);
      return call.fail(Err.INVALID_STATE, detail);
    }
    if (this.#waiting >= WAITING_MAX) {
      return call.fail(Err.BUSY, "Too many requests are blocked on keys");
    }
    this.#waiting++;
    const end = (isThere: boolean) => {
      this.#waiting--;
      clearTimeout(timer);
      // Rights may have been taken away meanwhile.
      const refusal = guard.forbids(call.who, this.#needsOf(request).rpc.rights);
      if (refusal === undefined) call.reply({ isThere, replies: undefined });
      else call.fail(refusal.error, refusal.detail);
    };
    const callOff = engine.watchers.watch(keys, () => end(true), request.isSoon);
    const ms = Math.min(WAIT_MS_MAX, Math.max(0, call.deadline - now.mono - ANSWER_MS));
    const timer = setTimeout(() => {
      callOff();
      end(false);
    }, ms);
  }

  write(
    request: WriteRequest,
    call: WriteCall,
    commands: Commands,
    rights: number,
    bytes: number,
  ): void {
    const missing = this.#missingRows(request, call);
    const op: StructureOp = {
      kind: "structure",
      keys: request.keys,
      commands: request.commands,
      watched: request.watched,
      mayPublish: request.mayPublish,
      mayLeave: request.mayLeave,
      pipelined: this.#pipelined("write", request),
      evaluate: budgeted(this.edits.resuming(request.partition, commands), request),
      spaceCostOf: commands.spaceCostOf,
      want: missing.want,
      mustFetch: missing.mustFetch,
      pacing: missing,
      onRequest: (key) => this.#reorganize(request, key),
      draw: {},
    };
    const token: WriteCall = withReply(call, {
      reply: (response) => call.reply(response),
      // The replication core passes on only the code of a failed evaluation.
      fail: (code, detail) =>
        call.fail(code, code === Err.INVALID_DATA ? detail ?? tooMuchWork() : detail),
    });
    const write = writeRequestOf(request, token, op, bytes);
    this.#host.admission.write(request.partition, write, token, rights, missing);
  }
}

/** Whether a head is that of a key, to the millisecond. */
function lives(stored: Uint8Array | undefined, wallMs: number): boolean {
  if (stored === undefined || isExpired(stored, secondsSince2016(wallMs))) return false;
  const head = decodeHead(userDataOf(stored), expireTsOf(stored));
  return typeof head === "string" || !hasExpired(head, wallMs);
}

const generation = { newest: 0n };

/** Tells which rows linearizable reads have to wait for. */
interface RowLocks {
  hidesRow(key: Uint8Array, wallMs: number): boolean;
}

/** Stale reads do not wait for locks. */
const HIDES_NOTHING: RowLocks = { hidesRow: () => false };

/** The row source of commands that only read. */
class ReadSource implements RowSource {
  readonly view: ReadView;
  readonly #engine: Readable["engine"];
  readonly #locks: RowLocks;
  readonly #missing: MissingRows;
  readonly #ages: KeyAges | undefined;
  /** The lowest age of the keys that the current command has read. */
  #ageMs = 0;
  #directBytes = DIRECT_BYTES_MAX;
  /** The hash key of the last range, and how many ranges in a row it has had. */
  #directGroup: number | undefined;
  #directRanges = 0;
  /** The same for each command that has been evaluated, if ages were requested. */
  agesUs: number[] | undefined;

  constructor(
    engine: Readable["engine"],
    locks: RowLocks,
    protected readonly now: Now,
    missing: MissingRows,
    ages?: KeyAges,
  ) {
    this.#engine = engine;
    this.#locks = locks;
    this.#missing = missing;
    this.#ages = ages;
    this.view = new ReadView([], engine);
  }

  /** Whether the caller may know that a row exists. */
  shows(_key: Uint8Array): boolean {
    return true;
  }

  /** Wraps an evaluator so that it fills {@link agesUs}. */
  aging(evaluate: Evaluate): Evaluate {
    if (this.#ages === undefined) return evaluate;
    const agesUs: number[] = this.agesUs = [];
    return (context, call) => {
      const at = agesUs.push(0) - 1;
      this.#ageMs = AGE_MS_MAX;
      const reply = evaluate(context, call);
      agesUs[at] = Math.max(0, Math.floor(1000 * this.#ageMs));
      return reply;
    };
  }

  /** Heads were fetched before the evaluation. */
  mustLoad(key: Uint8Array): boolean {
    return !isHeadKey(key) && this.#engine.isCold(key) && this.#missing.mustFetch(key);
  }

  get(key: Uint8Array): Uint8Array | undefined {
    // Commands read the head of a key before its members.
    if (!isHeadKey(key)) return this.#engine.get(key);
    if (this.#locks.hidesRow(key, this.now.wall)) throw new KeyLocked(key.slice());
    const stored = this.#engine.get(key);
    if (this.#ages !== undefined) {
      this.#ageMs = Math.min(this.#ageMs, this.#ages.ageOf(key, stored, this.now));
    }
    return stored;
  }

  pages(range: RowRange): readonly RowPage[] | undefined {
    if (this.#directBytes <= 0 || range.count <= 0 || compareBytes(range.from, range.to) >= 0) {
      return undefined;
    }
    const group = hashOfGroup(range.from);
    this.#directRanges = group === this.#directGroup ? this.#directRanges + 1 : 1;
    this.#directGroup = group;
    if (this.#directRanges > DIRECT_RANGES_MAX) return undefined;
    const pages = this.#engine.cachedPages?.(range, this.#directBytes);
    for (const { keys, length } of pages ?? []) {
      this.#directBytes -= keys.length + BUDGET_ROW_BYTES * length;
    }
    this.#directBytes -= DIRECT_READ_COST;
    return pages;
  }

  want(range: RowRange): void {
    this.#missing.want(range);
  }

  undo(): void {}

  mark(): number {
    return 0;
  }

  put(): never {
    throw new Error("A read cannot write");
  }

  remove(): never {
    return this.put();
  }
}

const EMPTY_STRING = encodeValue(EMPTY, 0, 0);

/** Shows every key that exists as an empty string, and nothing else. */
class ExistenceSource extends ReadSource {
  override readonly view: ReadView = new ReadView([], this);

  override pages(): undefined {}

  override shows(key: Uint8Array): boolean {
    return isHeadKey(key);
  }

  override get(key: Uint8Array): Uint8Array | undefined {
    const exists = this.shows(key) && versionOf(key, super.get(key), this.now.wall) !== 0;
    return exists ? EMPTY_STRING : undefined;
  }
}

const NO_VERSIONS = { versions: [], agesUs: undefined, formerVersions: undefined };

/** The write timestamp of a row in microseconds; 0 if it is absent or has expired. */
function versionOf(key: Uint8Array, stored: Uint8Array | undefined, nowMs: number): number {
  if (stored === undefined) return 0;
  const expiresAtMs = expiryMsOf(key, stored);
  return expiresAtMs !== 0 && expiresAtMs <= nowMs ? 0 : timestampUsOf(stored);
}
