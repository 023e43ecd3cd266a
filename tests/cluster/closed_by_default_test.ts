// Only grants and administrators give access, and neither an upgrade nor the rollout of authentication locks users out unannounced.

import assert from "node:assert/strict";
import { Err, openCluster } from "../../src/client/mod.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { releasesMissing, ROOT, run, Server, withPrevious } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { waitForSuccess } from "../support/wait.ts";

const SECRET = "8f1d0a4be20c47d1a97b";
const PASSWORD = "correct horse";

/** One meta server and one replica server, which the test restarts with other versions and settings. */
function setUp(dir) {
  const [meta, replica] = [new Server("meta", "m1", dir), new Server("replica", "r1", dir)];
  const secret = `${dir}/secret`;
  Deno.writeTextFileSync(secret, SECRET, { mode: 0o600 });
  const open = (user, password = PASSWORD) =>
    openCluster({
      meta: [meta.address],
      timeoutMs: 60_000,
      ...user && { auth: { user, password } },
    });
  return {
    meta,
    secret,
    open,
    async restart(program, auth, servers = [meta, replica]) {
      const flags = auth === "off" ? [] : [`--auth=${auth}`, `--cluster-secret-file=${secret}`];
      for (const server of servers) {
        await server.stop();
        await server.start(program, server === meta ? flags : [...flags, `--meta=${meta.address}`]);
      }
    },
    /** Whether a user can read the table, on a new connection. */
    async reads(user, table) {
      await using client = open(user);
      return await client.table(table).get("h", "s").then(() => true, (error) => {
        if (error.code !== Err.ACL_DENY) throw error;
        return false;
      });
    },
    [Symbol.asyncDispose]: () => Promise.all([meta.kill(), replica.kill()]),
  };
}

async function createTables({ admin }, names) {
  for (const name of names) {
    const create = () => admin.createTable(name, { partitionCount: 1, replicaCount: 1 });
    await waitForSuccess(`table ${name}`, () => create().then(() => true));
  }
}

Deno.test(
  "cluster restart names the tables that an upgrade would close",
  needs("git", releasesMissing),
  async () => {
    await withPrevious(async (dir, old) => {
      await using cluster = setUp(dir);
      const { meta, secret, open, restart, reads } = cluster;
      await restart(old, "required");
      await using root = open(CLUSTER_USER, SECRET);
      const { users } = root.admin;
      await createTables(root, ["orders", "owned", "granted"]);
      for (const name of ["app", "prometheus"]) await users.create(name, { password: PASSWORD });
      await users.grant("app", ["admin"], "owned");
      await users.grant("app", ["read"], "granted");
      Deno.env.set("PEGASUS_CLUSTER_SECRET_FILE", secret);
      using _ = { [Symbol.dispose]: () => Deno.env.delete("PEGASUS_CLUSTER_SECRET_FILE") };
      const rollOut = (...flags) =>
        run(
          ROOT,
          "cluster",
          "restart",
          `--meta=${meta.address}`,
          "--command=echo ran @",
          "x",
          ...flags,
        );

      const { message } = await rollOut().then(assert.fail, (error) => error);
      assert.deepEqual(message.match(/(?<=grant USER read,write )\w+/g), ["orders", "owned"]);
      assert.doesNotMatch(message, /ran x/);
      assert.match(await rollOut("--yes"), /ran x/);
      for (const table of ["orders", "owned"]) await users.grant("app", ["read"], table);
      assert.match(await rollOut(), /ran x/);

      // The replica server still runs the previous release, to which a table without a list is open.
      await restart(ROOT, "required", [meta]);
      await using client = open("app");
      await client.table("granted").get("h", "s");
      await users.revoke("app", ["read"], "granted");
      await assert.rejects(client.table("granted").get("h", "s"), { code: Err.ACL_DENY });

      await restart(ROOT, "required");
      await createTables(root, ["copy"]);
      const login = [`--meta=${meta.address}`, "--timeout=60000"];
      await run(ROOT, "shell", ...login, "-e", "use orders; set h s v; copy_data copy");
      assert.equal(await reads("app", "orders"), true);
      for (const table of ["orders", "owned", "granted", "copy"]) {
        assert.equal(await reads("prometheus", table), false, table);
      }
      assert.match(await rollOut(), /ran x/, "an upgraded cluster may have tables without grants");
    });
  },
);

Deno.test("grants are needed only once authentication is required", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-rollout-" });
  Deno.writeTextFileSync(`${dir}/pegasus.toml`, "");
  {
    await using cluster = setUp(dir);
    const { open, restart, reads } = cluster;
    await restart(ROOT, "off");
    await using anyone = open();
    await createTables(anyone, ["orders", "other"]);
    assert.equal(await reads(undefined, "orders"), true);

    await restart(ROOT, "optional");
    await anyone.admin.users.create("app", { password: PASSWORD });
    await waitForSuccess("the user is known", () => reads("app", "other"));
    await anyone.admin.users.grant("app", ["read"], "orders");
    assert.equal(await reads(undefined, "orders"), true);

    await restart(ROOT, "required");
    assert.deepEqual([await reads("app", "orders"), await reads("app", "other")], [true, false]);
  }
  Deno.removeSync(dir, { recursive: true });
});
