// Maintenance commands of a process: what they answer, and what they say to wrong words.

import assert from "node:assert/strict";
import { serverCommands } from "../../../../../roles/replica/shard/remote_commands.ts";
import type { NodeDriver } from "../../../../../roles/replica/control/node_driver.ts";
import { processCommands, runRemote } from "../../../../../roles/server/remote_commands.ts";
import { VERSION } from "../../../../../roles/process/version.ts";
import { LiveSettings } from "../../../../../src/config/live.ts";
import { loadSettings } from "../../../../../src/config/load.ts";
import type { ServerRole } from "../../../../../src/config/group.ts";
import { coded } from "../../../../support/errors.ts";

function commandsOf(role: ServerRole) {
  const loaded = loadSettings(role, [], () => "");
  assert.ok(loaded.kind === "settings");
  const live = new LiveSettings(role, loaded.settings);
  const metrics = { text: () => Promise.resolve('# HELP a A\na{x="1"} 2\nb 3\n') };
  const recentLines = ["one", "two failed", "three"];
  const commands = processCommands({ role, live, metrics, recentLines });
  return (name: string, ...words: string[]) => runRemote(commands, name, words);
}

Deno.test("maintenance commands show and change settings, by our names and the original's", async () => {
  const run = commandsOf("meta");
  assert.equal(await run("version"), VERSION);
  assert.match(await run("config"), /^cluster = onebox$/m);
  assert.equal(JSON.parse(await run("config", "cure-interval")).value, "1s");
  assert.equal(await run("config-set", "cure-interval", "2s"), "cure-interval = 2s, was 1s");
  assert.equal(await run("meta.live_percentage"), "50");
  assert.equal(await run("meta.live_percentage", "60"), "alive-percent-min = 60, was 50");
  assert.equal(await run("reset-log-start-level", "debug"), "log-level = debug, was info");
  assert.match(await run("server-stat"), /^memory \d+ MiB, .* processor [\d.]+ s, up \d+ s$/);
  assert.equal(await run("metrics"), 'a{x="1"} 2\nb 3');
  assert.equal(await run("metrics", "b"), "b 3");
  assert.equal(await run("log"), "one\ntwo failed\nthree");
  assert.equal(await run("log", "1"), "three");
  assert.equal(await run("log", "2", "two", "failed"), "two failed");
});

Deno.test("scripts for a rolling restart of the original set what they mean, and bring it back", async () => {
  const run = commandsOf("meta");
  const delay = (value: string) => run("meta.lb.assign_delay_ms", value);
  assert.equal(await delay("10"), "replica-assign-delay = 10ms, was auto");
  assert.match(await delay("180000000"), /^replica-assign-delay = .*, was 10ms$/);
  assert.match(await delay("DEFAULT"), /^replica-assign-delay = auto, was /);
  const most = "meta.lb.add_secondary_max_count_for_one_node";
  assert.equal(await run(most, "0"), "add-secondary-max = 0, was 20");
  assert.equal(await run(most, "DEFAULT"), "add-secondary-max = 20, was 0");
  await assert.rejects(run("useless-dir-reserve-seconds", "0"), /instead: config-set garbage-keep/);
});

Deno.test("maintenance commands say what was wrong and list what there is", async () => {
  const run = commandsOf("replica");
  await assert.rejects(run("verson"), coded("INVALID_ARGUMENT", '"verson"', '"version"'));
  await assert.rejects(run("meta.dump"), coded("INVALID_ARGUMENT", "meta_export"));
  assert.equal(await run("config-dump"), await run("config"));
  await assert.rejects(run("config", "nope"), coded("INVALID_ARGUMENT", '"nope"'));
  await assert.rejects(run("config-set", "listen", "x"), /takes effect only at startup/);
  await assert.rejects(
    run("config-set", "log-level"),
    coded("INVALID_ARGUMENT", "config-set NAME VALUE"),
  );
  await assert.rejects(
    run("meta.live_percentage"),
    coded("INVALID_ARGUMENT", "meta.live_percentage"),
    "a setting of meta servers",
  );
  const help = await run("help");
  assert.match(help, /^config \[NAME\] +Print settings and their values$/m);
  assert.deepEqual(help.split("\n"), help.split("\n").toSorted());
});

Deno.test("a replica server names the commands of its process and of its shards", async () => {
  const shard = (name: string) =>
    runRemote({ compact: { brief: "Compacts", run: () => "done" } }, name, []);
  const control = { state: "connected", leader: "m1:1" } as unknown as NodeDriver;
  const process = { version: { brief: "Version", run: () => "1" } };
  const run = serverCommands([shard, shard], control, process);
  assert.equal(await run("compact", []), "shard 0: done\nshard 1: done");
  assert.equal(await run("server-state", []), "connected, meta leader m1:1");
  await assert.rejects(
    run("nope", []),
    coded("INVALID_ARGUMENT", "compact, help, server-state, sync-access, version"),
  );
  await assert.rejects(run("versio", []), coded("INVALID_ARGUMENT", '"version"'));
  assert.equal((await run("help", [])).split("\n").length, 5);
});
