// What operators of several clusters do with a table that lives in all of them: split it on either side, pause what is shipped, and
// move the right to write, in peace and by force.

import type { Cluster } from "../../../src/client/cluster.ts";
import type { Prng } from "../../../src/base/prng.ts";
import type { SimCluster } from "./cluster.ts";
import type { Plan } from "./plan.ts";

/** The table that lives in all clusters. */
export const SHARED = "stock";
/** Counts attempts to take its writes without asking the cluster that has them. */
export const FORCED = "shared.forced";

/** Splits stand still up to so long: other clusters ask every 10 s how many partitions there are. */
const STILL_MS = 20_000;

/** See the file comment. One for each cluster. */
export class SharedTable {
  readonly #cluster: SimCluster;
  readonly #others: readonly SimCluster[];
  readonly #admin: Cluster["admin"];
  readonly #draw: Prng;
  readonly #peer: boolean;
  /** See {@link Plan.line}: commands are to meet a backlog. */
  readonly #isBusy: boolean;
  readonly #splits: boolean;

  constructor(
    cluster: SimCluster,
    others: readonly SimCluster[],
    admin: Cluster["admin"],
    { peers, line, splitters }: Plan,
  ) {
    this.#cluster = cluster;
    this.#others = others;
    this.#admin = admin;
    this.#draw = cluster.env.chance.stream("shared");
    this.#peer = peers;
    this.#isBusy = line !== undefined;
    this.#splits = splitters.includes(cluster.id);
  }

  /** What is done again until it is done: clusters hear of each other, and the table goes to the others. */
  get steps(): readonly (() => Promise<unknown>)[] {
    const { regions } = this.#admin;
    const { record, id, env: { swarm } } = this.#cluster;
    const known = [this.#cluster, ...this.#others].map(({ record: one }) => () =>
      regions.add(one.name, one.id, one === record ? [] : one.metas, one === record)
    );
    const shares = this.#others.map(({ name }) => () =>
      regions.share(SHARED, name, { peer: this.#peer, remoteReplicas: swarm.replicaCount })
    );
    if (id > 1) return this.#peer ? [...known, ...shares] : known;
    const partitionCount = this.#draw.pick(this.#isBusy ? [2, 4] : [1, 2]);
    const options = { partitionCount, replicaCount: swarm.replicaCount };
    return [...known, () => this.#admin.createTable(SHARED, options), ...shares];
  }

  readonly commands: readonly (readonly [string, () => Promise<void>])[] = [
    ["splitShared", () => this.#splitLate()],
    ["splitShared", () => this.#splitLate()],
    ["switch", () => this.#switchTo()],
    ["switch", () => this.#switchTo()],
    ["force", () => this.#switch(true)],
    ["pauseShared", () => this.#pauseAndGoOn()],
  ];

  /** @returns How many partitions are split */
  async #split(): Promise<number> {
    const info = this.#cluster.tables.find(({ name }) => name === SHARED);
    const most = this.#isBusy ? 4 : 2;
    if (!this.#splits || info === undefined || info.partitionCount > most) return 0;
    await this.#admin.splitTable(SHARED, "start", 2 * info.partitionCount);
    return info.partitionCount;
  }

  /** In a busy world there is a backlog by then, and some splits stand still in their midst: the last partitions wait. */
  async #splitLate(): Promise<void> {
    if (!this.#isBusy) return void await this.#split();
    await this.#pause(8000);
    const parents = await this.#split();
    if (parents < 2 || this.#draw.chance(0.3)) return;
    await this.#admin.splitTable(SHARED, "pause", 0, 1 + this.#draw.below(parents - 1));
    await this.#pause(STILL_MS);
    await this.#restartSplit();
  }

  async #restartSplit(): Promise<void> {
    const info = this.#cluster.tables.find(({ name }) => name === SHARED);
    const isPaused = info?.splitPaused === true || (info?.splitHeld.length ?? 0) > 0;
    if (isPaused) await this.#admin.splitTable(SHARED, "restart");
  }

  /** In peace; in a busy world the table may be split while the next master still catches up. */
  async #switchTo(): Promise<void> {
    const isSplit = this.#isBusy && this.#draw.chance(0.5);
    const results = await Promise.allSettled([
      this.#switch(false),
      isSplit ? this.#pause(600).then(() => this.#split()) : undefined,
    ]);
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  #pause(msMax: number): Promise<void> {
    return new Promise((resolve) => {
      const { scheduler } = this.#cluster.env;
      scheduler.after(this.#draw.below(msMax), "operator", undefined, () => resolve());
    });
  }

  async #switch(isForced: boolean): Promise<void> {
    if (this.#peer) return;
    if (isForced) this.#cluster.env.coverage.hit(FORCED);
    const to = isForced ? this.#cluster : this.#draw.pick(this.#others);
    await this.#admin.regions.switchTo(SHARED, to.name, isForced, { allowIncomplete: isForced });
  }

  async #pauseAndGoOn(): Promise<void> {
    for (const { dup } of await this.#admin.regions.status(SHARED)) {
      await this.#admin.regions.change(SHARED, dup, "pause");
    }
    await this.#pause(3000);
    await this.goOn();
  }

  /** Everything is shipped, and splits end. */
  async goOn(): Promise<void> {
    await this.#restartSplit();
    for (const { dup } of await this.#admin.regions.status(SHARED)) {
      await this.#admin.regions.change(SHARED, dup, "start");
    }
  }
}
