// Transfers between accounts in three tables of real servers, while servers are killed, a table is split and clients vanish: the sum
// is the same in every read of one moment, and no transfer is lost, doubled or half done.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { type Cluster, Err, openCluster, StoreError } from "../../src/client/mod.ts";
import { formatPartition, tableOf } from "../../src/base/ids.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { decode } from "../../src/schema/codec/codec.ts";
import { OpenSession } from "../../src/schema/messages/client_rpc.ts";
import { transactionResult } from "../../src/schema/messages/transaction_records.ts";
import { TransactionPrepare, TransactionStage } from "../../src/schema/messages/transaction_rpc.ts";
import { backUp, makeStore, restore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";
import { sharedCluster } from "../support/shared_cluster.ts";
import { assertNames } from "../support/errors.ts";
import { MAIN } from "../support/program.ts";
import { atFullSpeed, hurry, pace } from "../support/pace.ts";
import { rounds } from "../support/soak.ts";

const TABLES = ["a", "b", "c"];
const ACCOUNTS = 24;
const FIRST = 100;

interface Account {
  readonly table: string;
  readonly hashKey: string;
}

const accounts = Array.from({ length: ACCOUNTS }, (_, i): Account => {
  return { table: TABLES[i % TABLES.length]!, hashKey: `account ${i}` };
});

const numberOf = (value: Uint8Array | undefined) => Number(value && fromUtf8(value));

/** The balances as of one moment. */
async function balances(client: Cluster): Promise<number[]> {
  const rows = accounts.map((one) => ({ ...one, sortKeys: ["balance"] }));
  return (await client.read(rows, { timeoutMs: 20_000 })).map(([value]) => numberOf(value));
}

const sumOf = (all: readonly number[]) => all.reduce((sum, one) => sum + one, 0);

async function openAccounts(client: Cluster): Promise<void> {
  const changes = [{ put: "balance", value: String(FIRST) }];
  await client.write(accounts.map((one) => ({ ...one, changes })));
}

/** Moves money until it is told to stop. */
class Bank {
  done = 0;
  unknown = 0;
  readonly errors: unknown[] = [];
  readonly #running: Promise<void>[];
  #isOver = false;

  constructor(readonly client: Cluster, clerks: number) {
    this.#running = Array.from({ length: clerks }, () => this.#work());
  }

  async #work(): Promise<void> {
    while (!this.#isOver) {
      const [from, to] = [0, 1].map(() => accounts[Math.floor(Math.random() * ACCOUNTS)]!);
      if (from === to) continue;
      const amount = 1 + Math.floor(Math.random() * 10);
      try {
        await this.client.transact(async (tx) => {
          const rest = numberOf(await tx.table(from!.table).get(from!.hashKey, "balance")) - amount;
          if (rest < 0) return;
          tx.table(from!.table).set(from!.hashKey, "balance", String(rest));
          tx.table(to!.table).incr(to!.hashKey, "balance", amount);
        });
        this.done++;
      } catch (error) {
        if (!(error instanceof StoreError)) this.errors.push(error);
        else if (error.code === Err.CLOSED) return;
        else if (error.outcome === "unknown") this.unknown++;
      }
      await pace();
    }
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#running);
  }
}

const withShared = sharedCluster({ replicas: 1 });

Deno.test("Transfers between tables keep their sum through crashes, a split and clients that vanish", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    for (const table of TABLES) await cluster.createTable(table, 2, 3);
    const open = () => openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
    const client = open();
    const others = [open(), open()];
    try {
      await openAccounts(client);
      assert.deepEqual(await balances(client), accounts.map(() => FIRST));
      const bank = new Bank(others[0]!, 4);
      const vanishing = new Bank(others[1]!, 4);
      const more = async (count: number) => {
        const until = bank.done + count;
        await waitFor(
          () => `only ${bank.done} of ${until} transfers`,
          () => {
            hurry();
            return bank.done >= until;
          },
        );
        assert.equal(sumOf(await balances(client)), ACCOUNTS * FIRST);
      };
      await more(rounds(20));
      // What it had locked is settled or given up by the servers.
      const stopped = vanishing.stop();
      await others[1]!.close();
      await stopped;
      await more(rounds(20));
      await client.admin.splitTable("b", "start", 4);
      await more(rounds(20));
      await cluster.kill("r1");
      await more(rounds(20));
      await cluster.start("r1");
      for (const table of TABLES) await cluster.waitForTable(table, 3);
      await more(rounds(20));
      await bank.stop();
      assert.deepEqual([...bank.errors, ...vanishing.errors], []);
      assert.equal(sumOf(await balances(client)), ACCOUNTS * FIRST);
    } finally {
      for (const one of [client, ...others]) await one.close();
    }
  });
});

Deno.test("A transaction that cannot be is refused by name, and nothing is done", async () => {
  await withShared(async (cluster) => {
    for (const table of TABLES) await cluster.createTable(table, 2, 1);
    const client = openCluster({ meta: cluster.metas });
    const put = (table: string, hashKey: string, value = "1") => {
      return { table, hashKey, changes: [{ put: "s", value }] };
    };
    const failure = async (work: Promise<unknown>) => {
      const error = await work.then(() => undefined, (error) => error);
      assert.ok(error instanceof StoreError, String(error));
      assert.equal(error.outcome, "not done");
      return error;
    };
    try {
      await client.table("a").set("x", "n", "no number");
      const check = { sortKey: "n", type: "bytes_equal", operand: "other" } as const;
      const held = await failure(
        client.write([put("b", "y"), { ...put("a", "x"), checks: [check] }]),
      );
      assert.equal(held.code, Err.CONFLICT);
      assertNames(held.message, '"x" "n"', '"a"');
      const counted = await failure(
        client.write([put("b", "y"), { table: "a", hashKey: "x", changes: [{ incr: "n" }] }]),
      );
      assert.match(counted.message, /row "x" "n" of table "a"/);
      const many = Array.from({ length: 100_001 }, (_, i) => put("a", `k${i}`));
      assertNames((await failure(client.write(many))).message, 100_001, 100_000);
      const large = [put("a", "x", "v".repeat(13_000_000)), put("b", "y", "v".repeat(13_000_000))];
      assertNames((await failure(client.write(large))).message, 25165824);
      const missing = [put("a", "x"), put("none", "y")];
      assert.equal((await failure(client.write(missing))).code, Err.APP_NOT_EXIST);
      assert.equal(await client.table("b").get("y", "s"), undefined);
      assert.equal(await client.table("a").get("x", "s"), undefined);
      // Nothing is locked any more.
      await client.write([put("a", "x"), put("b", "y")], { timeoutMs: 2000 });
      assert.deepEqual(
        (await client.read([
          { table: "a", hashKey: "x", sortKeys: ["s", "none"] },
          { table: "b", hashKey: "y", sortKeys: ["s"] },
        ])).map((row) => row.map((value) => value && fromUtf8(value))),
        [["1", undefined], ["1"]],
      );
      const words = ["run", "-A", "--quiet", MAIN, "shell", "--meta", cluster.metas[0]!, "-e"];
      const shell = async (line: string) => {
        const { stdout, stderr } = await new Deno.Command(Deno.execPath(), {
          args: [...words, line],
        })
          .output();
        return fromUtf8(stdout) + fromUtf8(stderr);
      };
      const typed = await shell(
        "transact 'check a x s exist' 'incr a x s 4' 'del b y s'; get_together 'a x s' 'b y s'",
      );
      assert.equal(typed, 'OK\n"5"\nNot found\n');
      assert.match(
        await shell("transact 'check a x s not_exist' 'del a x s'"),
        /CONFLICT/,
      );
    } finally {
      await client.close();
    }
  });
});

Deno.test("A backup of several tables has every transfer as a whole", async () => {
  const store = makeStore();
  await withCluster({ replicas: 3, settings: store.settings }, async (cluster) => {
    for (const table of TABLES) await cluster.createTable(table, 2, 3);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
    try {
      await openAccounts(client);
      const bank = new Bank(client, 4);
      for (let round = 1; round <= rounds(2); round++) {
        const before = bank.done;
        const backup = await atFullSpeed(backUp(cluster, TABLES));
        assert.ok(bank.done > before, "nothing was moved meanwhile");
        let sum = 0;
        for (const table of TABLES) {
          const target = `${table}_${round}`;
          const { state, detail } = await restore(client, { backup, table, target });
          assert.equal(state, "done", detail);
          for await (const { value } of client.table(target).fullScan()) sum += numberOf(value);
        }
        assert.equal(sum, ACCOUNTS * FIRST);
      }
      await bank.stop();
      assert.deepEqual(bank.errors, []);
    } finally {
      await client.close();
    }
  });
  Deno.removeSync(store.dir, { recursive: true });
});

Deno.test("A lock whose home knows nothing of it, or is gone, does not stay", async () => {
  await withShared(async (cluster) => {
    for (const table of ["home", "party"]) await cluster.createTable(table, 1, 1);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
    const rpc = new TcpRpcClient({ identity: { cluster: "test", node: "", role: "client" } });
    try {
      const [home] = await cluster.probe.configs("home");
      const [party] = await cluster.probe.configs("party");
      const lock = async (sequence: number) => {
        const table = tableOf(home!.partition);
        const name = { table, hashKey: utf8("h"), session: 999, sequence, mark: 5 };
        const part = { hashKey: utf8("p"), checks: [], changes: [], reads: [] };
        const head = { partition: party!.partition, session: 0, sequence: 0, answeredBelow: 0 };
        const request = { ...head, part, name, follows: 0 };
        await rpc.call(party!.primary, TransactionPrepare, request, 5000);
        const open = await client.admin.remoteCommand(party!.primary, "transactions", []);
        const partition = formatPartition(party!.partition);
        assert.deepEqual(JSON.parse(open), [{ partition, locked: 1, unsettled: 0 }]);
        const began = performance.now();
        await client.table("party").set("p", "s", String(sequence));
        assert.ok(performance.now() - began > 300, "it did not wait for the lock");
        assert.equal(numberOf(await client.table("party").get("p", "s")), sequence);
      };
      await lock(1);
      await client.admin.dropTable("home");
      await lock(2);
    } finally {
      await client.close();
      await rpc.close();
    }
  });
});

Deno.test("A staged transaction without its client is committed if all parts were locked, else given up", async () => {
  await withCluster({ replicas: 2 }, async (cluster) => {
    for (const table of ["home", "party"]) await cluster.createTable(table, 1, 2);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
    const rpc = new TcpRpcClient({ identity: { cluster: "test", node: "", role: "client" } });
    const CALL_MS = 10_000;
    try {
      const [[home], [party]] = [
        await cluster.probe.configs("home"),
        await cluster.probe.configs("party"),
      ];
      const open = async ({ partition, primary }: NonNullable<typeof home>) =>
        (await rpc.call(primary, OpenSession, { partition }, CALL_MS)).decree;
      const sessions = [await open(home!), await open(party!)] as const;
      const stage = async (sequence: number, isHome: boolean) => {
        const places = sessions.map((session) => ({ session, sequence }));
        const name = {
          table: tableOf(home!.partition),
          hashKey: utf8("h"),
          ...places[0]!,
          mark: 5,
        };
        const voter = { table: tableOf(party!.partition), hashKey: utf8("p"), ...places[1]! };
        const [{ partition, primary }, place] = isHome ? [home!, name] : [party!, voter];
        const value = utf8(String(sequence));
        const change = {
          kind: "put",
          sortKey: utf8("s"),
          value,
          expireTs: 0,
          increment: 0n,
        } as const;
        const part = { hashKey: place.hashKey, checks: [], changes: [change], reads: [] };
        const head = { partition, session: place.session, sequence, answeredBelow: 0, follows: 0 };
        const request = { ...head, part, name, place, voters: isHome ? [voter] : [] };
        const { result } = await rpc.call(primary, TransactionStage, request, CALL_MS);
        return decode(transactionResult, result!, "stage").state;
      };
      const rows = async () => [
        numberOf(await client.table("home").get("h", "s")),
        numberOf(await client.table("party").get("p", "s")),
      ];
      assert.deepEqual([await stage(1, true), await stage(1, false)], ["done", "done"]);
      assert.deepEqual(await rows(), [1, 1]);
      assert.equal(await stage(2, true), "done");
      assert.deepEqual(await rows(), [1, 1], "a part has not come");
      assert.equal(await stage(2, false), "givenUp", "it comes late");
      assert.equal(await stage(3, false), "done");
      assert.deepEqual(await rows(), [1, 1], "the home has heard nothing");
      assert.equal(await stage(3, true), "givenUp");
    } finally {
      await client.close();
      await rpc.close();
    }
  });
});
