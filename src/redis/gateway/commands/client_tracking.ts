// CLIENT TRACKING and what belongs to it: which copies a client keeps, and where it hears that they are not true any more.

import { fromUtf8 } from "../../../base/bytes.ts";
import type { Args } from "../../evaluator/values/arguments.ts";
import {
  array,
  bytes,
  integer,
  mapReply,
  OK,
  refusal,
  type Reply,
  setReply,
  textReply,
} from "../../evaluator/values/reply.ts";
import type { Client } from "../client.ts";
import { NO_INTEGER, SYNTAX_ERROR } from "../errors.ts";
import {
  clientOf,
  follow,
  Follower,
  followerOf,
  READS,
  trackerOf,
  type TrackingMode,
} from "../tracking.ts";
import { integerOf, type Subcommand, wordOf } from "./own_command.ts";

const NO_TARGET = refusal("ERR The client ID you want redirect to does not exist");
const SWITCH =
  "before disabling tracking for this client, and then re-enabling it with a different mode.";
const NO_CACHING = refusal(
  "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT " +
    "mode enabled",
);

type Options = { -readonly [Name in keyof TrackingMode]: TrackingMode[Name] } & {
  isBroadcast: boolean;
};

/** What stands behind ON. */
function optionsOf(client: Client, args: Args): Options | Reply {
  const prefixes: Uint8Array[] = [];
  const options: Options = { ...READS, isBroadcast: false };
  for (let i = 0; i < args.length; i++) {
    const word = wordOf(args[i]);
    const value = args[i + 1];
    if (word === "bcast") options.isBroadcast = true;
    else if (word === "noloop") options.ignoresOwn = true;
    else if (word === "optin" || word === "optout") {
      if (options.choice !== undefined && options.choice !== word) {
        return refusal("ERR You can't specify both OPTIN mode and OPTOUT mode");
      }
      options.choice = word;
    } else if (word === "prefix" && value !== undefined) {
      prefixes.push(new Uint8Array(value));
      i++;
    } else if (word === "redirect" && value !== undefined) {
      const id = integerOf(value, 0);
      if (id === undefined) return NO_INTEGER;
      if (id !== 0 && clientOf(client, id) === undefined) return NO_TARGET;
      options.redirect = id;
      i++;
    } else return SYNTAX_ERROR;
  }
  if (prefixes.length > 0 && !options.isBroadcast) {
    return refusal("ERR PREFIX option requires BCAST mode to be enabled");
  }
  // Every key begins with nothing.
  if (options.isBroadcast) {
    options.prefixes = prefixes.length === 0 ? [new Uint8Array(0)] : prefixes;
  }
  return options;
}

/** Why a client cannot begin with it; `undefined`: it can. */
function problemOf(now: TrackingMode | undefined, next: Options): Reply | undefined {
  if (next.isBroadcast && next.choice !== undefined) {
    return refusal("ERR OPTIN and OPTOUT are not compatible with BCAST");
  }
  if (now !== undefined && (now.prefixes !== undefined) !== next.isBroadcast) {
    return refusal(`ERR You can't switch BCAST mode on/off ${SWITCH}`);
  }
  if (now?.choice !== undefined && next.choice !== undefined && now.choice !== next.choice) {
    return refusal(`ERR You can't switch OPTIN/OPTOUT mode ${SWITCH}`);
  }
  const own = (next.prefixes ?? []).map((prefix) => fromUtf8(prefix));
  const before = (now?.prefixes ?? []).map((prefix) => fromUtf8(prefix));
  for (const [i, prefix] of own.entries()) {
    const overlaps = (other: string) => other.startsWith(prefix) || prefix.startsWith(other);
    const end = "Prefixes for a single client must not overlap.";
    const existing = before.find((other) => other !== prefix && overlaps(other));
    if (existing !== undefined) {
      return refusal(
        `ERR Prefix '${prefix}' overlaps with an existing prefix '${existing}'. ${end}`,
      );
    }
    const other = own.slice(i + 1).find(overlaps);
    if (other !== undefined) {
      return refusal(
        `ERR Prefix '${prefix}' overlaps with another provided prefix '${other}'. ${end}`,
      );
    }
  }
  return undefined;
}

async function tracking(client: Client, [how, ...args]: Args): Promise<Reply> {
  const word = wordOf(how);
  if (word !== "on" && word !== "off") return SYNTAX_ERROR;
  const options = optionsOf(client, args);
  if ("kind" in options) return options;
  if (word === "off") {
    client.isFollowing = false;
    return OK;
  }
  const now = followerOf(client)?.mode;
  const problem = problemOf(now, options);
  if (problem !== undefined) return problem;
  const more = (now?.prefixes ?? []).filter((one) =>
    options.prefixes?.every((other) => fromUtf8(other) !== fromUtf8(one))
  );
  const prefixes = options.prefixes && [...more, ...options.prefixes];
  const before = followerOf(client);
  const follower = before ?? new Follower(client);
  const modeBefore = follower.mode;
  // It hears of the copies that it has, too.
  follower.mode = { ...options, prefixes };
  follow(client, follower);
  try {
    await trackerOf(client.keyspace).add(follower);
  } catch (error) {
    follower.mode = modeBefore;
    client.isFollowing = before !== undefined;
    throw error;
  }
  return OK;
}

function caching(client: Client, [how]: Args): Reply {
  const follower = followerOf(client);
  const word = wordOf(how);
  const choice = follower?.mode.choice;
  if (follower === undefined || choice === undefined) return NO_CACHING;
  if (word !== "yes" && word !== "no") return SYNTAX_ERROR;
  if ((word === "yes") !== (choice === "optin")) {
    return refusal(
      `ERR CLIENT CACHING ${word.toUpperCase()} is only valid when tracking is enabled in ` +
        `${word === "yes" ? "OPTIN" : "OPTOUT"} mode.`,
    );
  }
  follower.caching = word;
  return OK;
}

function redirection(client: Client): number {
  return followerOf(client)?.mode.redirect ?? -1;
}

function trackingInfo(client: Client): Reply {
  const follower = followerOf(client);
  const flags = ["off"];
  const prefixes: Uint8Array[] = [];
  if (follower !== undefined) {
    const { mode, caching, isBroken } = follower;
    flags[0] = "on";
    if (mode.prefixes !== undefined) flags.push("bcast");
    if (mode.choice !== undefined) flags.push(mode.choice);
    if (caching !== undefined) flags.push(`caching-${caching}`);
    if (mode.ignoresOwn) flags.push("noloop");
    if (isBroken) flags.push("broken_redirect");
    prefixes.push(...mode.prefixes ?? []);
  }
  return mapReply({
    flags: setReply(flags.map(textReply)),
    redirect: integer(redirection(client)),
    prefixes: array(prefixes.map(bytes)),
  });
}

/** Behind the word CLIENT. */
export const TRACKING: Readonly<Record<string, Subcommand>> = {
  tracking: { arity: -3, run: tracking },
  trackinginfo: { arity: 2, run: trackingInfo },
  caching: { arity: 3, run: caching },
  getredir: { arity: 2, run: (client) => integer(redirection(client)) },
};
