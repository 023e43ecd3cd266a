// Transactions over several hash keys and tables: transfers between accounts, a unique index, and jobs
// that move between queues.
//
//   deno run -NE docs/examples/transfers.ts [META,...]   # default: $PEGASUS_META, or 127.0.0.1:34601

import process from "node:process";
import { openCluster } from "../../src/client/mod.ts";

const meta = process.argv[2] ?? process.env.PEGASUS_META ?? "127.0.0.1:34601";
const cluster = openCluster({ meta: meta.split(",") });
const accounts = cluster.table<number>("example_accounts", { codec: "json" });
const journal = cluster.table<{ from: string; amount: number }>("example_journal", {
  codec: "json",
});
const users = cluster.table("example_users", { codec: "text" });
const addresses = cluster.table("example_addresses", { codec: "text" });
const jobs = cluster.table("example_jobs", { codec: "text" });

/** Moves money if the balance covers it. The function runs again after a conflict. */
function transfer(from: string, to: string, amount: number): Promise<boolean> {
  return cluster.transact(async (tx) => {
    const balance = await tx.table(accounts).get(from, "balance") ?? 0;
    if (balance < amount) return false;
    tx.table(accounts).set(from, "balance", balance - amount);
    tx.table(accounts).incr(to, "balance", amount);
    tx.table(journal).set(to, crypto.randomUUID(), { from, amount });
    return true;
  });
}

/** Changes a user's address unless another user has it. */
function changeAddress(user: string, address: string): Promise<boolean> {
  return cluster.transact(async (tx) => {
    const index = tx.table(addresses);
    const owner = await index.get(address, "user");
    if (owner !== undefined && owner !== user) return false;
    const previous = await tx.table(users).get(user, "address");
    if (previous !== undefined) index.del(previous, "user");
    index.set(address, "user", user);
    tx.table(users).set(user, "address", address);
    return true;
  });
}

/** Moves a job without reading it first. The job is always in exactly one queue. */
async function moveJob(job: string, from: string, to: string): Promise<void> {
  const table = jobs.name;
  await cluster.write([
    {
      table,
      hashKey: from,
      checks: [{ sortKey: job, type: "exist" }],
      changes: [{ remove: job }],
    },
    { table, hashKey: to, changes: [{ put: job, value: "" }] },
  ]);
}

try {
  for (const { name } of [accounts, journal, users, addresses, jobs]) {
    await cluster.admin.createTable(name, { partitionCount: 4 });
  }
  const run = crypto.randomUUID();
  const [ada, bob] = [`ada ${run}`, `bob ${run}`];
  await accounts.set(ada, "balance", 100);
  const moved = await Promise.all(Array.from({ length: 5 }, () => transfer(ada, bob, 30)));
  const balances = await cluster.transact((tx) =>
    Promise.all([ada, bob].map((user) => tx.table(accounts).get(user, "balance")))
  );
  console.log(`${moved.filter(Boolean).length} of 5 transfers, then ${balances.join(" and ")}`);

  const address = `ada@example.org ${run}`;
  const taken = [await changeAddress(ada, address), await changeAddress(bob, address)];
  console.log(`ada gets the address: ${taken[0]}, and bob: ${taken[1]}`);

  await jobs.set(`new ${run}`, "job 1", "");
  await moveJob("job 1", `new ${run}`, `running ${run}`);
  console.log(`${await jobs.sortKeyCount(`new ${run}`)} new jobs are left`);
} finally {
  await cluster.close();
}
