// Restarts a replica server, and then the meta server, while thousands of clients with TLS and passwords are connected.

import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { fileURLToPath } from "node:url";
import { LatencyHistogram } from "../../../roles/tools/bench/latency_histogram.ts";
import { sleep } from "../../../src/base/async.ts";
import { Site } from "../../chaos/production/site.ts";
import { waitFor, waitForSuccess } from "../../support/wait.ts";
import { cpuUs } from "../cpu_time.ts";
import { printHeader, printRow } from "../headline/rounds.ts";
import { Hosts } from "./hosts.ts";

const CROWD = fileURLToPath(new URL("reconnect_crowd.ts", import.meta.url));
const USER = { user: "app", password: "the application's password" };
/** Real clients have their own machines. The quota lets the two processes of clients outrun the server here too. */
const SERVER_PERCENT = 50;
const PROCESSES = 2;
/** Longer than every client's interval between requests, so that all of them are waiting when the server returns. */
const DOWNTIME_MS = 8000;
const LIMIT_MS = 180_000;

class Crowd {
  readonly #children: Deno.ChildProcess[];
  readonly #reached: number[][] = [];

  constructor(site: Site, address: string, connections: number) {
    const each = `${Math.ceil(connections / PROCESSES)}`;
    const args = [
      "run",
      "-A",
      CROWD,
      address,
      each,
      `${site.dir}/security/ca.pem`,
      USER.user,
      USER.password,
    ];
    this.#children = Array.from({ length: PROCESSES }, (_, i) => {
      const child = new Deno.Command(Deno.execPath(), { args, stdout: "piped" }).spawn();
      createInterface(Readable.fromWeb(child.stdout)).on(
        "line",
        (line) => this.#reached[i] = JSON.parse(line),
      );
      return child;
    });
  }

  /** The number of connections that have reached the server's first (0) or second (1) process. */
  reached(start: number): number {
    return this.#reached.reduce((sum, counts) => sum + (counts[start] ?? 0), 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.#children) child.kill("SIGKILL");
    await Promise.all(this.#children.map(({ status }) => status));
  }
}

/** Repeats an operation 20 times per second. @returns A function that stops it and describes the latency. */
function watch(operation: () => Promise<unknown>): () => Promise<string> {
  const latency = new LatencyHistogram();
  let [failures, isStopped] = [0, false];
  const running = (async () => {
    for (; !isStopped; await sleep(50)) {
      const startedAt = performance.now();
      await operation().catch(() => failures++);
      latency.record(Math.ceil(performance.now() - startedAt));
    }
  })();
  return async () => {
    isStopped = true;
    await running;
    return `${latency.percentile(50)} / ${latency.max}${
      failures > 0 ? `, ${failures} failed` : ""
    }`;
  };
}

async function restart(
  site: Site,
  name: string,
  connections: number,
  hosts: Hosts,
  signal: AbortSignal,
) {
  const address = site.addressOf(name);
  await using crowd = new Crowd(site, address, connections);
  let polls = 0;
  const untilReached = (start: number) =>
    waitFor(() => `${crowd.reached(start)} of ${connections} connections`, () => {
      signal.throwIfAborted();
      if (++polls % 50 === 0) console.error(`${name}: ${crowd.reached(start)} connections`);
      return crowd.reached(start) >= connections;
    }, { timeoutMs: LIMIT_MS, intervalMs: 100 });
  console.error(`${name}: connecting`);
  await untilReached(0);
  await using client = site.openClient(5000, USER);
  const table = client.table("rows");
  await site.kill(name);
  await sleep(DOWNTIME_MS);
  console.error(`${name}: restarting`);
  let key = 0;
  const writes = watch(() => table.set(`${key++}`, "", "value"));
  const starting = site.start(name);
  await waitFor("a process", () => site.pidOf(name) !== 0, { intervalMs: 10 });
  await waitFor("the first connection", () => crowd.reached(1) > 0, {
    timeoutMs: LIMIT_MS,
    intervalMs: 10,
  });
  const [pid, startedAt] = [site.pidOf(name), performance.now()];
  const cpuBefore = cpuUs([pid]);
  hosts.add([pid]);
  return await hosts.limit(SERVER_PERCENT, async () => {
    const connected = waitForSuccess("a connection", () => client.admin.serverInfo(address), {
      timeoutMs: LIMIT_MS,
    })
      .then(() => watch(() => client.admin.serverInfo(address)));
    const healthy = waitForSuccess("a healthy table", async () => {
      const { health } = await site.admin.listTables();
      return [...health.values()].every(({ unhealthy }) => unhealthy === 0);
    }, { timeoutMs: LIMIT_MS, intervalMs: 200 }).then(() => (performance.now() - startedAt) / 1000);
    await untilReached(1);
    const seconds = (performance.now() - startedAt) / 1000;
    const cpuMs = (cpuUs([pid]) - cpuBefore) / 1000 / connections;
    await starting;
    return [
      seconds.toFixed(0),
      cpuMs.toFixed(1),
      await (await connected)(),
      await writes(),
      (await healthy).toFixed(0),
    ];
  });
}

export async function measureReconnects(connections: number, signal: AbortSignal): Promise<void> {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-reconnect-" });
  using hosts = new Hosts();
  const settings = { "shards": 1, "memory-limit": "2GiB" };
  const site = await Site.create({ dir, cluster: "storm", metas: 1, replicas: 3, settings });
  try {
    await site.startAll();
    await site.admin.users.create(USER.user, { password: USER.password });
    await site.admin.createTable("rows", { partitionCount: 64, replicaCount: 3 });
    await site.admin.users.grant(USER.user, ["read", "write"], "rows");
    printHeader(["Restarted"], [
      "All connected, s",
      "CPU per connection, ms",
      "Request, ms",
      "Write, ms",
      "Cluster healthy, s",
    ]);
    for (const [name, title] of [["r1", "Replica server"], ["m1", "Meta server"]]) {
      site.takeWarnings();
      printRow(title, ...await restart(site, name, connections, hosts, signal));
      const warnings = Map.groupBy(
        site.takeWarnings(),
        ({ server, message }) => `${server}: ${message}`,
      );
      for (const [text, { length }] of warnings) console.error(`${length} x ${text}`);
    }
  } catch (error) {
    console.error(`The servers' logs are below ${dir}`);
    throw error;
  } finally {
    await site.destroy();
  }
  Deno.removeSync(dir, { recursive: true });
}
