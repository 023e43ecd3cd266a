// The operator of one simulated cluster whose table lives in others, too: begins that, pauses and goes on, and moves the right
// to write, in peace and by force, whatever the other operators do.

import { EMPTY } from "../../src/base/bytes.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import type { NodeId, PartitionId } from "../../src/base/ids.ts";
import type { Prng } from "../../src/base/prng.ts";
import type { RpcClient } from "../../src/rpc/contract.ts";
import type { ClusterRecord } from "../../src/schema/dup_records.ts";
import { Propose } from "../../src/schema/messages/meta_rpc.ts";
import {
  AddDup,
  Clusters,
  CompareDup,
  ControlDup,
  QueryDup,
  SwitchDup,
} from "../../src/schema/messages/regions_rpc.ts";
import type { RequestOf, Rpc } from "../../src/schema/messages/rpc.ts";
import { between } from "./chance.ts";
import type { Env } from "./env.ts";
import { callLeader } from "./regions_metas.ts";
import { SimRpc } from "./rpc.ts";
import { rpcClientOf } from "./rpc_adapters.ts";

const TABLE = "t";

/** How a table lives in another cluster. */
export type Shared = Pick<
  RequestOf<typeof AddDup>,
  "peer" | "remotePartitions" | "remoteReplicas"
>;

/** What an operator does while faults last. */
export interface Meddling {
  readonly maySwitch: boolean;
  readonly pausesBriefly: boolean;
  readonly onEnd: () => void;
}

/** See the file comment. */
export class Operator {
  readonly #env: Env;
  readonly #self: ClusterRecord;
  readonly #others: readonly ClusterRecord[];
  readonly #client: RpcClient;
  readonly #chance: Prng;
  #isBusy = false;

  constructor(env: Env, self: ClusterRecord, others: readonly ClusterRecord[]) {
    this.#env = env;
    this.#self = self;
    this.#others = others;
    this.#chance = env.chance.stream("operator");
    const rpc = new SimRpc(this, `${self.name}-o1:1`, env.network, env.scheduler);
    env.network.attach(rpc.address, rpc);
    this.#client = rpcClientOf(rpc);
  }

  /** Begins to share the table with another cluster; whatever got lost is asked for again. */
  async share(other: ClusterRecord, how: Shared): Promise<void> {
    const self = { ...this.#self, metas: [], self: true };
    await this.#until(() => this.#ask(Clusters, { add: self }));
    await this.#until(() => this.#ask(Clusters, { add: { ...other, self: false } }));
    await this.#until(() => this.#begin(other, how));
    this.#shared.set(other, how);
  }
  readonly #shared = new Map<ClusterRecord, Shared>();

  async #begin({ name: cluster }: ClusterRecord, how: Shared): Promise<void> {
    await this.#ask(AddDup, {
      table: TABLE,
      cluster,
      remoteTable: "",
      noCopy: false,
      thrift: "no",
      ...how,
    });
  }

  /** The table lives on in both clusters, each for itself. */
  async end(): Promise<void> {
    await this.#until(async () => {
      await this.#control("remove");
      const { dups } = await this.#ask(QueryDup, { table: TABLE });
      if (dups.length > 0) throw new StoreError(Err.TRY_AGAIN);
    });
  }

  /** Sends the requests of `compare_dup --repair` to every other cluster, for the rows that it lacks. */
  async repair(): Promise<void> {
    await this.#until(async () => {
      for (const { dup, partitions } of (await this.#ask(QueryDup, { table: TABLE })).dups) {
        for (let index = 0; index < partitions; index++) await this.#repairPartition(dup, index);
      }
    });
  }

  async #repairPartition(dup: number, index: number): Promise<void> {
    const part = { table: TABLE, dup, index, after: EMPTY, until: EMPTY, renew: [] };
    let after: Uint8Array = EMPTY;
    do {
      const { differing, until } = await this.#ask(CompareDup, { ...part, after });
      const renew = differing.filter(({ there }) => there === "missing").map(({ key, us }) => ({
        key,
        us,
      }));
      if (renew.length > 0) await this.#ask(CompareDup, { ...part, renew });
      after = until;
    } while (after.length > 0);
  }

  async #endAndBegin(onEnd: () => void): Promise<void> {
    onEnd();
    await this.end();
    await this.#pause(between(this.#chance, 0, 3000));
    const [known] = this.#shared.values();
    // Of several masters also what another one had begun.
    for (const other of known!.peer ? this.#others : this.#shared.keys()) {
      await this.#until(() => this.#begin(other, known!));
    }
    this.#env.coverage.hit("regions.begunAgain");
  }

  /**
   * Does something now and then, until faults are over.
   *
   * @param how `pausesBriefly`: a pause ends by itself, so that streams run most of the time. `onEnd`: the duplication ends
   * for a while, if no right to write moves.
   */
  meddle({ maySwitch, pausesBriefly, onEnd }: Meddling): void {
    const act = async () => {
      const dice = this.#chance.below(10);
      if (dice < 3) {
        await this.#control("pause");
        if (!pausesBriefly) return;
        await this.#pause(between(this.#chance, 0, 2000));
        return await this.#until(() => this.#control("start"));
      }
      const mayEnd = !maySwitch && this.#shared.size > 0;
      if (dice === 9 && mayEnd) return await this.#endAndBegin(onEnd);
      if (!maySwitch || (dice < 5 && !pausesBriefly)) return await this.#control("start");
      const isForced = pausesBriefly ? dice === 9 : dice < 7;
      const [first] = this.#others;
      const isOwn = isForced || (!pausesBriefly && this.#chance.chance(0.3));
      const other = this.#others.length === 1 ? first! : this.#chance.pick(this.#others);
      const to = isOwn ? this.#self.name : other.name;
      await this.#ask(SwitchDup, {
        table: TABLE,
        cluster: to,
        force: isForced,
        allowIncomplete: isForced,
      });
      this.#env.coverage.hit(isForced ? "regions.forced" : "regions.switched");
    };
    const again = () => {
      this.#env.scheduler.after(between(this.#chance, 300, 5000), "operator", undefined, () => {
        if (this.#env.healed) return;
        again();
        if (this.#isBusy) return;
        this.#isBusy = true;
        act().catch((error) => this.#failed(error)).finally(() => this.#isBusy = false);
      });
    };
    again();
  }

  /** Everything runs again. */
  async goOn(): Promise<void> {
    await this.#until(async () => {
      if (this.#isBusy) throw new StoreError(Err.BUSY);
      await this.#control("start");
      const { dups } = await this.#ask(QueryDup, { table: TABLE });
      if (dups.length === 0 || dups.some(({ state }) => state === "paused")) {
        throw new StoreError(Err.TRY_AGAIN);
      }
    });
  }

  /** Adds copies that this cluster had not heard of when it took the writes by force. */
  async complete(): Promise<void> {
    const { dups } = await this.#ask(QueryDup, { table: TABLE });
    for (const other of this.#others) {
      if (dups.some(({ cluster }) => cluster === other.name)) continue;
      const how = { peer: false, remotePartitions: 0, remoteReplicas: 0 };
      await this.#until(() => this.#begin(other, how));
      this.#env.coverage.hit("regions.completed");
    }
  }

  /** Proposes to give a partition's rows up, until a server leads it. */
  async beginAnew(partition: PartitionId, node: () => NodeId, isLed: () => boolean): Promise<void> {
    const change = "ASSIGN_PRIMARY" as const;
    while (!isLed()) {
      const request = { partition, change, target: "", node: node(), force: true, empty: true };
      await this.#ask(Propose, request).catch((error) => this.#failed(error));
      await this.#pause(500);
    }
  }

  async #control(action: "pause" | "start" | "remove"): Promise<void> {
    const { dups } = await this.#ask(QueryDup, { table: TABLE });
    for (const { dup } of dups) {
      await this.#ask(ControlDup, { table: TABLE, dup, action, force: true });
    }
    this.#env.coverage.hit(`regions.${action}`);
  }

  async #until(act: () => Promise<unknown>): Promise<void> {
    for (;;) {
      try {
        return void await act();
      } catch (error) {
        this.#failed(error);
        await this.#pause(200);
      }
    }
  }

  /** A refusal is an answer, too. */
  #failed(error: unknown): void {
    const { scheduler, trace } = this.#env;
    trace.add(scheduler.now, this.#self.name, "operator failed", String(error));
    if (!(error instanceof StoreError)) this.#env.fatal ??= error;
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#env.scheduler.after(ms, "operator", undefined, () => resolve());
    });
  }

  #ask<Q, A>(rpc: Rpc<Q, A>, request: Q): Promise<A> {
    const now = () => this.#env.scheduler.now;
    const pause = (ms: number) => this.#pause(ms);
    return callLeader(this.#client, this.#env.metas, rpc, request, {
      timeoutMs: 20_000,
      now,
      pause,
    });
  }
}
