// Decides whether this cluster may write to a repository. A clone of the cluster's disks has the same identity, so the leader also
// keeps a changing writer mark in both the repository and the metadata store. Invariants: a mark is in the metadata store before it is
// in the repository, and a cluster whose processes are all new writes nothing until a running owner has had time to replace the mark.
// docs/internals/backup-format.md, "Ownership".

import { fromUtf8 } from "../../../src/base/bytes.ts";
import type { Now } from "../../../src/base/clock.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import type { StoredNode } from "../../../src/coordination/coordinator.ts";
import { putChange } from "../../../src/meta/state/io.ts";
import type { Metrics } from "../../../src/observe/metrics.ts";
import { toJson } from "../../../src/schema/codec/json_record.ts";
import { ClaimRepository } from "../../../src/schema/messages/restore_rpc.ts";
import { inTime, type ObjectStore, StoreProblem } from "../../../storage/objects/object_store.ts";
import { claimStore, isOwnStore } from "../../../storage/objects/store_owner.ts";
import {
  type Mark,
  markOf,
  newestMark,
  nextMark,
  putChallenge,
  putMark,
  type WriterHistory,
  writerHistoryOf,
} from "../../../storage/objects/writer_marks.ts";
import { handler, type LeaderTask, type TaskHost, type TaskReign } from "../leader_tasks.ts";
import { OWNER_ROOT } from "../state_tree.ts";
import type { OpenStores } from "./store_worker.ts";

/** The owner lists the marks once in this many heartbeat intervals, but at least every 30 s. */
const POLL_BEACONS = 30;
const POLL_MS_MAX = 30_000;
/** A challenge lasts this many poll intervals. The excess is the time for two listings to show a new object. */
const CHALLENGE_POLLS = 4 / 3;
const RETRY_MS = 2000;
const TICK_MS = 500;
/** A clone that is older than this is recognized even while its original is down. */
const ROTATE_MS = 600_000;
const CHECK_TIMEOUT_MS = 100_000;
/** The write of a mark can fail or arrive late, so several count as this cluster's. */
const MARKS_KEPT = 8;

/** This cluster's last marks in one repository, oldest first, and when it last stored one as the owner, in Unix ms. */
interface OwnMarks {
  readonly marks: readonly string[];
  readonly at: number;
  /** The addresses of the cluster's servers at that time. */
  readonly servers?: readonly string[];
  /** The replica server processes that were running then, as "ADDRESS INCARNATION". A clone has none of them. */
  readonly processes?: readonly string[];
  /** How often its leader listed the marks. */
  readonly pollMs?: number;
}

interface Repository {
  status: "unknown" | "own" | "foreign";
  /** Monotonic ms. */
  pollAt: number;
  rotateAt: number;
  running: Promise<void> | undefined;
  /** Kept from one poll to the next, because opening a repository costs a request. */
  store?: ObjectStore | undefined;
}

/** `rotate` also replaces the mark, and `force` takes the repository from another cluster. */
type Check = "poll" | "rotate" | "force";

/** The leader task that guards all writes to repositories, and handles `claim_backup_store`. */
export class OwnerTask implements LeaderTask {
  readonly name = "repository ownership";
  readonly root = OWNER_ROOT;
  readonly handlers = [
    handler(ClaimRepository, ({ store }) => this.#inTurn(store, "force").then(() => ({}))),
  ];
  readonly #host: TaskHost;
  readonly #stores: OpenStores;
  readonly #used: () => Iterable<string>;
  readonly #metrics: Metrics["meta"] | undefined;
  readonly #repositories = new Map<string, Repository>();
  /** The last mark that this process wrote or verified, by repository ID. A clone of the disks does not have it. */
  readonly #written = new Map<string, string>();
  #reign: TaskReign | undefined;
  #own: Readonly<Record<string, OwnMarks>> = {};
  #version = -1;
  #saving: Promise<unknown> = Promise.resolve();
  #tickAt = -Infinity;

  /** @param used The repositories that this cluster wants to write to */
  constructor(
    host: TaskHost,
    stores: OpenStores,
    used: () => Iterable<string>,
    metrics?: Metrics["meta"],
  ) {
    this.#host = host;
    this.#stores = stores;
    this.#used = used;
    this.#metrics = metrics;
  }

  begin(reign: TaskReign, [node]: readonly StoredNode[]): void {
    this.#reign = reign;
    this.#own = node === undefined ? {} : JSON.parse(fromUtf8(node.value));
    this.#version = node?.version ?? -1;
  }

  end(): void {
    this.#reign = undefined;
    this.#repositories.clear();
  }

  tick({ mono }: Now): void {
    if (mono < this.#tickAt) return;
    this.#tickAt = mono + TICK_MS;
    const used = new Set(this.#used());
    for (const [name, { running, pollAt }] of this.#repositories) {
      if (!used.has(name) && running === undefined && mono >= pollAt) {
        this.#repositories.delete(name);
      }
    }
    for (const name of used) {
      const { running, pollAt } = this.#stateOf(name);
      // The writes that depend on the result report a failure.
      if (running === undefined && mono >= pollAt) this.#inTurn(name, "poll").catch(() => {});
    }
    this.#publish();
  }

  collect(): void {
    this.#metrics?.repositoryForeign.clear();
    for (const [name, { status }] of this.#repositories) {
      this.#metrics?.repositoryForeign.child(name).set(status === "foreign" ? 1 : 0);
    }
  }

  isForeign(name: string): boolean {
    return this.#repositories.get(name)?.status === "foreign";
  }

  /**
   * Resolves when this cluster may write to a repository, which it claims if no cluster has.
   *
   * @param rotates Checks the repository again and replaces the mark, as before a backup or a deletion.
   * @throws {StoreProblem} `denied` if another cluster writes there
   */
  async confirm(name: string, rotates = false): Promise<void> {
    if (!rotates && this.#repositories.get(name)?.status === "own") return;
    await this.#inTurn(name, rotates ? "rotate" : "poll");
  }

  /** When clusters with the same identity wrote to one directory. A period that still lasts ends at Infinity. */
  async writerHistory(name: string, cluster: string): Promise<WriterHistory> {
    const store = await this.#stores.open(name, cluster);
    const newest = await newestMark(store);
    if (newest === undefined) return { periods: [], warning: "" };
    const { periods, warning } = await writerHistoryOf(store, newest);
    const isOpen = this.#isForked(newest) && await isOwnStore(store, this.#identity);
    const open = isOpen ? [{ from: this.#own[newest.id]!.at, until: Infinity }] : [];
    return { periods: [...periods, ...open], warning };
  }

  get #pollMs(): number {
    return Math.min(POLL_MS_MAX, POLL_BEACONS * this.#host.core.beaconIntervalMs);
  }

  get #identity(): Parameters<typeof claimStore>[2] {
    const identity = this.#host.core.reign?.identity;
    if (identity === undefined || this.#reign === undefined) throw notReady();
    return identity;
  }

  #stateOf(name: string): Repository {
    const state = this.#repositories.get(name) ??
      { status: "unknown", pollAt: -Infinity, rotateAt: -Infinity, running: undefined };
    this.#repositories.set(name, state);
    return state;
  }

  /** Tells the replica servers, which upload the log archive themselves. */
  #publish(): void {
    const namesOf = (wanted: Repository["status"]): string[] =>
      [...this.#repositories].filter(([, { status }]) => status === wanted).map(([name]) => name);
    this.#host.core.repositories = { own: namesOf("own"), foreign: namesOf("foreign") };
  }

  #inTurn(name: string, check: Check): Promise<void> {
    const state = this.#stateOf(name);
    const text = `Repository "${name}" is not responding`;
    const work = async (): Promise<void> => {
      let pauseMs = this.#pollMs;
      try {
        await inTime(this.#check(name, state, check), CHECK_TIMEOUT_MS, text);
      } catch (error) {
        state.store = undefined;
        // A clone may have taken over while the repository was unreachable.
        if (state.status !== "foreign") pauseMs = RETRY_MS;
        throw error;
      } finally {
        state.pollAt = this.#host.clock.now().mono + pauseMs;
      }
    };
    const running = Promise.resolve(state.running).then(work, work).finally(() => {
      if (state.running === running) state.running = undefined;
      this.#publish();
    });
    return state.running = running;
  }

  async #check(name: string, state: Repository, check: Check): Promise<void> {
    const { core: { cluster }, clock } = this.#host;
    const isDue = check !== "poll" || clock.now().mono >= state.rotateAt;
    const store = state.store = (isDue ? undefined : state.store) ??
      await this.#stores.open(name, cluster);
    let newest = await newestMark(store);
    const isCurrent = newest !== undefined && this.#written.get(newest.id) === newest.name;
    if (state.status === "own" && isCurrent && !isDue && !newest!.isChallenged) return;
    const wasForked = newest !== undefined && this.#isForked(newest);
    // Removing store.json is meant for a replacement cluster, so a clone must not win the race for it.
    if (check === "poll" && wasForked) this.#refuse(name, state);
    const claim = await claimStore(store, cluster, this.#identity, check === "force");
    if (claim === "foreign") this.#refuse(name, state);
    const isShared = claim === "own";
    if (newest !== undefined && isShared && check !== "force" && !isCurrent) {
      if (wasForked) this.#refuse(name, state);
      const inherited = newest;
      await this.#challenge(store, inherited);
      newest = await newestMark(store) ?? inherited;
      // A cluster whose metadata was rebuilt has no marks, and must not try again when the owner is down.
      if (newest.name !== inherited.name && this.#own[newest.id] === undefined) {
        await this.#save(inherited, inherited.modifiedAt);
      }
      if (this.#isForked(newest) || this.#hasMoved(newest)) this.#refuse(name, state);
    }
    await this.#replace(name, store, newest);
    const last = await newestMark(store);
    if (last !== undefined && this.#isForked(last)) this.#refuse(name, state);
    Object.assign(state, { status: "own", rotateAt: clock.now().mono + ROTATE_MS });
  }

  /** Gives a running owner the time to replace a mark, unless a surviving process shows that this cluster wrote it. */
  async #challenge(store: ObjectStore, mark: Mark): Promise<void> {
    const { marks = [], processes = [], pollMs = this.#pollMs } = this.#own[mark.id] ?? {};
    const isOriginal = (): boolean =>
      marks.includes(mark.name) && this.#processes.some((one) => processes.includes(one));
    if (!isOriginal() && !mark.isChallenged) await putChallenge(store, mark).catch(unlessFull);
    for (let left = CHALLENGE_POLLS * pollMs; left > 0 && !isOriginal(); left -= TICK_MS) {
      await this.#host.pause(TICK_MS);
    }
  }

  /** Whether another cluster has written a mark since this one. An older mark means that the repository was rolled back. */
  #isForked({ id, name, sequence }: Mark): boolean {
    const { marks = [] } = this.#own[id] ?? {};
    return marks.length > 0 && !marks.includes(name) && sequence >= markOf(marks[0]!)!.sequence;
  }

  /** Whether none of the servers that wrote the marks is running here. This is then a clone whose original is down, or a moved cluster. */
  #hasMoved({ id }: Mark): boolean {
    const { servers = [] } = this.#own[id] ?? {};
    const { metaServers, reign } = this.#host.core;
    const heard = [...reign?.detector.nodes ?? []].filter(({ incarnation }) => incarnation !== 0);
    const running = new Set([...metaServers, ...heard.map(({ node }) => node)]);
    return servers.length > 0 && !servers.some((server) => running.has(server));
  }

  get #servers(): string[] {
    const { metaServers, deadMetaServers, reign } = this.#host.core;
    const nodes = Array.from(reign?.detector.nodes ?? [], ({ node }) => node);
    return [...metaServers, ...deadMetaServers, ...nodes];
  }

  get #processes(): string[] {
    return [...this.#host.core.reign?.detector.nodes ?? []]
      .flatMap(({ node, incarnation }) => incarnation === 0 ? [] : [`${node} ${incarnation}`]);
  }

  #refuse(name: string, state: Repository): never {
    const text = `Another cluster named "${this.#host.core.cluster}" writes its backups to ` +
      `repository "${name}", so this cluster has read-only access. If the other cluster is ` +
      "permanently gone or is a clone of this one, or if all servers of this one have new addresses, " +
      `run "claim_backup_store -b ${name}"; otherwise use another repository`;
    if (state.status !== "foreign") this.#host.logger.warn(text);
    state.status = "foreign";
    throw new StoreProblem("denied", text);
  }

  async #replace(name: string, store: ObjectStore, newest: Mark | undefined): Promise<void> {
    const now = Math.floor(this.#host.clock.now().wall);
    const history = newest && await writerHistoryOf(store, newest);
    if (history?.warning) this.#host.logger.warn(history.warning);
    const periods = [...history?.periods ?? []];
    const own = newest && this.#own[newest.id];
    const isTaken = newest !== undefined && this.#isForked(newest);
    if (isTaken) periods.push({ from: own!.at, until: now });
    // Two repositories that shared an ID would each take the other's marks for those of a new leader.
    const written = markOf(this.#written.get(newest?.id ?? "") ?? "");
    const isCopy = !isTaken && written !== undefined && written.name !== newest!.name &&
      written.sequence >= newest!.sequence;
    const next = nextMark(newest, isCopy ? name : undefined);
    await this.#save(next, isTaken ? own!.at : now, newest?.name);
    if (newest !== undefined && !isTaken && next.id === newest.id) {
      this.#written.set(newest.id, newest.name);
    }
    try {
      await putMark(store, next, periods, newest);
      this.#written.set(next.id, next.name);
    } catch (error) {
      // A claim counts only once its period is recorded.
      if (isTaken) throw error;
      unlessFull(error);
    }
  }

  /** @param current A mark that stays this cluster's, however many attempts to replace it fail */
  #save({ id, name }: Mark, at: number, current?: string): Promise<void> {
    const reign = this.#reign;
    const write = async (): Promise<void> => {
      if (reign === undefined || reign !== this.#reign) throw notReady();
      const marks = (this.#own[id]?.marks ?? [])
        .filter((mark, i, all) => mark === current || i > all.length - MARKS_KEPT);
      const cluster = { servers: this.#servers, processes: this.#processes, pollMs: this.#pollMs };
      const own = { ...this.#own, [id]: { marks: [...marks, name], at, ...cluster } };
      const [version] = await reign.write([putChange(this.root, toJson(own), this.#version)]);
      this.#own = own;
      this.#version = version!;
    };
    return this.#saving = this.#saving.then(write, write);
  }
}

/** A full repository takes no mark, but its owner must still be able to delete from it. */
function unlessFull(error: unknown): void {
  if (!(error instanceof StoreProblem) || error.kind !== "full") throw error;
}

function notReady(): StoreError {
  return new StoreError(Err.SERVICE_NOT_ACTIVE, "The meta leader is loading its repository marks");
}
