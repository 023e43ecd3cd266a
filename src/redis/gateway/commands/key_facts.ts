// What tools ask about a single key beside its data, and about memory: OBJECT and MEMORY.

import { formatMib } from "../../../base/format.ts";
import { utf8 } from "../../../base/bytes.ts";
import type { Args } from "../../evaluator/values/arguments.ts";
import {
  double,
  integer,
  mapReply,
  NIL,
  OK,
  type Reply,
  textReply,
} from "../../evaluator/values/reply.ts";
import { keyFactStandIn } from "../../evaluator/commands/stand_ins.ts";
import type { Client } from "../client.ts";
import { NO_INTEGER, SYNTAX_ERROR } from "../errors.ts";
import {
  bySubcommand,
  integerOf,
  type OwnCommand,
  ownCommandsOf,
  type Subcommand,
  wordOf,
} from "./own_command.ts";
import { keysAt } from "../../evaluator/commands/key_specs.ts";

/** A subcommand of OBJECT that one data command answers. */
function byStandIn(word: string): Subcommand {
  const run = async ({ keyspace, whileConnected }: Client, [key]: Args): Promise<Reply> => {
    const { shape, ...call } = keyFactStandIn("object", [utf8(word), key!])!;
    return shape!((await keyspace.run(key!, [call], [], whileConnected))![0]!);
  };
  return { arity: 3, run };
}

async function usage({ keyspace }: Client, args: Args): Promise<Reply> {
  const [key, word, samples] = args;
  const isSampled = args.length === 3 && wordOf(word) === "samples";
  if (args.length !== 1 && !isSampled) return SYNTAX_ERROR;
  if (isSampled && integerOf(samples, 0) === undefined) return NO_INTEGER;
  const bytes = await keyspace.bytesOf(key!);
  return bytes === undefined ? NIL : { kind: "integer", value: bytes };
}

/** Of the front's process: keys are on the disks of servers. */
function memoryOf({ host }: Client): { readonly now: number; readonly peak: number } {
  const { used_memory: now = 0, used_memory_peak: peak = now } = host.facts().memory ?? {};
  return { now: Number(now), peak: Number(peak) };
}

/** What MEMORY STATS tells of a Redis, and a front does not have. */
const NO_MEMORY =
  ("startup.allocated replication.backlog clients.slaves clients.normal cluster.links aof.buffer " +
    "lua.caches functions.caches overhead.total keys.bytes-per-key dataset.bytes " +
    "allocator-fragmentation.bytes allocator-rss.bytes rss-overhead.bytes fragmentation.bytes")
    .split(" ");
/** What is taken of the system is all that is known: nothing lies between it and what is in use. */
const NO_OVERHEAD =
  "allocator-fragmentation.ratio allocator-rss.ratio rss-overhead.ratio fragmentation"
    .split(" ");

async function statistics(client: Client): Promise<Reply> {
  const { now, peak } = memoryOf(client);
  const figures: readonly (readonly [string, Reply])[] = [
    ["peak.allocated", integer(peak)],
    ...["total.allocated", "allocator.allocated", "allocator.active", "allocator.resident"]
      .map((name) => [name, integer(now)] as const),
    ...NO_MEMORY.map((name) => [name, integer(0)] as const),
    ["keys.count", integer((await client.keyspace.size(0))?.keys ?? 0)],
    ["dataset.percentage", double(0)],
    ["peak.percentage", double(peak === 0 ? 100 : 100 * now / peak)],
    ...NO_OVERHEAD.map((name) => [name, double(1)] as const),
  ];
  return mapReply(Object.fromEntries(figures));
}

function report(client: Client): Reply {
  const { now, peak } = memoryOf(client);
  return textReply(
    `This gateway uses ${formatMib(now)} of memory, with a peak of ${
      formatMib(peak)
    }. It stores no keys: ` +
      "they are on the disks of the cluster's servers, which report their memory in their " +
      "metrics.",
  );
}

const OBJECT = bySubcommand("object", {
  encoding: byStandIn("encoding"),
  freq: byStandIn("freq"),
  idletime: byStandIn("idletime"),
  refcount: byStandIn("refcount"),
});

const MEMORY = bySubcommand("memory", {
  doctor: { arity: 2, run: report },
  "malloc-stats": { arity: 2, run: report },
  // The runtime gives memory back by itself.
  purge: { arity: 2, run: () => OK },
  stats: { arity: 2, run: statistics },
  usage: { arity: -3, run: usage },
});

/** The key's place, and the form in a transaction. */
function aboutKey(name: string): Partial<OwnCommand> {
  return { keySpec: keysAt(2, 2, 1, "RO access"), atOnce: (args) => keyFactStandIn(name, args) };
}

export const KEY_FACTS: readonly OwnCommand[] = [
  ownCommandsOf("generic")("object", -2, "readonly", OBJECT, aboutKey("object")),
  ownCommandsOf("server")("memory", -2, "readonly", MEMORY, aboutKey("memory")),
];
