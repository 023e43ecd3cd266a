// Tables of several clusters, and their changes, while servers are upgraded from the version before, which knows neither:
// nothing begins as long as one server would not play its part, and who asks hears which one; with the last one all works.
// Rules: docs/operate/upgrade.md, "Upgrading"; docs/operate/cross-region-replication.md, "Limits".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster, type StoreError } from "../../src/client/mod.ts";
import { releasesMissing, ROOT, Server, withPrevious } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const TABLE = "orders";
const REPLICAS = 2;

/** A cluster whose servers become new ones. */
class Side {
  readonly meta: Server;
  readonly replicas: readonly Server[];
  client!: Cluster;

  constructor(readonly name: string, dir: string, replicas: number) {
    this.meta = new Server("meta", `${name}-m1`, dir);
    this.replicas = Array.from(
      { length: replicas },
      (_, i) => new Server("replica", `${name}-r${i + 1}`, dir),
    );
  }

  async start(program: string): Promise<void> {
    await this.meta.start(program, []);
    const flags = [`--meta=${this.meta.address}`];
    await Promise.all(this.replicas.map((replica) => replica.start(program, flags)));
    this.client = openCluster({ meta: [this.meta.address], timeoutMs: 20_000 });
    const areHere = async () =>
      (await this.client.admin.listNodes()).filter(({ alive }) => alive).length ===
        this.replicas.length;
    await waitFor(() => `${this.name} is there`, () => areHere().catch(() => false));
  }

  async upgrade(server: Server): Promise<void> {
    await server.stop();
    await server.start(ROOT, server === this.meta ? [] : [`--meta=${this.meta.address}`]);
    const { tables } = await this.client.admin.listTables();
    if (!tables.some(({ name }) => name === TABLE)) return;
    const isWhole = async () =>
      (await this.client.admin.tableConfig(TABLE)).partitions.every(({ primary, secondaries }) =>
        primary !== "" && secondaries.length === this.replicas.length - 1
      );
    await waitFor(() => `${this.name} is whole`, () => isWhole().catch(() => false));
  }

  async stop(): Promise<void> {
    await this.client?.close();
    const all = [...this.replicas, this.meta];
    await Promise.all(all.map((server) => server.stop().catch(() => server.kill())));
  }
}

/** What a new follower of the table hears. */
async function follow({ client }: Side): Promise<string> {
  const table = client.table(TABLE);
  try {
    let written = false;
    for await (const change of table.changes({ progressMs: 100 })) {
      if (change.kind === "put") return fromUtf8(change.value!);
      if (!written) await table.set("followed", "s", "heard");
      written = true;
    }
    return "the end";
  } catch (error) {
    return (error as StoreError).message;
  }
}

/** Why a table is not duplicated; "" = it is. */
async function share(from: Side, to: Side): Promise<string> {
  const { regions } = from.client.admin;
  try {
    await regions.add(from.name, 1, [], true);
    await regions.add(to.name, 2, [to.meta.address]);
    await regions.share(TABLE, to.name, { remoteReplicas: 1 });
    return "";
  } catch (error) {
    return (error as StoreError).message;
  }
}

async function upgradeBoth(west: Side, east: Side): Promise<void> {
  const table = west.client.table(TABLE);
  await west.client.admin.createTable(TABLE, { partitionCount: 2, replicaCount: REPLICAS });
  await table.set("before", "s", "old");
  const old = (what: string) => new RegExp(`erver \\S+ runs a version that ${what}`);
  const isNotShared = async () =>
    assert.match(
      await share(west, east),
      /erver \S+ .*(does not (know|support)|duplication).*: upgrade/,
    );
  const isNotFollowed = async () =>
    assert.match(await follow(west), old("does not support change feeds: upgrade it"));
  for (const server of [west.meta, ...west.replicas]) {
    await isNotShared();
    await isNotFollowed();
    await west.upgrade(server);
  }
  assert.equal(await follow(west), "heard");
  for (const server of [east.meta, ...east.replicas]) {
    await isNotShared();
    await east.upgrade(server);
  }
  assert.equal(await share(west, east), "");
  const there = east.client.table(TABLE);
  const hasAll = async () =>
    await there.get("before", "s") !== undefined && await there.get("followed", "s") !== undefined;
  await waitFor("the rows are in east", () => hasAll().catch(() => false));
}

Deno.test(
  "while servers of the version before are there, no table is duplicated or followed by halves",
  needs("git", releasesMissing),
  async () => {
    await withPrevious(async (dir, old) => {
      const [west, east] = [new Side("west", dir, REPLICAS), new Side("east", dir, 1)];
      try {
        await Promise.all([west.start(old), east.start(old)]);
        await upgradeBoth(west, east);
      } finally {
        await Promise.all([west.stop(), east.stop()]);
      }
    });
  },
);
