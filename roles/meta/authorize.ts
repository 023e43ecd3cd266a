// What a user may ask meta, where it depends on a table or on the user himself: judged against the state the leader
// has stored. What a request needs stands in its declaration (src/schema/messages/rpc.ts). docs/operate/security/authorization.md, "Permissions".

import type { MetaCore } from "../../src/meta/meta.ts";
import { META_REQUESTS, type MetaRequest } from "../../src/meta/state/io.ts";
import {
  denial,
  type Judge,
  mayUse,
  type Principal,
  Right,
  RIGHT_BY_NAME,
  strangerTo,
  tableRights,
} from "../../src/schema/access.ts";
import { refusalOf } from "../../src/schema/messages/rpc.ts";
import { withGuests } from "../../src/schema/redis_guests.ts";

type Reigning = Pick<MetaCore, "reign">;

/** Why a caller may not ask this; `undefined` if it may. */
export function forbidden(
  core: Reigning,
  { name, body }: MetaRequest,
  who: Principal,
): string | undefined {
  return refusalOf(META_REQUESTS[name], body, who, judgeOf(core));
}

/** Decides for the meta server of this core. Who does not lead knows neither tables nor users, and says that. */
export function judgeOf(core: Reigning): Judge {
  return (touch, who) => {
    if (core.reign?.started !== true) return undefined;
    if ("passwordOf" in touch) return onPassword(core, touch.passwordOf, who);
    const { table, right } = touch;
    if (right === "admin") return onTable(core, table, who);
    const envs = envsOf(core, table);
    if (envs === undefined) return undefined;
    if (right === "any") return strangerTo(table, envs, who);
    const needed = RIGHT_BY_NAME[right];
    return mayUse(tableRights(envs), who, needed) ? undefined : denial(who, needed, table);
  };
}

function envsOf({ reign }: Reigning, table: string) {
  const find = (name: string) => reign?.cluster.byName(name)?.info;
  const info = find(table);
  return info && withGuests(info, find).envs;
}

/** A certificate ends, and is not renewed for a user who left; a password that the user made would outlive both. */
function onPassword({ reign }: Reigning, name: string, who: Principal): string | undefined {
  if (name !== who.name) return `User "${who.name}" may change only their own password`;
  if (reign?.users.byName.get(name)?.verifier !== undefined) return undefined;
  return `User "${name}" has no password to change; an administrator can set one: set_password ` +
    `${name}`;
}

/**
 * The table's administrators only, hence none if there is no such table: refusals are kept in the audit up to a
 * rate, while every failed change is.
 */
function onTable(core: Reigning, table: string, who: Principal): string | undefined {
  const envs = envsOf(core, table);
  if (envs !== undefined && mayUse(tableRights(envs), who, Right.ADMIN)) return undefined;
  return denial(who, Right.ADMIN, table);
}
