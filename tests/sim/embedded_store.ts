// The production embedded store on a file system of bytes, for the only meta server of a run: a crash tears what was
// being written, files rot while no process runs, and whatever it had confirmed must be there again.

import type { NodeId } from "../../src/base/ids.ts";
import type { Prng } from "../../src/base/prng.ts";
import type { StoredNode } from "../../src/coordination/coordinator.ts";
import { EmbeddedCoordinator } from "../../src/coordination/embedded.ts";
import type { StoreChange, StoreResult } from "../../src/meta/state/io.ts";
import { resultOf } from "../../roles/meta/meta_driver.ts";
import { readTree } from "../../roles/meta/state_tree.ts";
import { heavyTail } from "./chance.ts";
import { type Env, Violation } from "./env.ts";
import { MemoryFiles } from "./memory_files.ts";
import type { MemoryDir } from "./memory_nodes.ts";
import type { MetaStore, StoreSession, StoreWitness } from "./meta_store.ts";

const DIR = "/meta";
/** Small, so that snapshots are made all the time. */
const COMPACT_BYTES = 2000;

interface EmbeddedSession extends StoreSession {
  store: EmbeddedCoordinator | undefined;
  epoch: number;
}

/** See the file comment. */
export class EmbeddedStore implements MetaStore {
  readonly #env: Env;
  readonly #witness: StoreWitness;
  readonly #chance: Prng;
  readonly #files = new MemoryFiles();
  /** Since the store was last opened. */
  #isRotten = false;
  #changing = 0;
  /** Nothing is lost on the way to a store of the same process. */
  lossy = 0;
  slowMs = 0;

  constructor(env: Env, witness: StoreWitness) {
    this.#env = env;
    this.#witness = witness;
    this.#chance = env.chance.stream("embedded store");
    this.#files.delay = () =>
      new Promise((resolve) => {
        const ms = heavyTail(this.#chance, 0.5, env.healed ? 10 : 300) + this.slowMs;
        env.scheduler.after(ms, "meta sync", undefined, resolve);
      });
  }

  connect(owner: object, node: NodeId): EmbeddedSession {
    const session = { owner, node, expired: false, store: undefined, epoch: 0 };
    this.#open(session).catch((error) => {
      if (session.expired) return;
      const details = { message: String(error) };
      this.#env.fatal ??= new Violation("S16", "Meta's store does not open", details);
    });
    return session;
  }

  async #open(session: EmbeddedSession): Promise<void> {
    const { coverage } = this.#env;
    const log = () => coverage.hit("store.repaired");
    const [files, compactBytes] = [this.#files, COMPACT_BYTES];
    const store = await EmbeddedCoordinator.open({ files, dir: DIR, compactBytes, log });
    if (session.expired) return;
    this.#isRotten = false;
    this.#changing = 0;
    session.store = store;
    store.campaign(session.node, (event) => {
      session.epoch = event.kind === "elected" ? event.epoch : 0;
    });
  }

  ping(
    session: EmbeddedSession,
    done: (answer: { leader: NodeId; epoch: number }) => void,
  ): void {
    const { epoch, node } = session;
    this.#later(session, () => done({ leader: epoch === 0 ? "" : node, epoch }));
  }

  multi(
    session: EmbeddedSession,
    changes: readonly StoreChange[],
    epoch: number,
    done: (result: StoreResult) => void,
  ): void {
    this.#changing++;
    session.store!.multi(changes, epoch).then((versions): StoreResult => {
      if (!session.expired) this.#witness.stored(changes);
      return { kind: "done", versions };
    }, resultOf).then((result) => {
      if (session.expired) return;
      this.#changing--;
      this.#later(session, () => done(result));
    }).catch((error) => this.#env.fatal ??= error);
  }

  read(
    session: EmbeddedSession,
    paths: readonly string[] | undefined,
    done: (nodes: (StoredNode | undefined)[] | undefined) => void,
  ): void {
    const store = session.store!;
    const { revision } = this.#witness;
    const read = paths === undefined
      ? readTree(store)
      : Promise.all(paths.map((path) => store.get(path)));
    read.then((nodes) => {
      if (session.expired) return;
      // Nodes are read one after the other: what is changed meanwhile may be in the answer or not.
      const isWhole = paths === undefined && this.#witness.revision === revision;
      if (isWhole) this.#witness.read(nodes.flatMap((node) => node ?? []));
      this.#later(session, () => done(nodes));
    }, () => this.#later(session, () => done(undefined))).catch((error) =>
      this.#env.fatal ??= error
    );
  }

  /** Not while the process is stopped. */
  #later({ owner }: EmbeddedSession, act: () => void): void {
    this.#env.scheduler.after(0.01, "store", owner, act);
  }

  // There is no other candidate.
  tell(): void {}
  most(): void {}
  leave(): void {}

  died(session: EmbeddedSession): void {
    session.expired = true;
    this.#changing = 0;
    if (this.#chance.chance(0.5)) this.#files.powerLoss(this.#chance);
    else this.#files.processCrash();
  }

  copy(): unknown {
    if (this.#changing > 0) return undefined;
    return { root: this.#files.snapshot(), isRotten: this.#isRotten };
  }

  restore(copy: unknown): void {
    const { root, isRotten } = copy as { root: MemoryDir; isRotten: boolean };
    this.#files.restore(root);
    // The store tolerates one corrupt file between two opens, and the copy may contain that one.
    this.#isRotten = isRotten;
  }

  rot(): boolean {
    const files = this.#files;
    const paths = files.paths().filter((path) => path.startsWith(`${DIR}/store.`));
    if (this.#isRotten || paths.length === 0) return false;
    this.#isRotten = true;
    const path = this.#chance.pick(paths);
    const bytes = files.durableBytes(path);
    const dice = this.#chance.float();
    if (dice < 0.1) files.removeDurably(path);
    else if (dice < 0.3) {
      files.overwrite(path, bytes.slice(0, this.#chance.below(bytes.length + 1)));
    } // Mostly the newest changes: what they said of members is what counts.
    else {files.flipBits(path, this.#chance, 1, {
        from: dice < 0.6 ? 0 : bytes.length - 100,
        to: Infinity,
      });}
    return true;
  }
}
