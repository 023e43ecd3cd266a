// The dashboard of a cluster with a thousand tables, on a desk and on a phone: it draws those that need a look, finds the
// others, and stays small enough for a browser.

import assert from "node:assert/strict";
import { partitionId } from "../../../src/base/ids.ts";
import { tooWide, withBrowser } from "../../support/browser.ts";
import { serveDashboard } from "../../support/made_up_dashboard.ts";
import { needs } from "../../support/requirements.ts";

const TABLES = Array.from({ length: 1000 }, (_, i) => ({
  tableId: i + 1,
  name: `events_of_customers_in_the_region_of_north_western_europe_${i}`,
  maxReplicaCount: 3,
}));
const NODES = Array.from({ length: 6 }, (_, i) => `10.0.0.${i + 1}:34801`);
/** Its first partition has no primary. */
const ILL = TABLES[777]!;
const PARTITIONS = 8;
/** 18 000 took a phone's browser seconds for each look. */
const ELEMENTS_MAX = 6000;

const ANSWERS = {
  clusterInfo: {
    ...{ cluster: "many", metaServers: ["10.0.0.9:34601"], primaryMeta: "10.0.0.9:34601" },
    ...{ coordinator: "", level: "steady", details: new Map() },
  },
  listNodes: {
    nodes: NODES.map((node) => ({
      ...{ node, alive: true, incarnation: 1, shardPorts: [1], httpPort: 0 },
      ...{ replicas: 4000, primaries: 1333, beaconAgeMs: 300 },
      stats: {
        ...{ replicas: 4000, primaries: 1333, draining: false },
        ...{ diskTotalBytes: 1e11, diskFreeBytes: 6e10, disks: [] },
      },
    })),
  },
  listTables: { tables: TABLES, health: [] },
  queryConfig: ({ table }: { readonly table: string }) => ({
    partitions: Array.from({ length: PARTITIONS }, (_, index) => ({
      partition: partitionId(TABLES.find(({ name }) => name === table)!.tableId, index),
      ballot: 5,
      primary: table === ILL.name && index === 0 ? "" : NODES[index % 6]!,
      secondaries: [NODES[(index + 1) % 6]!, NODES[(index + 2) % 6]!],
      ...{ lastDrops: [], maxReplicaCount: 3, committedHint: 0, count: PARTITIONS },
    })),
  }),
  balance: { running: false, waitsFor: "", moving: 0, started: 0, next: [] },
};

Deno.test(
  "dashboard: of a thousand tables it draws those that need a look, and finds the others",
  needs("chromium"),
  async () => {
    await using served = await serveDashboard(ANSWERS, {});
    const all = await (await fetch(`http://${served.address}/meta/overview`)).json();
    assert.equal(all.tables.length, TABLES.length, "programs get all tables");
    await withBrowser(async (open) => {
      for (const width of [1280, 390]) {
        const { page, problems, picture } = await open({ width });
        await page.goto(`http://${served.address}/dashboard`);
        await page.getByText("50 of 1000 tables").waitFor();
        assert.match(await page.locator("#facts").innerText(), /1000 tables · 8000 partitions/);
        assert.match(await page.locator("#verdict").innerText(), /1 partition not fully served/);
        const first = page.locator("#tables tbody tr").first();
        assert.ok((await first.innerText()).includes(ILL.name), "what is ill comes first");
        const elements = await page.evaluate('document.querySelectorAll("*").length');
        assert.ok(Number(elements) < ELEMENTS_MAX, `${elements} elements`);
        assert.deepEqual(await tooWide(page), [], `${width} px`);
        await picture(`many_tables_${width}.png`);
        await page.getByPlaceholder("Find a table").fill("EUROPE_99");
        await page.getByText("11 of 1000 tables").waitFor();
        await page.getByRole("link", { name: TABLES[998]!.name }).waitFor();
        assert.deepEqual(problems, []);
        await page.close();
      }
    });
  },
);
