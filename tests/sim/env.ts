// What every part of one simulated world shares.

import type { Clock } from "../../src/base/clock.ts";
import type { Files } from "../../src/base/files.ts";
import type { NodeId } from "../../src/base/ids.ts";
import type { StoredNode } from "../../src/coordination/coordinator.ts";
import type { Logger } from "../../src/observe/logger.ts";
import type { MetaCore } from "../../src/meta/meta.ts";
import type { MetaRequest, StoreChange, StoreResult } from "../../src/meta/state/io.ts";
import type { RpcClient, RpcServer } from "../../src/rpc/contract.ts";
import type { ClusterRecord } from "../../src/schema/dup_records.ts";
import type { LeaseGate } from "../../roles/replica/link/control_link.ts";
import type { ShardInbox } from "../../roles/replica/shard/shard_inbox.ts";
import type { Retention } from "../../roles/replica/services/maintenance/sweeper.ts";
import type { Chance } from "./chance.ts";
import type { Coverage } from "./coverage.ts";
import type { Network } from "./network.ts";
import type { Responder, SimRpc } from "./rpc.ts";
import type { Scheduler } from "./scheduler.ts";
import type { Swarm } from "./swarm.ts";
import type { Trace } from "./trace.ts";
import type { Watch } from "./watch.ts";
import type { WrongClocks } from "./wrong_clocks.ts";

/** A whole server that has started. */
export interface ServerParts {
  readonly node: NodeId;
  readonly inbox: ShardInbox;
  readonly server: RpcServer;
  readonly client: RpcClient;
  /** Owns the server's timers. */
  readonly process: object;
  /** Shows the cluster time. */
  readonly clock: Clock;
  readonly lease: LeaseGate;
  readonly logger: Logger;
  readonly pause: (ms: number) => Promise<void>;
  /** The disk, as long as the process lives. */
  readonly files: Files;
}

/** What a whole server does beyond a shard. */
export interface ServerExtension extends Retention {
  /** At each of the server's ticks. */
  tick(): void;
  /** Config sync has told which clusters there are. */
  learn(clusters: readonly ClusterRecord[]): void;
}

/** Meta's store as one process reaches it. */
export interface MetaTree {
  /** Nodes by path; all of them without paths. `undefined`: there was no answer. */
  read(paths: readonly string[] | undefined): Promise<(StoredNode | undefined)[] | undefined>;
  change(changes: readonly StoreChange[], epoch: number): Promise<StoreResult>;
}

/** A meta server that has started. */
export interface MetaParts {
  readonly core: MetaCore;
  readonly rpc: SimRpc;
  readonly clock: Clock;
  /** See Coordinator. */
  readonly leaderUntil: () => number;
  /** The process's way to meta's store. */
  readonly tree: MetaTree;
  /** Asks the core as a client from outside would. */
  readonly request: (request: MetaRequest, responder: Responder) => void;
  /** Runs something later, as long as the process lives. */
  readonly after: (ms: number, run: () => void) => void;
}

/** See the file comment. */
export interface Env {
  readonly swarm: Swarm;
  readonly scheduler: Scheduler;
  readonly chance: Chance;
  readonly trace: Trace;
  readonly coverage: Coverage;
  readonly network: Network;
  readonly watch: Watch;
  readonly metas: readonly NodeId[];
  /** What broke in code that is not waited for: the run ends with it. */
  fatal: unknown;
  /** Set by the cluster's faults. */
  wrongClocks?: WrongClocks;
  /** Faults are over: what failed once may not fail again. */
  healed: boolean;
  /** Variables of the table. @default none */
  readonly tableEnvs?: ReadonlyMap<string, string>;
  /** Whole servers do more than a shard does by itself. */
  readonly extend?: (server: ServerParts) => ServerExtension;
  /** Meta servers do more than their core does. */
  readonly extendMeta?: (meta: MetaParts) => void;
  /** Is called when the core of a meta server has taken an event, or its process has ended. */
  readonly onMetaChange?: () => void;
  /** Another cluster makes the table. @default false */
  readonly isCopy?: boolean;
  /** Until then nothing new may go wrong: a plot counts on it, ms of virtual time. */
  quietUntil: number;
}

/** A rule of the product was broken; the run ends here. */
export class Violation extends Error {
  override readonly name = "Violation";
  readonly rule: string;

  constructor(rule: string, message: string, details: unknown) {
    const told = JSON.stringify(
      details,
      (_key, value) => typeof value === "bigint" ? String(value) : value,
    );
    super(`${rule}: ${message} ${told}`);
    this.rule = rule;
  }
}

/** Unix ms at virtual time 0. */
export const WALL_START = Date.UTC(2026, 0, 1);
