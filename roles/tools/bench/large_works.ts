// What one user may do that is large, for `bench neighbours`. tests/bench/README.md.

import { sleep } from "../../../src/base/async.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { type Cluster, Err, StoreError, type Table } from "../../../src/client/mod.ts";
import { hashKeyFor } from "../../../src/redis/evaluator/formats/heads.ts";
import { makeSet } from "../bulk/make_set.ts";
import { removeFrom, setFolder, type StoreFolder } from "../bulk/places.ts";
import {
  aliveNodes,
  compactionsOf,
  isOpen,
  startCompaction,
} from "../../cluster/table_compaction.ts";

const LOOK_MS = 100;
const QUIET_MS = 5000;
const PIECE = 1000;
/** Size of a table with many partitions, in proportion to the other works. */
const ROWS_PER_PARTITION = 100;

/** What a work is done with. */
export interface Place {
  readonly cluster: Cluster;
  /** A table for this size alone. */
  readonly table: Table;
  readonly size: number;
  /** A store for backups; "" = there is none. */
  readonly store: string;
  /** The file that names it to the servers; "" = this program cannot write into it. */
  readonly storesFile: string;
}

/** What not every cluster has. */
export type Needs = "a backup repository" | "the repository file (--stores)" | "three servers";

/** One kind of large work. */
export interface Work {
  readonly name: string;
  /** It is left out where that is missing. @default nothing */
  readonly needs?: Needs;
  /** Again and again it would be another work. */
  readonly isOnce?: boolean;
  /** Is not measured. */
  readonly prepare?: (place: Place) => Promise<void>;
  readonly run: (place: Place) => Promise<void>;
}

const pieces = (size: number): number[] =>
  Array.from({ length: Math.ceil(size / PIECE) }, (_, i) => i * PIECE);

async function command({ table }: Place, line: string, ...more: string[]): Promise<void> {
  const [name, ...words] = [...line.split(" "), ...more];
  const args = words.map(utf8);
  const [reply] = (await table.structure(hashKeyFor(args[0]!), [{ name: name!, args }]))!;
  if (reply?.kind === "error") throw new Error(`${line}: ${reply.text}`);
}

/** Adds so many members, each made of words by its number. */
async function fill(place: Place, line: string, size: number, words: (i: number) => string[]) {
  for (const from of pieces(size)) {
    const members = Array.from({ length: Math.min(PIECE, size - from) }, (_, i) => from + i);
    await command(place, line, ...members.flatMap(words));
  }
}

/** Looks again and again until something has ended. */
async function until(isOver: () => Promise<boolean>): Promise<void> {
  while (!await isOver()) await sleep(LOOK_MS);
}

async function backUp({ cluster: { admin: { backups } }, table, store }: Place): Promise<void> {
  const backup = await backups.start({ store, tables: [table.name] });
  await until(async () => {
    const { state, detail } = (await backups.status(backup)).info;
    if (state === "cancelled") throw new Error(`The backup failed: ${detail}`);
    return state === "done";
  });
}

async function restore({ cluster: { admin }, table, store }: Place): Promise<void> {
  const target = `${table.name}_restored`;
  const { restore } = await admin.restores.start({ store, table: table.name, target });
  await until(async () => {
    const { state, detail } = (await admin.restores.status(restore))!.info;
    if (state === "failed") throw new Error(detail);
    return state === "done";
  });
  await admin.dropTable(target);
}

async function compact({ cluster: { admin }, table }: Place): Promise<void> {
  const { tableId } = await admin.tableConfig(table.name);
  const nodes = await aliveNodes(admin);
  await startCompaction(admin, nodes, tableId);
  await until(async () => {
    const states = await Promise.all(nodes.map((node) => compactionsOf(admin, node, tableId)));
    return !states.flat().some(isOpen);
  });
}

/** Rows with hash keys that begin so. */
async function importRows(table: Table, size: number): Promise<void> {
  for (const from of pieces(size)) {
    await table.batchSet(Array.from({ length: PIECE }, (_, i) => {
      return { hashKey: `h${from + i}`, sortKey: "", value: "v".repeat(100) };
    }));
  }
}

/** Where the set of a bulk load is made. */
function setOf({ table, store, storesFile }: Place): StoreFolder {
  return setFolder(`${store}/bulk/bench_${table.name}`, storesFile);
}

/** Makes a set of as many rows as there are. */
async function makeRowSet(place: Place): Promise<void> {
  const { cluster: { admin }, table, size } = place;
  const path = await Deno.makeTempFile({ prefix: "pegasus-bench.", suffix: ".jsonl" });
  try {
    const value = "v".repeat(100);
    const lines = Array.from({ length: size }, (_, i) => `{"hash_key":"b${i}","value":"${value}"}`);
    await Deno.writeTextFile(path, `${lines.join("\n")}\n`);
    const to = setOf(place);
    // Left by a run that was ended.
    await removeFrom(to);
    await makeSet({
      files: [{ path, size: (await Deno.stat(path)).size, columns: [] }],
      output: `${to.store}/${to.top}/${to.rest}`,
      to,
      partitions: (await admin.tableConfig(table.name)).partitions.length,
      read: {},
      ttl: 0,
      duplicates: "refuse",
      threads: 1,
      memoryBytes: 512 * 1024 * 1024,
      table: table.name,
    }, { signal: new AbortController().signal, note: console.error, progress: () => {} });
  } finally {
    await Deno.remove(path);
  }
}

async function loadSet(place: Place): Promise<void> {
  const { cluster: { admin }, table, store } = place;
  const set = setOf(place);
  await admin.bulkLoad(table.name, "start", { store, folder: set.rest });
  await until(async () => {
    const { state, detail, endedAt } = await admin.bulkLoad(table.name, "query");
    if (endedAt !== 0 && state !== "succeeded") throw new Error(detail);
    return endedAt !== 0;
  });
  await removeFrom(set);
}

const movedName = ({ table }: Place): string => `${table.name}_moved`;

/** Fills a table of which one server has nothing. */
async function fillSome(place: Place): Promise<void> {
  const { cluster, size } = place;
  const replicaCount = Math.min(3, (await aliveNodes(cluster.admin)).length - 1);
  const partitionCount = (await cluster.admin.tableConfig(place.table.name)).partitions.length;
  await cluster.admin.dropTable(movedName(place), { ignoreMissing: true });
  await cluster.admin.createTable(movedName(place), { partitionCount, replicaCount });
  await importRows(cluster.table(movedName(place)), size);
}

/** Of each partition one secondary goes, and a server that has nothing of it learns all its rows. */
async function replaceMembers(place: Place): Promise<void> {
  const { admin } = place.cluster;
  const nodes = await aliveNodes(admin);
  const name = movedName(place);
  const partitionAt = async (i: number) => (await admin.tableConfig(name)).partitions[i]!;
  const replace = async (i: number) => {
    let learner = "";
    await until(async () => {
      const { partition, primary, secondaries } = await partitionAt(i);
      const [from] = secondaries;
      // A new table may have its secondaries a moment later.
      if (from === undefined) return false;
      learner = nodes.find((node) => node !== primary && !secondaries.includes(node))!;
      try {
        await admin.moveReplica({ partition, kind: "copySecondary", from, to: learner });
        return true;
      } catch (error) {
        // Meta changes the partition for another reason.
        if (error instanceof StoreError && error.code === Err.BUSY) return false;
        throw error;
      }
    });
    await until(async () => (await partitionAt(i)).secondaries.includes(learner));
  };
  const { partitions } = await admin.tableConfig(name);
  await Promise.all(partitions.map((_, i) => replace(i)));
  await admin.dropTable(name);
}

/** What all others are compared with, and whose rows they find. */
export const FIRST_WORKS: readonly Work[] = [
  { name: "nothing", run: () => sleep(QUIET_MS) },
  {
    name: "import",
    run: ({ table, size }) => importRows(table, size),
  },
];

/** In this order. */
export const WORKS: readonly Work[] = [
  { name: "count", run: async ({ table }) => void await table.fullScan().count() },
  {
    name: "scan",
    run: async ({ table }) => {
      for await (const _ of table.fullScan());
    },
  },
  {
    name: "many_keys",
    run: async ({ table, size }) => {
      const keys = Array.from({ length: size }, (_, i) => ({ hashKey: `h${i}`, sortKey: "" }));
      await table.batchGet(keys);
    },
  },
  { name: "compaction", run: compact },
  { name: "backup", needs: "a backup repository", run: backUp },
  { name: "restore", needs: "a backup repository", prepare: backUp, run: restore },
  {
    name: "bulk_load",
    needs: "the repository file (--stores)",
    prepare: makeRowSet,
    run: loadSet,
  },
  { name: "learners", needs: "three servers", prepare: fillSome, run: replaceMembers },
  {
    name: "delete_range",
    prepare: async ({ table, size }) => {
      for (const from of pieces(size)) {
        const rows = Array.from(
          { length: PIECE },
          (_, i) => ({ sortKey: `${from + i}`, value: "v" }),
        );
        await table.multiSet("large", rows);
      }
    },
    run: async ({ table }) => void await table.multiDelRange("large"),
  },
  {
    name: "random",
    prepare: (place) => fill(place, "sadd set", place.size, (i) => [`m${i}`]),
    run: async (place) => {
      for (let i = 0; i < 100; i++) {
        await command(place, i % 2 === 0 ? "srandmember set" : "spop set");
      }
    },
  },
  {
    name: "remove_ranks",
    prepare: (place) => fill(place, "zadd zset", place.size / 2, (i) => [`${i}`, `m${i}`]),
    run: (place) => command(place, "zremrangebyrank zset 1 -1"),
  },
  {
    name: "partitions",
    run: async ({ cluster: { admin }, table, size }) => {
      const name = `${table.name}_many`;
      const partitionCount = Math.ceil(size / ROWS_PER_PARTITION);
      await admin.createTable(name, { partitionCount, timeoutMs: 600_000 });
      await admin.dropTable(name);
    },
  },
  {
    name: "split",
    isOnce: true,
    run: async ({ cluster: { admin }, table }) => {
      await admin.splitTable(table.name, "start");
      await until(async () => (await admin.splitTable(table.name, "query")).splitTo === 0);
    },
  },
];
