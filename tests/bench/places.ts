// What searches by position cost among many points: docs/develop/geospatial.md, "Performance". The points are put as rows of both tables, because
// a million calls of `set` would take an hour.
// Run beside a onebox: deno run -A tests/bench/places.ts META [points] [process ids of its servers, for their processor time]

import process from "node:process";
import { utf8 } from "../../src/base/bytes.ts";
import { Prng } from "../../src/base/prng.ts";
import { indexKeyOf, indexValue, positionIn, valueAt } from "../../src/client/geo/geo_rows.ts";
import { GeoTable, type Position } from "../../src/client/geo/mod.ts";
import { openCluster } from "../../src/client/mod.ts";

const [meta = "127.0.0.1:34601", points = "1000000", ...servers] = Deno.args;
const FIELDS = { longitude: 4, latitude: 5 };
const BATCH = 2000;
const PARALLEL = 4;

/** Somewhere in a thousand kilometres square, so that a million points are one on a square kilometre. */
function somewhere(random: Prng, margin = 0): Position {
  const within = (from: number, size: number) => {
    return from + margin + random.float() * (size - 2 * margin);
  };
  return { longitude: within(5, 14), latitude: within(46, 9) };
}

/** Processor time of the servers, ms: Linux counts it in hundredths of a second. */
function serversMs(): number {
  return servers.reduce((sum, pid) => {
    const fields = Deno.readTextFileSync(`/proc/${pid}/stat`).split(") ")[1]!.split(" ");
    return sum + 10 * (Number(fields[11]) + Number(fields[12]));
  }, 0);
}

const cluster = openCluster({ meta: [meta] });
const names = ["bench_places", "bench_places_index"] as const;
for (const name of names) await cluster.admin.createTable(name, { partitionCount: 8 });
const [data, index] = names.map((name) => cluster.table(name, { timeoutMs: 60_000 }));

const random = new Prng("points");
let put = 0;
const putSome = async () => {
  while (put < Number(points)) {
    const rows = Array.from({ length: Math.min(BATCH, Number(points) - put) }, () => {
      const value = valueAt(somewhere(random), FIELDS);
      return { hashKey: utf8(`place${put++}`), sortKey: utf8(""), value };
    });
    await data!.batchSet(rows);
    await index!.batchSet(rows.map((row) => {
      const value = indexValue(1n, row.value);
      return { ...indexKeyOf(positionIn(row.value, FIELDS), row), value };
    }));
  }
};
await Promise.all(Array.from({ length: PARALLEL }, putSome));

const places = new GeoTable(data!, index!);
for (const [meters, searches] of [[500, 400], [5000, 400], [20_000, 100]] as const) {
  const centers = new Prng("centers");
  const [serversBefore, ownBefore] = [serversMs(), process.cpuUsage()];
  const times: number[] = [];
  let found = 0;
  for (let i = 0; i < searches; i++) {
    const startedAt = performance.now();
    found += (await places.search(somewhere(centers, 1), meters)).length;
    times.push(performance.now() - startedAt);
  }
  const own = process.cpuUsage(ownBefore);
  const each = (ms: number) => (ms / searches).toFixed(1);
  const median = times.sort((a, b) => a - b)[searches >> 1]!.toFixed(1);
  console.log(
    `${meters} m: ${each(found)} found, median ${median} ms; processor time: client ` +
      `${each((own.user + own.system) / 1000)} ms, servers ${each(serversMs() - serversBefore)} ms`,
  );
}
for (const name of names) await cluster.admin.dropTable(name);
await cluster.close();
