// A cluster of Apache Pegasus ships its writes to servers of ours, as real processes: in any order, some of them twice, while the
// table is split and a server dies. docs/migrate/from-apache-pegasus.md.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster } from "../../src/client/mod.ts";
import { OriginalSender, type SourceWrite } from "../support/original_sender.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const WAIT_MS = 240_000;
const TABLE = "orders";
const OLD = 2;

/** Writes of clients in the order of their versions, and what they leave. */
class Source {
  readonly writes: SourceWrite[] = [];
  readonly rows = new Map<string, string>();
  #us = (Date.now() - 60_000) * 1000;

  /** Several versions of each row, deletes among them, and rows that end deleted. */
  write(count: number): SourceWrite[] {
    const from = this.writes.length;
    for (let i = from; i < from + count; i++) {
      const hashKey = `h${(i * 7) % 40}`;
      const isRemoval = i % 3 === 2;
      const sortKeys = i % 5 === 0 ? ["a", "b", "c"] : [["a", "b", "c", "d"][i % 4]!];
      const rows = sortKeys.map((sortKey) => {
        return { sortKey, value: isRemoval ? undefined : `${i}` };
      });
      this.writes.push({ us: this.#us += 1000, hashKey, rows });
      for (const { sortKey, value } of rows) {
        if (value === undefined) this.rows.delete(`${hashKey}/${sortKey}`);
        else this.rows.set(`${hashKey}/${sortKey}`, value);
      }
    }
    return this.writes.slice(from);
  }
}

/** Batches of the log, side by side and out of order; every fourth one comes twice. */
async function ship(sender: OriginalSender, writes: readonly SourceWrite[]): Promise<void> {
  const batches: SourceWrite[][] = [];
  for (let at = 0; at < writes.length; at += 6) batches.push(writes.slice(at, at + 6));
  const order = batches.flatMap((batch, i) => i % 4 === 0 ? [batch, batch] : [batch]);
  const deadline = Date.now() + WAIT_MS;
  for (let at = 0; at < order.length; at += 16) {
    const together = order.slice(at, at + 16).reverse();
    await Promise.all(together.map((batch) => sender.send(batch, deadline)));
  }
}

async function rowsOf(client: Cluster): Promise<Map<string, string>> {
  const rows = new Map<string, string>();
  for await (const { hashKey, sortKey, value } of client.table(TABLE).fullScan()) {
    rows.set(`${fromUtf8(hashKey)}/${fromUtf8(sortKey)}`, fromUtf8(value));
  }
  return rows;
}

function sorted(rows: ReadonlyMap<string, string>): [string, string][] {
  return [...rows].sort(([a], [b]) => a < b ? -1 : 1);
}

async function takenRows(cluster: TestCluster): Promise<number> {
  let rows = 0;
  for (const name of cluster.running().filter((one) => one.startsWith("r"))) {
    const port = await cluster.probe.httpPort(cluster.addressOf(name));
    const metrics = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
    const line = /^pegasus_dup_taken_rows_total\{table="orders",cluster="old"\} (\S+)$/m;
    rows += Number(line.exec(metrics)?.[1] ?? 0);
  }
  return rows;
}

Deno.test("the writes of a cluster of Apache Pegasus arrive while the table is split and a server dies", async () => {
  await withCluster({ replicas: 3, settings: { thrift: true } }, async (cluster) => {
    const client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    const sender = new OriginalSender(cluster.metas[0]!, TABLE, OLD);
    const source = new Source();
    try {
      await cluster.createTable(TABLE, 2, 3);
      const { regions } = client.admin;
      await regions.add("new", 1, [], true);
      // Nothing is ever sent there.
      await regions.add("old", OLD, cluster.metas);

      const first = source.write(6);
      const { frame, response } = await sender.once(first);
      assert.deepEqual([frame, response.error], ["ERR_OK", 10]);
      assert.match(response.error_hint, /add_dup orders (old|CLUSTER) --thrift in/);
      await regions.share(TABLE, "old", { thrift: "in" });

      await ship(sender, [...first, ...source.write(600)]);
      assert.deepEqual(sorted(await rowsOf(client)), sorted(source.rows));

      const [{ primary }] = await cluster.probe.configs(TABLE);
      const victim = cluster.running().find((name) => cluster.addressOf(name) === primary);
      const shipping = ship(sender, source.write(1200));
      await client.admin.splitTable(TABLE, "start");
      await cluster.kill(victim);
      // These writes meet the dead primary even if the earlier ones have all arrived.
      await Promise.all([shipping, ship(sender, source.write(300))]);
      await cluster.start(victim);
      const isSplit = async () =>
        (await client.admin.splitTable(TABLE, "query")).partitionCount === 4;
      await waitFor("the table is split", () => isSplit().catch(() => false), {
        timeoutMs: WAIT_MS,
      });
      assert.ok(sender.refusals > 0, "nothing was in the way");
      assert.deepEqual(sorted(await rowsOf(client)), sorted(source.rows));

      // A sender that was restarted repeats what is long over: no deleted row comes back.
      await ship(sender, source.writes.slice(0, 900));
      assert.deepEqual(sorted(await rowsOf(client)), sorted(source.rows));
      assert.ok(await takenRows(cluster) > 0);

      // A client here is newer than what was written there before, and older than what is written later.
      await client.table(TABLE).set("h0", "mine", "1");
      const us = (Date.now() + 60_000) * 1000;
      const write = (us: number, value: string) =>
        sender.send(
          [{ us, hashKey: "h0", rows: [{ sortKey: "mine", value }] }],
          Date.now() + WAIT_MS,
        );
      await write(us - 600_000_000, "0");
      assert.equal(fromUtf8((await client.table(TABLE).get("h0", "mine"))!), "1");
      await write(us, "2");
      assert.equal(fromUtf8((await client.table(TABLE).get("h0", "mine"))!), "2");
    } finally {
      await sender.close().catch(() => {});
      await client.close();
    }
  });
});

/** What was put aside, by all servers. */
function asideIn(dir: string): string {
  const texts: string[] = [];
  for (const { name, isDirectory } of Deno.readDirSync(dir)) {
    if (isDirectory) texts.push(asideIn(`${dir}/${name}`));
    else if (dir.endsWith("/refused_writes")) texts.push(Deno.readTextFileSync(`${dir}/${name}`));
  }
  return texts.join("");
}

Deno.test("a write of Apache Pegasus that can never be taken is put aside when an operator says so", async () => {
  await withCluster({ replicas: 1, settings: { thrift: true } }, async (cluster) => {
    const client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    const sender = new OriginalSender(cluster.metas[0]!, TABLE, OLD);
    try {
      await cluster.createTable(TABLE, 1, 1);
      const { regions } = client.admin;
      await regions.add("new", 1, [], true);
      await regions.add("old", OLD, cluster.metas);
      const { dup } = await regions.share(TABLE, "old", { thrift: "in" });
      const us = Date.now() * 1000;
      const write = (sortKey: string, value: string): SourceWrite => {
        return { us, hashKey: "h", rows: [{ sortKey, value }] };
      };
      const batch = [write("small", "v"), write("huge", "x".repeat(13 * 1024 * 1024))];
      // A server hears the name of a new cluster with its next beacon.
      const isNamed = async () => {
        const { response } = await sender.once(batch);
        assert.equal(response.error, 10);
        assert.match(
          response.error_hint,
          /set_dup_fail_mode orders \S+ skip/,
        );
        return response.error_hint.includes(" old ");
      };
      await waitFor("the refusal names the cluster", isNamed, { timeoutMs: WAIT_MS });
      assert.equal(await client.table(TABLE).get("h", "small"), undefined);

      await regions.change(TABLE, dup, "skip");
      await sender.send(batch, Date.now() + WAIT_MS);
      assert.equal(fromUtf8((await client.table(TABLE).get("h", "small"))!), "v");
      const [line, ...rest] = asideIn(cluster.dir).split("\n");
      assert.deepEqual(rest, [""]);
      const { hash_key, sort_key, value, reason } = JSON.parse(line!);
      assert.deepEqual([hash_key, sort_key, value.length], ["h", "huge", 13 * 1024 * 1024]);
      assert.match(reason, /at most/);
    } finally {
      await sender.close().catch(() => {});
      await client.close();
    }
  });
});
