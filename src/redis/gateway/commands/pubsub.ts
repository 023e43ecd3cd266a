// PUBLISH, SUBSCRIBE and their like. Channels are the same in all databases, as in Redis: they belong to the first table.

import { latin, utf8 } from "../../../base/bytes.ts";
import type { Args } from "../../evaluator/values/arguments.ts";
import { globOf } from "../../evaluator/values/glob.ts";
import {
  array,
  bytes,
  integer,
  refusal,
  type Reply,
  textReply,
} from "../../evaluator/values/reply.ts";
import type { Client, Subscription, SubscriptionKind } from "../client.ts";
import { failureReply } from "../errors.ts";
import { messagesIn } from "../messages.ts";
import { prepareNotifications } from "../notifier.ts";
import type { FrontReply } from "../reply_writer.ts";
import { bySubcommand, type OwnCommand, ownCommandsOf, type Subcommand } from "./own_command.ts";
import { allKeys, firstKey } from "../../evaluator/commands/key_specs.ts";

/** Names that one client listens to, in bytes. */
const NAMES_BYTES_MAX = 16 * 1024 * 1024;
const TOO_MANY = refusal("ERR too many channels and patterns for one client");

/** What clients hear of it: SSUBSCRIBE has channels of its own. */
const WORDS: Readonly<Record<SubscriptionKind, string>> = {
  channels: "subscribe",
  patterns: "psubscribe",
  shardChannels: "ssubscribe",
};

const messagesOf = ({ account }: Client, kind: SubscriptionKind) =>
  messagesIn(account!.database(0)!, kind === "shardChannels" ? kind : "channels");

/** Every name is answered by itself, in the way in which messages come. */
const SAID: FrontReply = { kind: "nothing" };

function confirm(
  client: Client,
  kind: SubscriptionKind,
  word: string,
  name: Uint8Array | undefined,
): void {
  const items = [textReply(word), bytes(name), integer(client.subscriptions.countOf(kind))];
  if (client.confirmations === undefined) client.tell(items);
  else client.confirmations.push(array(items));
}

const subscribe = (kind: SubscriptionKind): OwnCommand["run"] => async (client, names) => {
  const { subscriptions } = client;
  const messages = messagesOf(client, kind);
  const notifying = kind === "shardChannels"
    ? undefined
    : prepareNotifications(client, names, kind === "patterns");
  if (notifying !== undefined) await notifying;
  const start = messages.start();
  const after = typeof start === "bigint" ? start : await start;
  if (client.isLeaving) return SAID;
  if (!subscriptions.hasRoom(names, NAMES_BYTES_MAX)) return TOO_MANY;
  const filters = names.map((name) => kind === "patterns" ? globOf(name) : () => true);
  for (const [i, view] of names.entries()) {
    const name = new Uint8Array(view);
    const matches = filters[i]!;
    subscriptions.add(kind, latin(name), { name, after, matches });
    confirm(client, kind, WORDS[kind], name);
  }
  messages.add(client, after);
  return SAID;
};

/** Continues a client's subscriptions as its new user. It is disconnected if that user may not read messages. */
export async function resubscribe(client: Client): Promise<void> {
  for (const kind of ["channels", "patterns"] as const) {
    const names = [...client.subscriptions[kind].values()].map(({ name }) => name);
    await prepareNotifications(client, names, kind === "patterns");
  }
  for (const kind of ["channels", "shardChannels"] as const) {
    if (client.subscriptions.countOf(kind) === 0) continue;
    const messages = messagesOf(client, kind);
    try {
      messages.add(client, await messages.start());
    } catch {
      // A closed connection is how a subscriber learns that it misses messages.
      return client.hangUp("its messages cannot be read");
    }
  }
}

const unsubscribe = (kind: SubscriptionKind): OwnCommand["run"] => async (client, names) => {
  const word = WORDS[kind].replace("sub", "unsub");
  // A Redis has told of every message by the time it answers PUBLISH.
  if (client.subscriptions[kind].size > 0) await messagesOf(client, kind).catchUp();
  const own = [...client.subscriptions[kind].values()].map(({ name }) => name);
  const gone = names.length === 0 ? own : names;
  for (const name of gone) {
    client.subscriptions.remove(kind, latin(name));
    confirm(client, kind, word, name);
  }
  if (gone.length === 0) confirm(client, kind, word, undefined);
  return SAID;
};

/** What clients of this front listen to, and how many do. */
function heard(
  client: Client,
  kind: SubscriptionKind,
): Map<string, Subscription & { readonly count: number }> {
  const found = new Map<string, Subscription & { readonly count: number }>();
  for (const { subscriptions } of messagesOf(client, kind).listeners) {
    for (const [text, one] of subscriptions[kind]) {
      found.set(text, { ...one, count: (found.get(text)?.count ?? 0) + 1 });
    }
  }
  return found;
}

type Channels = "channels" | "shardChannels";

/** What PUBLISH answers for what was written. */
function toldOf(client: Client, kind: Channels, channel: Uint8Array, reply: Reply): Reply {
  if (reply.kind === "error") return reply;
  const text = latin(channel);
  let value = 0;
  for (const { subscriptions } of messagesOf(client, kind).listeners) {
    if (subscriptions[kind].has(text)) value++;
    if (kind === "shardChannels") continue;
    for (const { matches } of subscriptions.patterns.values()) if (matches(channel)) value++;
  }
  return { kind: "integer", value };
}

const publish = (kind: Channels) => async (client: Client, words: Args): Promise<Reply> => {
  try {
    const reply = await messagesOf(client, kind).publish(words);
    return toldOf(client, kind, words[0]!, reply);
  } catch (error) {
    return failureReply(error, true);
  }
};

const asMessage = (kind: Channels) => (client: Client, [channel, message]: Args) => {
  const messages = messagesOf(client, kind);
  if (client.database !== 0 || !messages.isReady) return undefined;
  const shape = (reply: Reply) => toldOf(client, kind, channel!, reply);
  return { ...messages.publishing(channel!, message!), shape };
};

const names = (kind: Channels): Subcommand => ({
  arity: -2,
  run: (client, [pattern]) => {
    const matches = globOf(pattern ?? utf8("*"));
    const found = [...heard(client, kind).values()].filter(({ name }) => matches(name));
    return array(found.map(({ name }) => bytes(name)));
  },
});

const numbers = (kind: Channels): Subcommand => ({
  arity: -2,
  run: (client, channels) => {
    const found = heard(client, kind);
    const countOf = (name: Uint8Array) => integer(found.get(latin(name))?.count ?? 0);
    return array(channels.flatMap((name) => [bytes(name), countOf(name)]));
  },
});

const PUBSUB = bySubcommand("pubsub", {
  channels: names("channels"),
  numsub: numbers("channels"),
  numpat: { arity: 2, run: (client) => integer(heard(client, "patterns").size) },
  shardchannels: names("shardChannels"),
  shardnumsub: numbers("shardChannels"),
});

const command = ownCommandsOf("pubsub");
const LISTENING = "pubsub noscript loading stale";

function publishing(name: string, kind: Channels): OwnCommand {
  const more = { asMessage: asMessage(kind) };
  return command(name, 3, "pubsub loading stale fast", publish(kind), more);
}

export const PUBSUB_COMMANDS: readonly OwnCommand[] = [
  command("subscribe", -2, LISTENING, subscribe("channels")),
  command("psubscribe", -2, LISTENING, subscribe("patterns")),
  command("unsubscribe", -1, LISTENING, unsubscribe("channels")),
  command("punsubscribe", -1, LISTENING, unsubscribe("patterns")),
  // Cluster clients send these to the server of the slot, and every front has all messages.
  command("ssubscribe", -2, LISTENING, subscribe("shardChannels"), { keySpec: allKeys("not_key") }),
  command("sunsubscribe", -1, LISTENING, unsubscribe("shardChannels")),
  publishing("publish", "channels"),
  { ...publishing("spublish", "shardChannels"), keySpec: firstKey("not_key") },
  command("pubsub", -2, "", PUBSUB),
];
