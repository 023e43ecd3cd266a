// The coordination store of simulated metas, as ZooKeeper would be: one linearizable tree, sessions, an
// election by order of arrival. Every operation happens at one moment between call and answer, or never; the
// answer may be lost, and then its outcome is unknown to the caller. Sessions end by the store's own clock;
// who held one hears of it late (docs/internals/testing.md, "Simulator").

import type { NodeId } from "../../src/base/ids.ts";
import type { Prng } from "../../src/base/prng.ts";
import { CoordinatorError, type StoredNode } from "../../src/coordination/coordinator.ts";
import { StoreTree } from "../../src/coordination/store_tree.ts";
import type { StoreChange, StoreResult } from "../../src/meta/state/io.ts";
import { heavyTail } from "./chance.ts";
import type { Env } from "./env.ts";
import type { MetaStore, StoreSession, StoreWitness } from "./meta_store.ts";

/** Address of the store in the network of cuts. */
export const STORE_ID: NodeId = "zk:1";

/** A session ends when the store has not heard of it for so long. */
export const SESSION_MS = 1000;

/** Distance of two requests that were held up together. */
const IN_ORDER_MS = 0.001;

/** How long a caller waits before it calls an outcome unknown. */
const CALL_TIMEOUT_MS = 400;

interface SimSession extends StoreSession {
  heardAt: number;
  /** What it tells the other candidates. */
  told: number;
  /** Requests of a session are served in the order they were made. */
  earliest: number;
  /** Changes whose outcome the session has not heard of. */
  changing: number;
}

/** See the file comment. */
export class SimStore implements MetaStore {
  readonly #env: Env;
  readonly #witness: StoreWitness;
  readonly #chance: Prng;
  #tree = new StoreTree();
  /** Candidates in order of arrival; the first one leads. */
  #queue: SimSession[] = [];
  #epoch = 0;
  #leader: SimSession | undefined;
  lossy = 0;
  /** Requests arrive up to so much later: also after their session has ended. */
  slowMs = 0;

  constructor(env: Env, witness: StoreWitness) {
    this.#env = env;
    this.#witness = witness;
    this.#chance = env.chance.stream("store");
    this.#expire();
  }

  connect(owner: object, node: NodeId): SimSession {
    const { now } = this.#env.scheduler;
    const session = {
      owner,
      node,
      heardAt: now,
      expired: false,
      told: 0,
      earliest: now,
      changing: 0,
    };
    this.#env.scheduler.after(this.#delay(), "store", undefined, () => {
      session.heardAt = this.#env.scheduler.now;
      this.#queue.push(session);
      this.#elect();
    });
    return session;
  }

  ping(
    session: SimSession,
    done: (answer: { leader: NodeId; epoch: number } | "expired" | "lost") => void,
  ): void {
    this.#call(session, () => {
      if (session.expired) return "expired" as const;
      const isLeader = this.#leader === session;
      return { leader: this.#leader?.node ?? "", epoch: isLeader ? this.#epoch : 0 };
    }, (answer) => done(answer ?? "lost"));
  }

  tell(session: SimSession, number: number): void {
    this.#call(session, () => void (session.told = number), () => {});
  }

  most(session: SimSession, done: (number: number) => void): void {
    this.#call(session, () => {
      const others = this.#queue.filter((other) => other !== session);
      return Math.max(0, ...others.map(({ told }) => told));
    }, (most) => {
      if (most !== undefined) done(most);
    });
  }

  leave(session: SimSession): void {
    this.#call(session, () => {
      session.expired = true;
      this.#queue = this.#queue.filter((other) => other !== session);
      this.#elect();
    }, () => {});
  }

  multi(
    session: SimSession,
    changes: readonly StoreChange[],
    epoch: number,
    done: (result: StoreResult) => void,
  ): void {
    session.changing++;
    this.#call(session, () => this.#apply(session, changes, epoch), (result) => {
      // Unknown: it stays under way until it is read back.
      if (result !== undefined) session.changing--;
      done(result ?? { kind: "unknown", reason: "no answer" });
    });
  }

  read(
    session: SimSession,
    paths: readonly string[] | undefined,
    done: (nodes: (StoredNode | undefined)[] | undefined) => void,
  ): void {
    this.#call<(StoredNode | undefined)[] | undefined>(session, () => {
      if (session.expired) return undefined;
      return paths === undefined ? this.#tree.all() : paths.map((path) => this.#tree.get(path));
    }, (nodes) => {
      if (nodes !== undefined) session.changing = 0;
      done(nodes);
    });
  }

  /** The store is not told: the session ends by itself. */
  died(): void {}

  copy(): unknown {
    return { nodes: this.#tree.all(), epoch: this.#epoch };
  }

  restore(copy: unknown): void {
    const { nodes, epoch } = copy as { nodes: StoredNode[]; epoch: number };
    this.#tree = new StoreTree();
    this.#tree.load(nodes);
    this.#epoch = epoch;
    for (const session of this.#queue) session.expired = true;
    this.#queue = [];
    this.#leader = undefined;
  }

  /** That is for ZooKeeper itself to bear. */
  rot(): boolean {
    return false;
  }

  #apply(session: SimSession, changes: readonly StoreChange[], epoch: number): StoreResult {
    if (session.expired || epoch !== this.#epoch) {
      this.#env.coverage.hit("store.fenced");
      return { kind: "refused", reason: "the reign is over" };
    }
    let versions: number[];
    try {
      versions = this.#tree.apply(changes);
    } catch (error) {
      if (!(error instanceof CoordinatorError)) throw error;
      this.#env.coverage.hit(`store.${error.kind}`);
      return { kind: "refused", reason: error.message };
    }
    this.#witness.stored(changes);
    return { kind: "done", versions };
  }

  /** One call: to the store, there, and back; each way may fail, and the caller gives up after a while. */
  #call<T>(session: SimSession, act: () => T, done: (answer: T | undefined) => void): void {
    const { scheduler, network } = this.#env;
    let isOver = false;
    const finish = (answer: T | undefined) => {
      if (isOver) return;
      isOver = true;
      scheduler.cancel(timeout);
      done(answer);
    };
    const timeout = scheduler.after(
      CALL_TIMEOUT_MS,
      "store timeout",
      session.owner,
      () => finish(undefined),
    );
    if (network.isCut(session.node, STORE_ID) || this.#chance.chance(this.lossy)) return;
    const late = this.slowMs * this.#chance.float();
    const arrival = Math.max(session.earliest, scheduler.now + late + this.#delay());
    // What happens at the same time happens in any order.
    session.earliest = arrival + IN_ORDER_MS;
    scheduler.after(arrival - scheduler.now, "store", undefined, () => {
      if (!session.expired) session.heardAt = scheduler.now;
      const answer = act();
      if (network.isCut(STORE_ID, session.node) || this.#chance.chance(this.lossy)) {
        return this.#env.coverage.hit("store.lostReply");
      }
      scheduler.after(this.#delay(), "store", session.owner, () => finish(answer));
    });
  }

  #delay(): number {
    return heavyTail(this.#chance, 0.5, this.#env.healed ? 10 : 300);
  }

  #expire(): void {
    this.#env.scheduler.after(50, "store expire", undefined, () => {
      const { now } = this.#env.scheduler;
      for (const session of this.#queue) {
        if (now - session.heardAt > SESSION_MS) {
          session.expired = true;
          this.#env.coverage.hit("store.expired");
        }
      }
      this.#queue = this.#queue.filter((session) => !session.expired);
      this.#elect();
      this.#expire();
    });
  }

  #elect(): void {
    const first = this.#queue[0];
    if (first === this.#leader) return;
    if ((this.#leader?.changing ?? 0) > 0) this.#env.coverage.hit("store.leaderLostInChange");
    this.#leader = first;
    if (first === undefined) return;
    this.#epoch++;
    this.#env.coverage.hit("store.elected");
  }
}
