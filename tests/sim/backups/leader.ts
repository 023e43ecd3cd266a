// One reign of meta's leader over the core of backups, as roles/meta/backup/backup_task.ts drives it: effects take
// time, answers get lost, and what was begun goes on at the store after the leader's end.

import type { Now } from "../../../src/base/clock.ts";
import { Err } from "../../../src/base/errors.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { NO_NODE } from "../../../src/base/ids.ts";
import { BackupCore } from "../../../src/backup/backup.ts";
import type { ClusterView } from "../../../src/meta/cluster_view.ts";
import type {
  BackupBody,
  BackupEffect,
  BackupEvent,
  BackupRequest,
  BackupRequestName,
  BackupSettings,
} from "../../../src/backup/io.ts";
import type { StoreChange, StoredValue } from "../../../src/meta/state/io.ts";
import { STORE_FINE } from "../../../src/schema/messages/backup_admin_rpc.ts";
import { RemoteCommand } from "../../../src/schema/messages/meta_rpc.ts";
import {
  BackupPartition,
  HoldWrites,
  ReleaseWrites,
} from "../../../src/schema/messages/backup_rpc.ts";
import { between, heavyTail } from "../chance.ts";
import type { SimObjects } from "./objects.ts";
import type { SimServers } from "./servers.ts";
import type { Timeline } from "./timeline.ts";

const LATE_SHARE = 0.05;

/** What backups keep in meta's store; it outlives every leader. */
export class SimTree {
  epoch = 0;
  readonly nodes = new Map<string, StoredValue>();

  /** @returns The versions; `undefined` = a condition did not hold */
  apply(changes: readonly StoreChange[], epoch: number): number[] | undefined {
    if (epoch !== this.epoch) return undefined;
    const isFine = changes.every((change) => {
      const { path, op } = change;
      const known = this.nodes.get(path);
      if (op === "create") return known === undefined;
      return known?.version === change.version;
    });
    if (!isFine) return undefined;
    return changes.map((change) => {
      if (change.op === "delete") {
        this.nodes.delete(change.path);
        return -1;
      }
      const version = change.op === "create" ? 0 : change.version + 1;
      this.nodes.set(change.path, { path: change.path, value: change.value, version });
      return version;
    });
  }
}

/** What a leader works with. */
export interface LeaderOptions {
  readonly time: Timeline;
  readonly chance: Prng;
  readonly tree: SimTree;
  readonly store: SimObjects;
  readonly servers: SimServers;
  readonly settings: BackupSettings;
  /** Its clocks. */
  readonly now: () => Now;
  readonly zoneMinutes: (at: number) => number;
  /** Share of calls that are lost. */
  readonly losses: number;
  /** Before each effect: something may die now. */
  readonly onStep: () => void;
  /** A cut begins. */
  readonly onHold: () => void;
  readonly onNote: (event: string, details: Readonly<Record<string, unknown>>) => void;
}

/** See the file comment. */
export class SimLeader {
  readonly core: BackupCore;
  readonly #options: LeaderOptions;
  readonly #epoch: number;
  readonly #answers = new Map<object, (error: number, answer: unknown) => void>();
  #isOver = false;

  constructor(options: LeaderOptions) {
    this.#options = options;
    this.#epoch = ++options.tree.epoch;
    this.core = new BackupCore(options.settings, viewOf(options.servers), options.zoneMinutes);
    this.#begin();
    this.#tick();
  }

  /** It dies: nothing reaches it any more. What is on its way to a store arrives. */
  end(): void {
    this.#isOver = true;
    for (const done of this.#answers.values()) done(Err.OUTCOME_UNKNOWN, undefined);
  }

  /** Asks as an operator does. */
  ask<Name extends BackupRequestName>(
    name: Name,
    body: BackupBody<Name>,
    done: (error: number, answer: unknown) => void = () => {},
  ): void {
    if (this.#isOver) return done(Err.OUTCOME_UNKNOWN, undefined);
    const token = {};
    this.#answers.set(token, done);
    this.#deliver({ kind: "request", token, request: { name, body } as BackupRequest });
  }

  /** Adds a policy as a metadata restore does. */
  restorePolicy(policy: BackupAnswer<"changeBackupPolicy">["policy"]): void {
    const token = {};
    this.#answers.set(token, () => {});
    this.#deliver({ kind: "restorePolicy", token, policy, retentionPaused: true });
  }

  #begin(): void {
    const { tree } = this.#options;
    this.#deliver({ kind: "begin", epoch: this.#epoch, nodes: [...tree.nodes.values()] });
  }

  #tick(): void {
    if (this.#isOver) return;
    this.#deliver({ kind: "tick" });
    // There is no hurry while no backup is made, or its store is away.
    const runs = [...this.core.reign?.runs.values() ?? []];
    const nextAt = Math.min(...runs.map((run) => run.nextAt)) - this.#options.time.now;
    const pause = Math.max(200, Math.min(30_000, runs.length === 0 ? Infinity : nextAt));
    this.#options.time.in(pause, () => this.#tick());
  }

  #deliver(event: BackupEvent): void {
    if (this.#isOver) return;
    const effects: BackupEffect[] = [];
    this.core.step(event, this.#options.now(), effects);
    for (const effect of effects) this.#perform(effect);
  }

  #perform(effect: BackupEffect): void {
    const { time, chance, store, servers, onNote, onStep } = this.#options;
    if (effect.kind === "store" || effect.kind === "call" || effect.kind === "object") onStep();
    if (this.#isOver) return;
    switch (effect.kind) {
      case "store":
        return this.#store(effect);
      case "call":
        return this.#call(effect);
      case "object": {
        const { number, what } = effect;
        return store.run(
          what,
          (result) => this.#deliver({ kind: "done", number, result }),
          (trouble) => this.#deliver({ kind: "failed", number, trouble }),
        );
      }
      case "verify":
        return time.in(1000, () => {
          const result = servers.verifyProblem;
          this.#deliver({ kind: "done", number: effect.number, result });
        });
      case "env": {
        const { table, key, value } = effect;
        return time.in(heavyTail(chance, 1, 50), () => servers.setEnv(table, key, value));
      }
      case "reply":
      case "fail": {
        const done = this.#answers.get(effect.token as object);
        this.#answers.delete(effect.token as object);
        const isAnswer = effect.kind === "reply";
        return time.in(heavyTail(chance, 1, 50), () => {
          done?.(isAnswer ? Err.OK : effect.error, isAnswer ? effect.response : effect.detail);
        });
      }
      case "note":
        return onNote(effect.event, effect.details);
    }
  }

  #store({ changes, number }: Extract<BackupEffect, { kind: "store" }>): void {
    const { time, chance, tree, losses } = this.#options;
    const isLost = chance.float() < losses / 4;
    const isDone = !isLost || chance.float() < 0.5;
    time.in(heavyTail(chance, 2, 500), () => {
      const versions = isDone ? tree.apply(changes, this.#epoch) : undefined;
      if (versions !== undefined && !isLost) {
        return this.#deliver({ kind: "done", number, result: versions });
      }
      // It is not known what is stored: it is read again.
      this.#deliver({ kind: "end" });
      time.in(1000, () => this.#begin());
    });
  }

  #call({ number, to, rpc, body, timeoutMs }: Extract<BackupEffect, { kind: "call" }>): void {
    const { time, chance, servers, losses } = this.#options;
    if (rpc === HoldWrites) this.#options.onHold();
    let isAnswered = false;
    const end = (event: BackupEvent) => {
      if (!isAnswered) this.#deliver(event);
      isAnswered = true;
    };
    time.in(timeoutMs, () => {
      end({ kind: "failed", number, trouble: { kind: "TIMEOUT", detail: "no answer" } });
    });
    if (chance.float() < losses) return;
    // Some messages take longer than a hold.
    const pause = () =>
      chance.float() < 0.03 ? between(chance, 50, 450) : heavyTail(chance, 1, 800);
    // Some answers of a source come when another one may have been asked.
    const isLate = rpc === BackupPartition && chance.float() < LATE_SHARE;
    time.in(pause(), () => {
      if (!servers.isAlive(to)) return;
      const result = rpc === HoldWrites
        ? servers.hold(to, body as never)
        : rpc === ReleaseWrites
        ? servers.release(to, body as never)
        : rpc === BackupPartition
        ? servers.backup(to, body as never)
        : rpc === RemoteCommand
        ? { output: servers.storeProblem || STORE_FINE }
        : undefined;
      if (result === undefined) throw new Error(`No server answers ${rpc.name}`);
      if (chance.float() < losses) return;
      time.in(isLate ? between(chance, 500, timeoutMs) : pause(), () => {
        if ("kind" in result) end({ kind: "failed", number, trouble: result });
        else end({ kind: "done", number, result });
      });
    });
  }
}

function viewOf(servers: SimServers): ClusterView {
  const configOf = (id: number) => {
    const found = servers.partitions.get(id);
    if (found === undefined) return undefined;
    const { primary, secondaries, ballot } = found;
    return {
      ...{ partition: id, ballot, primary: servers.isAlive(primary) ? primary : NO_NODE },
      ...{ secondaries, lastDrops: [], maxReplicaCount: 3, committedHint: 0, count: 0 },
    };
  };
  return {
    cluster: "sim",
    identities: ["sim"],
    stores: ["store"],
    unsteady: "",
    successorOf: () => undefined,
    loadedAt: () => 0,
    get tables() {
      return [...servers.tables.values()];
    },
    get dropped() {
      return [...servers.dropped.values()];
    },
    table: (id) => servers.tables.get(id),
    tableNamed: (name) => [...servers.tables.values()].find((table) => table.name === name),
    partitions: (id) =>
      [...servers.partitions.keys()].filter((partition) => Math.floor(partition / 65536) === id)
        .map((partition) => configOf(partition)!),
    config: configOf,
    address: (node) => node,
    get nodes() {
      return [...servers.nodes.keys()].filter((node) => servers.isAlive(node));
    },
    isAlive: (node) => servers.isAlive(node),
    isSpared: () => false,
    madeAt: () => undefined,
  };
}
