// What simulated metas need of their store: the model of ZooKeeper (sim_store.ts) and the embedded store
// (embedded_store.ts) look the same to them. And what is common to both: what the judge hears of changes, and copies
// that come back later.

import { type NodeId, partitionId } from "../../src/base/ids.ts";
import type { StoredNode } from "../../src/coordination/coordinator.ts";
import type { StoreChange, StoreResult } from "../../src/meta/state/io.ts";
import {
  parsePath,
  readPartition,
  readRevision,
  REVISION_PATH,
} from "../../src/meta/state/stored.ts";
import { readTable } from "../../src/schema/table_record.ts";
import { type Env, Violation } from "./env.ts";
import { membersOf } from "./watch_config.ts";

/** One connection of one meta process. */
export interface StoreSession {
  /** The process. */
  readonly owner: object;
  readonly node: NodeId;
  expired: boolean;
}

/** See the file comment. */
export interface MetaStore {
  /** Probability that a request, or its answer, is lost. */
  lossy: number;
  /** Everything takes up to so much longer. */
  slowMs: number;
  /** Opens a session and joins the election. */
  connect(owner: object, node: NodeId): StoreSession;
  /** What a ping tells: who leads, and in which reign. "expired": the session is over. */
  ping(
    session: StoreSession,
    done: (answer: { leader: NodeId; epoch: number } | "expired" | "lost") => void,
  ): void;
  /** Applies all changes or none, in the name of a reign. */
  multi(
    session: StoreSession,
    changes: readonly StoreChange[],
    epoch: number,
    done: (result: StoreResult) => void,
  ): void;
  /** Reads nodes; all of them without paths. */
  read(
    session: StoreSession,
    paths: readonly string[] | undefined,
    done: (nodes: (StoredNode | undefined)[] | undefined) => void,
  ): void;
  /** Tells the other candidates a number. */
  tell(session: StoreSession, number: number): void;
  /** The largest number that another candidate tells; no answer if there is none, or it is lost. */
  most(session: StoreSession, done: (number: number) => void): void;
  /** Ends a session: the next candidate leads. */
  leave(session: StoreSession): void;
  /** The process that opened the session has ended. */
  died(session: StoreSession): void;
  /** Everything as it is now; `undefined` while changes are under way. */
  copy(): unknown;
  /** Puts a copy in the place of everything, while no process runs. */
  restore(copy: unknown): void;
  /** A file is damaged, cut or gone, while no process runs. @returns False if there is none */
  rot(): boolean;
}

/** A store as it was once. */
export interface StoreCopy {
  /** As the store gave it. */
  readonly content: unknown;
  /** Number of its newest group of changes. */
  readonly revision: number;
  /** The members of its configurations. */
  readonly members: ReadonlySet<NodeId>;
  /** Lost members that were not replaced. One of them also votes on the copy. */
  readonly tieBreakers: readonly NodeId[];
}

/** What the judge knows of a store. */
export class StoreWitness {
  readonly #env: Env;
  /** Of the newest change that was stored. */
  revision = 0;
  /** An old copy is in the place of the store: it may change nothing that matters. */
  isOld = false;
  #names = 0;

  constructor(env: Env) {
    this.#env = env;
  }

  /** Never the same twice, nor in another cluster. */
  nextName(): string {
    return `${this.#env.metas[0]!.slice(0, -"m1:1".length)}name ${++this.#names}`;
  }

  /** Changes are stored, and not told yet. */
  stored(changes: readonly StoreChange[]): void {
    for (const change of changes) {
      if (change.op === "delete") continue;
      if (change.path === REVISION_PATH) this.revision = readRevision(change.value).revision;
      const name = parsePath(change.path);
      if (this.isOld && (name.kind === "partition" || name.kind === "table")) {
        const text = "An old copy of meta's store was believed";
        throw new Violation("S16", text, { path: change.path });
      }
      if (name.kind === "partition") this.#config(change.value, name);
      if (name.kind === "table") {
        const { status } = readTable(change.value, name.table);
        if (status === "dropping") this.#env.watch.dropped.add(name.table);
      }
    }
  }

  /** A new process reads everything: a crash may have kept a change from being told. */
  read(nodes: readonly StoredNode[]): void {
    if (this.isOld) return;
    for (const { path, value } of nodes) {
      const name = parsePath(path);
      if (name.kind !== "partition") continue;
      const config = readPartition(value, partitionId(name.table, name.index));
      const known = this.#env.watch.ghost(config.partition).newestConfig;
      if (config.ballot < (known?.ballot ?? 0)) {
        throw new Violation("S16", "Meta's store lost what it had confirmed", { config, known });
      }
      if (known === undefined || config.ballot > known.ballot) this.#config(value, name);
    }
  }

  #config(value: Uint8Array, { table, index }: { table: number; index: number }): void {
    const config = readPartition(value, partitionId(table, index));
    this.#env.trace.add(this.#env.scheduler.now, "store", "config", config, config.ballot);
    this.#env.watch.configStored(config);
    this.#env.coverage.hit("meta.stored");
  }

  /** What a copy that is made now holds. */
  copyOf(content: unknown): StoreCopy {
    const configs = [...this.#env.watch.ghosts.values()].flatMap((ghost) =>
      ghost.newestConfig ?? []
    );
    const members = new Set(configs.flatMap(membersOf));
    const lost = configs.filter((config) => membersOf(config).length < config.maxReplicaCount)
      .flatMap(({ lastDrops }) => lastDrops).filter((node) => !members.has(node));
    const tieBreakers = members.size % 2 === 0 ? lost : [];
    return { content, revision: this.revision, members, tieBreakers };
  }
}
