// A cluster of real processes whose users come with Kerberos tickets: the shell as a person uses it, servers with wrong
// keytabs, and a program whose tickets end while it writes.

import assert from "node:assert/strict";
import { Err, openCluster, StoreError } from "../../src/client/mod.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { KeyCentre, REALM } from "../support/key_centre.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";
import { MAIN } from "../support/program.ts";
import { pace } from "../support/pace.ts";

const SECRET = "8f1d0a4be20c47d1a97b";
const SERVICE = "pegasus/db.test";

/** Runs a role of the program to its end. */
async function pegasus(...args: string[]): Promise<{ code: number; said: string }> {
  const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "--no-prompt", "-A", MAIN, ...args],
    env: { NO_COLOR: "1" },
  }).output();
  return { code, said: [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes)).join("") };
}

async function checkShell(cluster: TestCluster, keytab: string): Promise<void> {
  const shell = (flags: string[], commands: string) =>
    pegasus(
      "shell",
      `--meta=${cluster.metas[0]}`,
      `--kerberos=${SERVICE}`,
      ...flags,
      "-e",
      commands,
    );
  const first = await shell([], "use t; set h s v; get h s");
  assert.equal(first.code, 0, first.said);
  assert.match(first.said, /\bv\b/);
  const other = await shell(
    [`--keytab=${keytab}`, "--principal=bob/ops"],
    "use t; get h s; create x",
  );
  assert.equal(other.code, 1, other.said);
  assert.match(other.said, /"bob.ops" may not|ACL_DENY/);
  const guest = await shell([`--keytab=${keytab}`, "--principal=eve"], "use t; get h s");
  assert.match(guest.said, /No Kerberos ticket is available/);
}

/** Counts while tickets of some seconds end and are fetched anew. */
async function checkRenewal(cluster: TestCluster, keytab: string): Promise<void> {
  const kerberos = { service: SERVICE, keytab, principal: "job" };
  await using job = openCluster({ meta: cluster.metas, timeoutMs: 30_000, kerberos });
  const table = job.table("t");
  // One connection to each of two shards, and two more generations of them.
  const cameBack = () => cluster.outputOf("r1").match(/accepted peer=job@/g)?.length ?? 0;
  let isOver = false;
  const counts = Array.from({ length: 8 }, async (_, i) => {
    let sent = 0;
    while (!isOver) {
      await table.incr(`counter${i}`, "n", 1n);
      sent++;
      await pace();
    }
    return { key: `counter${i}`, sent };
  });
  const ended = await waitFor(() => cameBack() > 4, { timeoutMs: 120_000, intervalMs: 200 }).catch(
    () => false,
  );
  isOver = true;
  const results = await Promise.all(counts);
  assert.ok(ended, `${cameBack()} connections in all: they do not end with their tickets`);
  for (const { key, sent } of results) {
    const stored = new TextDecoder().decode(await table.get(key, "n"));
    assert.equal(stored, `${sent}`, key);
  }
}

Deno.test(
  "Kerberos: users come with tickets, to all servers, and every write counts once when tickets end",
  needs("kerberos"),
  async () => {
    await using centre = await KeyCentre.start();
    const server = await centre.keytab("server.keytab", SERVICE);
    const people = await centre.keytab("people.keytab", "ada", "bob/ops", "job");
    await centre.limit("job", "4s");
    await centre.logIn(people, "ada");
    const [secret, map] = [`${centre.dir}/secret`, `${centre.dir}/map`];
    Deno.writeTextFileSync(secret, SECRET, { mode: 0o600 });
    Deno.writeTextFileSync(map, `*/ops@${REALM} = *.ops\n`);
    const settings = {
      "auth": "required",
      "cluster-secret-file": secret,
      "kerberos-keytab": server,
      "kerberos-host": "db.test",
      "kerberos-realms": REALM,
      "kerberos-map": map,
      "shards": 2,
    };
    const dial = clientDialSecurity({ user: CLUSTER_USER, password: SECRET }, undefined);
    await withCluster({ settings, dial }, async (cluster) => {
      const envs = new Map([["replica_access_controller.allowed_users", "ada,bob.ops,job"]]);
      await cluster.probe.createTable("t", 4, 3, envs);
      await cluster.waitForTable("t", 3);
      await checkShell(cluster, people);
      await checkRenewal(cluster, people);
      await using guest = openCluster({ meta: cluster.metas });
      const refused = await guest.table("t").get("h", "s").catch((error) => error);
      assert.ok(
        refused instanceof StoreError && refused.code === Err.UNAUTHENTICATED,
        `${refused}`,
      );
    });
  },
);

Deno.test(
  "Kerberos: a server whose keytab is missing, unreadable or empty says so and does not start",
  needs("kerberos"),
  async () => {
    await using centre = await KeyCentre.start();
    const secret = `${centre.dir}/secret`;
    Deno.writeTextFileSync(secret, SECRET, { mode: 0o600 });
    Deno.writeTextFileSync(`${centre.dir}/empty`, "");
    const start = (...flags: string[]) =>
      pegasus(
        ...["meta", "--listen=127.0.0.1:0", "--http=none", `--data-dir=${centre.dir}/meta`],
        ...["--auth=required", `--cluster-secret-file=${secret}`, ...flags],
      );
    const realms = `--kerberos-realms=${REALM}`;
    const cases: [string[], number, RegExp][] = [
      [["--kerberos-keytab=/nowhere/x", realms], 1, /keytab .*nowhere.* No such file/],
      [[`--kerberos-keytab=${centre.dir}`, realms], 1, /Cannot .*keytab/],
      [[`--kerberos-keytab=${centre.dir}/empty`, realms], 1, /Cannot use the keytab/],
      [
        ["--kerberos-keytab=/nowhere/x"],
        2,
        /"kerberos-keytab" and "kerberos-realms" must be set together/,
      ],
      [[realms], 2, /must be set together/],
    ];
    for (const [flags, status, reason] of cases) {
      const { code, said } = await start(...flags);
      assert.equal(code, status, said);
      assert.match(said, reason);
    }
  },
);
