// A cluster whose servers each have a system clock of their own, and the checks that a wrong one must pass.

import assert from "node:assert/strict";
import { type Cluster, openCluster, type Table } from "../../src/client/mod.ts";
import { FakeClock } from "./fake_clock.ts";
import { type ClusterOptions, type TestCluster, withCluster } from "./harness.ts";
import { waitFor } from "./wait.ts";

const DAY = 86_400;
export const YEAR = 365 * DAY;
const ROWS = 40;

/** See the file comment. */
export class ClockedCluster {
  readonly client: Cluster;

  constructor(readonly servers: TestCluster, readonly clockOf: (name: string) => FakeClock) {
    this.client = openCluster({ meta: servers.metas, timeoutMs: 30_000 });
  }

  /** The lines of a server's log that contain a text. */
  logged(name: string, text: string): string[] {
    return this.servers.outputOf(name).split("\n").filter((line) => line.includes(text));
  }

  /** Sets the offset of running servers' clocks, and waits until each has noticed. */
  async step(names: readonly string[], seconds: number): Promise<void> {
    const steps = (name: string) => this.logged(name, "The system clock stepped").length;
    const before = names.map(steps);
    for (const name of names) this.clockOf(name).set(seconds);
    const haveNoticed = () => names.every((name, i) => steps(name) > before[i]!);
    await waitFor(`${names} log the step`, haveNoticed);
  }

  async metric(name: string, metric: string): Promise<number> {
    const text = await (await fetch(`http://${this.servers.httpOf(name)}/metrics`)).text();
    return Number(new RegExp(`^${metric}(?:{.*})? (\\S+)$`, "m").exec(text)?.[1]);
  }

  fill(table: string): Promise<void> {
    return fill(this.client.table(table));
  }

  check(table: string): Promise<void> {
    return check(this.client.table(table));
  }
}

/** Writes rows that expire in 30 days. */
export async function fill(rows: Table): Promise<void> {
  await all((i) => rows.set(`kept${i}`, "s", "v", { ttl: 30 * DAY }));
}

/** The rows of {@link fill} are there, and TTLs, locks, counters and transactions work in every partition. */
export async function check(rows: Table): Promise<void> {
  const round = crypto.randomUUID();
  await all(async (i) => {
    assertNear(await rows.ttl(`kept${i}`, "s"), 30 * DAY, `TTL of row ${i}`);
    const key = `${round}.${i}`;
    const lock = (owner: string) => rows.compareExchange(key, "l", undefined, owner, { ttl: 600 });
    assert.deepEqual([(await lock("a")).exchanged, (await lock("b")).exchanged], [true, false]);
    assertNear(await rows.ttl(key, "l"), 600, `TTL of lock ${i}`);
    await rows.incr(key, "n", 1, { ttl: 600 });
    assert.equal(await rows.incr(key, "n"), 2n);
    assert.equal(await rows.persist(key, "n"), true);
    const checks = [{ sortKey: "l", type: "exist" }] as const;
    await rows.cluster!.write([key, `other ${key}`].map((hashKey) => ({
      table: rows.name,
      hashKey,
      checks: hashKey === key ? checks : [],
      changes: [{ remove: "n" }],
    })));
  });
}

function all(run: (i: number) => Promise<unknown>): Promise<unknown> {
  return Promise.all(Array.from({ length: ROWS }, (_, i) => run(i)));
}

/** Two times in seconds differ by no more than a slow test can take. */
export function assertNear(found: number | undefined, wanted: number, what: string): void {
  assert.ok(Math.abs((found ?? NaN) - wanted) < 300, `${what} is ${found}, expected ${wanted}`);
}

/** Like `withCluster`. */
export async function withClocks(
  options: ClusterOptions,
  story: (cluster: ClockedCluster) => Promise<void>,
): Promise<void> {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-clocks-" });
  const clocks = new Map<string, FakeClock>();
  const clockOf = (name: string) =>
    clocks.get(name) ?? clocks.set(name, new FakeClock(`${dir}/${name}`)).get(name)!;
  const through = (name: string) => ["env", ...clockOf(name).assignments];
  await withCluster({ ...options, through }, async (servers) => {
    const cluster = new ClockedCluster(servers, clockOf);
    await story(cluster).finally(() => cluster.client.close());
  });
  Deno.removeSync(dir, { recursive: true });
}
