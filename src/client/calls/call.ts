// What one operation on its way is made of, and what operations on one table share. execute.ts moves it.

import type { NodeId, PartitionId } from "../../base/ids.ts";
import type { CallDone, ClusterIdentity } from "../../rpc/contract.ts";
import type { Rpc } from "../../schema/messages/rpc.ts";
import { toSignal } from "../abort.ts";
import type { Attempt } from "./attempts.ts";
import type { GetLane } from "./get_lane.ts";
import { Operation, type OperationKind } from "./operation.ts";
import type { StaleHead } from "../options.ts";
import type { Resolver } from "../routes/resolver.ts";
import { SendBudget } from "./send_budget.ts";
import type { Session } from "./session.ts";
import type { OperationSteps } from "./tracing.ts";
import type { Sleeper } from "./wakeups.ts";
import { type LaneMember, WriteLane } from "./write_lane.ts";
import { type OrderedWrite, WriteOrder } from "./write_order.ts";
import type { WaveMember } from "./write_waves.ts";

/** One kind of operation: how it travels and what the application gets. */
export interface CallSpec<Q, A, T> {
  readonly rpc: Rpc<Q, A>;
  /** Turns the answer into the result; copies what must outlive the received frame. */
  readonly result: (response: A) => T;
  /** What INVALID_ARGUMENT means here: servers send the code alone. */
  readonly invalid?: string;
  /** The request names the partition count of the routes that it goes by. */
  readonly namesCount?: boolean;
  /** Of writes: bytes of keys and values. */
  readonly bytes?: (request: Q) => number;
  /** How many there may be. @default WRITE_BYTES_MAX */
  readonly bytesMax?: number;
  /** What travels in place of the request. @default the request */
  readonly form?: {
    requestFor(request: Q, server: NodeId): Q;
    /** The server answered INVALID_ARGUMENT. @returns Whether it is to be asked again */
    refused(server: NodeId): boolean;
  } | undefined;
}

/** A table that an operation has begun in: another one that gets the name later is none of its business. */
export interface SameTable {
  /** As of its {@link RouteMap}. */
  readonly moves: number;
  readonly tableId: number;
}

/** One partition of a known shape of the table, for operations that do not follow a key. */
export interface Pin extends SameTable {
  readonly partitionCount: number;
  readonly index: number;
}

/** Where an operation goes: to the partition of a key, or to a fixed one. */
export interface Target {
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
  readonly pin?: Pin;
  /** Of a later step of an operation that follows a key. @default whatever table has the name */
  readonly within?: SameTable;
  /** Set if the keys of the operation share a partition only while the table has this many. */
  readonly partitionCount?: number | undefined;
  /** Of reads: whether any member may answer. */
  readonly head?: StaleHead;
}

/** The session of one partition, and who waits for it. */
export interface SessionSlot {
  session: Session | undefined;
  isOpening: boolean;
  waiters: { readonly call: AnyCall; readonly waitId: number }[];
}

/** The sessions of a table in one cluster. */
export type SessionSlots = Map<PartitionId, SessionSlot>;

/** What operations on one table share. */
export class TableState {
  readonly name: string;
  readonly resolver: Resolver;
  #slots: SessionSlots = new Map();
  #moves = 0;
  readonly writes = new WriteOrder<AnyCall>();
  readonly readBudget = new SendBudget();
  readonly writeBudget = new SendBudget();
  readonly #lanes = new Map<NodeId, WriteLane<AnyCall>>();
  /** When overdue attempts last made it look at the routes, monotonic ms. */
  lookedAt = -Infinity;

  constructor(name: string, resolver: Resolver) {
    this.name = name;
    this.resolver = resolver;
  }

  laneTo(address: NodeId): WriteLane<AnyCall> {
    let lane = this.#lanes.get(address);
    if (lane === undefined) this.#lanes.set(address, lane = new WriteLane());
    return lane;
  }

  /** The sessions in the cluster where the table is after so many moves: another one knows nothing of them. */
  slotsAfter(moves: number): SessionSlots {
    if (moves !== this.#moves) {
      this.#moves = moves;
      this.#slots = new Map();
    }
    return this.#slots;
  }
}

/** Fields of a request that the loop fills in before every attempt. */
export interface RequestHead {
  partition: number;
  session?: number;
  sequence?: number;
  answeredBelow?: number;
  follows?: number;
  revision?: number;
  /** Partitions of the table; only in requests that name them. */
  count?: number;
}

/** One operation on its way. */
export class Call<Q, A, T> extends Operation
  implements Sleeper, Attempt, LaneMember, WaveMember, OrderedWrite {
  readonly table: TableState;
  readonly spec: CallSpec<Q, A, T>;
  readonly request: Q;
  readonly target: Target;
  readonly traceparent: string | undefined;
  readonly signal: AbortSignal | undefined;
  /** Stops listening to the signal. */
  unlisten: (() => void) | undefined = undefined;
  /** An attempt has been handed to the RPC layer, and its response is awaited. */
  isInFlight = false;
  isFinished = false;
  waitId = 0;
  wave = 0;
  lane: WriteLane<AnyCall> | undefined = undefined;
  laneBytes = 0;
  /** Set while a get is in flight. */
  getLane: GetLane<AnyCall> | undefined = undefined;
  sentAt = 0;
  sentBefore: Attempt | undefined = undefined;
  sentAfter: Attempt | undefined = undefined;
  orderHash = 0;
  before: OrderedWrite | undefined = undefined;
  behind: OrderedWrite | undefined = undefined;
  isOut = false;
  isAlone = false;
  isEarly = false;
  isHeld = false;
  /** Whether it takes its turn among the writes to its hash key. Steps of transactions do not: they could wait for each other. */
  isOrdered = true;
  /** Called once, when the write could leave; it stays until {@link Executor.goOn}. */
  gate: (() => void) | undefined = undefined;
  /** Version of the routes used last. */
  routeVersion = 0;
  address = "";
  /** The cluster whose routes named the address. */
  cluster: ClusterIdentity | undefined = undefined;
  detail = "";
  /** How many times the table had moved when it was routed last; -1 = it was not yet. */
  moves = -1;
  slots: SessionSlots | undefined;
  session: Session | undefined;
  sequence = 0;
  /** Absent: it is not noted what it waits for. */
  trace: OperationSteps | undefined = undefined;
  response: A | undefined;
  done!: CallDone<A>;
  resolve!: (result: T | Promise<never>) => void;

  constructor(
    table: TableState,
    spec: CallSpec<Q, A, T>,
    request: Q,
    target: Target,
    timing: {
      readonly kind: OperationKind;
      readonly startedAt: number;
      readonly timeoutMs: number;
      /** See CallOptions. */
      readonly traceparent?: string | undefined;
      readonly signal?: AbortSignal | undefined;
    },
  ) {
    super(timing.kind, timing.startedAt, timing.timeoutMs);
    this.table = table;
    this.spec = spec;
    this.request = request;
    this.target = target;
    this.traceparent = timing.traceparent;
    this.signal = toSignal(timing.signal);
  }
}

/** An operation of whatever kind. */
// deno-lint-ignore no-explicit-any
export type AnyCall = Call<any, any, any>;
