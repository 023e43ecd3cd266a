// What cluster clients ask: who has which slots. Where the servers of a table have fronts of their own, clients are sent
// there; else one front answers for all slots, because it finds every key. Replicas are not told: a client takes a server for
// a master or a replica, and here each is both. docs/develop/redis.md, "Cluster clients".

import { hashBytes, utf8 } from "../../../base/bytes.ts";
import { slotOf, SLOTS } from "../../../schema/key_slots.ts";
import type { Args } from "../../evaluator/values/arguments.ts";
import type { Command } from "../../evaluator/commands/command.ts";
import { keysNamedBy } from "../../evaluator/commands/command_table.ts";
import {
  array,
  bytes,
  integer,
  mapReply,
  OK,
  refusal,
  type Reply,
  textReply,
} from "../../evaluator/values/reply.ts";
import type { Client } from "../client.ts";
import { CROSS_SLOT, NO_INTEGER } from "../errors.ts";
import type { ServedSlots } from "../host.ts";
import { bySubcommand, integerOf, type OwnCommand, ownCommandsOf } from "./own_command.ts";
import type { FrontReply } from "../reply_writer.ts";

/** Letters of the name of a node. */
const NAME_LENGTH = 40;
/** Names that one GETKEYSINSLOT may answer with. */
const KEYS_MAX = 100_000;

/** A server that has slots, or this front without any. */
interface Node {
  readonly address: string;
  readonly host: string;
  readonly port: number;
  /** The same for the same address. */
  readonly name: string;
  readonly slots: ServedSlots[];
}

function nodeAt(address: string): Node {
  const colon = address.lastIndexOf(":");
  const text = utf8(address);
  let name = "";
  for (let seed = 1; name.length < NAME_LENGTH; seed++) {
    const part = hashBytes(text, 0, text.length, seed) >>> 0;
    name += part.toString(16).padStart(8, "0");
  }
  const host = address.slice(0, colon).replace(/^\[(.*)\]$/, "$1");
  return { address, host, port: Number(address.slice(colon + 1)), name, slots: [] };
}

const ALL: readonly ServedSlots[] = [{ first: 0, last: SLOTS - 1, address: "", isServed: true }];

async function servedOf({ keyspace }: Client): Promise<readonly ServedSlots[]> {
  return await keyspace.slots?.served() ?? ALL;
}

/** Everybody who has slots. */
async function nodesOf(client: Client): Promise<Map<string, Node>> {
  const nodes = new Map<string, Node>();
  for (const range of await servedOf(client)) {
    const address = range.address || client.host.address;
    let node = nodes.get(address);
    if (node === undefined) nodes.set(address, node = nodeAt(address));
    node.slots.push(range);
  }
  return nodes;
}

async function slots(client: Client): Promise<Reply> {
  const nodes = await nodesOf(client);
  const ranges = [...nodes.values()].flatMap(({ host, port, name, slots }) => {
    const node = array([textReply(host), integer(port), textReply(name), array([])]);
    return slots.map(({ first, last }) => ({ first, last, node }));
  });
  ranges.sort((a, b) => a.first - b.first);
  return array(ranges.map(({ first, last, node }) => array([integer(first), integer(last), node])));
}

async function shards(client: Client): Promise<Reply> {
  const nodes = [...(await nodesOf(client)).values()];
  return array(nodes.map(({ host, port, name, slots }) => {
    const node = mapReply({
      id: textReply(name),
      port: integer(port),
      ip: textReply(host),
      endpoint: textReply(host),
      role: textReply("master"),
      "replication-offset": integer(0),
      health: textReply("online"),
    });
    const ends = slots.flatMap(({ first, last }) => [integer(first), integer(last)]);
    return mapReply({ slots: array(ends), nodes: array([node]) });
  }));
}

async function nodes(client: Client): Promise<FrontReply> {
  const all = await nodesOf(client);
  const { address: own } = client.host;
  if (!all.has(own)) all.set(own, nodeAt(own));
  const lines = [...all.values()].map(({ address, host, port, name, slots }) => {
    const flags = address === own ? "myself,master" : "master";
    const ranges = slots.map(({ first, last }) =>
      first === last ? ` ${first}` : ` ${first}-${last}`
    );
    return `${name} ${host}:${port}@${port} ${flags} - 0 0 1 connected${ranges.join("")}\n`;
  });
  return { kind: "verbatim", text: lines.join("") };
}

async function info(client: Client): Promise<FrontReply> {
  const all = [...(await nodesOf(client)).values()];
  let open = 0;
  for (const { first, last, isServed } of all.flatMap(({ slots }) => slots)) {
    if (!isServed) open += last - first + 1;
  }
  const lines = [
    `cluster_state:${open === 0 ? "ok" : "fail"}`,
    `cluster_slots_assigned:${SLOTS}`,
    `cluster_slots_ok:${SLOTS - open}`,
    "cluster_slots_pfail:0",
    `cluster_slots_fail:${open}`,
    `cluster_known_nodes:${all.length}`,
    `cluster_size:${all.length}`,
    "cluster_current_epoch:1",
    "cluster_my_epoch:1",
    "",
  ];
  return { kind: "verbatim", text: lines.join("\r\n") };
}

async function keysInSlot(
  { keyspace }: Client,
  slot: Uint8Array | undefined,
  count: number | undefined,
): Promise<readonly Uint8Array[] | Reply> {
  const number = integerOf(slot, Number.MIN_SAFE_INTEGER);
  if (number === undefined || count === undefined) return NO_INTEGER;
  if (number < 0 || number >= SLOTS || count < 0) {
    return refusal("ERR Invalid slot or number of keys");
  }
  if (keyspace.slots === undefined) return refusal("ERR keys are not placed by slots here");
  return await keyspace.slots.keysIn(number, count);
}

/**
 * Where a cluster client finds the keys of a command; `undefined`: here. Keys that are not in one slot could be with two
 * servers, and each would send the client to the other.
 */
export function redirection(
  { keyspace: { slots } }: Client,
  command: Pick<Command, "keys" | "findKeys">,
  args: Args,
): Reply | undefined | Promise<Reply | undefined> {
  if (slots?.movedTo === undefined || slots.isSlotted !== true) return undefined;
  let slot: number | undefined;
  for (const key of keysNamedBy(command, args)) {
    const own = slotOf(key);
    if (slot !== undefined && own !== slot) return CROSS_SLOT;
    slot = own;
  }
  if (slot === undefined) return undefined;
  const number = slot;
  const address = slots.movedTo(number);
  return address instanceof Promise
    ? address.then((found) => movedReply(number, found))
    : movedReply(number, address);
}

function movedReply(slot: number, address: string | undefined): Reply | undefined {
  if (address === undefined) return undefined;
  // Clients take what is before the last colon for the host, so one with colons has no brackets here.
  return refusal(`MOVED ${slot} ${address.replace(/^\[(.*)\]:/, "$1:")}`);
}

const CLUSTER = bySubcommand("cluster", {
  slots: { arity: 2, run: slots },
  shards: { arity: 2, run: shards },
  nodes: { arity: 2, run: nodes },
  info: { arity: 2, run: info },
  myid: { arity: 2, run: ({ host }) => textReply(nodeAt(host.address).name) },
  countkeysinslot: {
    arity: 3,
    run: async (client, [slot]) => {
      const keys = await keysInSlot(client, slot, Infinity);
      return "kind" in keys ? keys : integer(keys.length);
    },
  },
  getkeysinslot: {
    arity: 4,
    run: async (client, [slot, count]) => {
      const keys = await keysInSlot(client, slot, integerOf(count, -1, KEYS_MAX));
      return "kind" in keys ? keys : array(keys.map(bytes));
    },
  },
  keyslot: { arity: 3, run: (_, [key]) => integer(slotOf(key!)) },
});

const command = ownCommandsOf("cluster");

export const CLUSTER_COMMANDS: readonly OwnCommand[] = [
  // What this front answers is never old, whatever a client would put up with.
  command("readonly", 1, "loading stale fast", () => OK),
  command("readwrite", 1, "loading stale fast", () => OK),
  command("cluster", -2, "", CLUSTER),
];
