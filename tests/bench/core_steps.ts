// How long the steps of meta's core are with a large cluster, in processor time: one process, no network, no store. It takes
// a minute, and its numbers do not depend on what else the machine does; meta_scale.ts has the rest around it.
// Run: deno run -A --v8-flags=--max-semi-space-size=8 tests/bench/core_steps.ts

import { type RouteMap, updateRoutes } from "../../src/client/routes/route_map.ts";
import { MetaCore } from "../../src/meta/meta.ts";
import { membersOf } from "../../src/meta/state/config_change.ts";
import type { MetaBody } from "../../src/meta/state/io.ts";
import {
  CLUSTER_PATH,
  clusterValue,
  partitionPath,
  partitionValue,
  tablePath,
  TABLES_PATH,
} from "../../src/meta/state/stored.ts";
import { encode } from "../../src/schema/codec/codec.ts";
import { QueryConfig } from "../../src/schema/messages/meta_rpc.ts";
import { tableValue } from "../../src/schema/table_record.ts";
import { tableInfo } from "../support/table_info.ts";
import { World } from "../unit/meta/world.ts";
import { spread, STORE } from "./stored_cluster.ts";
import { usedMs } from "./thread_clock.ts";
import { flagsOrExit, type Usage } from "../support/flags.ts";

/** One of so many servers is in the rack that is lost. */
const RACKS = 25;
const CLIENTS = 10_000;

/** Every step since the last look. */
const steps: { readonly kind: string; readonly ms: number }[] = [];
const { step } = MetaCore.prototype;
MetaCore.prototype.step = function (event, now, out) {
  const since = usedMs();
  step.call(this, event, now, out);
  steps.push({
    kind: event.kind === "request" ? event.request.name : event.kind,
    ms: usedMs() - since,
  });
};

function measure(what: string, work: () => unknown): void {
  steps.length = 0;
  work();
  const sum = steps.reduce((ms, one) => ms + one.ms, 0);
  const longest = steps.toSorted((a, b) => b.ms - a.ms).slice(0, 3)
    .map(({ kind, ms }) => `${ms.toFixed(1)} ms ${kind}`);
  const total = `${steps.length} steps, ${(sum / 1000).toFixed(2)} s`;
  console.log(`${what.padEnd(42)} ${total.padEnd(24)} longest ${longest.join(", ")}`);
}

/** A cluster that is stored, and whose servers have it. */
function newWorld(servers: number, tables: number, partitions: number): World {
  const w = new World(servers);
  const put = (path: string, value: Uint8Array) => w.tree.set(path, { path, value, version: 0 });
  w.tree.clear();
  put(CLUSTER_PATH, clusterValue("test", { store: STORE, former: [], recovering: false }));
  put(TABLES_PATH, new Uint8Array(0));
  for (let tableId = 1; tableId <= tables; tableId++) {
    const table = tableInfo({ tableId, name: `t${tableId}`, partitionCount: partitions });
    put(tablePath(tableId), tableValue(table));
  }
  for (const config of spread([...w.nodes.keys()], tables, partitions)) {
    const { partition, ballot } = config;
    put(partitionPath(partition), partitionValue(config));
    for (const node of membersOf(config)) {
      const status = node === config.primary ? "primary" : "secondary";
      w.node(node).reports.set(partition, w.report(partition, ballot, { status }));
    }
  }
  for (const node of w.nodes.values()) {
    Object.assign(node, { store: STORE, mark: { reign: "", revision: 0 } });
  }
  return w;
}

/** What clients have: the routes of a table, and as of when. */
interface Known {
  readonly map: RouteMap;
  readonly known: MetaBody<"queryConfig">["known"];
}

/** All clients ask for what has changed since then; `undefined` = they know nothing yet. */
function askRoutes(w: World, before: Known | undefined): Known {
  const ask = () => w.ok("queryConfig", { table: "t1", indices: [], known: before?.known });
  for (let i = 0; i < CLIENTS; i++) {
    ask();
    w.answers.clear();
  }
  const answer = ask();
  const since = usedMs();
  let map = updateRoutes(before?.map, answer);
  for (let i = 1; i < CLIENTS; i++) map = updateRoutes(before?.map, answer);
  const us = ((usedMs() - since) * 1000 / CLIENTS).toFixed(0);
  const size = encode(QueryConfig.response, answer).length;
  console.log(
    `  each is told ${answer.partitions.length} partitions in ${size} bytes, and takes ${us} us`,
  );
  const { tableId, partitionCount, asOf } = answer;
  return { map, known: { tableId, partitionCount, ...asOf! } };
}

const USAGE: Usage = {
  summary: "Measures the steps of meta's core with a large cluster, in processor time.",
  flags: {
    "--servers": { value: "N", help: "replica servers (1000)" },
    "--tables": { value: "N", help: "tables there are (100)" },
    "--partitions": { value: "N", help: "partitions of each (1000)" },
  },
  exitCodes: "Exit codes: 0 measured; 2 wrong flags.",
};

function main(): void {
  const { flags } = flagsOrExit(USAGE);
  const [servers, tables, partitions] = ["--servers", "--tables", "--partitions"].map((name, i) =>
    Number(flags.get(name) ?? [1000, 100, 1000][i])
  ) as [number, number, number];
  const w = newWorld(servers, tables, partitions);
  measure("A leader takes over", () => w.restartMeta());
  measure("10 s of beacons, a report of each server", () => {
    w.run(10_000);
    for (const node of w.nodes.values()) w.sync(node);
  });
  measure("A table of 1000 partitions", () => {
    w.table("more", 1000);
    w.run(10_000);
  });
  measure("Tables, servers, the cluster are listed", () => {
    w.ok("listTables", { status: undefined });
    w.ok("listNodes", {});
    w.ok("clusterInfo", {});
  });
  measure("Plan of a balance", () => w.ok("balance", { action: "plan" }));
  let known: Known | undefined;
  measure(`${CLIENTS} clients ask for the routes of t1`, () => known = askRoutes(w, undefined));
  const rack = [...w.nodes.values()].filter((_, i) => i % RACKS === 0);
  measure(`A rack of ${rack.length} servers is lost`, () => {
    for (const node of rack) node.up = false;
    w.run(10_000);
  });
  measure("They ask again", () => askRoutes(w, known));
  measure("Others take the places of the lost ones", () => w.run(60_000));
  const { health } = w.ok("listTables", { status: undefined });
  console.log(
    `  ${health.reduce((sum, table) => sum + table.unhealthy, 0)} partitions are not whole`,
  );
  measure("30 s of balancing", () => {
    w.ok("balance", { action: "start" });
    w.run(30_000);
  });
}

main();
