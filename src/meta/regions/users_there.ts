// Who may use a table here and would be refused in another cluster, after a switch: users are not shipped, and rights only
// where the table was made there for its copy. Pure. docs/operate/cross-region-replication.md, "Authentication".

import {
  mayUse,
  type Principal,
  Rank,
  Right,
  roleKey,
  roleOf,
  type RoleRecord,
  type TableRights,
} from "../../schema/access.ts";
import type { UserThere } from "../../schema/messages/regions_rpc.ts";

/** A user who may log in. */
export interface Person extends Principal {
  /** False: with a certificate or a ticket, whether a cluster lists him or not. */
  readonly hasPassword: boolean;
}

/** All users that a cluster lists, by name. */
export function peopleOf(
  users: Iterable<
    { readonly name: string; readonly admin: boolean; readonly hasPassword: boolean }
  >,
  roles: readonly RoleRecord[],
): Map<string, Person> {
  const people = new Map<string, Person>();
  for (const { name, admin, hasPassword } of users) {
    const own = roles.filter(({ members }) => members.includes(name));
    const rank = admin || own.some((role) => role.admin) ? Rank.ADMIN : Rank.USER;
    people.set(name, { name, rank, hasPassword, roles: own.map((role) => roleKey(role.name)) });
  }
  return people;
}

/** What another cluster lets be known. */
export interface Told {
  /** Absent: it tells its users to administrators only. */
  readonly people?: ReadonlyMap<string, Person>;
  /** Absent: it did not answer. */
  readonly rights?: TableRights;
}

/**
 * The users of a table who would be refused there, or may be.
 *
 * @param people Of this cluster, as far as the asker may know them; who has a right on the table counts in any case.
 */
export function refusedThere(
  people: ReadonlyMap<string, Person>,
  rights: TableRights,
  told: Told,
): UserThere[] {
  const named = [...rights.keys()]
    .filter((name) => roleOf(name) === undefined && !people.has(name))
    .map((name) => ({ name, rank: Rank.USER, hasPassword: false }));
  return [...people.values(), ...named].flatMap((who) => {
    const may = [Right.READ, Right.WRITE].filter((right) => mayUse(rights, who, right));
    const there = may.length === 0 ? undefined : placeOf(who, may[0]! | may.at(-1)!, told);
    return there === undefined ? [] : [{ name: who.name, there }];
  }).sort((a, b) => a.name < b.name ? -1 : 1);
}

function placeOf(who: Person, needed: number, told: Told): UserThere["there"] | undefined {
  const { people, rights } = told;
  const found = people?.get(who.name);
  if (people !== undefined && found === undefined && who.hasPassword) return "unknown";
  if (rights === undefined) return "untold";
  if (!mayUse(rights, found ?? who, needed)) return "barred";
  // A user that a table names was known when they got the right.
  const isCertain = people !== undefined || !who.hasPassword || rights.has(who.name);
  return isCertain ? undefined : "untold";
}
