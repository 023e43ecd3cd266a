// ACL. Where clients must log in, it shows the users of the cluster, which are made in its shell; elsewhere it also makes users of its
// own, who may do less than a client without a log-in. docs/develop/redis.md, "Users".

import { randomBytes } from "node:crypto";
import { fromUtf8 } from "../../../base/bytes.ts";
import type { Args } from "../../evaluator/values/arguments.ts";
import {
  array,
  integer,
  mapReply,
  NIL,
  OK,
  refusal,
  type Reply,
  textReply,
} from "../../evaluator/values/reply.ts";
import type { Client } from "../client.ts";
import { sawRefusal } from "../client_facts.ts";
import { NO_AUTH, NO_INTEGER } from "../errors.ts";
import type { ListedUser } from "../host.ts";
import {
  type Missing,
  missingFor,
  NEW_USER,
  type Permissions,
  rulesWith,
  textOf,
  type Use,
  type UserRules,
  type Vocabulary,
  wordsOf,
} from "../kept/rules.ts";
import { storedUsersOf } from "../kept/users.ts";
import { bySubcommand, integerOf, type OwnCommand, ownCommandsOf, wordOf } from "./own_command.ts";

/** All commands, as ACL needs to know them. */
export interface CommandBook extends Vocabulary {
  readonly byCategory: () => ReadonlyMap<string, readonly string[]>;
  /** What a command wants to do; `undefined`: nothing that needs a right, or it is no command. */
  readonly useOf: (words: Args) => Use | undefined;
}

const ELSEWHERE = refusal(
  "ERR the cluster requires authentication, so manage users in pegasus shell: create_user, grant",
);
const NO_FILE = refusal(
  "ERR there is no ACL file: the cluster has stored a user as soon as ACL SETUSER returns",
);
const ALL_POWERFUL = refusal(
  'ERR unauthenticated clients have full access while the cluster has auth = "off"; with ' +
    'auth = "required" they have to log in',
);
const BAD_BITS = refusal(
  "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096",
);

const EVERYTHING: UserRules = {
  ...NEW_USER,
  isOn: true,
  commands: ["+@all"],
  keys: ["~*"],
  channels: ["&*"],
};

/** What the cluster lets a user do, as rules. Passwords are kept by the cluster, and not shown. */
function rulesOf({ hasPassword, mayRead, mayWrite }: ListedUser): UserRules {
  const commands = mayRead && mayWrite
    ? ["+@all"]
    : ["-@all", ...mayRead ? ["+@read"] : mayWrite ? ["+@write"] : []];
  return { ...EVERYTHING, isOpen: !hasPassword, commands };
}

/** All users: the one of clients that have not logged in, those of the cluster, and those made here. */
async function usersOf(
  { account, host: { anyone }, database }: Client,
): Promise<ReadonlyMap<string, UserRules>> {
  const listed = await account!.users(database);
  const all = new Map(listed.map((user) => [user.name, rulesOf(user)]));
  if (anyone === undefined) return all;
  return new Map([
    [anyone.name, { ...EVERYTHING, isOpen: true }],
    ...[...all].filter(([name]) => name !== anyone.name),
    ...await storedUsersOf(anyone).look(),
  ]);
}

function shown({ commands, keys, channels }: Permissions): Readonly<Record<string, Reply>> {
  const joined = (rules: readonly string[]) => textReply(rules.join(" "));
  return { commands: joined(commands), keys: joined(keys), channels: joined(channels) };
}

/** ACL GETUSER. */
function factsOf(rules: UserRules): Reply {
  const { isOn, isOpen, passwords, selectors } = rules;
  const flags = [isOn ? "on" : "off", ...isOpen ? ["nopass"] : []].map(textReply);
  return mapReply({
    flags: { kind: "set", items: flags },
    passwords: array(passwords.map(textReply)),
    ...shown(rules),
    selectors: array(selectors.map((one) => mapReply(shown(one)))),
  });
}

/** ACL SETUSER: all words, or none. */
async function setUser(client: Client, args: Args, book: CommandBook): Promise<Reply> {
  const { anyone } = client.host;
  if (anyone === undefined) return ELSEWHERE;
  const [name, ...words] = args.map((arg) => fromUtf8(arg));
  if (/[\s\0]/.test(name!)) {
    return refusal("ERR Usernames can't contain spaces or null characters");
  }
  const before = await usersOf(client);
  const stored = storedUsersOf(anyone);
  const rules = wordsOf(words.join(" "));
  if (name === anyone.name) {
    const wanted = rulesWith(before.get(name)!, rules, book);
    return "why" in wanted
      ? problemWith(wanted)
      : textOf(wanted) === textOf(before.get(name)!)
      ? OK
      : ALL_POWERFUL;
  }
  if (before.has(name!) && !(await stored.look()).has(name!)) {
    return refusal(`ERR "${name}" is a cluster user: change it in pegasus shell`);
  }
  const problem = await stored.change((all) => {
    const next = rulesWith(all.get(name!) ?? NEW_USER, rules, book);
    return "why" in next ? problemWith(next) : new Map(all).set(name!, next);
  });
  return problem ?? OK;
}

function problemWith({ word, why }: { readonly word: string; readonly why: string }): Reply {
  const shown = /^[><]/.test(word) ? word[0]! : word;
  return refusal(`ERR Error in ACL SETUSER modifier '${shown}': ${why}`);
}

async function deleteUsers(client: Client, args: Args): Promise<Reply> {
  const { host: { anyone }, others } = client;
  if (anyone === undefined) return ELSEWHERE;
  await client.account!.users(client.database);
  const names = new Set(args.map(fromUtf8));
  if (names.has(anyone.name)) {
    return refusal(`ERR The '${anyone.name}' user cannot be removed`);
  }
  let count = 0;
  const problem = await storedUsersOf(anyone).change((all) => {
    const left = [...all].filter(([name]) => !names.has(name));
    count = all.size - left.length;
    return new Map(left);
  });
  if (problem !== undefined) return problem;
  for (const one of others.all()) {
    const isGone = one.account?.limits !== undefined && names.has(one.account.name);
    if (isGone && one !== client) one.hangUp("its user was deleted");
  }
  return integer(count);
}

const DENIED: Readonly<Record<Missing, (user: string, object: string) => string>> = {
  command: (user, object) => `User ${user} has no permissions to run the '${object}' command`,
  key: () => "No permissions to access a key",
  channel: () => "No permissions to access a channel",
};

async function tryOut(client: Client, [name, ...words]: Args, book: CommandBook): Promise<Reply> {
  const user = fromUtf8(name!);
  const rules = (await usersOf(client)).get(user);
  if (rules === undefined) return refusal(`ERR User '${user}' not found`);
  if (!book.isCommand(wordOf(words[0]))) {
    return refusal(`ERR Command '${fromUtf8(words[0]!)}' not found`);
  }
  const use = book.useOf(words);
  const missing = use && missingFor(rules, use);
  return missing === undefined ? OK : textReply(DENIED[missing.what](user, missing.object));
}

/** Why a user with rules may not do what a client has said; `undefined`: they may. */
export function denial(client: Client, use: Use | undefined): Reply | undefined {
  const { name, limits } = client.account!;
  const rules = limits!();
  if (rules === undefined) {
    client.isLeaving = true;
    return NO_AUTH;
  }
  const missing = use && missingFor(rules, use);
  if (missing === undefined) return undefined;
  const { what, object } = missing;
  sawRefusal(client, { reason: what, object, user: name });
  return refusal(`NOPERM ${DENIED[what](name, object)}`);
}

/** ACL LOG: what was refused, the newest first. */
async function log(client: Client, [what]: Args): Promise<Reply> {
  const { host: { refusals, now }, account, database } = client;
  await account!.users(database);
  if (wordOf(what) === "reset") {
    refusals.all = [];
    return OK;
  }
  const count = what === undefined ? 10 : integerOf(what, 0);
  if (count === undefined) return NO_INTEGER;
  return array(
    refusals.all.slice(0, count).map((one) =>
      mapReply({
        count: integer(one.count),
        reason: textReply(one.reason),
        context: textReply(one.context),
        object: textReply(one.object),
        username: textReply(one.user),
        "age-seconds": { kind: "double", value: (now() - one.at) / 1000 },
        "client-info": textReply(one.client),
        "entry-id": integer(one.id),
        "timestamp-created": integer(one.at),
        "timestamp-last-updated": integer(one.lastAt),
      })
    ),
  );
}

function generate([bits]: Args): Reply {
  const wanted = bits === undefined ? 256 : integerOf(bits, 1, 4096);
  if (wanted === undefined) return BAD_BITS;
  const digits = Math.ceil(wanted / 4);
  return textReply(randomBytes(Math.ceil(digits / 2)).toString("hex").slice(0, digits));
}

export function aclCommand(book: CommandBook): OwnCommand {
  const category = ([name]: Args): Reply => {
    const all = book.byCategory();
    if (name === undefined) return array([...all.keys()].map(textReply));
    const found = all.get(wordOf(name));
    if (found === undefined) return refusal(`ERR Unknown category '${fromUtf8(name)}'`);
    return array(found.map(textReply));
  };
  const listed = async (client: Client, show: (name: string, rules: UserRules) => string) =>
    array([...await usersOf(client)].map(([name, rules]) => textReply(show(name, rules))));
  const run = bySubcommand("acl", {
    whoami: { arity: 2, isAdmin: false, run: ({ account }) => textReply(account!.name) },
    users: { arity: 2, run: (client) => listed(client, (name) => name) },
    list: {
      arity: 2,
      run: (client) => listed(client, (name, rules) => `user ${name} ${textOf(rules)}`),
    },
    getuser: {
      arity: 3,
      run: async (client, [name]) => {
        const rules = (await usersOf(client)).get(fromUtf8(name!));
        return rules === undefined ? NIL : factsOf(rules);
      },
    },
    setuser: { arity: -3, run: (client, args) => setUser(client, args, book) },
    deluser: { arity: -3, run: deleteUsers },
    dryrun: { arity: -4, run: (client, args) => tryOut(client, args, book) },
    log: { arity: -2, run: log },
    load: { arity: 2, run: () => NO_FILE },
    save: { arity: 2, run: () => NO_FILE },
    cat: { arity: -2, isAdmin: false, run: (_, args) => category(args) },
    genpass: { arity: -2, isAdmin: false, run: (_, args) => generate(args) },
  });
  return ownCommandsOf("server")("acl", -2, "admin noscript loading stale", run);
}
