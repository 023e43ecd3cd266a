// Commands about the connection itself: who the client is, and how it wants to be talked to.

import { EMPTY, fromUtf8 } from "../../../base/bytes.ts";
import type { Args } from "../../evaluator/values/arguments.ts";
import {
  array,
  bytes,
  integer,
  mapReply,
  OK,
  refusal,
  type Reply,
  simple,
  textReply,
} from "../../evaluator/values/reply.ts";
import type { Client } from "../client.ts";
import { sawRefusal } from "../client_facts.ts";
import { NO_INTEGER, SYNTAX_ERROR, wrongArity } from "../errors.ts";
import { storedUsersOf } from "../kept/users.ts";
import {
  integerOf,
  NOW_IN_MULTI,
  type OwnCommand,
  ownCommandsOf,
  toAllShards,
  wordOf,
} from "./own_command.ts";
import type { RespVersion } from "../reply_writer.ts";
import { retrack } from "../tracking.ts";
import { resubscribe } from "./pubsub.ts";

/** What the front calls itself where clients compare versions. Some refuse older ones. */
export const REDIS_VERSION = "7.2.0";

const NO_PASSWORD = refusal(
  "ERR AUTH <password> called without any password configured for the default user. Are you sure " +
    "your configuration is correct?",
);
const HELLO_FIRST = refusal(
  "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> " +
    "AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol " +
    "version at the same time",
);
export const BAD_NAME = refusal(
  "ERR Client names cannot contain spaces, newlines or special characters.",
);
export const NO_DATABASE = refusal("ERR DB index is out of range");

export function databaseOf(index: Uint8Array | undefined): number | undefined {
  return integerOf(index, -(2 ** 31), 2 ** 31 - 1);
}

export function isPlainName(name: string): boolean {
  return /^[!-~]*$/.test(name);
}

/** @returns Why the client is not let in; `undefined` if it is. */
async function logIn(
  client: Client,
  user: Uint8Array,
  password: Uint8Array,
): Promise<Reply | undefined> {
  const { host, host: { anyone }, remote } = client;
  const [name, secret] = [fromUtf8(user), fromUtf8(password)];
  const own = anyone === undefined || name === anyone.name
    ? undefined
    : await storedUsersOf(anyone).login(anyone, name, secret);
  const result = own ?? await host.login(name, secret, remote);
  if ("refusal" in result) {
    sawRefusal(client, { reason: "auth", object: "AUTH", user: name });
    return refusal(result.refusal);
  }
  const isOther = client.account?.identity() !== result.account.identity();
  client.logIn(result.account);
  client.database = 0;
  if (isOther) await changeUser(client);
  if (own !== undefined) storedUsersOf(anyone!).follow(client.others);
  return undefined;
}

/** Moves what a connection receives unasked to the permissions of the user who has just logged in. */
async function changeUser(client: Client): Promise<void> {
  client.isMonitor = false;
  await retrack(client);
  await resubscribe(client);
}

async function auth(client: Client, args: Args): Promise<Reply> {
  if (args.length > 2) return SYNTAX_ERROR;
  const [user, password] = args.length === 1 ? [new Uint8Array(0), args[0]!] : args;
  // Who may do everything without a password has configured one that is not needed.
  if (client.host.anyone !== undefined && args.length === 1) return NO_PASSWORD;
  return await logIn(client, user!, password!) ?? OK;
}

async function hello(client: Client, args: Args): Promise<Reply> {
  let version: number | undefined = client.version;
  if (args.length > 0) {
    version = integerOf(args[0], -(2 ** 31), 2 ** 31);
    if (version === undefined) {
      return refusal("ERR Protocol version is not an integer or out of range");
    }
    if (version !== 2 && version !== 3) return refusal("NOPROTO unsupported protocol version");
  }
  let name: string | undefined;
  let user: readonly Uint8Array[] | undefined;
  for (let i = 1; i < args.length;) {
    const word = wordOf(args[i]);
    if (word === "auth" && i + 2 < args.length) {
      user = args.slice(i + 1, i + 3);
      i += 3;
    } else if (word === "setname" && i + 1 < args.length) {
      name = fromUtf8(args[i + 1]!);
      i += 2;
    } else return refusal(`ERR Syntax error in HELLO option '${fromUtf8(args[i]!)}'`);
  }
  if (user !== undefined) {
    const refused = await logIn(client, user[0]!, user[1]!);
    if (refused !== undefined) return refused;
  }
  if (client.account === undefined) return HELLO_FIRST;
  if (name !== undefined) {
    if (!isPlainName(name)) return BAD_NAME;
    client.name = name;
  }
  client.version = version as RespVersion;
  return mapReply({
    server: textReply("redis"),
    version: textReply(REDIS_VERSION),
    proto: integer(version),
    id: integer(client.id),
    mode: textReply(client.isInCluster ? "cluster" : "standalone"),
    role: textReply("master"),
    modules: array([]),
  });
}

function ping({ version, subscriptions }: Client, [text, ...rest]: Args): Reply {
  if (rest.length > 0) return wrongArity("ping");
  const isListening = version === 2 && subscriptions.isListening;
  if (isListening) return array([textReply("pong"), bytes(text ?? EMPTY)]);
  return text === undefined ? simple("PONG") : bytes(text);
}

function quit(client: Client): Reply {
  client.isLeaving = true;
  return OK;
}

function reset(client: Client): Reply {
  client.reset();
  return simple("RESET");
}

function select(client: Client, [index]: Args): Reply {
  const number = databaseOf(index);
  if (number === undefined) return NO_INTEGER;
  return client.select(number) ? OK : NO_DATABASE;
}

const command = ownCommandsOf("connection");
const OPEN = "noscript loading stale fast no_auth";

export const CONNECTION_COMMANDS: readonly OwnCommand[] = [
  command("ping", -1, "fast", ping, toAllShards("all_succeeded")),
  command("echo", 2, "fast", (_, [text]) => bytes(text)),
  command("quit", -1, OPEN, quit, NOW_IN_MULTI),
  command("reset", 1, OPEN, reset, NOW_IN_MULTI),
  command("select", 2, "loading stale fast", select, {
    onQueued: (client, args) => void select(client, args),
  }),
  command("auth", -2, OPEN, auth),
  command("hello", -1, OPEN, hello),
];
