// Programs whose user is dropped while they work: they hear it, and do not try until their deadlines.

import assert from "node:assert/strict";
import { Err, openCluster, StoreError } from "../../src/client/mod.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const SECRET = "8f1d0a4be20c47d1a97b";
const PASSWORD = "correct horse";
/** Longer than a test may take: a program that tries until then is noticed. */
const DEADLINE_MS = 600_000;

Deno.test("a program whose user was dropped hears UNAUTHENTICATED long before its deadline", async () => {
  const secret = Deno.makeTempFileSync();
  Deno.writeTextFileSync(secret, `${SECRET}\n`, { mode: 0o600 });
  const settings = { "auth": "required", "cluster-secret-file": secret };
  const dial = clientDialSecurity({ user: CLUSTER_USER, password: SECRET }, undefined);
  await withCluster({ settings, dial }, async (cluster) => {
    await cluster.createTable("t", 4, 3);
    const open = (user: string, password: string) =>
      openCluster({ meta: cluster.metas, timeoutMs: DEADLINE_MS, auth: { user, password } });
    await using root = open(CLUSTER_USER, SECRET);
    await root.admin.users.create("ada", { password: PASSWORD });
    await root.admin.users.createRole("staff");
    await root.admin.users.grantRole("staff", "ada");
    await root.admin.users.grant("role:staff", ["read", "write"], "t");
    const programs = Array.from({ length: 6 }, () => open("ada", PASSWORD));
    try {
      let written = 0;
      const ends = programs.map(async (program, n) => {
        const table = program.table("t");
        for (let i = 0;; i++) {
          try {
            if (n % 2 === 0) await table.set(`k${i % 50}`, `${n}`, "v");
            else await table.get(`k${i % 50}`, `${n}`);
            written++;
          } catch (error) {
            assert.ok(error instanceof StoreError, String(error));
            // One that was on its way when the connection ended may have been done.
            if (error.code !== Err.OUTCOME_UNKNOWN) return error.code;
          }
        }
      });
      await waitFor(() => written >= 200);
      await root.admin.users.drop("ada");
      assert.deepEqual(await Promise.all(ends), programs.map(() => Err.UNAUTHENTICATED));
    } finally {
      for (const program of programs) await program.close();
    }
  });
  Deno.removeSync(secret);
});
