// Who administers one of the clusters: a seeded script that gives the commands people give, several at a time, without waiting
// for a good moment. What is refused is an answer; what has begun must end.

import { StoreError } from "../../../src/base/errors.ts";
import type { Prng } from "../../../src/base/prng.ts";
import type { Cluster } from "../../../src/client/cluster.ts";
import { between } from "../chance.ts";
import { Violation, WALL_START } from "../env.ts";
import type { SimCluster } from "./cluster.ts";
import { type Ledger, momentOf } from "./ledger.ts";
import { STORE } from "./sides.ts";
import { applyRules, limitLives } from "./lives.ts";
import { loadSet } from "./load_command.ts";
import { openProgram } from "./users.ts";
import type { RestoreInfo } from "../../../src/schema/messages/restore_rpc.ts";
import type { Plan } from "./plan.ts";
import { BANK_NAMES } from "./bank.ts";
import { MIRROR_TABLE } from "./mirrors.ts";
import { REDIS_TABLE } from "./redis_programs.ts";
import { MOVED, reuseName } from "./reuse.ts";
import { SHARED, SharedTable } from "./shared.ts";
import { TABLES } from "./tables.ts";

const TIMEOUT_MS = 5000;
/** Commands that are given at a time. */
const LANES = 3;
const TABLES_MAX = 6;
const ARCHIVE_SECONDS = 86_400;
/** A policy that names its table, and how long it may take to follow. */
const POLICY = "named";
const POLICY_MS = 4000;
/** Clocks of servers differ by less, ms. */
const CLOCKS_MS = 500;

type Command = () => Promise<void>;

/** @param at Virtual ms; `undefined` = the newest backup */
interface RestoreWish {
  readonly table: string;
  readonly target: string;
  readonly at: number | undefined;
  readonly exact: boolean;
  readonly replace?: boolean;
  /** When it was asked for, virtual ms. */
  readonly askedAt?: number;
}

/** See the file comment. */
export class Operator {
  readonly #cluster: SimCluster;
  readonly #ledger: Ledger;
  readonly #program: Cluster;
  readonly #admin: Cluster["admin"];
  readonly #draw: Prng;
  readonly #shared: SharedTable | undefined;
  readonly #plan: Plan;
  /** When an object was taken from the store last, Unix ms. */
  #vanishedAt = 0;
  /** Restores that have been looked at. */
  readonly #judged = new Set<number>();
  /** What restores were asked for. */
  readonly #wishes = new Map<number, RestoreWish>();
  readonly #running = new Map<object, { name: string; state?: unknown }>();
  #isOver = false;
  #serial = 0;
  /** What is being begun. */
  #now: { name: string; state?: unknown } = { name: "" };

  /** @param others Clusters that share a table with this one. */
  constructor(
    cluster: SimCluster,
    others: readonly SimCluster[],
    { ledger, plan }: { readonly ledger: Ledger; readonly plan: Plan },
  ) {
    this.#cluster = cluster;
    this.#plan = plan;
    this.#ledger = ledger;
    this.#draw = cluster.env.chance.stream("operator");
    this.#program = openProgram(cluster.env, `${cluster.name}-o1:1`, TIMEOUT_MS);
    this.#admin = this.#program.admin;
    if (others.length > 0) {
      this.#shared = new SharedTable(cluster, others, this.#admin, plan);
    }
    const isBusy = plan.line !== undefined;
    const own = this.#own.filter(([name]) => !isBusy || name === "load");
    const all = [...own, ...this.#shared?.commands ?? []];
    const [other] = others;
    if (other !== undefined && cluster.id === 1 && !isBusy) {
      all.push(["reuse", () => this.#reuse(other)]);
    }
    this.#commands = all.filter(([name]) => !plan.without.has(name));
  }

  /** What has begun and not ended. */
  get busy(): unknown {
    return this.#running.values().next().value;
  }

  stop(): void {
    this.#isOver = true;
  }

  /** Makes the tables that programs use, and has them kept. */
  async prepare(): Promise<void> {
    for (const name of TABLES) await this.#until(() => this.#create(name));
    await this.#until(() =>
      this.#admin.backups.changePolicy("all", "add", {
        store: STORE,
        tables: [],
        intervalSeconds: 300,
        archiveSeconds: this.#plan.archives ? ARCHIVE_SECONDS : 0,
      })
    );
    const [first] = TABLES;
    await this.#until(() =>
      this.#admin.backups.changePolicy(POLICY, "add", {
        store: STORE,
        tables: [first!],
        intervalSeconds: 300,
      })
    );
    // From now on there is something to restore.
    await this.#until(() => this.#backup());
  }

  /** The table that lives in all clusters gets there. */
  async share(): Promise<void> {
    for (const step of this.#shared?.steps ?? []) await this.#until(step);
  }

  /** What was paused goes on, and whatever began in spite of a lost answer ends. */
  async finish(): Promise<void> {
    let open: readonly RestoreInfo[] = [];
    do {
      await this.#pause(200);
      await this.#until(async () => open = await this.#admin.restores.list());
      for (const info of open) if (info.state !== "working") await this.#judge(info);
    } while (open.some(({ state }) => state === "working"));
    if (this.#shared !== undefined) await this.#until(() => this.#shared!.goOn());
    await this.#judgeNames();
    await this.#judgePolicy();
  }

  /** Each table answers to its name. */
  async #judgeNames(): Promise<void> {
    for (const { name, tableId } of this.#cluster.tables) {
      let found = 0;
      await this.#until(async () => found = (await this.#admin.tableConfig(name)).tableId);
      if (found === tableId) continue;
      throw new Violation("name", "A name leads to another table", { name, tableId, found });
    }
  }

  begin(): void {
    // Where tables are only shared, a plan may leave nothing to do.
    if (this.#commands.length === 0) return;
    for (let lane = 0; lane < LANES; lane++) void this.#work();
  }

  async #work(): Promise<void> {
    const { env: { coverage, scheduler, trace }, name: where } = this.#cluster;
    while (!this.#isOver) {
      await this.#pause(between(this.#draw, 50, 2000));
      if (this.#isOver) return;
      const [name, command] = this.#draw.pick(this.#commands);
      const token = {};
      this.#running.set(token, this.#now = { name });
      trace.add(scheduler.now, where, `${name} begins`, undefined);
      try {
        await command();
        trace.add(scheduler.now, where, `${name} is done`, undefined);
        coverage.hit(`done.${name}`);
      } catch (error) {
        this.#failed(name, error);
      }
      this.#running.delete(token);
    }
  }

  readonly #commands: readonly (readonly [string, Command])[];
  readonly #own: readonly (readonly [string, Command])[] = [
    ["backup", () => this.#backup()],
    ["backup", () => this.#backup()],
    ["swap", () => this.#swap()],
    ["swap", () => this.#swap()],
    ["dropAndCreate", () => this.#dropAndCreate()],
    ["recall", () => this.#recall()],
    ["restoreBeside", () => this.#restoreName(false)],
    ["restoreBeside", () => this.#restoreName(false)],
    ["restoreReplace", () => this.#restoreName(true)],
    ["split", () => this.#split()],
    ["clear", () => this.#clear()],
    ["dropAndRestore", () => this.#dropAndRestore()],
    ["archive", () => this.#pauseArchive()],
    ["vanish", () => this.#vanish()],
    ["drain", () => this.#drain()],
    ["load", () => this.#load()],
    ["load", () => this.#load()],
    ["limitLives", () => this.#changeLives(limitLives)],
    ["rules", () => this.#changeLives(applyRules)],
  ];

  async #create(name: string): Promise<void> {
    const { replicaCount } = this.#cluster.env.swarm;
    const partitionCount = this.#draw.pick([1, 1, 2]);
    await this.#admin.createTable(name, { partitionCount, replicaCount });
  }

  async #backup(): Promise<void> {
    const running = this.#now;
    const backup = await this.#admin.backups.start({ store: STORE });
    for (;;) {
      const { info } = await this.#admin.backups.status(backup);
      running.state = info;
      if (info.state === "done") return;
      if (info.state === "failed" || info.state === "cancelled") {
        return this.#cluster.env.coverage.hit(`backup.${info.state}`);
      }
      await this.#pause(300);
    }
  }

  get #name(): string {
    return this.#draw.pick(TABLES);
  }

  /** A new table takes the place of one that stays under another name. */
  async #swap(): Promise<void> {
    const name = this.#name;
    const other = `${name}_${++this.#serial}`;
    if (this.#draw.chance(0.5)) {
      await this.#create(`${other}_new`);
      await this.#admin.renameTable(name, `${other}_old`);
      return await this.#persist(() => this.#admin.renameTable(`${other}_new`, name));
    }
    await this.#admin.renameTable(name, other);
    await this.#fill(name);
  }

  async #dropAndCreate(): Promise<void> {
    const name = this.#name;
    await this.#admin.dropTable(name);
    await this.#fill(name);
  }

  /** Programs find a table of the name again. */
  async #fill(name: string): Promise<void> {
    await this.#persist(async () => {
      if (!this.#cluster.names.now.has(name)) await this.#create(name);
    });
  }

  /** What was dropped too early comes back: with its name, or beside the table that has it now. */
  async #recall(): Promise<void> {
    const name = this.#name;
    await this.#admin.dropTable(name);
    const { tables } = await this.#admin.listTables("dropped");
    const dropped = tables.findLast((one) => one.name === name);
    const isBeside = this.#draw.chance(0.7);
    if (isBeside) await this.#fill(name);
    const back = isBeside ? `${name}_back${++this.#serial}` : name;
    if (dropped !== undefined) {
      await this.#persist(async () => void await this.#admin.recallTable(dropped.tableId, back));
    }
    if (!isBeside) await this.#fill(name);
  }

  /** Once: it takes a while. */
  async #reuse({ env, name }: SimCluster): Promise<void> {
    if (this.#hasReused) return;
    this.#hasReused = true;
    await reuseName({
      here: this.#program,
      there: openProgram(env, `${name}-o2:1`, TIMEOUT_MS),
      replicaCount: env.swarm.replicaCount,
      pause: (ms) => this.#pause(ms),
      until: (act) => this.#until(act),
    }, name);
  }
  #hasReused = false;

  /** A user finds out too late that a table was needed. */
  async #dropAndRestore(): Promise<void> {
    const name = this.#name;
    await this.#admin.dropTable(name);
    const { now } = this.#cluster.env.scheduler;
    const exact = this.#plan.archives && this.#draw.chance(0.5);
    try {
      await this.#restore({ table: name, target: name, at: now, exact });
    } finally {
      await this.#fill(name);
    }
  }

  async #pauseArchive(): Promise<void> {
    const set = (archiveSeconds: number) =>
      this.#persist(async () => {
        await this.#admin.backups.changePolicy("all", "modify", { archiveSeconds });
      });
    await set(0);
    await this.#pause(between(this.#draw, 0, 5000));
    await set(ARCHIVE_SECONDS);
  }

  /** A rule of the store, or a person, removes an object that backups have. */
  async #vanish(): Promise<void> {
    const { objects, env: { scheduler } } = this.#cluster;
    const names = objects.names.filter((name) => name.startsWith("tables/"));
    if (names.length === 0) return;
    objects.lose(this.#draw.pick(names));
    this.#vanishedAt = WALL_START + scheduler.now;
    await this.#pause(0);
  }

  /** A server gives everything away, and gets some of it back. */
  async #drain(): Promise<void> {
    const { id } = this.#draw.pick(this.#cluster.machines);
    await this.#admin.drain(id, true);
    await this.#pause(between(this.#draw, 500, 8000));
    await this.#persist(async () => void await this.#admin.drain(id, false));
  }

  /** Rows from outside. */
  async #load(): Promise<void> {
    const isShared = this.#shared !== undefined && this.#draw.chance(0.5);
    const table = isShared || this.#plan.line !== undefined ? SHARED : this.#name;
    const set = { table, folder: `${++this.#serial}`, replace: this.#draw.chance(0.3) };
    const pause = (ms: number) => this.#pause(ms);
    const common = { cluster: this.#cluster, ledger: this.#ledger, admin: this.#admin, pause };
    await loadSet(set, common);
    if (table === SHARED) this.#cluster.env.coverage.hit("load.shared");
  }

  /** A table in which lives of rows are changed, and how. */
  async #changeLives(change: typeof limitLives): Promise<void> {
    const isShared = this.#shared !== undefined && this.#draw.chance(0.5);
    await change(isShared ? SHARED : this.#name, {
      hasPeers: isShared && this.#plan.peers,
      admin: this.#admin,
      draw: this.#draw,
      now: () => this.#cluster.env.scheduler.now,
      pause: (ms) => this.#pause(ms),
      persist: (act) => this.#persist(act),
    });
  }

  async #split(): Promise<void> {
    const info = this.#cluster.tables.find(({ name }) => name === this.#name);
    if (info === undefined || info.partitionCount > 2) return;
    await this.#admin.splitTable(info.name, "start", 2 * info.partitionCount);
  }

  /** Tables that no program uses go. */
  async #clear(): Promise<void> {
    const used = [...TABLES, ...BANK_NAMES, REDIS_TABLE, MIRROR_TABLE, SHARED, MOVED];
    const unused = this.#cluster.tables.filter(({ name }) => !used.includes(name));
    if (unused.length + TABLES.length < TABLES_MAX) return;
    await this.#admin.dropTable(this.#draw.pick(unused).name);
  }

  /** A table as it was: beside itself, or in its own place. */
  async #restoreName(replace: boolean): Promise<void> {
    const untouched = [...BANK_NAMES, REDIS_TABLE, MIRROR_TABLE];
    const others = this.#cluster.tables.filter(({ name }) => !untouched.includes(name));
    if (others.length > TABLES_MAX) return;
    const { now } = this.#cluster.env.scheduler;
    const table = this.#name;
    const target = replace ? table : `${table}_copy${++this.#serial}`;
    // Without an archive there are the moments of backups.
    const exact = this.#draw.chance(this.#plan.archives ? 0.6 : 0.1);
    // Before another table got the name.
    const formerMs = Math.max(0, now - this.#cluster.names.changedAt(table)) +
      600 + this.#draw.below(1500);
    const agoMs = this.#draw.pick([
      0,
      this.#draw.below(15_000),
      -this.#draw.below(4000),
      Math.min(formerMs, now - 1000),
    ]);
    const at = exact || this.#draw.chance(0.5) ? now - agoMs : undefined;
    await this.#restore({ table, target, at, exact, replace });
  }

  async #restore(what: RestoreWish): Promise<void> {
    const running = this.#now;
    const { table, target, exact, replace = false } = what;
    const untilMs = what.at === undefined ? 0 : Math.floor(WALL_START + what.at);
    const askedAt = this.#cluster.env.scheduler.now;
    const allowInconsistent = untilMs % 2 === 1;
    const begun = await this.#admin.restores.start({
      store: STORE,
      ...{ table, target, untilMs, exact, replace, allowInconsistent },
    });
    const { restore } = begun;
    this.#wishes.set(restore, { ...what, askedAt });
    for (;;) {
      await this.#pause(200);
      const { info } = await this.#admin.restores.status(restore).catch(() => undefined) ?? {};
      running.state = info;
      if (info === undefined || info.state === "working") continue;
      const isShort = info.lacksSince > 0 || info.partialTransactions;
      if (info.state === "done" && isShort && !allowInconsistent) {
        throw new Violation(
          "restore",
          "A restore is incomplete although that was not accepted",
          info,
        );
      }
      return await this.#judge(info);
    }
  }

  /** Whether the policy that names a table has it. */
  async #isNamed(table: string): Promise<boolean> {
    const [found] = await this.#admin.backups.policies([POLICY]);
    return found?.policy.tables.includes(table) === true;
  }

  /** Who has a table backed up means the one of that name, also after another one got it. */
  async #judgePolicy(): Promise<void> {
    const { names, env: { coverage, scheduler } } = this.#cluster;
    const [table = ""] = TABLES;
    let since = scheduler.now;
    while (names.now.has(table)) {
      const isNamed = await this.#isNamed(table).catch(() => undefined);
      if (isNamed === true) return coverage.hit("judged.policy");
      // A leader that does not answer follows nothing.
      if (isNamed === undefined) since = scheduler.now;
      if (scheduler.now > since + POLICY_MS) {
        throw new Violation("policy", "The table of a name is not backed up any more", { table });
      }
      await this.#pause(300);
    }
  }

  /** A restore has ended. */
  async #judge(info: RestoreInfo): Promise<void> {
    const { env: { coverage }, names } = this.#cluster;
    const { restore, target, tables: [table = ""] } = info;
    if (this.#judged.has(restore)) return;
    this.#judged.add(restore);
    coverage.hit(`restore.${info.state}`);
    if (
      info.state === "failed" && info.backup > this.#vanishedAt && /no such/.test(info.detail)
    ) {
      throw new Violation("backup", "A backup that was made needs what was gone before", info);
    }
    if (info.state !== "done") return;
    const made = names.named(`${target}__restoring_${restore}`);
    const there = this.#cluster.tables.find(({ tableId }) => tableId === made);
    if (there === undefined) {
      // It was dropped before its rows could be examined, and may be recalled.
      if (made !== undefined) this.#ledger.ignore(this.#cluster, made);
      return coverage.hit("restore.dropped");
    }
    const at = info.at - WALL_START;
    const wish = this.#wishes.get(restore);
    // A whole second also names the backup that was made in it.
    const isShown = Math.floor(WALL_START + (wish?.at ?? 1)) === info.at - info.at % 1000;
    if (at > (wish?.at ?? Infinity) + CLOCKS_MS && !isShown) {
      throw new Violation("restore", "A restore is of a later moment than it was asked for", {
        info,
        wish,
      });
    }
    // The table is the one that had the name at the moment that was asked for, whatever it was called in the backup. Where none
    // had it, it is the one that meta knows to have had it last.
    const then = Math.min(wish?.at ?? at, info.startedAt - WALL_START);
    const isClear = wish?.at !== undefined && names.at(wish.table, then) !== undefined;
    const name = isClear ? wish.table : table;
    // Of a moment that is still to come it is the one in which the request was read.
    const since = Math.min(then, wish?.askedAt ?? then);
    const about = [name, since - CLOCKS_MS, then + CLOCKS_MS] as const;
    const sources = [...names.owners(...about)];
    if (sources.length !== 1 || names.isBeingMade(...about)) {
      this.#ledger.ignore(this.#cluster, there.tableId);
      return coverage.hit("restore.unclear");
    }
    const found = await this.#cluster.served(there);
    if (found === undefined) {
      this.#ledger.ignore(this.#cluster, there.tableId);
      return coverage.hit("restore.dropped");
    }
    // A backup that has no common moment was made between its beginning and its end.
    const cut = info.inconsistentBackup ? info.backup : info.at;
    // A server that ended with its table took along what the archive did not have yet.
    const from = info.lacksSince === 0 ? cut : Math.min(cut, info.lacksSince);
    if (info.lacksSince !== 0) coverage.hit("restore.lacks");
    this.#ledger.restored(this.#cluster, momentOf(sources[0]!, from, info.at), found, info);
    return coverage.hit("judged.restore");
  }

  /** What was begun is brought to its end. */
  async #persist(act: Command): Promise<void> {
    for (let tries = 0; tries < 40; tries++) {
      try {
        return await act();
      } catch (error) {
        this.#failed("again", error);
        await this.#pause(300);
      }
    }
  }

  /** Why something that has to be done was refused last. */
  waitsFor: string | undefined;

  async #until(act: () => Promise<unknown>): Promise<void> {
    for (;;) {
      try {
        await act();
        this.waitsFor = undefined;
        return;
      } catch (error) {
        // It was made, and the answer was lost.
        if (/^Policy .* exists/.test((error as StoreError).detail)) return;
        this.waitsFor = String(error);
        this.#failed("again", error);
        await this.#pause(300);
      }
    }
  }

  #failed(what: string, error: unknown): void {
    const { env, name } = this.#cluster;
    env.trace.add(env.scheduler.now, name, `${what} refused`, String(error));
    if (error instanceof StoreError) env.coverage.hit(`refused.${what}`);
    else env.fatal ??= error;
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#cluster.env.scheduler.after(ms, "operator", undefined, () => resolve());
    });
  }
}
