// What tools ask about a single key beside its data, and about memory: OBJECT and MEMORY.

import { formatMib } from "../../../base/format.ts";
import type { Args } from "../../evaluator/command.ts";
import {
  double,
  integer,
  mapReply,
  NIL,
  OK,
  refusal,
  type Reply,
  textReply,
} from "../../evaluator/reply.ts";
import type { Client } from "../client.ts";
import { NO_INTEGER, SYNTAX_ERROR } from "../errors.ts";
import {
  type AtOnce,
  bySubcommand,
  integerOf,
  type OwnCommand,
  ownCommandsOf,
  wordOf,
} from "./own_command.ts";

/** The form that Redis gives to large ones of a type; every one is stored alike here. */
const ENCODINGS: Readonly<Record<string, string>> = {
  string: "raw",
  hash: "hashtable",
  set: "hashtable",
  zset: "skiplist",
  list: "quicklist",
};

const NOT_COUNTED = refusal(
  "ERR An LFU maxmemory policy is not selected, access frequency not tracked.",
);

const SECOND_WORD = { keys: { first: 2, last: 2, step: 1 } };

async function encoding({ keyspace }: Client, [key]: Args): Promise<Reply> {
  return encodingOf((await keyspace.run(key!, [{ name: "type", args: [key!] }]))![0]!);
}

function encodingOf(type: Reply): Reply {
  if (type.kind !== "simple") return type;
  const name = ENCODINGS[type.text];
  return name === undefined ? NIL : textReply(name);
}

/** Values are never shared between keys. */
async function references({ keyspace }: Client, [key]: Args): Promise<Reply> {
  const [exists] = (await keyspace.run(key!, [{ name: "exists", args: [key!] }]))!;
  return exists?.kind === "integer" && exists.value === 0 ? NIL : exists ?? NIL;
}

/** How often a key is read is not counted, as in a Redis that throws out none for memory. */
async function frequency(client: Client, args: Args): Promise<Reply> {
  const [exists] = (await client.keyspace.run(args[0]!, [{ name: "exists", args }]))!;
  return exists?.kind === "integer" && exists.value !== 0 ? NOT_COUNTED : NIL;
}

/** Since its last write: reads leave no trace. */
async function idleTime({ keyspace, host }: Client, [key]: Args): Promise<Reply> {
  const at = await keyspace.writtenAt(key!);
  return at === undefined ? NIL : integer(Math.max(0, Math.floor((host.now() - at) / 1000)));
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
  encoding: { arity: 3, run: encoding },
  freq: { arity: 3, run: frequency },
  idletime: { arity: 3, run: idleTime },
  refcount: { arity: 3, run: references },
});

const MEMORY = bySubcommand("memory", {
  doctor: { arity: 2, run: report },
  "malloc-stats": { arity: 2, run: report },
  // The runtime gives memory back by itself.
  purge: { arity: 2, run: () => OK },
  stats: { arity: 2, run: statistics },
  usage: { arity: -3, run: usage },
});

/** In a transaction, these look at the key between the commands before and after them. */
function inTransaction([word, key, ...rest]: Args): AtOnce | undefined {
  if (key === undefined) return undefined;
  const args = [key];
  const ifPresent = (reply: Reply) => (exists: Reply) =>
    exists.kind !== "integer" ? exists : Number(exists.value) === 0 ? NIL : reply;
  const isSampled = rest.length === 2 && wordOf(rest[0]) === "samples" &&
    integerOf(rest[1], 0) !== undefined;
  switch (rest.length === 0 || isSampled ? wordOf(word) : "") {
    case "encoding":
      return { name: "type", args, shape: encodingOf };
    case "refcount":
      return { name: "exists", args, shape: ifPresent(integer(1)) };
    case "freq":
      return { name: "exists", args, shape: ifPresent(NOT_COUNTED) };
    case "usage": {
      const shape = (dump: Reply) =>
        dump.kind === "bytes" ? integer(key.length + dump.value.length) : dump;
      return { name: "dump", args, shape };
    }
    default:
      return undefined;
  }
}

/** The key's place, and the form in a transaction, for a command with these subcommands. */
function aboutKey(words: RegExp): Partial<OwnCommand> {
  return {
    ...SECOND_WORD,
    atOnce: (args) => words.test(wordOf(args[0])) ? inTransaction(args) : undefined,
  };
}

export const KEY_FACTS: readonly OwnCommand[] = [
  ownCommandsOf("generic")(
    "object",
    -2,
    "readonly",
    OBJECT,
    aboutKey(/^(encoding|refcount|freq)$/),
  ),
  ownCommandsOf("server")("memory", -2, "readonly", MEMORY, aboutKey(/^usage$/)),
];
