// Users that ACL SETUSER has made, for fronts that serve clients without a log-in: they limit what a client does that logs in as one of
// them. Users of a cluster that asks who its clients are belong to the cluster. docs/develop/redis.md, "Users".

import { sleep } from "../../../base/async.ts";
import { utf8 } from "../../../base/bytes.ts";
import { memoize } from "../../../base/memoize.ts";
import { background, isTransient } from "../../../observe/background.ts";
import type { Client, ClientList } from "../client.ts";
import type { Account, Keyspace, LoginResult } from "../host.ts";
import { HiddenHash } from "./hidden_hash.ts";
import { USERS } from "./hidden_keys.ts";
import { isPasswordOf, mayHear, rulesFrom, textOf, type UserRules } from "./rules.ts";

/** Fronts look for changes of others so often, ms, while such a user is connected. */
const LOOK_MS = 1000;
const WRONG = "WRONGPASS invalid username-password pair or user is disabled.";

/** The users in one table. */
class StoredUsers extends HiddenHash<UserRules> {
  readonly #followed = new WeakSet<ClientList>();

  constructor(keyspace: Keyspace) {
    super(keyspace, {
      key: USERS,
      what: "the users",
      read: (_, bytes) => rulesFrom(bytes),
      write: (rules) => utf8(textOf(rules)),
      bytesMax: 1024 * 1024,
    });
  }

  /** @returns `undefined`: there is no such user. @throws {StoreError} */
  async login(anyone: Account, name: string, password: string): Promise<LoginResult | undefined> {
    const rules = (await this.look()).get(name);
    if (rules === undefined) return undefined;
    if (!rules.isOn || !isPasswordOf(rules, password)) return { refusal: WRONG };
    const account = {
      name,
      identity: () => `${name} acl`,
      keyspaces: anyone.keyspaces,
      database: (index: number) => anyone.database(index),
      users: (database: number) => anyone.users(database),
      limits: () => this.known.get(name),
    };
    return { account };
  }

  /** Ends connections whose users are gone, or may not hear any more what they listen to. */
  follow(clients: ClientList): void {
    if (this.#followed.has(clients)) return;
    this.#followed.add(clients);
    void this.#follow(clients);
  }

  async #follow(clients: ClientList): Promise<void> {
    for (;;) {
      await sleep(LOOK_MS);
      const limited = [...clients.all()].filter(({ account }) => account?.limits !== undefined);
      if (limited.length === 0) return void this.#followed.delete(clients);
      // While the table does not answer, what was true last counts.
      await background("reload_redis_users", () => this.look(), [isTransient]);
      for (const client of limited) {
        if (!mayStay(client)) client.hangUp("its user or permissions were removed");
      }
    }
  }
}

/** Whether a client still has its user, with the right to hear what it listens to. */
function mayStay({ account, subscriptions }: Client): boolean {
  if (account?.limits === undefined) return true;
  const rules = account.limits();
  if (rules === undefined) return false;
  const { channels, shardChannels, patterns } = subscriptions;
  const namesOf = (all: typeof channels) => [...all.values()].map(({ name }) => name);
  return mayHear(rules, [...namesOf(channels), ...namesOf(shardChannels)], false) &&
    mayHear(rules, namesOf(patterns), true);
}

/** Each table has its own. */
const usersIn = memoize((table: Keyspace) => new StoredUsers(table));

/** They belong to the first table. */
export function storedUsersOf(account: Account): StoredUsers {
  return usersIn(account.database(0)!);
}
