// Roles in a cluster of real processes: what they allow on the servers that serve a table, over HTTP, and after meta
// was started again.

import assert from "node:assert/strict";
import { type Cluster, openCluster, type StoreError } from "../../src/client/mod.ts";
import { Err } from "../../src/base/errors.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const SECRET = "8f1d0a4be20c47d1a97b";
const PASSWORD = "correct horse";

async function becomes(expected: number, operation: () => Promise<unknown>): Promise<void> {
  let last = -1;
  const isSo = async () => {
    last = await operation().then(() => Err.OK as number, (error: StoreError) => error.code);
    return last === expected;
  };
  await waitFor(() => `expected error ${expected}, the last one is ${last}`, isSo);
}

/** Status of an administrators' path of a replica server. */
async function settingsOver(root: Cluster, user: string): Promise<number> {
  const { node, httpPort } = (await root.admin.listNodes())[0]!;
  const url = `http://${node.slice(0, node.lastIndexOf(":"))}:${httpPort}/configs`;
  const authorization = `Basic ${btoa(`${user}:${PASSWORD}`)}`;
  const answer = await fetch(url, { headers: { authorization } });
  await answer.body?.cancel();
  return answer.status;
}

async function story(cluster: TestCluster): Promise<void> {
  const open = (user: string, password: string) =>
    openCluster({ meta: cluster.metas, timeoutMs: 20_000, auth: { user, password } });
  await using root = open(CLUSTER_USER, SECRET);
  const { users } = root.admin;
  await root.admin.createTable("t", { partitionCount: 2 });
  for (const name of ["ada", "eve"]) await users.create(name, { password: PASSWORD });
  await users.createRole("readers");
  await users.grant("role:readers", ["read"], "t");
  await using ada = open("ada", PASSWORD);
  const [read, write] = [
    () => ada.table("t").get("h", "s"),
    () => ada.table("t").set("h", "s", "v"),
  ];
  await becomes(Err.ACL_DENY, read);
  await users.grantRole("readers", "ada");
  await becomes(Err.OK, read);
  await becomes(Err.ACL_DENY, write);
  // A transaction needs only "read" on a table that it does not write.
  await root.admin.createTable("own", { partitionCount: 1 });
  await users.grant("ada", ["read", "write"], "own");
  await becomes(
    Err.OK,
    () =>
      ada.transact(async (tx) =>
        tx.table("own").set("h", "s", await tx.table("t").get("h", "s") ?? "")
      ),
  );
  // Both together: his own right and that of the role.
  await users.grant("ada", ["write"], "t");
  await becomes(Err.OK, () => ada.table("t").incr("h", "n", 1n));
  assert.equal(await settingsOver(root, "ada"), 403);
  await users.createRole("operators", { admin: true });
  await users.grantRole("operators", "ada");
  await waitFor(async () => await settingsOver(root, "ada") === 200);
  await becomes(Err.OK, () => ada.admin.users.list());
  await users.revokeRole("operators", "ada");
  await waitFor(async () => await settingsOver(root, "ada") === 403);
  await becomes(Err.ACL_DENY, () => ada.admin.users.list());
  await cluster.stop("m1");
  await cluster.start("m1");
  await becomes(Err.OK, read);
  assert.deepEqual((await users.listRoles()).map(({ name, members }) => `${name}:${members}`), [
    "operators:",
    "readers:ada",
  ]);
  await users.revokeRole("readers", "ada");
  await becomes(Err.ACL_DENY, read);
}

Deno.test("roles allow what they say on every server and over HTTP, and are kept", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "roles-files-" });
  const secret = `${dir}/secret`;
  Deno.writeTextFileSync(secret, `${SECRET}\n`, { mode: 0o600 });
  const settings = { "auth": "required", "cluster-secret-file": secret };
  const dial = clientDialSecurity({ user: CLUSTER_USER, password: SECRET }, undefined);
  try {
    await withCluster({ settings, dial }, story);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});
