// Who may look at what other users do, and change what all of them notice: administrators of the cluster, as its servers
// say it.

import { Err, hasCode } from "../../../base/errors.ts";
import type { Client } from "../client.ts";
import type { Account } from "../host.ts";
import { OK, type Reply } from "../../evaluator/values/reply.ts";
import type { Subcommand } from "./own_command.ts";

/** Whether the user of a client is an administrator. Without authentication all are. @throws {StoreError} */
export async function isAdministrator(client: Client): Promise<boolean> {
  try {
    await needAdministrator(client);
    return true;
  } catch (error) {
    if (hasCode(error, Err.ACL_DENY)) return false;
    throw error;
  }
}

/** That a user is one is believed for so long, ms (docs/SECURITY.md). */
const SURE_MS = 1000;
/** When that was found out, monotonic ms. */
const provenAt = new WeakMap<Account, number>();

/** @throws {StoreError} ACL_DENY: the user of the client is none. */
export async function needAdministrator({ account, database }: Client): Promise<void> {
  if (performance.now() - (provenAt.get(account!) ?? -Infinity) < SURE_MS) return;
  await account!.users(database);
  provenAt.set(account!, performance.now());
}

/** A subcommand without arguments that only administrators may run, and that replies OK. */
export function forAdministrators(act: (client: Client) => void): Subcommand {
  const run = async (client: Client): Promise<Reply> => {
    await needAdministrator(client);
    act(client);
    return OK;
  };
  return { arity: 2, run };
}
