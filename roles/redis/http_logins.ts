// Checks the passwords of a separate gateway's HTTP callers. The gateway has no credentials with which it could load the users, so
// it logs in to the cluster as the caller, as it does for Redis clients.

import { withTimeout } from "../../src/base/async.ts";
import { Err, hasCode, StoreError } from "../../src/base/errors.ts";
import { Rank } from "../../src/schema/access.ts";
import type { LoginDelegate } from "../server/http/login.ts";
import { type Accounts, WRONG } from "./accounts.ts";

/** During an outage, metrics matter most. A password that was right is then accepted after this time, in ms. */
const RECHECK_MS = 1500;
const UNAVAILABLE = "The cluster cannot check the password now; retry shortly";

/** See the file comment. */
export function httpLogins(accounts: Accounts): LoginDelegate {
  return async (name, password, needsAdmin) => {
    const isKnown = accounts.isKnown(name, password);
    const login = accounts.login(name, password, "");
    const outcome = await (isKnown ? withTimeout(login, RECHECK_MS) : login);
    const user = { name, rank: Rank.USER };
    if (outcome === undefined || "refusal" in outcome) {
      if (outcome?.refusal === WRONG) return undefined;
      return isKnown && !needsAdmin ? user : UNAVAILABLE;
    }
    // While authentication is optional, every user may do everything.
    if (accounts.anyone !== undefined) return { name, rank: Rank.SERVER };
    if (!needsAdmin) return user;
    try {
      await outcome.account.cluster.admin.users.list();
      return { name, rank: Rank.ADMIN };
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return hasCode(error, Err.ACL_DENY) ? user : UNAVAILABLE;
    }
  };
}
