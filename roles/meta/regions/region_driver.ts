// Leads what concerns tables of several clusters while this process leads the metas: who writes them, and how that goes
// over to another cluster. Invariants: a role is stored before anybody hears of it; a larger term is taken over from
// each cluster that tells it, before that one is answered. Decisions: src/meta/regions/handover.ts; rules: docs/internals/duplication.md, "Switching the master".

import { adviceOf, Err, StoreError } from "../../../src/base/errors.ts";
import { indexOf, type TableId } from "../../../src/base/ids.ts";
import { areWhole } from "../../../src/duplication/heard.ts";
import { copiesOf, masterOf } from "../../../src/meta/regions/copies.ts";
import {
  asking,
  back,
  decisionOf,
  ended,
  handing,
  type HandoverFacts,
  isHanding,
  nextStep,
  termAbove,
} from "../../../src/meta/regions/handover.ts";
import {
  type ClusterRecord,
  type DupRole,
  dupsOfOurs,
  takesWrites,
} from "../../../src/schema/dup_records.ts";
import { DupLead, type StreamStatus } from "../../../src/schema/messages/dup_rpc.ts";
import { QueryDup, type SwitchDup } from "../../../src/schema/messages/regions_rpc.ts";
import type { RequestOf } from "../../../src/schema/messages/rpc.ts";
import { CoreView } from "../cluster_view.ts";
import { refuse, type TaskHost, type TaskReign } from "../leader_tasks.ts";
import { SubscriptionNames } from "../subscriptions.ts";
import { OwnServers } from "./own_servers.ts";
import { defaultTtlOf, originOf, OwnTables, type SharedTable } from "./own_tables.ts";
import type { Peers } from "./peer_metas.ts";
import { makeKnown } from "./share_table.ts";
import { counted } from "../../../src/base/format.ts";
import { listNames } from "../../../src/base/name_list.ts";

/** So often other clusters are told who writes a table, and tell what they know. */
const TELL_MS = 2000;
/** So often followers hear which subscriptions the table has, ms: one may have to take the writes without asking. */
const NAMES_MS = 30_000;
/** One look of a switch at its partitions, ms. */
const SPREAD_MS = 1000;
const LOOK_MS = 50;
/** A table is not handed over to a cluster that is further behind, ms: no client could write meanwhile. */
const LAG_MAX_MS = 10_000;

/** So long a switch waits for what it needs there before it begins, ms. */
const READY_MS = 5000;
/** One question of a switch to a cluster that has no part in it, ms. */
const HEAR_MS = 2000;
/** Who has been silent for so long is lost, ms: a switch does not wait for what he still has. */
const LOST_MS = 10_000;
/** And for streams: one that found no server asks again after 10 s, and may then be a moment too early. */
const STREAMS_MS = 25_000;

/** What is known of another cluster's part in a table; in memory, because it is asked for again. */
interface Told {
  at: number;
  /** What it was told. */
  readonly about: string;
  /** The term that it knows. */
  term: number;
  problem: string;
  /** When it answered last, or was asked first. */
  heardAt: number;
  /** It does not let this cluster make others known there. */
  isRefused: boolean;
  /** When it heard last which subscriptions the table has. */
  readonly namesAt: number;
  /** The `default_ttl` of its table, if it has reported one. */
  defaultTtl: string | undefined;
}

/** See the file comment. */
export class RegionDriver {
  readonly host: TaskHost;
  readonly peers: Peers;
  readonly tables: OwnTables;
  readonly servers: OwnServers;
  readonly subscriptions: SubscriptionNames;
  readonly #told = new Map<string, Told>();
  /** Tables that are being handed over, and since when, monotonic ms. */
  readonly #handing = new Map<TableId, number>();
  /** The last decision that this leader logged for each table. Other clusters repeat it with every message. */
  readonly #logged = new Map<TableId, string>();
  #reign: TaskReign | undefined;

  constructor(host: TaskHost, peers: Peers) {
    this.host = host;
    this.peers = peers;
    const { core, ask, client, pause } = host;
    const view = new CoreView(core);
    this.tables = new OwnTables(core, view, ask, pause);
    this.servers = new OwnServers(view, client);
    this.subscriptions = new SubscriptionNames(view, client, pause);
  }

  get #now(): number {
    return this.host.clock.now().mono;
  }

  get leads(): boolean {
    return this.#reign?.mayAct === true;
  }

  /** Why another cluster does not answer about a table; "" = it does. */
  problemWith(table: TableId, cluster: number): string {
    return this.#told.get(`${table} ${cluster}`)?.problem ?? "";
  }

  /** How long another cluster has not answered about a table, ms; 0 = it does. */
  silentMs(table: TableId, cluster: number): number {
    const told = this.#told.get(`${table} ${cluster}`);
    return told === undefined || told.problem === "" ? 0 : Math.ceil(this.#now - told.heardAt);
  }

  begin(reign: TaskReign): void {
    this.#reign = reign;
    this.#told.clear();
    this.#logged.clear();
  }

  tick(): void {
    for (const table of this.tables.shared()) {
      const { tableId } = table.info;
      if (isHanding(table.role!)) {
        if (this.#handing.has(tableId)) continue;
        this.#handing.set(tableId, this.#now);
        void this.#handOver(tableId).finally(() => this.#handing.delete(tableId));
      } else {
        for (const dup of dupsOfOurs(table.dups)) void this.#tell(table, dup.cluster, dup.table);
      }
    }
  }

  // ---- who writes -----------------------------------------------------------------------------------------------------

  /** Says who writes a table, and hears whether another cluster knows better. */
  async #tell(
    { info, role, origin, dups }: SharedTable,
    cluster: number,
    name: string,
  ): Promise<void> {
    const key = `${info.tableId} ${cluster}`;
    const known = this.#told.get(key);
    // Who is told late of a new copy would leave that out if it took the writes now.
    const about = JSON.stringify([role!.term, copiesOf(info.name, { role, dups })]);
    if (known !== undefined && known.about === about && this.#now < known.at + TELL_MS) return;
    const { term: before = 0, problem = "", heardAt = this.#now, isRefused = false } = known ?? {};
    const isNamesTime = this.#now >= (known?.namesAt ?? -Infinity) + NAMES_MS;
    const namesAt = isNamesTime ? this.#now : known!.namesAt;
    const told = {
      about,
      at: Infinity,
      term: before,
      problem,
      heardAt,
      isRefused,
      namesAt,
      defaultTtl: known?.defaultTtl,
    };
    this.#told.set(key, told);
    try {
      const own = { info, role, origin, dups };
      const isMaster = role!.masters.length === 1 && takesWrites(role!);
      const names = isNamesTime && isMaster ? await this.subscriptions.of(info.tableId, 0) : [];
      const { term, masters, targets, defaultTtl } = await this.#ask(
        own,
        cluster,
        name,
        "tell",
        names,
      );
      told.term = term;
      told.defaultTtl = defaultTtl;
      const isNamed = targets.includes(role!.self);
      told.problem = isNamed ? "" : this.#whyLeftOut(own, cluster);
      told.heardAt = this.#now;
      const isNewer = term > role!.term;
      if (isNewer) await this.adopt(info.tableId, term, masters);
      if (isNamed) await this.#heardBy(info.tableId, cluster);
      if (!isNewer && !told.isRefused) await this.#acquaint(own, cluster, targets, told);
    } catch (error) {
      told.problem = error instanceof StoreError ? error.detail : String(error);
    } finally {
      told.at = this.#now;
    }
  }

  /** Another cluster ships here: it need not be told of this copy any more. */
  async #heardBy(id: TableId, cluster: number): Promise<void> {
    await this.tables.change(id, ({ dups }) => {
      const found = [...dups].find(([, dup]) => dup.cluster === cluster);
      if (found?.[1].isUnheard !== true) return undefined;
      const { isUnheard: _, ...record } = found[1];
      return { dups: new Map([[found[0], record]]) };
    });
  }

  /** What it means that another cluster ships nothing here; "" = nothing, or not yet. */
  #whyLeftOut({ info, role, dups }: SharedTable, cluster: number): string {
    const master = masterOf(role!);
    if (master === undefined || master === role!.self) return "";
    const dupTo = (id: number) => [...dups.values()].find((dup) => dup.cluster === id);
    // The master stores its part of add_dup last.
    const isNew = this.host.clock.now().wall - dupTo(cluster)!.createdAt < LOST_MS;
    if (isNew || (cluster !== master && dupTo(master) !== undefined)) return "";
    return `${this.tables.nameOf(master)} accepts the writes but ships nothing to this cluster, ` +
      `so "${info.name}" is falling behind: run add_dup there, or remove_dup here`;
  }

  /** A follower that does not know another one ships nothing to it: it may not have been reached when that was added. */
  async #acquaint(
    own: SharedTable,
    cluster: number,
    targets: readonly number[],
    told: Told,
  ): Promise<void> {
    const { self, clusters } = this.tables;
    const copies = copiesOf(own.info.name, own).map((copy) => copy.cluster);
    const to = clusters.find(({ id }) => id === cluster);
    // Also of this one: it may have come to take the writes without ever having been made known there.
    const missing = clusters.filter(({ id }) =>
      id !== cluster && copies.includes(id) && !targets.includes(id)
    ).map((one) =>
      one.self && one.metas.length === 0 ? { ...one, metas: [...this.host.metas()] } : one
    );
    if (to === undefined) return;
    try {
      for (const one of missing) await makeKnown(this.peers, self, to, one);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      // An administrator there has to do it: a switch says so.
      told.isRefused = adviceOf(error.code) === "never";
    }
  }

  async #ask(
    own: SharedTable,
    cluster: number,
    table: string,
    step: "tell" | "lead",
    subscriptions: string[] = [],
  ) {
    const { term, masters } = own.role!;
    const { self, clusters } = this.tables;
    const peer = clusters.find(({ id }) => id === cluster);
    if (peer === undefined) throw new StoreError(Err.OBJECT_NOT_FOUND, `No cluster ${cluster}`);
    const isUnheard = [...own.dups.values()].some((dup) =>
      dup.cluster === cluster && dup.isUnheard
    );
    const request = {
      table,
      cluster: self.id,
      step,
      term,
      masters: [...masters],
      copies: copiesOf(own.info.name, own),
      // Who only follows may not know it.
      origin: masters.includes(self.id) ? originOf(self, own) : own.origin,
      subscriptions,
      newcomer: isUnheard ? own.info.name : "",
      revision: own.info.revision,
    };
    return await this.peers.call(peer, self.name, DupLead, request);
  }

  /**
   * Takes over who writes a table from a cluster that knows it under a larger term, or has it decided here.
   *
   * @returns Whether all partitions have it in their logs.
   */
  async adopt(id: TableId, term: number, masters: readonly number[]): Promise<boolean> {
    const { self } = this.tables;
    const { role } = await this.tables.change(id, (table) => {
      const { term: known = 0, next } = table.role ?? {};
      // The same one, of a switch that ends: who says so leads, or has it from him.
      if (known > term || (known === term && next === undefined)) return undefined;
      return { role: { term, self: self.id, masters } };
    });
    if (role === undefined || role.term !== term || isHanding(role)) return false;
    // It is stored: if another process leads by now, that one tells the partitions.
    if (!this.leads) return false;
    const spread = await this.servers.spread(id, role, SPREAD_MS);
    if (!this.leads) return false;
    const isWhole = this.servers.isWhole(id, spread);
    if (this.#logged.get(id) === `${term} ${isWhole}`) return isWhole;
    this.#logged.set(id, `${term} ${isWhole}`);
    this.host.logger.info("Master clusters of a table changed", {
      table: this.tables.byId(id)?.info.name,
      decision: decisionOf(term),
      masters: masters.map((one) => this.tables.nameOf(one)).join(","),
      isWhole,
    });
    return isWhole;
  }

  // ---- switch ---------------------------------------------------------------------------------------------------------

  /** Goes on with a switch that is stored, up to its end, or as long as this process leads. */
  async #handOver(id: TableId): Promise<void> {
    let facts: HandoverFacts = { isSpread: false, isThrough: false, ageMs: 0, isLed: false };
    while (this.leads) {
      const table = this.tables.byId(id);
      const role = table?.role;
      if (table === undefined || role === undefined || !isHanding(role)) return;
      facts = { ...facts, ageMs: this.#now - (this.#handing.get(id) ?? this.#now) };
      const step = nextStep(role, facts);
      try {
        switch (step) {
          case "spread":
          case "wait":
            facts = { ...facts, ...await this.#progress(table) };
            break;
          case "ask":
            facts = { ...facts, isLed: await this.#lead(table) };
            break;
          default:
            // The next switch may have begun by then, and counts its time from its own beginning.
            if (await this.#decide(table, step)) return;
        }
      } catch (error) {
        this.host.logger.warn("Switchover is blocked", {
          table: table.info.name,
          step,
          error,
        });
      }
      await this.host.pause(step === "ask" ? 4 * LOOK_MS : LOOK_MS);
    }
  }

  /** Stores the next stage of a switch, if it is still at this one. @returns Whether it has ended */
  async #decide({ info, role }: SharedTable, step: "decide" | "end" | "back"): Promise<boolean> {
    const next = { decide: asking, end: ended, back }[step](role!);
    const stored = await this.tables.change(info.tableId, (now) => {
      return JSON.stringify(now.role) === JSON.stringify(role) ? { role: next } : undefined;
    });
    if (step === "decide" || JSON.stringify(stored.role) !== JSON.stringify(next)) return false;
    await this.servers.spread(info.tableId, next, SPREAD_MS);
    const masters = next.masters.map((one) => this.tables.nameOf(one)).join(",");
    this.host.logger.info("Switchover finished", { table: info.name, masters });
    return true;
  }

  /**
   * Whether no cluster takes writes any more, and the next master has everything that was written before. The partitions are asked anew
   * each time: one that was split passes over what the other half has to tell.
   */
  async #progress(
    { info: { tableId }, role, dups }: SharedTable,
  ): Promise<Pick<HandoverFacts, "isSpread" | "isThrough">> {
    const spread = await this.servers.spread(tableId, role!, SPREAD_MS);
    if (!this.servers.isWhole(tableId, spread)) return { isSpread: false, isThrough: false };
    const [dup] = [...dups].find(([, { cluster }]) => role!.next!.includes(cluster)) ?? [];
    const streams = await this.servers.streams(tableId);
    const isThrough = [...spread].every(([partition, { count, decree }]) => {
      const own = streams.filter((one) => one.partition === partition && one.dup === dup);
      return own.length > 0 &&
        own.every((one) =>
          one.state === "following" && one.confirmed >= decree && one.count === count
        );
    });
    return { isSpread: true, isThrough };
  }

  async #lead(table: SharedTable): Promise<boolean> {
    const { role, dups } = table;
    const [to] = role!.next!;
    const there = [...dups.values()].find(({ cluster }) => cluster === to);
    if (there === undefined) {
      throw new StoreError(Err.OBJECT_NOT_FOUND, "The duplication no longer exists");
    }
    const names = await this.subscriptions.of(table.info.tableId);
    const { term, isStored } = await this.#ask(table, to!, there.table, "lead", names);
    return isStored && term >= role!.term;
  }

  /** Begins to hand a table over. @returns When it is over, in words. @throws {StoreError} If that cannot be, or was taken back */
  async switchTo(
    { table: name, cluster: clusterName, allowTtlChange }: RequestOf<typeof SwitchDup>,
  ): Promise<string> {
    const table = this.tables.named(name);
    const to = this.tables.cluster(clusterName);
    const { self } = this.tables;
    const { role, dups } = table;
    const { tableId } = table.info;
    if (role === undefined) refuse(`Table "${name}" is not duplicated: see add_dup`);
    if (role.masters.length > 1) refuse(`All clusters of table "${name}" accept writes`);
    const [master] = role.masters;
    if (master === to.id && role.next === undefined) return `${to.name} already accepts the writes`;
    if (master !== self.id) {
      const where = this.tables.nameOf(master!);
      refuse(
        `${where} accepts the writes: run the switch there, or, if that cluster is lost, here ` +
          "with --force",
      );
    }
    const [dup] = [...dups].find(([, { cluster }]) => cluster === to.id) ?? [];
    if (dup === undefined) refuse(`Table "${name}" is not duplicated to ${to.name}`);
    if (dups.get(dup)!.thrift !== undefined) {
      refuse(
        `${to.name} is an Apache Pegasus cluster: redirect the clients to it with their own proxy`,
      );
    }
    if (role.next === undefined) {
      this.#refuseLoading(table);
      const what = `${to.name} is not ready to accept the writes`;
      await this.#untilReady(what, STREAMS_MS, () => this.#lagOf(table, dup));
      await this.#untilReady(what, READY_MS, () => this.#missingIn(table, dup, allowTtlChange));
      await this.#untilReady(what, READY_MS, () => this.#lateFor(table, dup));
      // One may have begun meanwhile.
      this.#refuseLoading(table);
      await this.tables.change(tableId, (now) => {
        const isSame = now.role?.term === role.term && now.role.next === undefined;
        return isSame ? { role: handing(role, to.id) } : undefined;
      });
    }
    for (;;) {
      const now = this.leads ? this.tables.byId(tableId)?.role : undefined;
      if (now === undefined) {
        throw new StoreError(
          Err.OUTCOME_UNKNOWN,
          "The switch is still in progress: query_dup shows its outcome",
        );
      }
      if (now.next === undefined) {
        if (now.masters.includes(to.id)) return `${to.name} accepts the writes`;
        const text = `${to.name} could not catch up in time: ${self.name} accepts the writes again`;
        throw new StoreError(Err.INVALID_STATE, text);
      }
      await this.host.pause(LOOK_MS);
    }
  }

  #refuseLoading({ info: { tableId, name } }: SharedTable): void {
    const { loading } = this.host.core;
    if (loading === undefined) {
      const detail = "The meta leader is still loading the state of bulk loads";
      throw new StoreError(Err.SERVICE_NOT_ACTIVE, detail);
    }
    if (!loading.has(tableId)) return;
    refuse(
      `Table "${name}" is being bulk-loaded: switch when the load has finished, or run ` +
        `bulk_load cancel ${name}`,
    );
  }

  /** Waits a moment for what has just begun, as after another switch. @throws {StoreError} If that does not help */
  async #untilReady(what: string, ms: number, problemOf: () => Promise<string>): Promise<void> {
    const until = this.#now + ms;
    for (;;) {
      const problem = await problemOf();
      if (problem === "") return;
      if (this.#now >= until) {
        throw new StoreError(Err.INVALID_STATE, `${what}: ${problem}`);
      }
      await this.host.pause(4 * LOOK_MS);
    }
  }

  /** Why another cluster would not have everything soon; "" = it will. */
  async #lagOf({ info }: SharedTable, dup: number): Promise<string> {
    const streams = (await this.servers.streams(info.tableId)).filter((one) => one.dup === dup);
    const late = streams.find(({ state, lagMs }) => state !== "following" || lagMs > LAG_MAX_MS);
    if (late !== undefined) {
      const detail = late.detail === "" ? "" : `: ${late.detail}`;
      return `a stream is ${late.state}, ${Math.round(late.lagMs / 1000)} s behind${detail}`;
    }
    return areAll(streams) ? "" : "not all of its streams have started";
  }

  /** Clusters that the next master does not ship to; "" = none. @throws {StoreError} If it has another `default_ttl` */
  async #missingIn(table: SharedTable, dup: number, allowTtlChange = false): Promise<string> {
    const to = table.dups.get(dup)!;
    const others = dupsOfOurs(table.dups).filter((one) => one !== to);
    const { self } = this.tables;
    let [targets, unreached]: (readonly number[])[] = [[], []];
    let defaultTtl: string | undefined;
    try {
      ({ targets, unreached, defaultTtl } = await this.#ask(table, to.cluster, to.table, "tell"));
    } catch (error) {
      return silenceOf(error);
    }
    const [problem] = allowTtlChange ? [] : this.#ttlProblems(table.info, to.cluster, defaultTtl);
    if (problem !== undefined) refuse(problem);
    if (unreached.includes(self.id)) {
      return `it cannot reach ${self.name}, which would therefore not follow it; query_dup there ` +
        "shows why";
    }
    const missing = this.tables.clusters.filter(({ id, self: isSelf }) =>
      (isSelf || others.some(({ cluster }) => cluster === id)) && !targets.includes(id)
    );
    if (missing.length === 0) return "";
    const commands = missing.map(({ name, id, metas }) =>
      `add_cluster ${name} ${id} -m ${metas.join(",") || "ITS_META_SERVERS"}`
    );
    const names = missing.map(({ name }) => name).join(" and ");
    return `it would ship nothing to ${names}. Run there: ${commands.join("; ")}`;
  }

  /** Other clusters with rows on their way to the next master; "" = none. A cluster that is lost is not waited for. */
  async #lateFor({ info, dups }: SharedTable, dup: number): Promise<string> {
    const { self, clusters } = this.tables;
    const to = dups.get(dup)!;
    const late = await Promise.all(
      dupsOfOurs(dups).map(async ({ cluster, table }) => {
        const peer = clusters.find(({ id }) => id === cluster);
        if (cluster === to.cluster || peer === undefined) return [];
        try {
          const { peers } = this;
          const answer = await peers.call(peer, self.name, QueryDup, { table }, HEAR_MS);
          const there = answer.dups.find((one) => one.cluster === this.tables.nameOf(to.cluster));
          if (there === undefined) return [];
          const through = there.streams.filter(({ state, confirmed, roleDecree }) =>
            state === "following" && confirmed >= roleDecree
          );
          return areAll(through) ? [] : [peer.name];
        } catch (error) {
          if (!(error instanceof StoreError)) throw error;
          return this.silentMs(info.tableId, cluster) < LOST_MS ? [peer.name] : [];
        }
      }),
    );
    const names = late.flat().join(" and ");
    return names === "" ? "" : `it has not yet received all writes from ${names}`;
  }

  // ---- several masters ------------------------------------------------------------------------------------------------

  /**
   * Before a new master gets rows from here all others keep their deletes for it: a row whose delete one of them forgot, and
   * that was read here just before, would come back there.
   *
   * @throws {StoreError} That names a cluster which does not know it yet
   */
  async announce(id: TableId, role: DupRole, newcomer: ClusterRecord): Promise<void> {
    const others = dupsOfOurs(this.tables.byId(id)!.dups).filter(({ cluster }) =>
      cluster !== newcomer.id && role.masters.includes(cluster)
    );
    if (others.length === 0) return;
    await this.adopt(id, role.term, role.masters);
    const own = { ...this.tables.byId(id)!, role };
    for (const { cluster, table } of others) {
      const name = this.tables.nameOf(cluster);
      const what =
        `${newcomer.name} cannot receive rows until ${name} retains tombstones for it; try again`;
      await this.#untilReady(what, READY_MS, async () => {
        try {
          const { term, isStored } = await this.#ask(own, cluster, table, "tell");
          if (isStored && term === role.term) return "";
          return `not all partitions there know that ${newcomer.name} accepts writes`;
        } catch (error) {
          return silenceOf(error);
        }
      });
    }
  }

  /** Masters of a table that this one ships nothing to, as it should: deletes wait for them. */
  unlinked({ role, dups }: SharedTable): number[] {
    const { masters = [], self } = role ?? {};
    if (dups.size === 0 || !masters.includes(self!)) return [];
    const linked = new Set([...dups.values()].map(({ cluster }) => cluster));
    return masters.filter((one) => one !== self && !linked.has(one));
  }

  /** A master that no cluster of the table ships to is none any more. @throws {StoreError} If one does, or does not say */
  async dismiss(name: string, id: number): Promise<void> {
    const own = this.tables.named(name);
    const { self } = this.tables;
    const gone = this.tables.nameOf(id);
    if (!this.unlinked(own).includes(id)) refuse(`"${name}" is not waiting for cluster ${gone}`);
    for (const { cluster, table } of dupsOfOurs(own.dups)) {
      const { targets } = await this.#ask(own, cluster, table, "tell");
      if (!targets.includes(id)) continue;
      const there = this.tables.nameOf(cluster);
      refuse(`${there} still ships to ${gone}; first run there: remove_dup ${table} ${gone}`);
    }
    const { term, masters } = own.role!;
    const left = masters.filter((one) => one !== id);
    await this.adopt(own.info.tableId, termAbove(term, self.id), left);
  }

  /** Makes this cluster the master although the present one does not answer. */
  async force(request: RequestOf<typeof SwitchDup>): Promise<string> {
    const { table: name, cluster: clusterName, allowIncomplete, allowTtlChange } = request;
    const { info, role, dups } = this.tables.named(name);
    const { self } = this.tables;
    if (clusterName !== self.name) {
      refuse(`Run the forced switch in ${clusterName}, the cluster that will accept the writes`);
    }
    if (role === undefined) refuse(`Table "${name}" is not duplicated, so it needs no switch`);
    const known = [...dups.values()].map(({ cluster }) =>
      this.#told.get(`${info.tableId} ${cluster}`)?.term ?? 0
    );
    const term = termAbove(Math.max(role.term, ...known), self.id);
    const isFollower = !takesWrites(role) && dups.size > 0;
    const problems = [
      ...isFollower && !allowIncomplete ? await this.#copyProblems(info) : [],
      ...(isFollower && !allowTtlChange ? role.masters : []).flatMap((id) =>
        this.#ttlProblems(info, id, this.#told.get(`${info.tableId} ${id}`)?.defaultTtl)
      ),
    ];
    if (problems.length > 0) refuse(problems.join(". "));
    const isWhole = await this.adopt(info.tableId, term, [self.id]);
    const followers = [...dups.values()].map(({ cluster }) => this.tables.nameOf(cluster));
    const text = followers.length === 0
      ? `${self.name} accepts the writes, and no cluster follows it: the table is now independent`
      : `${self.name} accepts the writes and ships them to ${followers.join(" and ")}; writes ` +
        "that other clusters had not shipped are merged when they return";
    return `${text}${isWhole ? "" : ". The remaining partitions are notified within seconds"}`;
  }

  async #copyProblems({ tableId, partitionCount }: SharedTable["info"]): Promise<string[]> {
    const { incomplete, unknown } = await this.servers.lacking(tableId);
    const indexes = incomplete.length > 0 ? incomplete : unknown;
    if (indexes.length === 0) return [];
    const what = incomplete.length > 0
      ? "The first copy or a comparison has not finished"
      : "It is not known yet whether the first copy has finished";
    return [
      `${what} in ${indexes.length} of ${counted(partitionCount, "partition")} ` +
      `(${listNames(indexes.map(String))}), so rows of any age may be missing: to switch anyway, ` +
      "add --allow_incomplete",
    ];
  }

  /** Table settings are copied only by add_dup, so new rows may get another TTL after a switch. */
  #ttlProblems(info: SharedTable["info"], cluster: number, other: string | undefined): string[] {
    const own = defaultTtlOf(info);
    return other === undefined || other === own ? [] : [
      `default_ttl is ${own} in ${this.tables.self.name}, but ${other} in ` +
      `${this.tables.nameOf(cluster)}, so new rows would get another TTL: make them equal with ` +
      "set_app_envs, or add --allow_ttl_change",
    ];
  }
}

/** Whether streams are those of a whole table, also while that is split. */
export function areAll(streams: readonly StreamStatus[]): boolean {
  const places = streams.map(({ partition, count }) => ({ index: indexOf(partition), count }));
  return areWhole(places);
}

/** Why another cluster has not answered. Other errors are thrown again. */
function silenceOf(error: unknown): string {
  if (error instanceof StoreError) return `its meta servers are not responding: ${error.detail}`;
  throw error;
}
