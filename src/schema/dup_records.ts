// What meta keeps about duplications: the clusters it knows, and variables of tables that begin with `dup.`. Variables are
// JSON, written by the commands for duplications only; whatever cannot be read counts as absent. docs/internals/duplication.md.

import { bool, list, type Of, str, struct, u32, u53, u8 } from "./codec/field.ts";

/** Largest id of a cluster: seven bits of every version hold it. 0 is a row from before there were ids. */
export const CLUSTER_ID_MAX = 127;

/** A cluster as this one knows it. */
export const clusterRecord = struct({
  name: str,
  /** 1 .. {@link CLUSTER_ID_MAX}, for ever. */
  id: u8,
  /** Its meta servers; none for the own cluster. */
  metas: list(str, 64),
  /** This is the cluster that has the record. */
  self: bool,
});
export type ClusterRecord = Of<typeof clusterRecord>;

/** What people call a cluster. */
export function nameOfCluster(known: readonly ClusterRecord[], id: number): string {
  return known.find((one) => one.id === id)?.name ?? `cluster ${id}`;
}

/** What a client that writes to a copy is told. @param names Of the clusters that take writes */
export function copyText(names: readonly string[]): string {
  return `Writes of this table go to ${names.join(" and ")}`;
}

/** Table variables that begin so belong to the commands for duplications. */
export const DUP_PREFIX = "dup.";

/** The variable that says who may write: a {@link DupRole}. */
export const ROLE_ENV = "dup.role";

/** The variable that says which table the copies are of: a {@link dupOrigin}. */
export const ORIGIN_ENV = "dup.origin";

/** A table of which others were made copies: names are given again, and by a store that was lost numbers are, too. */
export const dupOrigin = struct({
  /** Id of the cluster in which it began to be shared. */
  cluster: u8,
  table: u32,
  /** Unix seconds. */
  createdAt: u53,
});
export type DupOrigin = Of<typeof dupOrigin>;

/** Whether copies are of one table; one that an earlier version made does not say. */
export function isSameOrigin(one: DupOrigin | undefined, other: DupOrigin | undefined): boolean {
  return one !== undefined && other !== undefined && one.cluster === other.cluster &&
    one.table === other.table && one.createdAt === other.createdAt;
}

/** The variable of one duplication: a {@link DupRecord}. */
export function dupEnv(id: number): string {
  return `${DUP_PREFIX}${id}`;
}

/** One table that a table is shipped to. */
export interface DupRecord {
  /** Of the cluster it goes to. */
  readonly cluster: number;
  /** Name of the table there. */
  readonly table: string;
  /** `paused`: nothing is sent, and the log is kept up to its bound. */
  readonly state: "running" | "paused";
  /** What is refused there is tried again for ever, or left out after a while and counted. */
  readonly failMode: "slow" | "skip";
  /**
   * `rows`: what was written before is compared, and so copied. `log`: the other side is known to hold it, as that of a
   * table which was made to follow this one.
   */
  readonly begin: "rows" | "log";
  /** The other side gets its first copy by this one, and not from a cluster that was there before. */
  readonly isFirst?: true;
  /** This cluster has just joined the table, and the other one, a follower then, has not named it as a copy yet. */
  readonly isUnheard?: true;
  /** Of a follower: the master's term, and the revision of its table, when it named this copy. An older list does not end it. */
  readonly listed?: readonly [term: number, revision: number];
  /**
   * The other cluster speaks the protocol of Apache Pegasus. `in`: its writes are taken, and nothing is shipped there;
   * `both`: those of this cluster go there, too. Absent = it is one of ours.
   */
  readonly thrift?: "in" | "both";
  /** The version of the other cluster (cluster_version.ts), as it last reported it. */
  readonly version?: number;
  /**
   * A clone of this cluster has written to the other one. `stopped`: the duplication is paused until an operator decides.
   * `discarding` or `merging`: `settle_dup` has begun to remove the clone's rows there, or to accept them here.
   */
  readonly divergence?: "stopped" | "discarding" | "merging";
  /** Unix milliseconds. */
  readonly createdAt: number;
}

/** The duplications to clusters of ours, which answer what meta servers ask each other. */
export function dupsOfOurs(dups: TableDups["dups"]): DupRecord[] {
  return [...dups.values()].filter(({ thrift }) => thrift === undefined);
}

/** Who may write a table that is duplicated, or was. */
export interface DupRole {
  /** Number of the decision: of two, the larger one holds. From 1 on. */
  readonly term: number;
  /** Id of the cluster that has this record. */
  readonly self: number;
  /** Ids of the clusters that take writes; with several of them each is a peer. */
  readonly masters: readonly number[];
  /** The clusters that take writes after the switch that is under way: until it has ended none does. */
  readonly next?: readonly number[];
}

/** Whether clients may write under this role. */
export function takesWrites({ self, masters, next }: DupRole): boolean {
  return next === undefined && masters.includes(self);
}

/**
 * Whether a cluster begins to take the writes: before, another one may have had them. So it is after a forced switch to the
 * cluster that is the master already, for it may never have heard of a master in between.
 */
export function beginsToLead(next: DupRole, before: DupRole): boolean {
  const isForced = before.next === undefined && before.masters.length === 1 &&
    next.masters.length === 1;
  return takesWrites(next) && (isForced || !before.masters.includes(next.self));
}

/** Whether neither this cluster nor another one takes writes. */
export function isFellow({ self, masters }: DupRole, other: number): boolean {
  return !masters.includes(self) && !masters.includes(other);
}

/** Whether a decision is newer than another one. A switch that ends keeps its term. */
export function isLater(next: DupRole, than: DupRole | undefined): boolean {
  if (than === undefined || next.term !== than.term) return next.term > (than?.term ?? 0);
  return than.next !== undefined && next.next === undefined;
}

/** What the variables of a table say about its duplications. */
export interface TableDups {
  /** Absent: the table was never duplicated. */
  readonly role: DupRole | undefined;
  /** Absent as well: an earlier version made the copy, and no cluster has told since. */
  readonly origin: DupOrigin | undefined;
  /** By the number of the duplication. */
  readonly dups: ReadonlyMap<number, DupRecord>;
}

/** Of a table without any. */
const NO_DUPS: TableDups = { role: undefined, origin: undefined, dups: new Map() };

/** Reads the variables of a table. */
export function tableDups(envs: ReadonlyMap<string, string>): TableDups {
  const role = readRole(envs.get(ROLE_ENV));
  const dups = new Map<number, DupRecord>();
  for (const [name, value] of envs) {
    const id = /^dup\.([1-9]\d{0,8})$/.exec(name)?.[1];
    const dup = id === undefined ? undefined : readDup(value);
    if (dup !== undefined) dups.set(Number(id), dup);
  }
  const origin = readOrigin(envs.get(ORIGIN_ENV));
  const isPlain = role === undefined && origin === undefined && dups.size === 0;
  return isPlain ? NO_DUPS : { role, origin, dups };
}

function readRole(value: string | undefined): DupRole | undefined {
  const { term, self, masters, next } = fieldsOf(value);
  if (!Number.isSafeInteger(term) || (term as number) < 1) return undefined;
  if (!isClusterId(self) || !areClusterIds(masters)) return undefined;
  const role = { term: term as number, self, masters };
  return areClusterIds(next) ? { ...role, next } : role;
}

function readOrigin(value: string | undefined): DupOrigin | undefined {
  const { cluster, table, createdAt } = fieldsOf(value);
  if (!isClusterId(cluster) || !isNumber(table) || !isNumber(createdAt)) return undefined;
  return { cluster, table, createdAt };
}

function isNumber(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

function isPair(value: unknown): value is [number, number] {
  return Array.isArray(value) && value.length === 2 && value.every(isNumber);
}

function readDup(value: string): DupRecord | undefined {
  const { cluster, table, state, failMode, begin, ...optional } = fieldsOf(value);
  const { isFirst, isUnheard, listed, thrift, version, divergence, createdAt } = optional;
  if (!isClusterId(cluster) || typeof table !== "string" || table === "") return undefined;
  return {
    cluster,
    table,
    state: state === "paused" ? "paused" : "running",
    failMode: failMode === "skip" ? "skip" : "slow",
    begin: begin === "log" ? "log" : "rows",
    ...(isFirst === true ? { isFirst } : {}),
    ...(isUnheard === true ? { isUnheard } : {}),
    ...(isNumber(version) ? { version } : {}),
    ...(isPair(listed) ? { listed } : {}),
    ...(thrift === "in" || thrift === "both" ? { thrift } : {}),
    ...(divergence === "stopped" || divergence === "discarding" || divergence === "merging"
      ? { divergence }
      : {}),
    createdAt: typeof createdAt === "number" ? createdAt : 0,
  };
}

function fieldsOf(value: string | undefined): Record<string, unknown> {
  try {
    const fields: unknown = JSON.parse(value ?? "{}");
    return typeof fields === "object" && fields !== null ? fields as Record<string, unknown> : {};
  } catch {
    return {};
  }
}

function isClusterId(id: unknown): id is number {
  return Number.isInteger(id) && (id as number) >= 1 && (id as number) <= CLUSTER_ID_MAX;
}

function areClusterIds(ids: unknown): ids is number[] {
  return Array.isArray(ids) && ids.every(isClusterId);
}
