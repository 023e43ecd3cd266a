// Sessions of the dashboard on a cluster with TLS, authentication and two meta servers: logins, several tabs, and a new leader.

import assert from "node:assert/strict";
import { makeAuthority, makeCertificate } from "../../../roles/tools/onebox/certificates.ts";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { clientDialSecurity } from "../../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../../src/schema/access.ts";
import { dialog, logIn, press, withBrowser } from "../../support/browser.ts";
import { withCluster } from "../../support/harness.ts";
import { needs } from "../../support/requirements.ts";
import { waitForSuccess } from "../../support/wait.ts";
import { TestZooKeeper } from "../../support/zookeeper.ts";

const [SECRET, PASSWORD] = ["8f1d0a4be20c47d1a97b", "a long password"];

async function leaderOf({ cluster, client }) {
  const { primaryMeta } = await waitForSuccess("a leader", () => client.admin.clusterInfo());
  return cluster.addressOf("m1") === primaryMeta ? ["m1", "m2"] : ["m2", "m1"];
}

const dashboardOf = ({ cluster }, name) => `https://${cluster.httpOf(name)}/dashboard`;

async function edit(page, value) {
  await page.getByRole("button", { name: "k", exact: true }).click();
  await dialog(page).getByLabel("Value").fill(value);
}

async function save({ page, client }, value) {
  await press(page, "Save");
  await page.getByRole("cell", { name: value }).waitFor();
  assert.equal(fromUtf8(await client.table("mine").get("k", "")), value);
}

async function logsIn(desk) {
  const { page, picture } = desk;
  const [leader, standby] = await leaderOf(desk);
  await page.goto(`${dashboardOf(desk, standby)}#data`);
  await dialog(page).waitFor();
  assert.doesNotMatch(await dialog(page).innerText(), /curl/);
  await picture("login.png");
  await logIn(page, "ada", PASSWORD);
  await page.getByRole("link", { name: "About mine" }).waitFor();
  assert.ok(page.url().startsWith(dashboardOf(desk, leader)));
  const [{ secure, httpOnly }] = await page.context().cookies();
  assert.deepEqual([secure, httpOnly], [true, true]);
  await edit(page, "over TLS");
  await save(desk, "over TLS");
}

async function usesAnotherTab(desk) {
  const { page } = desk;
  await edit(page, "new session");
  // This tab must not notice that there is no session in between.
  await page.route("**/meta/overview*", (route) => route.abort());
  const other = await page.context().newPage();
  await other.goto(page.url());
  await other.getByRole("button", { name: "Log out" }).click();
  await logIn(other, "ada", PASSWORD);
  await other.getByRole("link", { name: "About mine" }).waitFor();
  await save(desk, "new session");
  await edit(page, "no session");
  await other.getByRole("button", { name: "Log out" }).click();
  await dialog(other).waitFor();
  await other.close();
  await press(page, "Save");
  await page.getByText("Your session has ended").waitFor();
  await logIn(page, "ada", PASSWORD);
  await page.getByRole("cell", { name: "no session" }).waitFor();
  await page.unroute("**/meta/overview*");
}

async function namesMissingPassword(desk) {
  const { page } = desk;
  await page.getByRole("button", { name: "Password…" }).click();
  await press(page, "Password");
  await dialog(page).getByText("password is missing", { exact: true }).waitFor();
  await press(page, "Close");
}

async function followsLeader(desk) {
  const { page, cluster, client, picture } = desk;
  const [leader, standby] = await leaderOf(desk);
  const isKnown = async (response) =>
    response.url().includes("/meta/overview") && response.ok() &&
    (await response.json()).metas.filter(({ build }) => build !== null).length === 2;
  await page.waitForResponse(isKnown);
  await cluster.kill(leader);
  await page.getByText(/Not up to date since/).waitFor();
  await picture("leader_lost.png");
  await waitForSuccess("the standby leads", async () => (await leaderOf(desk))[0] === standby);
  await page.getByRole("link", { name: cluster.httpOf(standby) }).click();
  await logIn(page, "ada", PASSWORD);
  await page.locator("#facts").getByText(`leader ${cluster.addressOf(standby)}`).waitFor();
  await edit(page, "new leader");
  await save(desk, "new leader");
  // A leader that only loses its ZooKeeper session still responds, and the page goes to its successor by itself.
  await cluster.start(leader);
  Deno.kill(cluster.pidOf(standby), "SIGSTOP");
  try {
    await waitForSuccess("the first leader leads again", async () => {
      return (await client.admin.clusterInfo()).primaryMeta === cluster.addressOf(leader);
    }, { timeoutMs: 180_000 });
  } finally {
    Deno.kill(cluster.pidOf(standby), "SIGCONT");
  }
  await page.waitForURL((url) => url.host === cluster.httpOf(leader));
  await logIn(page, "ada", PASSWORD);
  await page.getByRole("cell", { name: "new leader" }).waitFor();
}

const STEPS = {
  "a login over TLS opens a table that the user may read": logsIn,
  "another tab ends or renews the session": usesAnotherTab,
  "an error names the field of the form": namesMissingPassword,
  "the meta leader changes while a page is open": followsLeader,
};

async function story(t, cluster, client) {
  await client.admin.users.create("ada", { password: PASSWORD });
  await client.admin.users.create("bob", { password: PASSWORD });
  for (const [table, user] of [["closed", "bob"], ["mine", "ada"]]) {
    await cluster.createTable(table, 1, 1);
    await client.admin.users.grant(user, ["read", "write"], table);
  }
  await client.table("mine").set("k", "", "first");
  await withBrowser(async (open) => {
    const desk = { ...await open({ acceptsAnyCertificate: true }), cluster, client };
    for (const [name, step] of Object.entries(STEPS)) await t.step(name, () => step(desk));
    assert.deepEqual(desk.problems, []);
  });
}

Deno.test("dashboard: sessions", needs("chromium", "openssl", "zookeeper"), async (t) => {
  const dir = Deno.makeTempDirSync({ prefix: "dashboard-tls-" });
  const store = await TestZooKeeper.start();
  try {
    const authority = await makeAuthority(dir);
    const { cert, key } = await makeCertificate(dir, "pegasus-server", true);
    Deno.writeTextFileSync(`${dir}/secret`, SECRET, { mode: 0o600 });
    const settings = {
      ...{ "auth": "required", "cluster-secret-file": `${dir}/secret` },
      ...{ "tls-cert": cert, "tls-key": key, "tls-ca": authority, lease: "8s", grace: "10s" },
    };
    const [ca, auth] = [Deno.readTextFileSync(authority), { user: CLUSTER_USER, password: SECRET }];
    const dial = clientDialSecurity(auth, { ca, cert: "", key: "" });
    const coordinator = `zookeeper://${store.address}/dashboard`;
    await withCluster({ replicas: 1, metas: 2, coordinator, settings, dial }, async (cluster) => {
      await using client = openCluster({
        meta: cluster.metas,
        tls: { ca },
        auth,
        timeoutMs: 60_000,
      });
      await story(t, cluster, client);
    });
  } finally {
    await store.destroy();
    Deno.removeSync(dir, { recursive: true });
  }
});
