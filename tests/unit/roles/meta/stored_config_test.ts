// What an administrator may store in the cluster, and what a server accepts of it. Nothing here opens a repository.

import assert from "node:assert/strict";
import { ConfigTask } from "../../../../roles/meta/config_task.ts";
import { storeNames } from "../../../../roles/process/backup_stores.ts";
import { checkStoredStore } from "../../../../roles/process/stored_repositories.ts";
import { runRemote } from "../../../../roles/server/remote_commands.ts";
import { applyUpdate, storesFileOf } from "../../../../roles/server/stored_config.ts";
import { Err } from "../../../../src/base/errors.ts";
import { LiveSettings } from "../../../../src/config/live.ts";
import { defaultSettings } from "../../../support/default_settings.ts";

const ROOT = "/mnt/b";
const SECRET = "/etc/pegasus/backup/east";

function noFile(): string {
  throw new Deno.errors.NotFound();
}

function leadingTask() {
  const task = new ConfigTask({
    targets: () => [],
    remote: async () => "",
    storesFile: "",
    backupRoot: ROOT,
    logger: { warn() {} },
  });
  const reign = { epoch: 1, mayAct: true, write: async () => [0], save: async () => 0 };
  task.begin({ ...reign, restart() {} }, []);
  return async (command: string, ...words: string[]) =>
    await runRemote(task.commands, command, words);
}

Deno.test("A stored directory must be backup-root or below it", async () => {
  const check = (path: string, root = ROOT) =>
    checkStoredStore("a", { url: `file://${path}` }, root, noFile);
  for (const root of [ROOT, `${ROOT}/`, "/"]) {
    for (const path of [ROOT, `${ROOT}/`, `${ROOT}/x y/z`]) await check(path, root);
  }
  for (const path of ["/mnt", "/mnt/bb", `${ROOT}/..`, `${ROOT}/../c`, `${ROOT}/x/../../c`]) {
    await assert.rejects(check(path), /backup-root/, path);
  }
  await assert.rejects(check(ROOT, ""), /backup-root/);
});

Deno.test("A stored repository may name only listed services, and secrets in one directory", async () => {
  const listed = () => "# ours\r\nhttps://s3.example/\r\nwebhdfs://name.example:9870\r\n";
  const s3 = { url: "s3://bucket/x", endpoint: "https://s3.example", "credentials-file": SECRET };
  const hdfs = { url: "webhdfs://name.example:9870/x", "token-file": SECRET };
  for (const entry of [s3, hdfs]) {
    await checkStoredStore("a", entry, ROOT, listed);
    await assert.rejects(checkStoredStore("a", entry, ROOT, noFile), /endpoints/);
  }
  const refused: Record<string, string>[] = [
    { ...s3, endpoint: "https://s3.example.other.example" },
    { ...s3, endpoint: "http://s3.example" },
    { ...s3, endpoint: "" },
    { ...s3, "credentials-file": "/etc/pegasus/backup/../cluster.secret" },
    { ...s3, "key-file": `${SECRET},/etc/pegasus/backup.key` },
    { ...hdfs, url: "webhdfs://name.example:98701/x" },
    { ...hdfs, url: "webhdfs://other.example:9870/x", endpoint: s3.endpoint },
    { ...hdfs, "user = 1\nuser": "x" },
  ];
  for (const entry of refused) {
    await assert.rejects(checkStoredStore("a", entry, ROOT, listed), JSON.stringify(entry));
  }
});

Deno.test("The leader stores no forbidden directory, no access control and nothing oversized", async () => {
  const run = leadingTask();
  await run("store-repository", "good", `url=file://${ROOT}`);
  await run("store-setting", "meta", "log-level", "warn");
  for (
    const [command, ...words] of [
      ["store-repository", "bad", "url=file:///mnt/c"],
      ["store-repository", "long", `url=file://${ROOT}/${"x".repeat(40_000)}`],
      ["store-setting", "meta", "allow-list", ""],
      ["store-setting", "meta", "auth", "off"],
      ["store-setting", "meta", "backup-root", "/"],
    ]
  ) {
    await assert.rejects(run(command!, ...words), { code: Err.INVALID_ARGUMENT }, words[1]);
  }
  assert.deepEqual(JSON.parse(await run("stored-config")), {
    meta: { "log-level": "warn" },
    replica: {},
    stores: { good: { url: `file://${ROOT}` } },
  });
});

Deno.test("A server applies the permitted part of an update, and drops a repository that no longer is", async () => {
  const dataDir = Deno.makeTempDirSync();
  try {
    const defaults = defaultSettings();
    const serverWith = (root: string) =>
      new LiveSettings("meta", {
        ...defaults,
        metaServer: { ...defaults.metaServer, dataDir },
        backup: { stores: "", root },
      });
    const update = JSON.stringify({
      settings: { "log-level": "warn", "backup-root": "/", "cure-interval": "never" },
      stores: { good: { url: `file://${ROOT}/x` }, bad: { url: "file:///mnt/c" } },
    });
    const live = serverWith(ROOT);
    const file = storesFileOf("meta", live.settings);
    assert.equal((await applyUpdate("meta", live, update)).length, 3);
    assert.equal(live.settings.process.logLevel, "warn");
    assert.deepEqual(await storeNames(file), ["good"]);

    await applyUpdate("meta", serverWith("/mnt/d"), update);
    assert.deepEqual(await storeNames(file), []);
  } finally {
    Deno.removeSync(dataDir, { recursive: true });
  }
});
