// What an operator does to a running cluster: change a setting, add a backup repository, collect a support bundle.

import assert from "node:assert/strict";
import { runShell } from "../../roles/shell/main_shell.ts";
import { terminalIo } from "../../roles/shell/io.ts";
import { openCluster } from "../../src/client/mod.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

Deno.test("Settings and backup repositories survive restarts, and so do partitions without fsync", async () => {
  const root = Deno.makeTempDirSync({ prefix: "pegasus-backups-" });
  using _ = { [Symbol.dispose]: () => Deno.removeSync(root, { recursive: true }) };
  const settings = { fsync: "none", "backup-root": root, "audit-file": `${root}/audit.log` };
  await withCluster({ replicas: 1, settings }, async (cluster) => {
    const shell = async (commands: string, expected = 0) => {
      let text = "";
      const keep = (part: string | Uint8Array) => void (text += part);
      const io = { ...terminalIo(), out: keep, err: keep };
      const args = [`--meta=${cluster.metas}`, "--timeout=60000", "-e", commands];
      assert.equal(await runShell(args, { io }), expected, text);
      return text;
    };
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    const levelIs = (expected: string) =>
      Promise.all(
        ["m1", "r1"].map((name) =>
          waitFor(`log-level ${expected} on ${name}`, async () => {
            const setting = await client.admin.remoteCommand(cluster.addressOf(name), "config", [
              "log-level",
            ]).catch(() => "{}");
            return JSON.parse(setting).value === expected;
          })
        ),
      );
    await cluster.createTable("t", 1, 1);
    await client.table("t").set("PRIVATE-KEY", "s", "PRIVATE-VALUE");
    Deno.writeTextFileSync(`${root}/pegasus-store`, "");
    await shell(
      `add_backup_store here file://${root}; server_config log-level set info`,
    );
    await shell("add_backup_store bad ftp://host", 1);
    await shell(`add_backup_store bad file://${cluster.dir}`, 1);
    for (const file of ["/etc/hostname", "/etc/pegasus/backup/../cluster.secret"]) {
      await shell(`add_backup_store bad webhdfs://127.0.0.1:1/b token-file=${file}`, 1);
    }
    assert.doesNotMatch(await shell("stored_config"), /bad/);
    for (const words of ["bad s3://id:HIDDEN@b", "bad s3://b secret=HIDDEN", "bad s3://b HIDDEN"]) {
      await shell(`add_backup_store ${words}`, 1);
    }
    const audit = Deno.readTextFileSync(`${root}/audit.log`);
    assert.match(audit, /store-repository.*INVALID_ARGUMENT/);
    assert.doesNotMatch(audit + await shell("support_bundle"), /HIDDEN/);

    await cluster.killAll();
    await cluster.startAll();
    await levelIs("info");
    assert.ok(await client.table("t").get("PRIVATE-KEY", "s"));
    await shell("backup_app t -b here; server_config log-level reset");
    await levelIs("debug");

    const bundle = await shell("support_bundle");
    assert.ok(!bundle.includes("PRIVATE"));
    const { servers, tables } = JSON.parse(bundle);
    assert.equal(tables[0].partitions.length, 1);
    assert.equal(servers.length, 2);
    for (const { address: _, role, ...parts } of servers) {
      for (const [name, lines] of Object.entries(parts)) {
        assert.ok(Array.isArray(lines), `${role} ${name}`);
      }
    }
  });
});
