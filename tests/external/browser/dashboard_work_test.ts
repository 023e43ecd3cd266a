// The dashboard as a person uses it, in a real browser: he logs in, makes a table, looks at rows, changes and removes
// them, and is asked before anything is destroyed. What is stored stays text, whatever it looks like.

import assert from "node:assert/strict";
import { pathsOf } from "../../../roles/tools/onebox/processes.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { clientDialSecurity } from "../../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../../src/schema/access.ts";
import { dialog, type Driven, logIn, press, withBrowser } from "../../support/browser.ts";
import { type TestCluster, withCluster } from "../../support/harness.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";

const SECRET = "8f1d0a4be20c47d1a97b";
const MARKUP = '<img src=x onerror="alert(1)">';

function httpOf(cluster: TestCluster): string {
  return `http://${cluster.httpOf("m1")}`;
}

async function checkLogIn(driven: Driven): Promise<void> {
  const { page } = driven;
  await logIn(page, "root", "guessed it");
  await page.getByText("Wrong user, password or token").waitFor();
  await logIn(page, "root", "root password");
  await page.getByText("Healthy: 3 servers alive").waitFor();
}

async function makeTable({ page, picture }: Driven): Promise<void> {
  await page.getByRole("button", { name: "New table…" }).click();
  await dialog(page).getByLabel("name", { exact: false }).first().fill("notes");
  await picture("work_new_table.png");
  await press(page, "New table");
  await page.getByRole("link", { name: "notes" }).waitFor();
}

async function makeRow({ page, picture }: Driven): Promise<void> {
  await page.getByRole("link", { name: "Data" }).click();
  await page.getByText("No rows found.").waitFor();
  await page.getByRole("button", { name: "New row…" }).click();
  const row = dialog(page);
  await row.getByLabel("Hash key").fill(MARKUP);
  await row.getByLabel("Sort key").fill("a\\x00b");
  await row.getByLabel("Value").fill(`{"note": "${MARKUP.replaceAll('"', "'")}"}`);
  await press(page, "Save");
  await page.getByRole("button", { name: MARKUP }).waitFor();
  await picture("work_rows.png");
}

/** With the keyboard alone. */
async function changeRow({ page, picture }: Driven): Promise<void> {
  await page.getByRole("button", { name: MARKUP }).focus();
  await page.keyboard.press("Enter");
  const value = dialog(page).getByLabel("Value");
  await dialog(page).getByLabel("Format").selectOption("json");
  assert.match(await value.inputValue(), /^\{\n {2}"note": /, "JSON is laid out");
  await picture("work_row.png");
  await dialog(page).getByLabel("Format").selectOption("text");
  await value.fill('{"note": "changed"}');
  await page.keyboard.press("Tab");
  await dialog(page).getByRole("button", { name: "Save" }).focus();
  await page.keyboard.press("Enter");
  await page.getByText('{"note": "changed"}').waitFor();
  await page.getByRole("button", { name: MARKUP }).focus();
  await page.keyboard.press("Enter");
  await value.waitFor();
  await page.keyboard.press("Escape");
  await value.waitFor({ state: "detached" });
}

async function checkConflict({ page }: Driven, change: () => Promise<void>): Promise<void> {
  await page.getByRole("button", { name: MARKUP }).click();
  const value = dialog(page).getByLabel("Value");
  await value.fill('{"note": "mine"}');
  await change();
  await press(page, "Save");
  await page.getByText("This row has changed since you opened it").waitFor();
  await page.keyboard.press("Escape");
}

async function removeRow({ page }: Driven): Promise<void> {
  await page.getByRole("button", { name: MARKUP }).click();
  await press(page, "Delete…");
  await press(page, "Cancel");
  await press(page, "Delete…");
  await press(page, "Delete");
  await page.getByText("No rows found.").waitFor();
}

async function dropTable({ page, picture }: Driven): Promise<void> {
  await page.getByRole("link", { name: /^About / }).click();
  await page.getByRole("button", { name: "Drop…" }).click();
  await page.getByText('Drop table "notes"?').waitFor();
  await picture("work_question.png");
  await press(page, "Cancel");
  await page.getByRole("button", { name: "Drop…" }).click();
  await press(page, "Confirm");
  await page.getByText("Healthy: 3 servers alive, no tables yet").waitFor();
}

/** He is told why he has to log in again, and only needs the new password. */
async function changePassword({ page }: Driven): Promise<void> {
  await page.getByRole("button", { name: "Password…" }).click();
  await dialog(page).getByLabel("Password").fill("another password");
  await press(page, "Password");
  await page.getByText(/Log in with your new password|Your session has ended/).waitFor();
  await dialog(page).getByLabel("Password").fill("another password");
  await press(page, "Log in");
  await dialog(page).waitFor({ state: "detached" });
}

/** Pages fit a phone: only tables are wider, and move by themselves. */
async function checkPhone(cluster: TestCluster, open: (look: object) => Promise<Driven>) {
  const driven = await open({ width: 390, isDark: true });
  const { page, picture, problems } = driven;
  await page.goto(`${httpOf(cluster)}/dashboard`);
  await logIn(page, "root", "another password");
  await page.getByText("Healthy").waitFor();
  const server = encodeURIComponent(cluster.addressOf("r1"));
  const places = ["", "data", "backups", "users", "tasks", "operations", `server/${server}`];
  for (const place of places) {
    await page.goto(`${httpOf(cluster)}/dashboard#${place}`);
    await page.getByText("Loading").waitFor({ state: "hidden" });
    const wider = await page.evaluate("document.documentElement.scrollWidth - innerWidth");
    assert.ok(Number(wider) <= 0, `#${place} is ${wider} pixels too wide`);
    await picture(`work_phone_${place.split("/")[0] || "overview"}.png`);
  }
  assert.deepEqual(problems, []);
}

Deno.test(
  "dashboard: a person logs in, works with a table and its rows, and is asked before they go",
  needs("chromium"),
  async () => {
    const secret = Deno.makeTempFileSync({ prefix: "dashboard-secret-" });
    Deno.writeTextFileSync(secret, SECRET);
    Deno.chmodSync(secret, 0o600);
    const auth = { user: CLUSTER_USER, password: SECRET };
    const settings = { "auth": "required", "cluster-secret-file": secret };
    try {
      await withCluster(
        { settings, dial: clientDialSecurity(auth, undefined) },
        async (cluster) => {
          const client = openCluster({ meta: cluster.metas, auth });
          await client.admin.users.create("root", { password: "root password", admin: true });
          try {
            await withBrowser(async (open) => {
              const driven = await open();
              await driven.page.goto(`${httpOf(cluster)}/dashboard`);
              await checkLogIn(driven);
              await makeTable(driven);
              await makeRow(driven);
              const row = [MARKUP, "a\0b"] as const;
              assert.notEqual(await client.table("notes").get(...row), undefined);
              await changeRow(driven);
              await checkConflict(driven, () => client.table("notes").set(...row, "theirs"));
              await removeRow(driven);
              assert.equal(await client.table("notes").get(...row), undefined);
              await dropTable(driven);
              await changePassword(driven);
              assert.deepEqual(driven.problems, []);
              await checkPhone(cluster, open);
              const log = () => Deno.readTextFileSync(pathsOf(cluster.dir, "m1").outputFile);
              const isKept = () => Promise.resolve(/who=root .*action=create_table/.test(log()));
              await waitFor("the audit knows who made the table", isKept);
            });
          } finally {
            await client.close();
          }
        },
      );
    } finally {
      Deno.removeSync(secret);
    }
  },
);
