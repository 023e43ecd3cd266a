// What a table holds - rights, rows with an end, Redis' structures and groups, transactions, a subscription - meets what is done
// with a table, one thing after the other. The previous release makes the table, a backup and a load of it.
// tests/feature-pairs.md.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, Err, openCluster, type StoreError } from "../../src/client/mod.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { hashKeyFor } from "../../src/redis/evaluator/formats/heads.ts";
import { makeSet } from "../support/bulk_set.ts";
import { respOf, wordsOf } from "../unit/redis/evaluator/resp.ts";
import { makeStore, restore } from "../support/backup_store.ts";
import { releasesMissing, ROOT, Server, withPrevious } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const SECRET = "3b0d2f7e11c84a95a6de";
const PASSWORD = "correct horse";
const LIFE_SECONDS = 3600;

const codeOf = (work: Promise<unknown>) => work.then(() => Err.OK, ({ code }: StoreError) => code);

/** The table "t" as its administrator, a user of it, and a user without a right see it. */
class Holdings {
  #serial = 0;

  constructor(readonly root: Cluster, readonly ada: Cluster, readonly eve: Cluster) {}

  /** @param key The one that the command is about */
  async #say(key: string, line: string, client = this.ada): Promise<string> {
    const [name, ...args] = wordsOf(line);
    const call = { name: fromUtf8(name!), args };
    const replies = await client.table("t").structure(hashKeyFor(wordsOf(key)[0]!), [call]);
    return respOf(replies![0]!, 2).replaceAll("\r\n", " ").trim();
  }

  async make(): Promise<void> {
    const { admin } = this.root;
    await admin.createTable("t", {
      partitionCount: 2,
      replicaCount: 1,
      envs: { "redis.types": "all" },
    });
    for (const name of ["ada", "eve"]) await admin.users.create(name, { password: PASSWORD });
    await admin.users.grant("ada", ["read", "write"], "t");
    const table = this.ada.table("t");
    const write = () => codeOf(table.set("ending", "", "v", { ttl: LIFE_SECONDS }));
    await waitFor("ada may write", async () => await write() === Err.OK);
    await this.#say("hash", "hset hash a 1 b 2");
    await this.#say("hash", `expire hash ${LIFE_SECONDS}`);
    await this.#say("jobs", "xadd jobs * n 0");
    await this.#follow(false);
  }

  /** @param isLost The subscription is to have lost its place. */
  async check(isLost: boolean): Promise<void> {
    const table = this.ada.table("t");
    const life = await table.ttl("ending", "");
    assert.ok(life! > 0 && life! <= LIFE_SECONDS + 1, `the row ends in ${life} s`);
    assert.equal(await this.#say("hash", "hgetall hash"), "*4 $1 a $1 1 $1 b $1 2");
    assert.match(await this.#say("hash", "ttl hash"), /^:3\d{3}$/);
    await this.#consume();
    await this.#transact();
    const denied = [
      this.eve.table("t").get("ending", ""),
      this.#say("hash", "hgetall hash", this.eve),
      this.eve.write(
        ["a", "b"].map((hashKey) => ({ table: "t", hashKey, changes: [{ incr: "n" }] })),
      ),
      this.eve.table("t").changes()[Symbol.asyncIterator]().next(),
    ];
    assert.deepEqual(await Promise.all(denied.map(codeOf)), denied.map(() => Err.ACL_DENY));
    if (isLost) {
      assert.equal(await codeOf(this.#follow(true)), Err.POSITION_LOST);
      await table.changes({ name: "index" }).forget();
    }
    await this.#follow(!isLost);
  }

  /** The group gets the new entry, and none that it had. */
  async #consume(): Promise<void> {
    assert.match(await this.#say("jobs", "xgroup create jobs g $"), /^(\+OK|-BUSYGROUP)/);
    const number = `job${++this.#serial}`;
    await this.#say("jobs", `xadd jobs * n ${number}`);
    const given = await this.#say("jobs", "xreadgroup group g c streams jobs >");
    assert.deepEqual(given.match(/job\d+/g), [number]);
  }

  /** Counters in all partitions have counted the same, and have the end that the transaction gives them. */
  async #transact(): Promise<void> {
    const keys = Array.from({ length: 8 }, (_, i) => ({ table: "t", hashKey: `counter ${i}` }));
    const counts = async () =>
      (await this.ada.read(keys.map((key) => ({ ...key, sortKeys: ["n"] }))))
        .map(([value]) => value === undefined ? 0 : Number(fromUtf8(value)));
    const [before] = await counts();
    await this.ada.write(keys.map((key) => ({ ...key, changes: [{ incr: "n", ttl: 1000 }] })));
    assert.deepEqual(await counts(), keys.map(() => before! + 1));
    const life = await this.ada.table("t").ttl("counter 7", "n");
    assert.ok(life! > 900 && life! <= 1001, `the counter ends in ${life} s`);
  }

  /** The subscription tells of a new row with its end. @param isKnown It has its place, and so begins with no rows. */
  async #follow(isKnown: boolean): Promise<void> {
    const table = this.ada.table("t");
    const mark = `mark ${++this.#serial}`;
    const write = () => table.set(mark, "", "v", { ttl: LIFE_SECONDS });
    if (isKnown) await write();
    for await (const change of table.changes({ name: "index", from: "rows" })) {
      if (change.kind === "row") assert.equal(isKnown, false, "the subscription has begun anew");
      if (change.kind === "ready" && !isKnown) await write();
      if (change.kind !== "put" || fromUtf8(change.hashKey) !== mark) continue;
      assert.ok(change.expiresAt! > Date.now(), "the change has the row's end");
      return;
    }
  }
}

/** What an operator does with "t". */
class Operator {
  #sets = 0;

  constructor(readonly root: Cluster, readonly storeDir: string) {}

  async backUp(): Promise<number> {
    const { backups } = this.root.admin;
    const backup = await backups.start({ store: "here", tables: ["t"] });
    await waitFor("the backup", async () => (await backups.status(backup)).info.state === "done");
    return backup;
  }

  async restore(backup: number): Promise<void> {
    const { state, detail } = await restore(this.root, { backup, table: "t", replace: true });
    assert.equal(state, "done", detail);
  }

  async load(): Promise<void> {
    const { admin } = this.root;
    const folder = `set${++this.#sets}`;
    const { partitions } = await admin.tableConfig("t");
    await makeSet(`${this.storeDir}/objects/bulk/${folder}`, partitions.length, [[
      folder,
      "",
      "v",
    ]]);
    await admin.bulkLoad("t", "start", { store: "here", folder });
    await waitFor("the load", async () => (await admin.bulkLoad("t", "query")).endedAt > 0);
    assert.ok(await this.root.table("t").get(folder, ""));
  }

  async split(): Promise<void> {
    const { admin } = this.root;
    await admin.splitTable("t", "start");
    await waitFor("the split", async () => (await admin.splitTable("t", "query")).splitTo === 0);
  }

  async renameAndBack(): Promise<void> {
    await this.root.admin.renameTable("t", "away");
    await this.root.admin.renameTable("away", "t");
  }

  async dropAndRecall(): Promise<void> {
    const { admin } = this.root;
    const { tableId } = await admin.tableConfig("t");
    await admin.dropTable("t", { reserveSeconds: 1000 });
    await admin.recallTable(tableId);
  }

  async drain(node: string): Promise<void> {
    const { admin } = this.root;
    const isThere = async () =>
      (await admin.tableConfig("t")).partitions.some(({ primary, secondaries }) =>
        [primary, ...secondaries].includes(node)
      );
    assert.ok(await isThere());
    await admin.drain(node, true);
    await waitFor("the drain", async () => !await isThere());
  }
}

async function story(t: Deno.TestContext, dir: string, old: string, storeDir: string) {
  const meta = new Server("meta", "m1", dir);
  const replicas = [1, 2].map((n) => new Server("replica", `r${n}`, dir));
  const start = async (program: string) => {
    await meta.start(program, []);
    await Promise.all(replicas.map((one) => one.start(program, [`--meta=${meta.address}`])));
  };
  const open = (user: string, password: string) =>
    openCluster({ meta: [meta.address], timeoutMs: 30_000, auth: { user, password } });
  try {
    await start(old);
    await using root = open(CLUSTER_USER, SECRET);
    await using ada = open("ada", PASSWORD);
    await using eve = open("eve", PASSWORD);
    const alive = async () => (await root.admin.listNodes()).filter(({ alive }) => alive).length;
    await waitFor("the servers", async () => await alive() === replicas.length);
    const [holdings, operator] = [new Holdings(root, ada, eve), new Operator(root, storeDir)];
    await holdings.make();
    await operator.load();
    const oldBackup = await operator.backUp();
    let backup = 0;
    const upgrade = async () => {
      for (const server of [meta, ...replicas]) await server.stop();
      await start(ROOT);
      assert.ok(await ada.table("t").get("set1", ""));
    };
    const steps: readonly (readonly [string, () => Promise<unknown>, isLost?: true])[] = [
      // The load has come after the subscription.
      ["an upgrade", upgrade, true],
      ["a rename", () => operator.renameAndBack()],
      ["a drop and a recall", () => operator.dropAndRecall()],
      ["a split", () => operator.split()],
      ["a bulk load", () => operator.load(), true],
      ["a backup", async () => backup = await operator.backUp()],
      ["a drain", () => operator.drain(replicas[0]!.address)],
      ["a restore", () => operator.restore(backup), true],
      ["a restore of the release's backup", () => operator.restore(oldBackup), true],
    ];
    for (const [name, work, isLost = false] of steps) {
      const isHeld = await t.step(name, () => work().then(() => holdings.check(isLost)));
      if (!isHeld) throw new Error(`Not held after ${name}`);
    }
  } finally {
    for (const server of [...replicas, meta]) await server.kill();
  }
}

Deno.test(
  "A table keeps its rights, ends, structures, transactions and subscription through all that is done with it",
  needs("git", releasesMissing),
  async (t) => {
    const store = makeStore();
    try {
      await withPrevious((dir, old) => {
        Deno.writeTextFileSync(`${dir}/secret`, `${SECRET}\n`, { mode: 0o600 });
        const more = {
          ...store.settings,
          "auth": "required",
          "cluster-secret-file": `${dir}/secret`,
        };
        const lines = Object.entries(more).map(([key, value]) => `${key} = "${value}"\n`);
        Deno.writeTextFileSync(`${dir}/pegasus.toml`, lines.join(""), { append: true });
        return story(t, dir, old, store.dir);
      });
    } finally {
      Deno.removeSync(store.dir, { recursive: true });
    }
  },
);
