// Remote commands of tools: the maintenance commands of a server, and counters by the names of the original, which
// admin-cli's tables of statistics and its balancers read, and the Go collector. Each shard tells its own replicas. Rates
// are measured at a request, over a second, because servers keep sums; what they do not count is left out.
// docs/develop/pegasus-clients.md, "Administration".

import { Err } from "../../base/errors.ts";
import { formatPartition } from "../../base/ids.ts";
import {
  COUNTED_OPERATIONS,
  type PartitionLoad,
  ReplicaLoad,
  requestCount,
} from "../../schema/messages/load_rpc.ts";
import { RemoteCommand } from "../../schema/messages/meta_rpc.ts";
import type { RequestOf, ResponseOf } from "../../schema/messages/rpc.ts";
import type { DiskInfo } from "../../schema/types.ts";
import { Type } from "../binary.ts";
import { list, struct, text } from "../fields.ts";
import type { Message, Step } from "../message.ts";
import { rowsOf, type Talk } from "./admin_message.ts";

const MIB = 1024 * 1024;
const WINDOW_MS = 1000;

type Load = ResponseOf<typeof ReplicaLoad>;
type Counter = readonly [name: string, value: number];

/** Ways to choose counters, by the commands of the original. */
const CHOICES: Readonly<Record<string, (name: string, word: string) => boolean>> = {
  "perf-counters": (name, word) => name.includes(word),
  "perf-counters-by-substr": (name, word) => name.includes(word),
  "perf-counters-by-prefix": (name, word) => name.startsWith(word),
  "perf-counters-by-postfix": (name, word) => name.endsWith(word),
};

/** What such a command prints. Without words it is everything. */
function* counterText(
  command: string,
  words: readonly string[],
): Talk<string> {
  const found = yield* rowsOf<DiskInfo>("disks");
  const before = (yield { rpc: ReplicaLoad, request: {} }) as Load;
  const after = (yield { rpc: ReplicaLoad, request: {}, afterMs: WINDOW_MS }) as Load;
  const isChosen = CHOICES[command]!;
  const counters = [...serverCounters(after, found), ...partitionCounters(before, after)]
    .filter(([name]) => words.length === 0 || words.some((word) => isChosen(name, word)))
    .map(([name, value]) => ({ name, type: "NUMBER", value }));
  const now = new Date();
  const shown = now.toISOString().slice(0, 19).replace("T", " ");
  const head = { result: "OK", timestamp: Math.floor(now.getTime() / 1000), timestamp_str: shown };
  return JSON.stringify({ ...head, counters });
}

function serverCounters({ residentBytes }: Load, disks: readonly DiskInfo[]): Counter[] {
  const sum = (name: "totalBytes" | "freeBytes") =>
    disks.reduce((bytes, disk) => bytes + disk[name], 0);
  const [total, free] = [sum("totalBytes"), sum("freeBytes")];
  return [
    ["replica*server*memused.res(MB)", Math.floor(residentBytes / MIB)],
    ["replica*eon.replica_stub*disk.capacity.total(MB)", Math.floor(total / MIB)],
    ["replica*eon.replica_stub*disk.available.total(MB)", Math.floor(free / MIB)],
    [
      "replica*eon.replica_stub*disk.available.total.ratio",
      total === 0 ? 0 : Math.floor(100 * free / total),
    ],
  ];
}

/** These tools have no counter for batch gets, which count as multi-gets. */
const { batch_get: BATCH_GETS, ...COUNTED } = COUNTED_OPERATIONS;
const RATES = Object.entries({ ...COUNTED, multi_get: [...COUNTED.multi_get, ...BATCH_GETS] });

/** Sums of a replica that are told as what was added to them lately. */
const RECENT: readonly (readonly [name: string, sum: "readUnits" | "writeUnits" | "errors"])[] = [
  ["recent.read.cu", "readUnits"],
  ["recent.write.cu", "writeUnits"],
  ["recent.abnormal.count", "errors"],
];

/** Operations among which the bytes of a partition are shared out, by the names of their counters. */
const BYTES: readonly (readonly [sum: "readBytes" | "writeBytes", ...operations: string[]])[] = [
  ["readBytes", "get", "multi_get", "scan"],
  ["writeBytes", "put", "multi_put", "check_and_set", "check_and_mutate"],
];

function partitionCounters(before: Load, after: Load): Counter[] {
  const old = new Map(before.partitions.map((load) => [load.partition, load]));
  const seconds = (after.at - before.at) / 1000;
  return after.partitions.flatMap((load): Counter[] => {
    // A replica that has just come has no rates yet.
    const then = old.get(load.partition) ?? load;
    const perSecond = (grown: number) => seconds > 0 ? Math.round(grown / seconds) : 0;
    const rates = new Map(RATES.map(([name, operations]) => {
      const count = (of: PartitionLoad) => requestCount(of, after.operations, operations);
      return [`${name}_qps`, perSecond(count(load) - count(then))];
    }));
    const bytes = BYTES.flatMap(([sum, ...operations]) =>
      shared(perSecond(load[sum] - then[sum]), operations, rates)
    );
    const recent = RECENT.map(([name, sum]): Counter => [name, load[sum] - then[sum]]);
    const size: Counter = ["disk.storage.sst(MB)", Math.ceil(load.bytes / MIB)];
    const gpid = formatPartition(load.partition);
    const all = [...rates, ...bytes, ...recent, size];
    return all.map(([name, value]) => [`replica*app.pegasus*${name}@${gpid}`, value]);
  });
}

/** Bytes are counted for all operations together: each gets what its share of the requests is, the first one the rest. */
function shared(
  bytes: number,
  operations: readonly string[],
  rates: ReadonlyMap<string, number>,
): Counter[] {
  const rateOf = (operation: string) => rates.get(`${operation}_qps`) ?? 0;
  const requests = operations.reduce((sum, operation) => sum + rateOf(operation), 0);
  const [first, ...others] = operations;
  const shares = others.map((operation): Counter => [
    `${operation}_bytes`,
    requests === 0 ? 0 : Math.round(bytes * rateOf(operation) / requests),
  ]);
  const rest = shares.reduce((left, [, share]) => left - share, bytes);
  return [[`${first}_bytes`, rest], ...shares];
}

const COMMAND = struct({ command: [1, text], args: [2, list(text)] });

/** A request for counters, until they are known. */
interface Counting {
  readonly talk: Talk<string>;
  output: string;
}

/** A maintenance command; what it prints is the whole answer, also if there is no such command. */
export const REMOTE_COMMAND: Message<
  RequestOf<typeof RemoteCommand>,
  ResponseOf<typeof RemoteCommand> | undefined
> = {
  name: "RPC_CLI_CLI_CALL",
  rpc: RemoteCommand,
  responseType: Type.STRING,
  read(from, asked) {
    const { command, args } = COMMAND.read(from);
    if (!Object.hasOwn(CHOICES, command)) return { command, args: [...args] };
    const talk = counterText(command, args);
    asked.memo = { talk, output: "" } satisfies Counting;
    return (talk.next().value as Step<RequestOf<typeof RemoteCommand>>).request;
  },
  next(answer, asked) {
    if (asked.memo === undefined) return undefined;
    const counting = asked.memo as Counting;
    const step = counting.talk.next(answer);
    if (step.done !== true) return step.value;
    counting.output = step.value;
    return undefined;
  },
  write(to, answer, asked) {
    to.text((asked.memo as Counting | undefined)?.output ?? answer!.output);
  },
  writeError(to, code, detail, asked) {
    const isMeta = asked.memo !== undefined && code === Err.INVALID_ARGUMENT;
    to.text(isMeta ? "Only replica servers have counters" : detail);
    return true;
  },
};
