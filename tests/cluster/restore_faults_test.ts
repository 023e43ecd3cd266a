// Which servers read the repository in a restore, and what happens if they cannot, if members change, or if a disk fills up.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { toHex } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { backUp, makeStore, restore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { needs } from "../support/requirements.ts";
import { smallDiskMissing } from "../support/small_disk.ts";
import { waitFor } from "../support/wait.ts";

const WAIT = { timeoutMs: 120_000 };
const ROWS = 1000;

const contentOf = async (table) =>
  (await Array.fromAsync(table.fullScan())).map(({ hashKey, value }) =>
    toHex(hashKey) + toHex(value)
  )
    .sort();

/** Creates and backs up the table "t". @returns Its rows. */
async function fill(cluster, client, partitions) {
  await cluster.createTable("t", partitions, 3);
  await client.table("t").batchSet(Array.from({ length: ROWS }, (_, i) => {
    const value = createHash("shake128", { outputLength: 2000 }).update(`${i}`).digest();
    return { hashKey: `h${i}`, sortKey: "s", value };
  }));
  await backUp(cluster, ["t"]);
  return await contentOf(client.table("t"));
}

/** A minimal S3 service. Each server names its own bucket, all of which have the same objects. */
function serveObjects() {
  const objects = new Map();
  const service = { partReads: [], refused: new Set() };
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async (request) => {
    const url = new URL(request.url);
    const [, bucket, ...path] = decodeURIComponent(url.pathname).split("/");
    const name = path.join("/");
    const error = (status, code) => new Response(`<Error><Code>${code}</Code></Error>`, { status });
    if (service.refused.has(bucket.slice(-2))) return error(403, "AccessDenied");
    if (request.method === "PUT") objects.set(name, await request.bytes());
    if (request.method === "DELETE") objects.delete(name);
    if (request.method !== "GET") return new Response();
    if (name !== "") {
      if (/\/(tables|tails|parts)\//.test(name) && !bucket.endsWith("m1")) {
        service.partReads.push(name);
      }
      return objects.has(name) ? new Response(objects.get(name)) : error(404, "NoSuchKey");
    }
    const entries = [...objects.keys()].sort()
      .filter((key) => key.startsWith(url.searchParams.get("prefix") ?? ""))
      .map((key) =>
        `<Contents><Key>${key}</Key><Size>${objects.get(key).length}</Size>` +
        `<LastModified>${new Date().toISOString()}</LastModified></Contents>`
      );
    return new Response(
      `<ListBucketResult>${entries.join("")}<IsTruncated>false</IsTruncated></ListBucketResult>`,
    );
  });
  return Object.assign(service, {
    port: server.addr.port,
    [Symbol.asyncDispose]: () => server.shutdown(),
  });
}

Deno.test("A restore reads each part once, through any one server that can reach the repository", async () => {
  await using s3 = serveObjects();
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-store-" });
  Deno.writeTextFileSync(`${dir}/credentials`, "tester\ntesting-secret\n");
  const flagsOf = (name) => {
    Deno.writeTextFileSync(
      `${dir}/${name}.toml`,
      `[here]\nurl = "s3://for-${name}"\nendpoint = "http://127.0.0.1:${s3.port}"\n` +
        `credentials-file = "${dir}/credentials"\n`,
    );
    return [`--backup-stores=${dir}/${name}.toml`];
  };
  await withCluster({ replicas: 4, flagsOf }, async (cluster) => {
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    const rows = await fill(cluster, client, 4);
    const check = async (target, options = {}) => {
      s3.partReads.length = 0;
      const { state, detail } = await restore(client, { table: "t", target, ...options });
      assert.equal(state, "done", detail);
      assert.deepEqual(await contentOf(client.table(target)), rows);
      assert.ok(s3.partReads.length >= 8);
      assert.deepEqual(s3.partReads, [...new Set(s3.partReads)]);
    };
    await check("all");
    for (const name of ["r1", "r2", "r3"]) s3.refused.add(name);
    await check("installed");
    await check("written", { partitionCount: 2 });
    assert.equal((await restore(client, { work: "rows" })).state, "done");

    s3.refused.add("r4");
    const waiting = check("late");
    const isNamed = async () => {
      const [{ detail }] = await client.admin.restores.list();
      return /^waits: .* cannot read the repository: .*(AccessDenied|403)/.test(detail) &&
        detail.includes(cluster.addressOf("r4"));
    };
    await waitFor("the status names the servers", isNamed, WAIT);
    s3.refused.delete("r2");
    await waiting;
    assert.doesNotMatch(cluster.outputOf("m1"), /cannot install files/);
    assert.doesNotMatch(cluster.outputOf("r4"), /Bulk-loaded/);
  });
  Deno.removeSync(dir, { recursive: true });
});

Deno.test(
  "A restore survives a new member, a crash of the source and a full disk during its copies",
  needs(smallDiskMissing),
  async () => {
    const store = makeStore();
    const settings = {
      ...store.settings,
      "data-dir-reserve-bytes": "0B",
      "write-stop-free-bytes": "2MiB",
    };
    await withCluster({ replicas: 4, settings, smallDisks: { r1: 96 } }, async (cluster) => {
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
      const { admin } = client;
      const rows = await fill(cluster, client, 4);
      const setRate = async (rate) => {
        for (const name of cluster.running().filter((name) => name !== "m1")) {
          await admin.remoteCommand(cluster.addressOf(name), "config-set", [
            "copy-bytes-per-second",
            rate,
          ]);
        }
      };
      const during = async (target, fault) => {
        await setRate("32KiB");
        const { restore: id } = await admin.restores.start({ store: "here", table: "t", target });
        const infoOf = async () => (await admin.restores.status(id))?.info;
        await waitFor("copies between members", async () => {
          const { bytesDone, bytesAll } = await infoOf();
          return bytesDone > 0.35 * bytesAll;
        }, WAIT);
        await fault((await admin.tableConfig(`${target}__restoring_${id}`)).partitions);
        await setRate("0B");
        await waitFor(
          "the end",
          async () => ((await infoOf())?.state ?? "working") !== "working",
          WAIT,
        );
        const { state, detail, rows: count } = await infoOf();
        assert.deepEqual([state, count], ["done", ROWS], detail);
        assert.deepEqual(await contentOf(client.table(target)), rows);
      };
      const names = ["r1", "r2", "r3", "r4"];
      await during("moved", async ([{ partition, primary, secondaries }, crashed]) => {
        const to = names.map((name) => cluster.addressOf(name))
          .find((node) => node !== primary && !secondaries.includes(node));
        await admin.moveReplica({ partition, kind: "copySecondary", from: secondaries[0], to });
        await waitFor("the new member", async () => {
          const [{ target, restore }] = await admin.restores.list();
          const { partitions } = await admin.tableConfig(`${target}__restoring_${restore}`);
          return partitions[0].secondaries.includes(to);
        }, WAIT);
        const source = names.find((name) => cluster.addressOf(name) === crashed.primary);
        await cluster.kill(source);
        await cluster.start(source);
      });
      assert.doesNotMatch(cluster.outputOf("m1"), /cannot install files/);
      await during("full", () => cluster.smallDisks.get("r1").fill());
      cluster.smallDisks.get("r1").free();
    });
    Deno.removeSync(store.dir, { recursive: true });
  },
);
