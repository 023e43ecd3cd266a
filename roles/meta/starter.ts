// The user who began work that goes on after the answer, as a load or a restore: it ends when that user may not begin it any
// more. Rights are judged from the declaration of the request, as for one that comes now, and a refusal is kept like any other.

import { Err } from "../../src/base/errors.ts";
import type { MetaCore } from "../../src/meta/meta.ts";
import { usersWithRoles } from "../../src/meta/tables/user_store.ts";
import type { CallAudit } from "../../src/rpc/options.ts";
import { type Principal, Rank, type Starter } from "../../src/schema/access.ts";
import { refusalOf, type Rpc } from "../../src/schema/messages/rpc.ts";
import { judgeOf } from "./authorize.ts";

/** What is stored of a caller; `undefined` = the cluster itself, or nothing was forbidden to the caller. */
export function starterOf(who: Principal | undefined): Starter | undefined {
  if (who?.madeAt === undefined || who.rank >= Rank.SERVER) return undefined;
  return { user: who.name, madeAt: who.madeAt };
}

/** Why the user who began work by a request may not go on; `undefined` = nothing stands against it. */
export function whyEnded<Q>(
  { core, audit }: {
    readonly core: Pick<MetaCore, "reign">;
    readonly audit?: CallAudit | undefined;
  },
  by: Starter | undefined,
  rpc: Rpc<Q, unknown>,
  request: Q,
): string | undefined {
  const users = core.reign?.users;
  if (by === undefined || users === undefined) return undefined;
  const known = usersWithRoles(users).find(({ name }) => name === by.user);
  const rank = known?.admin === true ? Rank.ADMIN : Rank.USER;
  const who = { name: by.user, rank, roles: known?.roles ?? [], madeAt: by.madeAt };
  const detail = known?.createdAt === by.madeAt
    ? refusalOf(rpc, request, who, judgeOf(core))
    : `User "${by.user}", who started it, was dropped`;
  if (detail === undefined) return undefined;
  audit?.ended({ who, peer: "this process", rpc, request, error: Err.ACL_DENY, detail });
  return detail;
}
