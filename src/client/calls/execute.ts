// The one loop behind every data operation: performs what operation.ts decides. Routes come from the
// resolver, sequences from the partition's session, pauses from one shared timer, attempts from the RPC layer.
// Invariant: attempts of one operation never overlap, and a repeated write keeps its (session, sequence).
// The normal path costs one object, one callback and one promise per operation. See docs/develop/client-typescript.md.

import { inMicrotask } from "../../base/real_time.ts";
import { type Clock, monoOf } from "../../base/clock.ts";
import { adviceOf, Err, errorMeaning, isRetryable, StoreError } from "../../base/errors.ts";
import {
  formatPartition,
  indexOf,
  NO_NODE,
  type NodeId,
  type PartitionId,
} from "../../base/ids.ts";
import { Prng } from "../../base/prng.ts";
import type { CallDone, ClusterIdentity, RpcClient } from "../../rpc/contract.ts";
import { CloseSession, Get, OpenSession } from "../../schema/messages/client_rpc.ts";
import { copyText } from "../../schema/dup_records.ts";
import { partitionIndexOf } from "../../schema/key_format.ts";
import type { Rpc } from "../../schema/messages/rpc.ts";
import { onAbort } from "../abort.ts";
import { rejectAtCaller } from "../failures.ts";
import { Attempts } from "./attempts.ts";
import type { AnyCall, Call, RequestHead, SessionSlot, TableState } from "./call.ts";
import { GetLane } from "./get_lane.ts";
import { Hedges } from "./hedge.ts";
import type { RouteListener } from "../routes/resolver.ts";
import { type Action, attemptMs, type OperationEvent, postpone, step } from "./operation.ts";
import type { ClientLog } from "../options.ts";
import type { Route, RouteMap } from "../routes/route_map.ts";
import type { SendBudget } from "./send_budget.ts";
import { Session } from "./session.ts";
import { KeySlab } from "./key_slab.ts";
import type { Tracing } from "./tracing.ts";
import { Wakeups } from "./wakeups.ts";
import { WriteWaves } from "./write_waves.ts";

const NO_FAILOVER = "no meta leader is reachable, so nothing fails over";

/** An attempt without an answer for so long makes the client look whether another server has the partition, ms. */
const OVERDUE_MS = 500;
/** Distance of two such looks at one table, ms. */
const LOOK_MS = 500;
/**
 * A read that any replica may answer goes to another one after so long, ms; twice as long with every attempt, because
 * it may be the read that takes long and not the replica.
 */
const FOLLOWER_MS = 1000;
/** Opening a session may be repeated at will, ms. */
const OPEN_SESSION_MS = 1500;
/** After BUSY no attempt starts in this last part of the timeout: it would probably end with an unknown outcome. */
const LAST_PART = 1 / 5;
/** What a write costs in the window of its server besides its keys and values. */
const WRITE_OVERHEAD_BYTES = 128;
const OVERLOADED = "The partition is overloaded";

/** See the file comment. */
export class Executor {
  /** Where the bytes of keys and values of running operations are made. */
  readonly slab: KeySlab = new KeySlab();
  /** Repeats slow reads elsewhere. */
  readonly hedges: Hedges;
  /** Tells what operations waited for. */
  readonly tracing: Tracing;
  readonly #rpc: RpcClient;
  readonly #clock: Clock;
  readonly #log: ClientLog;
  readonly #wakeups: Wakeups<AnyCall>;
  /** What was sent and waits for its answer. */
  readonly #attempts = new Attempts<AnyCall>();
  readonly #waves: WriteWaves<AnyCall>;
  readonly #getLanes = new Map<NodeId, GetLane<AnyCall>>();
  /** Writes whose turn has come. */
  readonly #released: AnyCall[] = [];
  /** Spreads the pauses of operations that failed together. */
  readonly #jitter: Prng;
  #rotation = 0;
  #pending = 0;
  #closed = false;

  constructor(rpc: RpcClient, clock: Clock, log: ClientLog, tracing: Tracing) {
    this.#rpc = rpc;
    this.#clock = clock;
    this.#log = log;
    this.tracing = tracing;
    const { wall, mono } = clock.now();
    this.#jitter = new Prng(`${wall} ${mono}`);
    this.hedges = new Hedges(clock);
    this.#wakeups = new Wakeups<AnyCall>(clock, (call) => this.#onWoke(call));
    this.#waves = new WriteWaves<AnyCall>(clock, (call, now) => this.#start(call, now));
    rpc.onTick = (unreadMs = 0) => this.#lookAtOverdue(unreadMs);
  }

  /** Monotonic ms. */
  now(): number {
    return monoOf(this.#clock);
  }

  /** Unix ms. */
  wall(): number {
    return this.#clock.now().wall;
  }

  /**
   * Performs an operation.
   *
   * @param now Monotonic ms, if the operation began earlier. The clock costs 200 ns: one reading serves everything
   *   that happens at once.
   * @throws {StoreError} Its `outcome` says what is certain.
   */
  run<Q, A, T>(call: Call<Q, A, T>, now = call.startedAt): Promise<T> {
    return new Promise<T>((resolve) => {
      call.resolve = resolve;
      this.#pending++;
      this.#listen(call);
      if (this.tracing.isOn || call.traceparent !== undefined) {
        call.trace ??= this.tracing.stepsOf(call.traceparent);
      }
      if (call.kind !== "read" && call.isOrdered) call.table.writes.enter(call, call.target);
      const { signal } = call;
      if (signal !== undefined) {
        if (signal.aborted) return this.#abort(call);
        // A log or trace callback may abort in the middle of a step.
        call.unlisten = onAbort(signal, () => inMicrotask(() => this.#abort(call)));
      }
      this.#perform(call, step(call, this.#closed ? "closed" : "start", 0, now), now);
    });
  }

  /** Whether an operation is unfinished. */
  get isBusy(): boolean {
    return this.#pending > 0;
  }

  /** Counts a call of several steps as unfinished, also between its steps. */
  async track<T>(call: Promise<T>): Promise<T> {
    this.#pending++;
    try {
      return await call;
    } finally {
      this.#pending--;
    }
  }

  /** Lets a write leave that stays at its gate. */
  goOn<Q, A, T>(call: Call<Q, A, T>): void {
    call.waitId++;
    this.#event(call, "woke", 0);
  }

  /** Ends a write that stays at its gate, as not done. */
  cancel<Q, A, T>(call: Call<Q, A, T>): void {
    call.waitId++;
    this.#event(call, "closed", 0);
  }

  /** One attempt at one server, never repeated. @throws {StoreError} */
  once<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Q,
    timeoutMs: number,
    expected?: ClusterIdentity,
  ): Promise<A> {
    return this.#rpc.call(address, rpc, request, timeoutMs, expected);
  }

  /** Ends everything that waits here; what was sent ends when the RPC client closes. */
  close(): void {
    this.#closed = true;
    this.hedges.close();
    for (const call of this.#waves.drain()) this.#event(call, "closed", 0);
    for (const call of this.#wakeups.drain()) {
      call.waitId++;
      this.#event(call, "closed", 0);
    }
  }

  /** Ends a call whose signal has aborted, wherever it waits. */
  #abort(call: AnyCall): void {
    if (call.isFinished) return;
    const { isInFlight } = call;
    if (isInFlight) {
      this.#ended(call);
      this.#listen(call);
    }
    call.waitId++;
    call.detail = "The call was aborted";
    this.#event(call, "aborted", isInFlight ? 1 : 0);
  }

  #event(call: AnyCall, event: OperationEvent, value: number): void {
    // An aborted write stays in the list of its wave.
    if (call.isFinished) return;
    const now = this.now();
    this.#perform(call, step(call, event, value, now), now);
  }

  #perform(call: AnyCall, first: Action, now: number): void {
    let action = first;
    for (;;) {
      switch (action) {
        case "route":
        case "refresh": {
          const { resolver } = call.table;
          const isKnown = resolver.map !== undefined &&
            (action === "route" || resolver.version > call.routeVersion);
          if (!isKnown) return this.#awaitRoute(call, "routes");
          if (!resolver.isCurrent(now)) return this.#awaitRoute(call, "name");
          action = this.#useRoute(call, now);
          break;
        }
        case "session":
          if (!this.#takeSession(call, now)) return this.#awaitSession(call);
          action = step(call, "session", Err.OK, now);
          break;
        case "turn":
          if (call.gate !== undefined) {
            const { gate } = call;
            call.gate = undefined;
            this.#park(call, call.deadline);
            return gate();
          }
          if (!call.table.writes.mayLeave(call)) {
            call.trace?.wait("order", now);
            return this.#park(call, call.deadline);
          }
          if (call.lane === undefined && !maySend(call, call.partition, now)) {
            action = overloaded(call, now);
          } else if (this.#entersLane(call, now)) action = step(call, "turn", Err.OK, now);
          else return;
          break;
        case "send":
          if (call.spec.rpc === Get) return this.#sendGet(call, now);
          if (call.kind === "read") return this.#start(call, now);
          call.trace?.wait("wave", now);
          this.#waves.add(call, now);
          return this.#release(call.table.writes.left(call), now);
        case "wait":
          call.trace?.wait("pause", now);
          return this.#park(call, now + this.#pauseMs(call, now));
        case "finish":
          return this.#finish(call);
      }
    }
  }

  /** Between half of the backoff and all of it. A pause that lasts until the deadline ends the operation, and stays. */
  #pauseMs({ waitMs, deadline }: AnyCall, now: number): number {
    return now + waitMs >= deadline ? waitMs : waitMs * (1 - this.#jitter.float() / 2);
  }

  /** Whether a write has a place in the window of its server; otherwise it is parked until it gets one. */
  #entersLane(call: AnyCall, now: number): boolean {
    // Steps of transactions do not wait, because others may be waiting for their locks.
    if (call.lane !== undefined || !call.isOrdered) return true;
    call.laneBytes ||= (call.spec.bytes?.(call.request) ?? 0) + WRITE_OVERHEAD_BYTES;
    const lane = call.table.laneTo(call.address);
    if (lane.enter(call, now)) return true;
    call.error = Err.BUSY;
    call.detail = OVERLOADED;
    call.trace?.wait("wave", now);
    this.#park(call, lastStart(call));
    lane.wait(call);
    return false;
  }

  /** Passes the place of a write on to those that wait for one. */
  #leaveLane(call: AnyCall): void {
    const { lane } = call;
    if (lane === undefined) return;
    lane.leave(call, call.isFinished && call.error === Err.OK);
    if (!lane.hasWaiting) return;
    const now = this.now();
    for (let next = lane.next(now); next !== undefined; next = lane.next(now)) {
      this.#release(next, now);
    }
  }

  #sendGet(call: AnyCall, now: number): void {
    let lane = this.#getLanes.get(call.address);
    if (lane === undefined) this.#getLanes.set(call.address, lane = new GetLane());
    if (lane.isFull) {
      postpone(call);
      call.trace?.wait("lane", now);
      this.#park(call, call.deadline);
      return lane.wait(call);
    }
    lane.inFlight++;
    call.getLane = lane;
    this.#start(call, now);
  }

  /** Passes the place of a get on. The next one may go to another server by now, so there is a loop. */
  #leaveGetLane(call: AnyCall, lane: GetLane<AnyCall>): void {
    call.getLane = undefined;
    lane.inFlight--;
    if (this.#closed) return;
    for (let next = lane.next(); next !== undefined; next = lane.next()) this.#onWoke(next);
  }

  #park(call: AnyCall, until: number): void {
    call.waitId++;
    this.#wakeups.add(call, until);
    this.#leaveLane(call);
  }

  #onWoke(call: AnyCall): void {
    call.waitId++;
    this.#event(call, "woke", 0);
  }

  /** Lets a write go that waited for the one before it. One lets go the next: a loop, because they may be thousands. */
  #release(held: AnyCall | undefined, now: number): void {
    if (held === undefined || this.#closed) return;
    held.waitId++;
    if (this.#released.push(held) > 1) return;
    try {
      for (let i = 0; i < this.#released.length; i++) {
        const call = this.#released[i]!;
        this.#perform(call, step(call, "woke", 0, now), now);
      }
    } finally {
      this.#released.length = 0;
    }
  }

  // ---- routes ---------------------------------------------------------------------------------------

  #awaitRoute(call: AnyCall, what: "routes" | "name"): void {
    call.trace?.wait("routes", this.now());
    this.#park(call, call.deadline);
    const { waitId } = call;
    const { resolver } = call.table;
    const listener: RouteListener = (code, detail) => {
      if (call.waitId !== waitId) return;
      call.waitId++;
      // Without meta the old route is the best guess; a server that is not the primary says so. But a user that both
      // refuse is none.
      const isForbidden = adviceOf(code) === "never" ||
        (code === Err.UNAUTHENTICATED && call.error === Err.UNAUTHENTICATED);
      const isUsable = code === Err.OK || (resolver.map !== undefined && !isForbidden);
      const now = this.now();
      if (isUsable) return this.#perform(call, this.#useRoute(call, now), now);
      call.detail = detail;
      this.#event(call, "noRoute", code);
    };
    if (what === "name") resolver.confirm(listener);
    else resolver.refresh(listener);
  }

  #useRoute(call: AnyCall, now: number): Action {
    const { resolver } = call.table;
    const map = mapOf(call)!;
    const { hashKey, sortKey, pin, within = pin } = call.target;
    const { partitionCount = pin?.partitionCount ?? map.partitionCount } = call.target;
    const isNewer = resolver.version > call.routeVersion;
    call.routeVersion = resolver.version;
    if (map.moves !== call.moves) {
      const isFirst = call.moves < 0;
      call.moves = map.moves;
      if (call.kind !== "read") call.slots = call.table.slotsAfter(map.moves);
      if (!isFirst) {
        call.detail = "The table was moved to another cluster meanwhile";
        return step(call, "elsewhere", 0, now);
      }
    }
    const isElsewhere = within !== undefined &&
      (within.moves !== map.moves || within.tableId !== map.tableId);
    if (isElsewhere || partitionCount !== map.partitionCount) {
      call.detail = "The table was re-created or split meanwhile, or moved to another cluster";
      call.error = call.maybeDone ? Err.OUTCOME_UNKNOWN : Err.PARENT_PARTITION_MISUSED;
      return "finish";
    }
    // Meta has said so after the refusal: this is no switch that is under way.
    if (isNewer && call.error === Err.WRONG_CLUSTER && map.writesGoTo.length > 0) {
      call.detail = copyText(map.writesGoTo);
      return step(call, "copy", 0, now);
    }
    const index = pin?.index ?? partitionIndexOf(hashKey, sortKey, map.partitionCount);
    const route = map.routes[index]!;
    const address = this.#addressOf(call, route);
    if (address === NO_NODE) {
      call.detail = `Partition ${formatPartition(route.partition)} currently has no primary`;
      return step(call, "noRoute", Err.INVALID_STATE, now);
    }
    call.address = address;
    // A scan keeps its routes through a metadata recovery, which changes the identity of its servers.
    call.cluster = map === resolver.map ? map : undefined;
    // A write is checked when its turn has come.
    if (call.kind === "read" && !maySend(call, route.partition, now)) return overloaded(call, now);
    if (call.kind !== "read") (call.request as RequestHead).revision = resolver.revision;
    if (call.spec.namesCount === true) (call.request as RequestHead).count = map.partitionCount;
    return step(call, "route", route.partition, now);
  }

  /** Stale reads go to the secondaries in turn, and every second attempt to the primary. */
  #addressOf(call: AnyCall, { primary, members }: Route): NodeId {
    if (call.target.head?.stale !== true) return primary;
    const first = primary === NO_NODE ? 0 : 1;
    const others = members.length - first;
    if (others === 0 || (call.attempts % 2 === 1 && primary !== NO_NODE)) return primary;
    return members[first + this.#rotation++ % others]!;
  }

  /** Whether a member beside the primary could answer a read like this one. */
  hasFollower(call: AnyCall): boolean {
    const route = mapOf(call)?.routes[indexOf(call.partition)];
    return route?.partition === call.partition && route.members.length > 1;
  }

  // ---- sessions -------------------------------------------------------------------------------------

  /** Lets the primaries of a table free this client's sessions. */
  closeSessions(table: TableState): void {
    const { map } = table.resolver;
    if (map === undefined) return;
    for (const [partition, slot] of table.slotsAfter(map.moves)) {
      this.#closeSession(map, partition, slot);
    }
  }

  /** Nothing waits for the response, because the session expires if the request is lost. */
  #closeSession(map: RouteMap, partition: PartitionId, slot: SessionSlot): void {
    if (slot.session === undefined) return;
    const request = { partition, session: slot.session.id };
    slot.session = undefined;
    const route = map.routes[indexOf(partition)];
    if (route?.partition !== partition || route.primary === NO_NODE) return;
    this.#rpc.start(
      route.primary,
      CloseSession,
      request,
      OPEN_SESSION_MS,
      () => {},
      undefined,
      map,
    );
  }

  #takeSession(call: AnyCall, now: number): boolean {
    this.#releaseSession(call);
    const slot = this.#slot(call);
    if (slot.session?.needsRenewal(now) === true) {
      const map = mapOf(call);
      if (map?.moves === call.moves) this.#closeSession(map, call.partition, slot);
    }
    const { session } = slot;
    if (session === undefined) return false;
    call.session = session;
    call.sequence = session.take();
    call.hasSession = true;
    return true;
  }

  #releaseSession(call: AnyCall): void {
    call.session?.finish(call.sequence);
    call.session = undefined;
  }

  #slot(call: AnyCall): SessionSlot {
    const slots = call.slots!;
    let slot = slots.get(call.partition);
    if (slot === undefined) {
      slot = { session: undefined, isOpening: false, waiters: [] };
      slots.set(call.partition, slot);
    }
    return slot;
  }

  /** One session is opened at a time per partition; everybody who needs it waits for the same answer. */
  #awaitSession(call: AnyCall): void {
    const slot = this.#slot(call);
    call.trace?.wait("session", this.now());
    this.#park(call, call.deadline);
    slot.waiters.push({ call, waitId: call.waitId });
    if (slot.isOpening) return;
    slot.isOpening = true;
    const request = { partition: call.partition };
    const timeoutMs = Math.min(attemptMs(call, this.now()), OPEN_SESSION_MS);
    const done: CallDone<{ readonly decree: number }> = (code, response, detail) => {
      slot.isOpening = false;
      if (code === Err.OK) slot.session = new Session(response!.decree, this.now());
      const { waiters } = slot;
      slot.waiters = [];
      for (const waiter of waiters) this.#onSession(waiter.call, waiter.waitId, code, detail);
    };
    this.#rpc.start(call.address, OpenSession, request, timeoutMs, done, undefined, call.cluster);
  }

  #onSession(call: AnyCall, waitId: number, code: number, detail: string): void {
    if (call.waitId !== waitId) return;
    call.waitId++;
    if (code === Err.OK) return this.#perform(call, "session", this.now());
    call.detail = detail;
    this.#event(call, "session", code);
  }

  // ---- attempts -------------------------------------------------------------------------------------

  #start(call: AnyCall, now: number): void {
    if (call.isFinished) return this.#waves.answered(call.wave);
    call.isInFlight = true;
    const head = call.request as RequestHead;
    head.partition = call.partition;
    if (call.session !== undefined) {
      head.session = call.session.id;
      head.sequence = call.sequence;
      head.answeredBelow = call.session.answeredBelow;
      head.follows = call.table.writes.sequenceBefore(call);
    }
    const timeoutMs = attemptMs(call, now);
    this.#attempts.add(call, now);
    const trace = call.trace?.attempt(call.address, now);
    const { rpc, form } = call.spec;
    const request = form?.requestFor(call.request, call.address) ?? call.request;
    this.#rpc.start(call.address, rpc, request, timeoutMs, call.done, trace, call.cluster);
  }

  /** The attempt has its answer, or is not waited for any more. */
  #ended(call: AnyCall): void {
    call.isInFlight = false;
    this.#attempts.remove(call);
    if (call.getLane !== undefined) this.#leaveGetLane(call, call.getLane);
    if (call.kind === "read") return;
    this.#waves.answered(call.wave);
    call.table.writes.ended(call);
  }

  /** Answers of the next attempt are heard; that of an abandoned one is not. */
  #listen(call: AnyCall): void {
    const done: CallDone<unknown> = (code, response, detail) => {
      if (call.done === done) this.#onAnswer(call, code, response, detail);
    };
    call.done = done;
  }

  /** A server that stopped, or was cut off, says nothing: only meta can tell that it was replaced. */
  #lookAtOverdue(unreadMs: number): void {
    const now = this.now();
    for (const call of this.#attempts.overdue(now - unreadMs - OVERDUE_MS)) {
      const { table } = call;
      if (this.#hasMoved(call, now)) {
        this.#ended(call);
        this.#listen(call);
        call.detail = `No response for ${Math.round(now - call.sentAt)} ms`;
        this.#perform(call, step(call, "moved", 0, now), now);
      } else if (now - table.lookedAt >= LOOK_MS) {
        table.lookedAt = now;
        table.resolver.refresh(() => {});
      }
    }
  }

  /** Whether another server has the partition now, or may answer. */
  #hasMoved(call: AnyCall, now: number): boolean {
    if (call.target.head?.stale === true) {
      return now - call.sentAt >= FOLLOWER_MS * 2 ** (call.attempts - 1);
    }
    const map = mapOf(call);
    if (map === undefined || call.table.resolver.version === call.routeVersion) return false;
    // The other cluster cannot tell what became of a write: only the one that has it may still answer.
    if (map.moves !== call.moves) return call.kind === "read";
    const route = map.routes[indexOf(call.partition)];
    if (route?.partition !== call.partition) return true;
    return route.primary !== NO_NODE && route.primary !== call.address;
  }

  #onAnswer(call: AnyCall, code: number, response: unknown, detail: string): void {
    this.#ended(call);
    if (code === Err.OK) {
      budgetOf(call).succeeded(call.partition);
      call.response = response;
      if (call.session !== undefined) call.session.usedAt = call.startedAt;
      return this.#perform(call, step(call, "answer", Err.OK, 0), 0);
    }
    call.detail = detail;
    if (code === Err.BUSY) budgetOf(call).refused(call.partition, this.now());
    if (code === Err.SESSION_EXPIRED) {
      const slot = this.#slot(call);
      if (slot.session === call.session) slot.session = undefined;
    }
    if (this.#closed && call.kind !== "read") call.maybeDone = true;
    this.#log("debug", "An attempt failed", {
      operation: call.spec.rpc.name,
      table: call.table.name,
      partition: formatPartition(call.partition),
      address: call.address,
      code,
      detail,
      attempt: call.attempts,
    });
    // A follower that is not fresh enough is no reason to ask meta: the route is good, and the primary knows.
    const isNotFresh = call.target.head?.stale === true && code === Err.INVALID_STATE;
    if (isNotFresh && call.attempts === 1 && !this.#closed) {
      const now = this.now();
      return this.#perform(call, this.#useRoute(call, now), now);
    }
    if (code === Err.INVALID_ARGUMENT && call.spec.form !== undefined && !this.#closed) {
      const now = this.now();
      if (call.spec.form.refused(call.address)) {
        return this.#perform(call, this.#useRoute(call, now), now);
      }
    }
    const isEarly = call.kind !== "read" && call.table.writes.wasEarly(call, code);
    // A write that is out of order because an overloaded partition refused its predecessor reports the cause.
    const isShed = code === Err.OUT_OF_ORDER && budgetOf(call).isLimited(call.partition);
    if (isShed) call.detail = OVERLOADED;
    const event = this.#closed ? "closed" : isEarly ? "early" : "answer";
    this.#event(call, event, isShed ? Err.BUSY : code);
  }

  #finish(call: AnyCall): void {
    call.isFinished = true;
    this.#pending--;
    call.unlisten?.();
    if (call.trace !== undefined) this.tracing.end(call, call.trace);
    this.#releaseSession(call);
    if (call.error !== Err.OK) call.resolve(rejectAtCaller(this.#failure(call)));
    else {
      try {
        call.resolve(call.spec.result(call.response));
      } catch (cause) {
        const error = new StoreError(Err.INTERNAL, "The response cannot be decoded", { cause });
        call.resolve(rejectAtCaller(error));
      }
    }
    if (call.kind === "read" || !call.isOrdered) return;
    const held = call.table.writes.over(call);
    this.#leaveLane(call);
    if (held !== undefined) this.#release(held, this.now());
  }

  #failure(call: AnyCall): StoreError {
    const { error, detail, table, spec, attempts, partition } = call;
    const facts: string[] = [`table "${table.name}"`];
    if (partition !== 0) facts.push(`partition ${formatPartition(partition)}`);
    if (call.address !== NO_NODE) facts.push(`server ${call.address}`);
    facts.push(`${attempts} ${attempts === 1 ? "attempt" : "attempts"}`);
    facts.push(`${Math.round(this.now() - call.startedAt)} ms`);
    if (table.resolver.isMetaAway && adviceOf(error) !== "never") facts.push(NO_FAILOVER);
    const invalid = error === Err.INVALID_ARGUMENT ? spec.invalid : undefined;
    const reason = detail || (invalid ?? errorMeaning(error));
    // Without an abort, CANCELLED means that the deadline passed before the write could be sent.
    const options = call.signal?.aborted === true
      ? { cause: call.signal.reason, retryable: false }
      : { retryable: error === Err.CANCELLED || isRetryable(error, call.kind === "read") };
    const text = `${spec.rpc.name} failed: ${reason} (${facts.join(", ")})`;
    return new StoreError(error, text, options);
  }
}

function budgetOf({ kind, table }: AnyCall): SendBudget {
  return kind === "read" ? table.readBudget : table.writeBudget;
}

/** Whether an attempt may go to a partition that may be overloaded. */
function maySend(call: AnyCall, partition: PartitionId, now: number): boolean {
  if (call.error === Err.BUSY && now >= lastStart(call)) return false;
  return budgetOf(call).take(partition, now);
}

/** The latest time at which an attempt starts after BUSY, monotonic ms. */
function lastStart({ deadline, startedAt }: AnyCall): number {
  return deadline - LAST_PART * (deadline - startedAt);
}

/** Treats an attempt that may not be sent like one that got BUSY. */
function overloaded(call: AnyCall, now: number): Action {
  if (call.error !== Err.BUSY) call.detail = OVERLOADED;
  return step(call, "noRoute", Err.BUSY, now);
}

/** The routes of an operation. */
function mapOf({ kind, target: { pin }, table: { resolver } }: AnyCall): RouteMap | undefined {
  return pin === undefined || kind !== "read" ? resolver.map : resolver.mapFor(pin.moves);
}
