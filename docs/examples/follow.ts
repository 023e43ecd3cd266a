// Builds an index of a table and keeps it current: first all existing orders, then each change. The
// consumer can stop at any time and resume after the last position that it has saved.
//
//   deno run -NE docs/examples/follow.ts [META,...]   # default: $PEGASUS_META, or 127.0.0.1:34601

import process from "node:process";
import { openCluster, type TypedTable } from "../../src/client/mod.ts";

type Status = "open" | "paid";

/** Open orders by customer. A real index would store its position in the same database as its rows. */
class OpenOrders {
  readonly customers = new Map<string, Set<string>>();
  position = "rows";
  isReady = false;

  /** Follows the table until `isDone` returns true. */
  async follow(orders: TypedTable<Status>, isDone: () => boolean): Promise<void> {
    const options = { from: this.position, progressMs: 100 };
    for await (const change of orders.changes(options)) {
      if (change.kind === "put" || change.kind === "row") {
        const open = this.customers.get(change.hashKey) ?? new Set();
        this.customers.set(change.hashKey, open);
        if (change.value === "open") open.add(change.sortKey);
        else open.delete(change.sortKey);
      } else if (change.kind === "delete" || change.kind === "expired") {
        this.customers.get(change.hashKey)?.delete(change.sortKey);
      }
      this.isReady ||= change.kind === "ready";
      this.position = change.position;
      if (isDone()) return;
    }
  }

  count(customer: string): number {
    return this.customers.get(customer)?.size ?? 0;
  }
}

const meta = process.argv[2] ?? process.env.PEGASUS_META ?? "127.0.0.1:34601";
const cluster = openCluster({ meta: meta.split(",") });
try {
  await cluster.admin.createTable("example_orders", { partitionCount: 8 });
  const orders = cluster.table<Status>("example_orders", { codec: "text" });
  const ada = `ada#${crypto.randomUUID()}`;
  for (let i = 1; i <= 3; i++) await orders.set(ada, `order ${i}`, "open");
  const index = new OpenOrders();
  await index.follow(orders, () => index.isReady);
  console.log(`ada has ${index.count(ada)} open orders`);
  // These writes happen while the consumer is stopped.
  await orders.set(ada, "order 1", "paid");
  await orders.del(ada, "order 2");
  await index.follow(orders, () => index.count(ada) === 1);
  console.log(`ada has ${index.count(ada)} open order`);
} finally {
  await cluster.close();
}
