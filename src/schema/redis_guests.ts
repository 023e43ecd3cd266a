// The guests of a table: users of other tables who may use its Redis channels and read its function libraries.
// Invariant: the lists are derived whenever a table is described, and meta never stores them, so they follow every revocation.
// docs/internals/redis-gateway.md, "Guests".

import { GUEST_ENVS, namesOf, SHARED_WITH_ENV, tableRights } from "./access.ts";
import type { TableInfo } from "./types.ts";

/** The description of a table with its current guests. @param find Looks up another table by name */
export function withGuests(
  info: TableInfo,
  find: (name: string) => TableInfo | undefined,
): TableInfo {
  if (!info.envs.has(SHARED_WITH_ENV)) return info;
  const others = namesOf(info.envs.get(SHARED_WITH_ENV)).map((name) => find(name))
    .flatMap((other) => other?.status === "available" ? [tableRights(other.envs)] : []);
  const envs = new Map(info.envs);
  for (const [env, right] of Object.entries(GUEST_ENVS)) {
    const names = others.flatMap((rights) =>
      [...rights].flatMap(([name, bits]) => bits & right ? [name] : [])
    );
    envs.set(env, [...new Set(names)].join(","));
  }
  return { ...info, envs };
}

/** The settings without the lists that {@link withGuests} has added. */
export function withoutGuests(envs: ReadonlyMap<string, string>): Map<string, string> {
  return new Map([...envs].filter(([name]) => !Object.hasOwn(GUEST_ENVS, name)));
}
