// An acknowledged revocation is in force, whatever happens to the meta server afterwards.

import assert from "node:assert/strict";
import { Err, openCluster } from "../../src/client/mod.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { withCluster } from "../support/harness.ts";

const SECRET = "8f1d0a4be20c47d1a97b";
const PASSWORD = "correct horse";
const KEYS = [..."abcdefgh"];

Deno.test("every server enforces a revocation when it is acknowledged", async () => {
  const secret = Deno.makeTempFileSync();
  using _ = { [Symbol.dispose]: () => Deno.removeSync(secret) };
  Deno.writeTextFileSync(secret, `${SECRET}\n`, { mode: 0o600 });
  const settings = { "auth": "required", "cluster-secret-file": secret };
  const dial = clientDialSecurity({ user: CLUSTER_USER, password: SECRET }, undefined);
  await withCluster({ settings, dial }, async (cluster) => {
    await cluster.createTable("t", 4, 3);
    const open = (user, password, timeoutMs = 60_000) =>
      openCluster({ meta: cluster.metas, timeoutMs, auth: { user, password } });
    await using root = open(CLUSTER_USER, SECRET);
    const { users } = root.admin;
    await users.create("ada", { password: PASSWORD });
    await users.createRole("staff");
    await using ada = open("ada", PASSWORD);
    const table = ada.table("t");
    const expect = async (code) => {
      const writes = KEYS.map((key) => table.set(key, "s", "v").then(() => Err.OK, (e) => e.code));
      assert.deepEqual(await Promise.all(writes), KEYS.map(() => code));
    };
    await expect(Err.ACL_DENY);
    await users.grant("role:staff", ["write"], "t");
    await expect(Err.ACL_DENY);
    await users.grant("ada", ["read", "write"], "t");
    await expect(Err.OK);
    await users.revoke("ada", ["write"], "t");
    await expect(Err.ACL_DENY);
    await users.grantRole("staff", "ada");
    await users.revoke("ada", ["read"], "t");
    await expect(Err.OK);
    // This change revokes the login of the connection that waits for its response.
    await ada.admin.users.setPassword("ada", PASSWORD);
    await expect(Err.OK);

    await users.drop("ada");
    await cluster.kill("m1");
    await using dropped = open("ada", PASSWORD);
    for (const server of ["r1", "r2", "r3"]) {
      const info = dropped.admin.serverInfo(cluster.addressOf(server));
      await assert.rejects(info, { code: Err.UNAUTHENTICATED });
    }
  });
});
