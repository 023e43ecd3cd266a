// CLIENT and MONITOR: the connections of the front. A user sees and ends their own ones, an administrator all; what every
// client would notice is for administrators. docs/develop/redis.md, "Users".

import { fromUtf8 } from "../../../base/bytes.ts";
import type { Args } from "../../evaluator/values/arguments.ts";
import { integer, NIL, OK, refusal, type Reply, textReply } from "../../evaluator/values/reply.ts";
import type { Client } from "../client.ts";
import { describe, typeOf } from "../client_facts.ts";
import { NO_INTEGER, SYNTAX_ERROR } from "../errors.ts";
import type { FrontReply } from "../reply_writer.ts";
import { forAdministrators, isAdministrator, needAdministrator } from "./administrators.ts";
import { TRACKING } from "./client_tracking.ts";
import { BAD_NAME, isPlainName } from "./connection.ts";
import { bySubcommand, integerOf, type OwnCommand, ownCommandsOf, wordOf } from "./own_command.ts";

const NO_CLIENT = refusal("ERR No such client");
const BAD_ID = refusal("ERR client-id should be greater than 0");
const BAD_TIMEOUT = refusal("ERR timeout is not an integer or out of range");

function setInfo(client: Client, [option, value]: Args): Reply {
  const text = fromUtf8(value!);
  const word = wordOf(option);
  if (word !== "lib-name" && word !== "lib-ver") {
    return refusal(`ERR Unrecognized option '${fromUtf8(option!)}'`);
  }
  if (!isPlainName(text)) {
    return refusal(`ERR ${word} cannot contain spaces, newlines or special characters.`);
  }
  if (word === "lib-name") client.library = text;
  else client.libraryVersion = text;
  return OK;
}

function onOrOff(arg: Uint8Array | undefined): Reply {
  return /^(on|off)$/.test(wordOf(arg)) ? OK : SYNTAX_ERROR;
}

/** Connections that the user may see. */
async function visible(client: Client): Promise<Client[]> {
  const all = [...client.others.all()];
  const identity = client.account!.identity();
  const own = all.filter((one) => one.account?.identity() === identity);
  // Most users are alone, and need not be looked up.
  return own.length === all.length || !await isAdministrator(client) ? own : all;
}

type Filter = (one: Client) => boolean;

function typeFilter(arg: Uint8Array | undefined): Filter | Reply {
  const word = wordOf(arg);
  if (!/^(normal|pubsub|master|replica|slave)$/.test(word)) {
    return refusal(`ERR Unknown client type '${fromUtf8(arg!)}'`);
  }
  return (one) => typeOf(one) === word;
}

function idFilter(args: Args): Filter | Reply {
  const ids = args.map((arg) => integerOf(arg, 1));
  return ids.includes(undefined) ? refusal("ERR Invalid client ID") : ({ id }) => ids.includes(id);
}

async function list(client: Client, args: Args): Promise<FrontReply> {
  let filter: Filter | Reply = () => true;
  const word = wordOf(args[0]);
  if (word === "type" && args.length === 2) filter = typeFilter(args[1]);
  else if (word === "id" && args.length > 1) filter = idFilter(args.slice(1));
  else if (args.length > 0) return SYNTAX_ERROR;
  if (typeof filter !== "function") return filter;
  return { kind: "verbatim", text: (await visible(client)).filter(filter).map(describe).join("") };
}

/** What CLIENT KILL with options means. */
function killFilter(client: Client, args: Args): Filter | Reply {
  const filters: Filter[] = [];
  let skipsSelf = true;
  for (let i = 0; i < args.length; i += 2) {
    const value = args[i + 1];
    if (value === undefined) return SYNTAX_ERROR;
    const text = fromUtf8(value);
    let filter: Filter | Reply;
    switch (wordOf(args[i])) {
      case "id": {
        const id = integerOf(value, 1);
        filter = id === undefined ? BAD_ID : (one) => one.id === id;
        break;
      }
      case "type":
        filter = typeFilter(value);
        break;
      case "addr":
        filter = ({ remote }) => remote === text;
        break;
      case "laddr":
        filter = ({ host }) => host.address === text;
        break;
      case "user":
        filter = ({ account }) => account?.name === text;
        break;
      case "maxage": {
        const age = integerOf(value, 1);
        const before = client.host.now() - 1000 * (age ?? 0);
        filter = age === undefined ? NO_INTEGER : ({ since }) => since <= before;
        break;
      }
      case "skipme":
        if (!/^(yes|no)$/i.test(text)) return SYNTAX_ERROR;
        skipsSelf = text.toLowerCase() === "yes";
        continue;
      default:
        return SYNTAX_ERROR;
    }
    if (typeof filter !== "function") return filter;
    filters.push(filter);
  }
  return (one) => !(skipsSelf && one === client) && filters.every((filter) => filter(one));
}

async function kill(client: Client, args: Args): Promise<Reply> {
  const [address] = args;
  const isOld = args.length === 1;
  const text = fromUtf8(address!);
  const filter: Filter | Reply = isOld ? ({ remote }) => remote === text : killFilter(client, args);
  if (typeof filter !== "function") return filter;
  const found = (await visible(client)).filter(filter);
  for (const one of found) {
    // This one hears the answer first.
    if (one === client) client.isLeaving = true;
    else one.hangUp("CLIENT KILL");
  }
  if (!isOld) return integer(found.length);
  return found.length === 0 ? NO_CLIENT : OK;
}

async function pause(client: Client, [ms, mode]: Args): Promise<Reply> {
  const time = integerOf(ms, 0);
  const word = mode === undefined ? "all" : wordOf(mode);
  if (word !== "all" && word !== "write") {
    return refusal("ERR CLIENT PAUSE mode must be WRITE or ALL");
  }
  if (time === undefined) return BAD_TIMEOUT;
  await needAdministrator(client);
  client.host.pause.begin(word === "all" ? "all" : "writes", time);
  return OK;
}

async function unblock(client: Client, [id, how]: Args): Promise<Reply> {
  const word = how === undefined ? "timeout" : wordOf(how);
  if (word !== "timeout" && word !== "error") {
    return refusal("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
  }
  const number = integerOf(id, 0);
  if (number === undefined) return NO_INTEGER;
  const goOn = (await visible(client)).find((one) => one.id === number)?.unblock;
  goOn?.(word);
  return integer(goOn === undefined ? 0 : 1);
}

const CLIENT = bySubcommand("client", {
  id: { arity: 2, run: ({ id }) => integer(id) },
  getname: { arity: 2, run: ({ name }) => name === "" ? NIL : textReply(name) },
  setname: {
    arity: 3,
    run: (client, [arg]) => {
      const name = fromUtf8(arg!);
      if (!isPlainName(name)) return BAD_NAME;
      client.name = name;
      return OK;
    },
  },
  setinfo: { arity: 4, run: setInfo },
  info: { arity: 2, run: (client) => ({ kind: "verbatim", text: describe(client) }) },
  list: { arity: -2, isAdmin: true, run: list },
  kill: { arity: -3, isAdmin: true, run: kill },
  pause: { arity: -3, isAdmin: true, run: pause },
  unpause: { ...forAdministrators(({ host }) => host.pause.end()), isAdmin: true },
  reply: {
    arity: 3,
    run: (client, [arg]) => {
      const word = wordOf(arg);
      if (word !== "on" && word !== "off" && word !== "skip") return SYNTAX_ERROR;
      client.silence = word === "on" ? "off" : word === "off" ? "all" : "next";
      return OK;
    },
  },
  ...TRACKING,
  unblock: { arity: -3, isAdmin: true, run: unblock },
  // No key is thrown out for memory here, and nothing remembers when a key was read.
  "no-evict": { arity: 3, isAdmin: true, run: (_, [arg]) => onOrOff(arg) },
  "no-touch": { arity: 3, run: (_, [arg]) => onOrOff(arg) },
});

async function monitor(client: Client): Promise<Reply> {
  if (client.confirmations !== undefined) {
    return refusal("ERR MONITOR isn't allowed for DENY BLOCKING client");
  }
  await client.host.monitors.add(client, () => isAdministrator(client));
  return OK;
}

export const CLIENT_COMMANDS: readonly OwnCommand[] = [
  ownCommandsOf("connection")("client", -2, "noscript loading stale", CLIENT),
  ownCommandsOf("server")("monitor", 1, "admin noscript loading stale", monitor),
];
