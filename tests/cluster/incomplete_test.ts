// Results that lack rows say so: a forced switch during the first copy, and a restore whose key list matches nothing. The same
// cluster checks that a geospatial index follows the default TTL of its data.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { GeoTable } from "../../src/client/geo/mod.ts";
import { openCluster } from "../../src/client/mod.ts";
import { makeStore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { MAIN } from "../support/program.ts";
import { waitFor } from "../support/wait.ts";

const WAIT = { timeoutMs: 120_000 };

async function shell({ metas }, commands, expected = 0) {
  const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", MAIN, "shell", "--timeout", "60000", "--yes", "-e", commands],
    env: { PEGASUS_META: metas[0] },
  }).output();
  const output = fromUtf8(stdout) + fromUtf8(stderr);
  assert.equal(code, expected, output);
  return output;
}

async function restoreKeys(west, dir) {
  await shell(west, "create keys -p 1 -r 1; use keys; set Müller s v; set b s v; backup_app keys");
  const restore = (name, content, expected) => {
    Deno.writeFileSync(`${dir}/${name}`, content);
    return shell(west, `restore_app keys -n ${name} --hash_keys ${dir}/${name}`, expected);
  };
  const some = await restore("some", Buffer.from("\ufeffMüller\r\nb \r\n", "utf16le"), 0);
  assert.match(some, /has 1 row.*no rows for 1 of 2 hash keys: "b "/s);
  assert.match(await restore("none", Buffer.from("c\n"), 1), /no rows for 1 of 1 hash key/);
}

async function expirePoints(west, client) {
  await west.createTable("lasting", 1, 1);
  await shell(west, "create expiring -p 1 -r 1 -e default_ttl=1000");
  const [lasting, expiring] = ["lasting", "expiring"].map((name) => client.table(name));
  for (const [data, index, key] of [[lasting, expiring, "a"], [expiring, lasting, "b"]]) {
    await new GeoTable(data, index).setPosition(key, "", { longitude: 1, latitude: 1 });
    const rows = await Array.fromAsync(index.fullScan());
    const { hashKey, sortKey } = rows.find(({ hashKey, sortKey }) =>
      hashKey.length > 1 && fromUtf8(sortKey).includes(key)
    );
    const ttl = await index.ttl(hashKey, sortKey);
    assert.ok(
      data === lasting ? ttl === -1 : ttl > 900,
      `The index entry of ${key} has the TTL ${ttl}`,
    );
  }
}

async function forceSwitch(west, east, client) {
  for (const table of ["whole", "part"]) await west.createTable(table, 1, 1);
  const value = () => crypto.getRandomValues(new Uint8Array(1000));
  const rows = Array.from(
    { length: 8000 },
    (_, i) => ({ hashKey: `k${i}`, sortKey: "", value: value() }),
  );
  await client.table("part").batchSet(rows);
  await shell(
    west,
    `add_cluster west 1 --self; add_cluster east 2 -m ${
      east.metas[0]
    }; add_dup whole east --wait; ` +
      "use whole; set_app_envs default_ttl 500; add_dup part east",
  );
  await waitFor("the first copy lags", async () => {
    const [{ streams }] = await client.admin.regions.status("part");
    return streams.some(({ state, lagMs }) => state === "comparing" && lagMs > 12_000);
  }, WAIT);
  assert.match(await shell(west, "remove_dup part east", 1), /not confirmed.*--force/);
  await west.killAll();
  const whole = await shell(east, "switch_dup whole east --force", 1);
  assert.match(whole, /default_ttl is 0 in east, but 500 in west/);
  assert.doesNotMatch(whole, /first copy/);
  const part = await shell(east, "switch_dup part east --force", 1);
  assert.match(part, /not finished in 1 of 1 partition.*--allow_incomplete/);
  await shell(
    east,
    "switch_dup whole east --force --allow_ttl_change; set h s v --table whole; " +
      "switch_dup part east --force --allow_incomplete; set h s v --table part",
  );
}

Deno.test("Results that lack rows say so", async (t) => {
  const { dir, settings } = makeStore();
  const slow = { ...settings, "dup-bytes-per-second": "40KiB" };
  await withCluster({ replicas: 1, settings: slow }, async (west) => {
    await using client = openCluster({ meta: west.metas, timeoutMs: 60_000 });
    await t.step("a key list", () => restoreKeys(west, dir));
    await t.step("a geospatial index with a default TTL", () => expirePoints(west, client));
    await t.step(
      "a forced switch",
      () => withCluster({ replicas: 1 }, (east) => forceSwitch(west, east, client)),
    );
  });
  Deno.removeSync(dir, { recursive: true });
});
