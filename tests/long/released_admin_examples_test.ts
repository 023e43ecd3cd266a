// The administration examples of the previous release's manual run twice: with that release's library and servers, and with this
// version's. The manual shows no output for them, so the release's own output is the reference.

import assert from "node:assert/strict";
import { releasesMissing, ROOT, run, Server, withPrevious } from "../support/previous_version.ts";
import { releasedAdminExamples } from "../support/released_examples.ts";
import { needs } from "../support/requirements.ts";
import { waitForSuccess } from "../support/wait.ts";

const AsyncFunction = (async () => {}).constructor;
/** These move the writes or take a server out of service, so they run last. */
const LAST = [
  "Regions.switchTo",
  "Admin.drain",
  "Admin.exclude",
  "Admin.blackList",
  "Admin.forgetNode",
];
/** The released example of `changePolicy` names no tables. The others do not apply to a healthy cluster. */
const REFUSED = ["Backups.changePolicy", "Admin.propose", "Admin.recover", "Admin.forgetNode"];
/** Examples whose output contains no address, time or measurement. */
const EXACT = [
  "Admin.tableConfig",
  "Admin.metaLevel",
  "Admin.dddDiagnose",
  "Admin.recoveryState",
  "Users.list",
  "Users.listRoles",
  "Regions.list",
  "Regions.share",
  "Regions.switchTo",
];

/** Runs every example. @returns What each printed, or the code of its error. */
async function runExamples(program, dir, name) {
  const { openCluster } = await import(`${program}/src/client/mod.ts`);
  const repository = `${dir}/${name}-repository`;
  Deno.mkdirSync(repository);
  Deno.writeTextFileSync(`${repository}/pegasus-store`, "");
  Deno.writeTextFileSync(`${repository}.toml`, `[s3]\nurl = "file://${repository}"\n`);
  Deno.writeTextFileSync(`${dir}/rows.jsonl`, '{"hash_key":"a","sort_key":"b","value":"c"}\n');
  const dataset = [`--input=${dir}/rows.jsonl`, `--output=${repository}/bulk/datasets/users`];
  await run(program, "bulk", "make", "--partitions=1", ...dataset);
  const servers = [];
  async function startCluster(cluster, count) {
    const flags = [`--backup-stores=${repository}.toml`];
    const all = Array.from(
      { length: count + 1 },
      (_, i) => new Server(i === 0 ? "meta" : "replica", `${name}-${cluster}${i}`, dir),
    );
    for (const server of all) server.cluster = cluster;
    servers.push(...all);
    await all[0].start(program, flags);
    const meta = `--meta=${all[0].address}`;
    await Promise.all(all.slice(1).map((server) => server.start(program, [...flags, meta])));
    return all.map(({ address }) => address);
  }
  try {
    const [west, east] = [await startCluster("west", 3), await startCluster("east", 3)];
    await using cluster = openCluster({ meta: [west[0]] });
    return await runIn(cluster, west.slice(1), east[0]);
  } finally {
    await Promise.all(servers.map((server) => server.kill()));
  }
}

/** What an example needs before it runs. These steps fill in `ids` and `hosts`. */
function preparationsOf(admin, ids, hosts) {
  const first = async () => (await admin.tableConfig("users")).partitions[0];
  const backupIsDone = () =>
    waitForSuccess("a backup", async () => (await admin.backups.list("s3")).length > 0);
  const startRestore = async () =>
    (await admin.restores.start({ store: "s3", table: "users", target: "cancelled" })).restore;
  return {
    "Admin.bulkLoad": () =>
      waitForSuccess(
        "the split",
        async () => (await admin.splitTable("users", "query")).splitTo === 0,
      ),
    async "Admin.moveReplica"() {
      await waitForSuccess(
        "the load",
        async () => (await admin.bulkLoad("users", "query")).state === "succeeded",
      );
      await admin.setMetaLevel("steady");
      await waitForSuccess(
        "a secondary",
        async () => (hosts.db2 = (await first()).secondaries[0]) !== undefined,
      );
    },
    "Users.createRole": () => admin.users.create("app", { password: ids.password }),
    "Users.grantRole": () => admin.users.createRole("readers"),
    async "Backups.list"() {
      await backupIsDone();
      ids.backupId = (await admin.backups.list("s3"))[0].backup;
    },
    async "Backups.cancel"() {
      ids.done = ids.backupId;
      ids.backupId = await admin.backups.start({ store: "s3", tables: ["users"] });
    },
    "Backups.remove": () => ids.backupId = ids.done,
    "Backups.policies": () =>
      admin.backups.changePolicy("daily", "add", {
        store: "s3",
        tables: ["users"],
        archiveSeconds: 86400,
      }),
    "Restores.start": backupIsDone,
    "Restores.status": async () => ids.restoreId = (await admin.restores.list())[0].restore,
    "Restores.cancel": async () => ids.restoreId = await startRestore(),
    "Regions.compare": () => admin.regions.change("users", ids.dupId, "start"),
  };
}

async function runIn(cluster, nodes, eastMeta) {
  const { admin } = cluster;
  await waitForSuccess(
    "three servers",
    async () => (await admin.listNodes()).filter(({ alive }) => alive).length === 3,
  );
  await admin.createTable("users", { partitionCount: 1 });
  await cluster.table("users").set("ada", "name", "Ada");
  const ids = { password: "a long password", backupId: 0, restoreId: 0, dupId: 1 };
  const hosts = { db1: nodes[0], db2: nodes[1], db3: nodes[2], db4: nodes[2], east1: eastMeta };
  const preparations = preparationsOf(admin, ids, hosts);
  const results = new Map();
  const examples = releasedAdminExamples();
  for (
    const { method, code } of examples.toSorted((a, b) =>
      LAST.indexOf(a.method) - LAST.indexOf(b.method)
    )
  ) {
    await preparations[method]?.();
    const printed = [];
    const log = (...values) => printed.push(values);
    const own = code.replace(/"(db\d|east1):\d+"/g, (_, host) => `"${hosts[host]}"`);
    const example = new AsyncFunction("admin", "console", ...Object.keys(ids), own);
    const error = await example(admin, { log, error: log }, ...Object.values(ids)).catch((error) =>
      error
    );
    results.set(code, { method, printed, error: error?.code ?? error?.message, cause: error });
  }
  return results;
}

/** Every field that the release printed has the same type. Only list items and nested fields, which vary with timing, may be absent. */
function assertSameShape(now, then, path, depth = 0) {
  if (then === undefined || (now === undefined && depth > 1)) return;
  const kindOf = (value) => Object.prototype.toString.call(value);
  assert.equal(kindOf(now), kindOf(then), path);
  if (typeof then !== "object" || then === null || ArrayBuffer.isView(then)) return;
  if (then instanceof Map) {
    return assertSameShape([...now.values()], [...then.values()], path, depth);
  }
  const isList = Array.isArray(then);
  for (const key of Object.keys(then)) {
    if (isList && !(key in now)) continue;
    assertSameShape(now[key], then[key], `${path}.${key}`, isList ? depth : depth + 1);
  }
}

Deno.test(
  "The administration examples of the previous release print the same with this version",
  needs("git", releasesMissing),
  () =>
    withPrevious(async (dir, old) => {
      const then = await runExamples(old, dir, "release");
      const now = await runExamples(ROOT, dir, "current");
      for (const [code, { method, printed, error, cause }] of now) {
        const before = then.get(code);
        assert.equal(error, before.error, method);
        assert.equal(error !== undefined, REFUSED.includes(method), `${method}: ${cause}`);
        assert.equal(printed.length, before.printed.length, method);
        assertSameShape(printed, before.printed, method);
        if (EXACT.includes(method)) assert.deepEqual(printed, before.printed, method);
      }
    }),
);
