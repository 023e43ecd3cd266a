// Log-ins of Redis clients: what the cluster is asked, how often, and what it costs to be wrong.

import { assert, assertEquals, assertRejects } from "@std/assert";
import { Accounts } from "../../../../roles/redis/accounts.ts";
import { utf8 } from "../../../../src/base/bytes.ts";
import { type Cluster, Err, StoreError } from "../../../../src/client/mod.ts";

const WRONG = { refusal: "WRONGPASS invalid username-password pair or user is disabled." };

/** Accounts of a cluster that knows ada by one password. */
function accountsOf(isRequired: boolean) {
  const seen = { asked: 0, together: 0, most: 0, open: 0 };
  const known = { password: "secret" };
  const open = (auth?: { readonly user: string; readonly password: string }) => {
    seen.open++;
    const cluster = {
      table: (name: string) => ({ name }),
      servers: { addresses: [], learn: () => {} },
      admin: {
        withSignal: () => cluster.admin,
        clusterInfo: async () => {
          seen.asked++;
          seen.most = Math.max(seen.most, ++seen.together);
          await new Promise((over) => setTimeout(over, 5));
          seen.together--;
          const isRight = auth?.user === "ada" && auth.password === known.password;
          if (!isRight) throw new StoreError(Err.UNAUTHENTICATED);
        },
      },
      close: () => {
        seen.open--;
        return Promise.resolve();
      },
    } as unknown as Cluster;
    return { cluster };
  };
  const options = { tables: ["t"], timeoutMs: 1000, defaultUser: "ada", isRequired, open };
  return { accounts: new Accounts(options), seen, known };
}

/** Time is what the test says, ms, however slow the machine is. */
async function atTimes(story: (pass: (ms: number) => void) => Promise<void>): Promise<void> {
  const realNow = performance.now;
  let now = 1e6;
  performance.now = () => now;
  try {
    await story((ms) => void (now += ms));
  } finally {
    performance.now = realNow;
  }
}

Deno.test("accounts: a pool that logs in at once is one question, and its next log-in none", () =>
  atTimes(async () => {
    const { accounts, seen } = accountsOf(true);
    const all = await Promise.all(
      Array.from({ length: 200 }, (_, i) => accounts.login("ada", "secret", `10.0.0.1:${i}`)),
    );
    for (const result of all) assert("account" in result && result.account.name === "ada");
    const again = await accounts.login("", "secret", "10.0.0.1:1");
    assert("account" in again, "a password alone means the default user");
    assertEquals([seen.asked, seen.open], [1, 1]);
    await accounts.close();
  }));

Deno.test("accounts: wrong passwords are asked about a few at a time, and keep nothing open", async () => {
  const { accounts, seen } = accountsOf(true);
  const all = await Promise.all(
    Array.from({ length: 50 }, (_, i) => accounts.login(`user${i}`, "guess", `10.0.${i}.1:1`)),
  );
  for (const result of all) assertEquals(result, WRONG);
  assert(seen.most <= 2, `${seen.most} at the same time`);
  assertEquals(seen.open, 0);
  await accounts.close();
});

Deno.test("accounts: a changed password is asked about again", async () => {
  const { accounts, known, seen } = accountsOf(true);
  const old = await accounts.login("ada", "secret", "10.0.0.1:1");
  const account = "account" in old ? old.account : undefined;
  known.password = "other";
  assert("account" in await accounts.login("ada", "other", "10.0.0.1:1"));
  assertEquals(await accounts.login("ada", "secret", "10.0.0.1:1"), WRONG);
  assertEquals(seen.open, 1, "nothing stays open of the old one");
  const call = { name: "get", args: [utf8("k")] };
  const error = await assertRejects(() => account!.database(0)!.run(call.args[0]!, [call]));
  assertEquals((error as StoreError).code, Err.UNAUTHENTICATED);
  await accounts.close();
});

Deno.test("accounts: a log-in that was right is asked about again after a second", () =>
  atTimes(async (pass) => {
    const { accounts, known, seen } = accountsOf(true);
    assert("account" in await accounts.login("ada", "secret", "10.0.0.1:1"));
    known.password = "other";
    pass(1000);
    assertEquals(await accounts.login("ada", "secret", "10.0.0.1:1"), WRONG);
    assertEquals(seen.asked, 2);
    await accounts.close();
  }));

Deno.test("accounts: without authentication Redis' own user needs no password", async () => {
  const { accounts } = accountsOf(false);
  const result = await accounts.login("default", "anything", "10.0.0.1:1");
  assert("account" in result && result.account === accounts.anyone);
  assertEquals(await accounts.login("eve", "x", "10.0.0.1:1"), WRONG);
  await accounts.close();
});

Deno.test("accounts: open connections learn of a changed password without sending a command", () =>
  atTimes(async (pass) => {
    const { accounts, known, seen } = accountsOf(true);
    const { account } = await accounts.login("ada", "secret", "10.0.0.1:1");
    const tick = async () => {
      pass(1000);
      for (let i = 0; i < 100; i++) account.hasEnded();
      await new Promise((over) => setTimeout(over, 50));
      return account.hasEnded();
    };
    assertEquals([await tick(), seen.asked], [false, 2]);
    known.password = "other";
    assertEquals([await tick(), await tick(), seen.asked, seen.open], [true, true, 3, 0]);
  }));
