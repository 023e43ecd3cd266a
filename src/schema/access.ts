// Who may do what: principals, ranks, users and the rights of tables, as pure data. The handshake
// (src/rpc/identity/handshake.ts) finds out the user's name; what a call needs stands in its declaration
// (messages/rpc.ts); what a user may do with a table follows from the table's variables.
// Invariant: whatever is not understood gives no right. docs/SECURITY.md; docs/internals/wire-protocol.md, "Authentication".

import {
  bool,
  bytes,
  list,
  type Of,
  optional,
  str,
  struct,
  u32,
  u53,
  withDefault,
} from "./codec/field.ts";

/** How much a caller may do; more includes less. */
export const Rank = {
  /** A user: what tables allow, and questions about the cluster. */
  USER: 1,
  /** An administrator: every table, every change of the cluster. */
  ADMIN: 2,
  /** A server of the cluster, or a caller that holds its secret. */
  SERVER: 3,
} as const;

/** Who is at the other end of a connection. */
export interface Principal {
  /** Name of the user, {@link CLUSTER_USER} for servers, "" for a caller without a name. */
  readonly name: string;
  /** One of {@link Rank}; changes when the user becomes an administrator, or is one no more. */
  rank: number;
  /** His roles as tables name them, {@link roleKey}; changes with them. */
  roles?: readonly string[];
  /** When the cluster listed the user, Unix seconds; absent = it does not. A later user of the same name is another one. */
  madeAt?: number | undefined;
}

/** The user who began work that goes on: the name, and when the cluster listed that user, Unix seconds. */
export interface Starter {
  readonly user: string;
  readonly madeAt: number;
}

/**
 * Whether a user may continue a session or a scan that was left at a server. Without authentication
 * any caller may.
 */
export function mayContinue(owner: string, user: string): boolean {
  return owner === user || owner === "" || user === "";
}

/** The name under which holders of the cluster's secret or of a server certificate appear. */
export const CLUSTER_USER = "@cluster";

/** Principal of every caller while authentication is off. */
export const TRUSTED: Principal = { name: "", rank: Rank.SERVER };

/** Most users of one cluster: they are stored, and sent to servers, as a whole. */
export const USERS_MAX = 1000;

/** Names of users: what fits between the commas of a table variable. */
export const USER_NAME = /^[0-9A-Za-z_][0-9A-Za-z_.@-]{0,63}$/;

/** Why a name cannot be a user's; `undefined` if it can. */
export function userNameProblem(name: string, kind = "User"): string | undefined {
  if (USER_NAME.test(name)) return undefined;
  return `${kind} name ${
    JSON.stringify(name)
  }: expected 1 to 64 letters, digits, "_", ".", "-" or ` +
    `"@", the first a letter, a digit or "_"`;
}

/** Most roles, and most memberships in all of them together: they are stored as a whole, too. */
export const ROLES_MAX = 100;
export const MEMBERSHIPS_MAX = 5000;

/** Stands before the name of a role where users are named; no user's name has a colon. */
const ROLE_PREFIX = "role:";

/** A role among the names of users: in the variables of tables, and where rights are given. */
export function roleKey(role: string): string {
  return ROLE_PREFIX + role;
}

/** The role that is named; `undefined` if it is a user. */
export function roleOf(key: string): string | undefined {
  return key.startsWith(ROLE_PREFIX) ? key.slice(ROLE_PREFIX.length) : undefined;
}

/** What a server keeps instead of a password (RFC 5802, section 3). */
export const verifier = struct({
  salt: bytes,
  iterations: u32,
  storedKey: bytes,
  serverKey: bytes,
});
export type Verifier = Of<typeof verifier>;

const userFields = {
  name: str,
  admin: bool,
  /** Absent: the user has no password and comes with a certificate. */
  verifier: optional(verifier),
  /** Unix seconds. */
  createdAt: u53,
};
export const userRecord = struct(userFields);
export type UserRecord = Of<typeof userRecord>;

/** A user with what his roles give him: `admin` if one of them is an administrator. */
const memberRecord = struct({
  ...userFields,
  /** By {@link roleKey}. */
  roles: withDefault(list(str, ROLES_MAX), []),
});

/** What servers let in: records with roles, or without any. */
export type KnownUser = UserRecord & { readonly roles?: readonly string[] };

/** What several users are allowed together. */
export const roleRecord = struct({
  name: str,
  /** Its members are administrators. */
  admin: bool,
  /** Unix seconds. */
  createdAt: u53,
  members: list(str, USERS_MAX),
});
export type RoleRecord = Of<typeof roleRecord>;

/** All users, as a server has to know them. */
export const accessState = struct({
  /** Of the stored node; 0 = no user was ever stored. Another store counts anew. */
  version: u53,
  users: list(memberRecord, USERS_MAX),
  /** Checksum of the users: two states with the same one are the same, whatever store they are from. */
  digest: withDefault(str, ""),
});
export type AccessState = Of<typeof accessState>;

/** Before anybody said who there is. */
export const NO_USERS: AccessState = { version: 0, users: [], digest: "" };

/** What a user may do with one table, as bits. */
export const Right = { READ: 1, WRITE: 2, ADMIN: 4, DUPLICATE: 8 } as const;

/** Rights by their names in the shell and on the wire. */
export const RIGHT_BY_NAME = {
  read: Right.READ,
  write: Right.WRITE,
  admin: Right.ADMIN,
  /** For another cluster: its table may be shipped here (docs/internals/duplication.md). */
  duplicate: Right.DUPLICATE,
} as const;
export type RightName = keyof typeof RIGHT_BY_NAME;

/** What a request for the rows of a partition needs on its table. */
export const DATA_RIGHTS = {
  "read": Right.READ,
  "write": Right.WRITE,
  /** Writes whose answer tells what was stored before. */
  "read and write": Right.READ | Right.WRITE,
  /** Rows of another cluster, with their versions. */
  "duplicate": Right.DUPLICATE,
} as const;

/**
 * Which callers may send a call at all. Servers may send all of them, administrators all but those of servers, users those
 * for "user". The others need these rights on the table whose partition the request names.
 */
export type Access = "user" | "admin" | "server" | keyof typeof DATA_RIGHTS;

/**
 * Something that a request touches beside its own partition, and what a user needs for it. Administrators need nothing more.
 */
export type Touch =
  /** The cluster as a whole. */
  | "admin"
  /** A table, with a right on it; `any`: one of read, write and duplicate, or being its guest. */
  | { readonly table: string; readonly right: RightName | "any" }
  /** A name that leads programs to another table from now on: needs the place `name:NAME`. */
  | { readonly newName: string }
  /** Backups or sets of a store, which may hold rows of every table: needs the place `store:NAME`. */
  | { readonly store: string }
  /** Another cluster, as the user that this cluster is there, who may do more than the caller: `cluster:NAME`. */
  | { readonly cluster: string }
  /** The password of this user, who must be the caller. */
  | { readonly passwordOf: string };

/** Decides about what follows from tables and users. @returns Why the caller may not touch it */
export type Judge = (
  touch: Extract<Touch, { readonly table: string } | { readonly passwordOf: string }>,
  who: Principal,
) => string | undefined;

/** The least rank for a call. */
export function rankFor(access: Access): number {
  if (access === "server") return Rank.SERVER;
  return access === "admin" ? Rank.ADMIN : Rank.USER;
}

/**
 * What is no table has no variables that could name users. The right to it is a role of its name, whose members have it:
 * `store:nightly`, or `store:*` for all.
 */
const PLACE_NAME =
  /^(?:(?:store|cluster):[0-9A-Za-z_.-]{1,64}|name:[0-9A-Za-z._:-]{1,128}|(?:store|cluster|name):[0-9A-Za-z._:-]{0,128}\*)$/;

/** Whether a role is the right to a place. */
export function isPlace(role: string): boolean {
  return PLACE_NAME.test(role);
}

/** Why a user may not use a place; `undefined` if they may. @param verb What the request does with it, for people */
function placeDenial(who: Principal, place: string, verb: string): string | undefined {
  if (who.rank >= Rank.ADMIN) return undefined;
  for (const key of who.roles ?? []) {
    const given = roleOf(key) ?? "";
    if (given === place) return undefined;
    if (given.endsWith("*") && isPlace(given) && place.startsWith(given.slice(0, -1))) {
      return undefined;
    }
  }
  return `User "${who.name}" may not ${verb}; an administrator can allow it: ` +
    `grant_role ${place} ${who.name}`;
}

/** Why a caller may not touch something; `undefined` if they may. The one place where that is decided, for all protocols. */
export function touchDenial(touch: Touch, who: Principal, judge?: Judge): string | undefined {
  if (who.rank >= Rank.ADMIN) return undefined;
  if (touch === "admin") return `User "${who.name}" may not do this: it requires an administrator`;
  if ("newName" in touch) {
    return placeDenial(who, `name:${touch.newName}`, `give a table the name "${touch.newName}"`);
  }
  if ("store" in touch) {
    return placeDenial(who, `store:${touch.store}`, `read the repository "${touch.store}"`);
  }
  if ("cluster" in touch) {
    return placeDenial(who, `cluster:${touch.cluster}`, `act in the cluster "${touch.cluster}"`);
  }
  return judge === undefined ? touchDenial("admin", who) : judge(touch, who);
}

/** The variables of a table that say who may do what; each a list of names with commas. */
export const RIGHT_ENVS = {
  "replica_access_controller.allowed_users": Right.READ | Right.WRITE,
  "replica_access_controller.read_users": Right.READ,
  "replica_access_controller.write_users": Right.WRITE,
  // Who may give rights has them all.
  "replica_access_controller.admin_users": Right.READ | Right.WRITE | Right.ADMIN,
  "replica_access_controller.duplicate_users": Right.DUPLICATE,
} as const;
export type RightEnv = keyof typeof RIGHT_ENVS;

/** The list of Apache Pegasus, which grants both read and write. */
export const ALLOWED_ENV: RightEnv = "replica_access_controller.allowed_users";

/** The variable behind a single right. */
export const ENV_OF_RIGHT: Readonly<Record<RightName, RightEnv>> = {
  read: "replica_access_controller.read_users",
  write: "replica_access_controller.write_users",
  admin: "replica_access_controller.admin_users",
  duplicate: "replica_access_controller.duplicate_users",
};

/** The bits of {@link Right} that a table grants to each user and role. Only administrators need no grant. */
export type TableRights = ReadonlyMap<string, number>;

/** A table without grants. */
export const NO_RIGHTS: TableRights = new Map();

/** Stands alone in a list that gives the right to no user. */
export const NOBODY_LISTED = "-";

/** Names of a list with commas. */
export function namesOf(value: string | undefined): string[] {
  return (value ?? "").split(",").map((name) => name.trim()).filter((name) => name !== "");
}

/** The rights that the variables of a table give. */
export function tableRights(envs: ReadonlyMap<string, string>): TableRights {
  return rightsOfLists(envs, RIGHT_ENVS);
}

function rightsOfLists(
  envs: ReadonlyMap<string, string>,
  lists: Readonly<Record<string, number>>,
): TableRights {
  const rights = new Map<string, number>();
  for (const [env, bits] of Object.entries(lists)) {
    for (const name of namesOf(envs.get(env))) {
      if (name !== NOBODY_LISTED) rights.set(name, (rights.get(name) ?? 0) | bits);
    }
  }
  return rights;
}

/** Whether read or write has ever been granted on a table. The previous release lets every user into any other table. */
export function hasDataGrants(envs: ReadonlyMap<string, string>): boolean {
  return [ALLOWED_ENV, ENV_OF_RIGHT.read, ENV_OF_RIGHT.write]
    .some((env) => namesOf(envs.get(env)).length > 0);
}

/** Records that the last grant is gone, so that neither a rolling upgrade nor a rollback undoes its revocation. */
export function markRevoked(before: ReadonlyMap<string, string>, after: Map<string, string>): void {
  if (hasDataGrants(before) && !hasDataGrants(after)) after.set(ALLOWED_ENV, NOBODY_LISTED);
}

/** Whether a caller has all of the rights `needed`, by itself or by its roles. Asked for every request: 20 ns. */
export function mayUse(rights: TableRights, who: Principal, needed: number): boolean {
  if (who.rank >= Rank.ADMIN) return true;
  let has = rights.get(who.name) ?? 0;
  if ((has & needed) === needed) return true;
  for (const role of who.roles ?? []) has |= rights.get(role) ?? 0;
  return (has & needed) === needed;
}

/** Lists the tables whose users are this table's guests (redis_guests.ts). */
export const SHARED_WITH_ENV = "redis.shared_with";

/** The settings that decide who has access to a table. */
export const ACCESS_ENVS: readonly string[] = [...Object.keys(RIGHT_ENVS), SHARED_WITH_ENV];

/** The derived lists of guests, by the permission that they have on their own tables. */
export const GUEST_ENVS: Readonly<Record<string, number>> = {
  "guests.read": Right.READ,
  "guests.write": Right.WRITE,
};

/** Is added to the bits of {@link Right} that a request needs, if guests may send it. */
export const OR_GUEST = 16;

/** The permissions of a table's guests; `undefined` if the table is not shared. */
export function guestRights(envs: ReadonlyMap<string, string>): TableRights | undefined {
  return envs.has(SHARED_WITH_ENV) ? rightsOfLists(envs, GUEST_ENVS) : undefined;
}

/** A user who may do something with a table may know where it is. @returns Why this one may not */
export function strangerTo(
  table: string,
  envs: ReadonlyMap<string, string>,
  who: Principal,
): string | undefined {
  const guests = guestRights(envs) ?? NO_RIGHTS;
  if (mayUse(guests, who, Right.READ) || mayUse(guests, who, Right.WRITE)) return undefined;
  const rights = tableRights(envs);
  const some = [Right.READ, Right.WRITE, Right.DUPLICATE].some((right) =>
    mayUse(rights, who, right)
  );
  return some ? undefined : denial(who, Right.READ, table);
}

/** The rights among some bits. */
export function namesOfBits(bits = 0): RightName[] {
  const names = Object.keys(RIGHT_BY_NAME) as RightName[];
  return names.filter((name) => (bits & RIGHT_BY_NAME[name]) !== 0);
}

/** The refusal for a caller that may not. */
export function denial(who: Principal, needed: number, table: string): string {
  const names = namesOfBits(needed);
  const verbs = names.map((name) => name === "admin" ? "administer" : name).join(" and ");
  return `User "${who.name}" may not ${verbs} table "${table}"; an administrator ` +
    `can allow it: grant ${who.name} ${names.join(",")} ${table}`;
}
