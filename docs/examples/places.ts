// Finds places near a point and tracks a moving courier, with a spatial index in a second table.
//
//   deno run -NE docs/examples/places.ts [META,...]   # default: $PEGASUS_META, or 127.0.0.1:34601

import process from "node:process";
import { openCluster } from "../../src/client/mod.ts";
import { GeoTable } from "../../src/client/geo/mod.ts";

const meta = process.argv[2] ?? process.env.PEGASUS_META ?? "127.0.0.1:34601";
const cluster = openCluster({ meta: meta.split(",") });
try {
  await cluster.admin.createTable("example_places", { partitionCount: 4 });
  await cluster.admin.createTable("example_places_index", { partitionCount: 4 });
  const [data, index] = ["example_places", "example_places_index"].map((t) => cluster.table(t));
  const places = new GeoTable(data!, index!);

  // Fields 4 and 5 of a value are its longitude and latitude; the others are yours.
  await places.set("cafe", "pergamon", "Pergamon|coffee|8-18|+49|13.3969|52.5211");
  await places.set("cafe", "zoo", "Zoo|tea|9-20|+49|13.3376|52.5079");
  await places.setPosition("courier", "7", { longitude: 13.3777, latitude: 52.5163 });

  const near = async (meters: number) => {
    const found = await places.search({ longitude: 13.3777, latitude: 52.5163 }, meters);
    const text = new TextDecoder();
    return found.map(({ sortKey, distance }) =>
      `${text.decode(sortKey)} ${Math.round(distance)} m`
    );
  };
  console.log((await near(2000)).join(", "));
  await places.setPosition("courier", "7", { longitude: 13.3377, latitude: 52.508 });
  console.log((await near(3000)).join(", "));
} finally {
  await cluster.close();
}
