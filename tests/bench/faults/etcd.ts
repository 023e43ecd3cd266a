// etcd in the fault benchmark: members with default settings, and a client that balances requests over the
// members that pass a health check.

import { EtcdClient } from "../../../roles/tools/bench/peers/etcd_client.ts";
import { sleep, withTimeout } from "../../../src/base/async.ts";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { waitFor } from "../../support/wait.ts";
import { type Client, type Site, type System, TIMEOUT_MS } from "./system.ts";

const CHECK_INTERVAL_MS = 250;
const CHECK_TIMEOUT_MS = 1000;
const RETRY_MS = 25;

/** A member's connection, which is replaced when it closes. */
class Endpoint {
  isHealthy = false;
  readonly #address: string;
  #client: EtcdClient | undefined;

  constructor(address: string) {
    this.#address = address;
  }

  get client(): EtcdClient {
    if (this.#client?.isClosed !== false) this.#client = new EtcdClient(this.#address);
    return this.#client;
  }

  get isUsable(): boolean {
    return this.isHealthy && this.#client?.isClosed === false;
  }

  /** Repeats a linearizable read, as `etcdctl endpoint health` does, for as long as the process runs. */
  async watch(): Promise<never> {
    for (;; await sleep(CHECK_INTERVAL_MS)) {
      const read = this.client.get("health").then(() => true, () => false);
      this.isHealthy = await withTimeout(read, CHECK_TIMEOUT_MS) === true;
    }
  }
}

/** Round robin. As in etcd's own client, reads are retried, and a write that was sent is not. */
function balancedClient(endpoints: readonly Endpoint[]): Client {
  let next = 0;
  async function call<T>(retries: boolean, send: (client: EtcdClient) => Promise<T>): Promise<T> {
    const deadline = performance.now() + TIMEOUT_MS;
    for (; performance.now() < deadline; await sleep(RETRY_MS)) {
      const usable = endpoints.filter(({ isUsable }) => isUsable);
      if (usable.length === 0) continue;
      const endpoint = usable[next++ % usable.length]!;
      const left = deadline - performance.now();
      try {
        const sent = send(endpoint.client).then((value) => ({ value }));
        const response = await withTimeout(sent, retries ? Math.min(left, CHECK_TIMEOUT_MS) : left);
        if (response !== undefined) return response.value;
      } catch (error) {
        if (!retries) throw error;
      }
      if (!retries) break;
    }
    throw new Error("No response within the deadline");
  }
  return {
    get: async (key) => {
      const value = await call(true, (client) => client.get(key));
      return value && fromUtf8(value);
    },
    put: (key, value) => call(false, (client) => client.put(key, utf8(value))),
    // etcd counts the puts of each key.
    increment: (key) => call(false, (client) => client.put(key, utf8("1"))),
    count: (key) => call(true, (client) => client.versionOf(key)),
  };
}

/** @param victim The role of the member that gets the fault. */
export async function startEtcd(site: Site, victim: "leader" | "follower"): Promise<System> {
  const { dir, hosts, servers, disks } = site;
  const peerUrl = (name: string) => `http://${hosts.addressOf(name)}:2380`;
  const address = (name: string) => `${hosts.addressOf(name)}:2379`;
  const processes = new Map<string, Deno.ChildProcess>();
  const endpoints = new Map(servers.map((name) => [name, new Endpoint(address(name))]));
  const start = async (name: string) => {
    const [url, peer] = [`http://${address(name)}`, peerUrl(name)];
    const [program, ...args] = [
      ...[...hosts.on(name), ...disks.get(name)!.through, "etcd"],
      ...["--name", name, "--data-dir", `${dir}/${name}`],
      ...["--logger", "zap", "--log-outputs", `${dir}/${name}.log`],
      ...["--listen-client-urls", url, "--advertise-client-urls", url],
      ...["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer],
      ...["--initial-cluster", servers.map((one) => `${one}=${peerUrl(one)}`).join(",")],
    ];
    processes.set(
      name,
      new Deno.Command(program!, { args, stdout: "null", stderr: "null" }).spawn(),
    );
  };
  const end = async (name: string, signal: Deno.Signal) => {
    processes.get(name)!.kill(signal);
    await processes.get(name)!.status;
    endpoints.get(name)!.isHealthy = false;
  };
  const waitUntilHealthy = async () => {
    await waitFor(
      "all etcd members are healthy",
      () => endpoints.values().every((one) => one.isUsable),
    );
  };
  for (const name of servers) await start(name);
  for (const endpoint of endpoints.values()) void endpoint.watch();
  await waitUntilHealthy();
  return {
    client: balancedClient([...endpoints.values()]),
    servers,
    victims: async () => {
      const leads = await Promise.all(
        servers.map((name) => endpoints.get(name)!.client.isLeader()),
      );
      const leader = servers[leads.indexOf(true)];
      if (leader === undefined) throw new Error("etcd has no leader");
      const [first, second] = servers.filter((name) => name !== leader);
      return [victim === "leader" ? leader : first!, second!];
    },
    pidOf: (name) => processes.get(name)!.pid,
    kill: (name) => end(name, "SIGKILL"),
    stop: (name) => end(name, "SIGTERM"),
    start,
    waitUntilHealthy,
  };
}
