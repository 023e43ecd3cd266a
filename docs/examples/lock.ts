// A lock that is released when its holder dies: a row with a TTL that is created only if it is
// missing. Each holder gets a larger fencing token, and the protected resource must refuse smaller
// ones, because a holder may be paused for longer than its lease without noticing.
//
//   deno run -NE docs/examples/lock.ts [META,...]   # default: $PEGASUS_META, or 127.0.0.1:34601

import process from "node:process";
import { openCluster, type TypedTable } from "../../src/client/mod.ts";

/** The rows of a lock are "holder" and "last", which both contain a fencing token. */
class Lock {
  readonly #table: TypedTable<number>;
  readonly #name: string;
  readonly #ttl: number;

  /** @param ttl The lease in seconds. */
  constructor(table: TypedTable<number>, name: string, ttl: number) {
    this.#table = table;
    this.#name = name;
    this.#ttl = ttl;
  }

  /** Takes the lock if it is free, and returns the fencing token. */
  async tryAcquire(): Promise<number | undefined> {
    const { rows } = await this.#table.multiGet(this.#name, ["holder", "last"]);
    if (rows.some((row) => row.sortKey === "holder")) return undefined;
    const last = rows[0]?.value;
    const token = (last ?? 0) + 1;
    // Every holder changes "last", so the lock is still free if "last" is unchanged.
    const unchanged = last === undefined
      ? { sortKey: "last", type: "not_exist" } as const
      : { sortKey: "last", type: "int_equal", operand: last } as const;
    const { passed } = await this.#table.checkAndMutate(this.#name, unchanged, [
      { put: "last", value: token },
      { put: "holder", value: token, ttl: this.#ttl },
    ]);
    return passed ? token : undefined;
  }

  /** Extends the lease. If it returns false, the lock was lost and the holder must stop. */
  async renew(token: number): Promise<boolean> {
    const lease = { ttl: this.#ttl };
    return (await this.#table.compareExchange(this.#name, "holder", token, token, lease)).exchanged;
  }

  /** Releases the lock if the token still holds it. */
  async release(token: number): Promise<void> {
    const isHolder = { sortKey: "holder", type: "int_equal", operand: token } as const;
    await this.#table.checkAndMutate(this.#name, isHolder, [{ remove: "holder" }]);
  }
}

const meta = process.argv[2] ?? process.env.PEGASUS_META ?? "127.0.0.1:34601";
const cluster = openCluster({ meta: meta.split(",") });
try {
  await cluster.admin.createTable("example_locks", { partitionCount: 4 });
  const locks = cluster.table<number>("example_locks", { codec: "json" });
  const lock = new Lock(locks, `nightly-${crypto.randomUUID()}`, 30);
  const attempts = await Promise.all(Array.from({ length: 5 }, () => lock.tryAcquire()));
  const tokens = attempts.filter((token) => token !== undefined);
  console.log(`${tokens.length} of ${attempts.length} got the lock`);
  const [first] = tokens;
  if (first === undefined) throw new Error("One attempt must have succeeded");
  console.log(`renewed: ${await lock.renew(first)}`);
  await lock.release(first);
  console.log(`the next holder is number ${await lock.tryAcquire()}`);
  console.log(`the first one can go on: ${await lock.renew(first)}`);
} finally {
  await cluster.close();
}
