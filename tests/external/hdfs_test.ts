// The HDFS repository against Apache Hadoop. Hadoop is slow to start, so all checks are steps of one test.

import assert from "node:assert/strict";
import { terminalIo } from "../../roles/shell/io.ts";
import { runShell } from "../../roles/shell/main_shell.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { WebHdfsStore } from "../../storage/objects/webhdfs_store.ts";
import { names, objectStoreTests, put, refuses } from "../conformance/object_store_suite.ts";
import { backUp, makeStore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { TestHdfs } from "../support/hdfs.ts";
import { needs } from "../support/requirements.ts";
import { batchOf, readSlices, schemaOf, step } from "../support/spark_task.ts";

const SMALL = utf8("x");
/** Several HDFS blocks, and more than the socket buffers hold. */
const LARGE = new Uint8Array(8 << 20).map((_, i) => i % 251);

function open({ address }, folder, user = "pegasus") {
  const place = {
    endpoint: `http://${address}`,
    folder,
    datanodes: [],
    user,
    token: "",
  };
  return new WebHdfsStore(place, { silenceMs: 120_000, firstPauseMs: 1 });
}

async function refusesWrites(store, kind, message) {
  for (const body of [SMALL, LARGE]) {
    assert.match(await refuses(kind, () => put(store, "refused", body)), message);
  }
  assert.deepEqual(await names(store, "refused"), []);
}

async function isPrivate(hdfs, store) {
  const other = open(hdfs, "/open/objects", "other");
  for (const name of ["private", "folder/private"]) {
    await put(store, name, SMALL);
    await refuses("denied", () => other.get(name));
  }
  await refuses("denied", () => names(other, "folder/"));
}

async function loadBackUpAndRestore(hdfs) {
  const { dir, settings } = makeStore();
  const stores = settings["backup-stores"];
  Deno.writeTextFileSync(
    stores,
    `[here]\nurl = "webhdfs://${hdfs.address}/open"\nuser = "pegasus"\n`,
  );
  const schema = schemaOf("hash_key string, sort_key string, value string");
  const rows = Array.from({ length: 1000 }, (_, i) => [`h${i}`, "s", `v${i}`]).sort();
  const build = { stores, dataset: "here/rows", partitions: "2" };
  const { result: job } = await step("begin", build, { schema });
  const { output } = await step("route", build, { job, source: 0 }, [batchOf(schema, rows)]);
  await step("commit", build, { job, parts: (await step("build", build, { job }, output)).result });
  const read = async (source) =>
    (await readSlices(source, (await step("plan_read", source)).result)).map((row) =>
      row.slice(0, 3)
    );

  await withCluster({ replicas: 1, settings }, async (cluster) => {
    const meta = cluster.metas.join();
    const shell = async (commands) => {
      let text = "";
      const keep = (part) => void (text += part);
      const io = { ...terminalIo(), out: keep, err: keep };
      assert.equal(
        await runShell([`--meta=${meta}`, "--timeout=60000", "-e", commands], { io }),
        0,
        text,
      );
    };
    const tables = () => Array.fromAsync(open(hdfs, "/open/test").list("tables/"));
    await shell("create t -p 2 -r 1; bulk_load start t here/rows --wait");
    const first = await backUp(cluster, ["t"]);
    const uploaded = await tables();
    assert.ok(uploaded.length > 0);
    await shell("use t; set later s v");
    await backUp(cluster, ["t"]);
    const kept = (await tables()).filter(({ name }) => uploaded.some((old) => old.name === name));
    assert.deepEqual(kept, uploaded, "The second backup uploads no file again");

    await shell(`remove_backup ${first} -y; verify_backup --level rows; restore_app t -n restored`);
    const backup = { stores, store: "here", cluster: "test", table: "t" };
    await assert.rejects(read({ ...backup, backup: `${first}` }), new RegExp(`${first}`));
    for (const source of [backup, { meta, table: "restored" }]) {
      assert.deepEqual(await read(source), [...rows, ["later", "s", "v"]]);
    }
  });
  Deno.removeSync(dir, { recursive: true });
}

Deno.test("an HDFS repository works with Apache Hadoop", needs("hadoop", "jersey"), async (t) => {
  await using hdfs = new TestHdfs();
  using _ = hdfs.compensateForNetty();
  await hdfs.startNameNode();
  for (const path of ["/open", "/quota"]) {
    await hdfs.request("PUT", path, "MKDIRS", { permission: 777 });
  }
  const store = open(hdfs, "/open/objects");

  await t.step(
    "a cluster without DataNodes is a temporary failure",
    () => refusesWrites(store, "busy", /HTTP status 403/),
  );
  await hdfs.startDataNode();

  let count = 0;
  const openEmpty = () => ({
    store: open(hdfs, `/open/${++count}`),
    async [Symbol.asyncDispose]() {},
  });
  for (const [what, run] of objectStoreTests(openEmpty)) await t.step(what, run);

  await t.step("an object can have several blocks", async () => {
    await put(store, "large", LARGE);
    assert.deepEqual(await store.get("large"), LARGE);
  });
  await t.step("another user can neither read nor list objects", () => isPrivate(hdfs, store));
  await t.step("a range of an empty object is empty", async () => {
    await put(store, "empty", new Uint8Array());
    assert.equal((await store.get("empty", { offset: 5, length: 1 })).length, 0);
  });
  await t.step("percent signs in names are not decoded", async () => {
    const all = ["%", "%20", "%25", "%2B", "%2F", "%41", "%zz", "A"].map((name) => `odd/${name}`);
    for (const name of all) await put(store, name, utf8(name));
    assert.deepEqual(await names(store, "odd/"), all);
    for (const name of all) assert.deepEqual(await store.get(name), utf8(name));
    await store.remove(all);
    assert.deepEqual(await names(store, "odd/"), []);
  });
  await t.step(
    "a table is bulk-loaded, backed up, verified and restored",
    () => loadBackUpAndRestore(hdfs),
  );
  await t.step(
    "a missing permission is reported with the user",
    () => refusesWrites(open(hdfs, "/closed"), "denied", /Permission denied: user=pegasus/),
  );
  await t.step("the RPC port is not mistaken for an empty repository", async () => {
    const wrong = open({ address: hdfs.rpcAddress }, "/open/objects");
    assert.match(await refuses("denied", () => names(wrong, "")), /HTTP port/);
  });
  await t.step("an exceeded quota is reported", async () => {
    await hdfs.admin("-setSpaceQuota", "1", "/quota");
    await refusesWrites(open(hdfs, "/quota"), "full", /quota/);
  });
  await t.step("safe mode allows reads, and is a temporary failure for writes", async () => {
    await hdfs.admin("-safemode", "enter");
    await refusesWrites(store, "busy", /safe mode/);
    await refuses("busy", () => store.remove(["large"]));
    assert.deepEqual(await store.get("large", { offset: 7, length: 1 }), Uint8Array.of(7));
  });
  await t.step("a stopped DataNode is not mistaken for a missing object", async () => {
    await hdfs.stop("datanode");
    await refuses("unreachable", () => store.get("large"));
  });
});
