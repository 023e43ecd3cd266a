// What every front for Redis clients is made of, in a process of its own or in a shard of a server: its users, its tables, and
// what it says of itself. docs/develop/redis.md.

import { randomBytes } from "node:crypto";
import nodeProcess from "node:process";
import { type Clock, systemClock } from "../../src/base/clock.ts";
import { DATABASES } from "../../src/redis/evaluator/values/databases.ts";
import { Arrivals } from "../../src/redis/gateway/arrivals.ts";
import { type CommandMetrics, Counts } from "../../src/redis/gateway/counts.ts";
import { Cursors } from "../../src/redis/gateway/cursors.ts";
import { Monitors } from "../../src/redis/gateway/monitors.ts";
import { Pause } from "../../src/redis/gateway/pause.ts";
import { Refusals } from "../../src/redis/gateway/refusals.ts";
import { SpoolSpace } from "../../src/redis/gateway/reply_spool.ts";
import type { Account, Host } from "../../src/redis/gateway/host.ts";
import { type Logger, SILENT } from "../../src/observe/logger.ts";
import type { Metrics } from "../../src/observe/metrics.ts";
import type { GatewayLoad } from "../../src/schema/messages/load_rpc.ts";
import { VERSION } from "../process/version.ts";
import { Accounts, type ClusterAccount, type Opened } from "./accounts.ts";
import { type ClusterHealth, UNREACHABLE, watchCluster } from "./cluster_warning.ts";
import { httpLogins } from "./http_logins.ts";
import type { LoginDelegate } from "../server/http/login.ts";
import type { FrontSettings } from "./front_settings.ts";

/** See the file comment. */
export class Front {
  readonly #settings: FrontSettings;
  readonly #clock: Clock;
  readonly #accounts: Accounts;
  readonly #counts: Counts;
  readonly #monitors = new Monitors();
  readonly #pause = new Pause();
  readonly #refusals = new Refusals();
  readonly #startedAt = performance.now();
  /** Names this start of the front. */
  readonly #runId = randomBytes(20).toString("hex");
  #memoryPeak = 0;
  readonly #closing = new AbortController();
  readonly #cursors = new Cursors(() => Math.random());
  readonly #arrivals = new Arrivals();
  readonly #spool: SpoolSpace;

  /** @param open Connects as a user, or without a name. @param clock Shows the cluster time. */
  constructor(
    settings: FrontSettings,
    metrics: Metrics["redis"],
    open: (auth?: { readonly user: string; readonly password: string }) => Opened,
    clock: Clock = systemClock,
    logger: Logger = SILENT,
  ) {
    this.#clock = clock;
    this.#settings = settings;
    this.#spool = new SpoolSpace(settings.spoolDir, settings.spoolBytesMax);
    this.#accounts = new Accounts({ ...settings, open });
    this.#counts = new Counts(() => clock.now().wall, commandMetrics(metrics, logger));
  }

  /**
   * What clients of a port find.
   *
   * @param address "host:port" under which they reach it, asked each time.
   * @param isNode Cluster clients are sent there, for the part of the first table that this shard leads.
   */
  host(address: () => string, isCluster: boolean, isNode = false): Host {
    const { tables, multi, isTestMode, rowsMax } = this.#settings;
    const accounts = this.#accounts;
    const shown = (account: ClusterAccount): Account => isNode ? account.node : account;
    return {
      anyone: accounts.anyone && shown(accounts.anyone),
      async login(user, password, remote) {
        const result = await accounts.login(user, password, remote);
        return "account" in result ? { account: shown(result.account) } : result;
      },
      facts: () => this.#facts(),
      get address() {
        return address();
      },
      databases: isNode ? 1 : Math.max(DATABASES, tables.length),
      multi,
      isCluster,
      isTestMode,
      rowsMax,
      cursors: this.#cursors,
      spool: this.#spool,
      arrivals: this.#arrivals,
      counts: this.#counts,
      monitors: this.#monitors,
      pause: this.#pause,
      refusals: this.#refusals,
      now: () => this.#clock.now().wall,
    };
  }

  /** What the process knows of itself, by section of INFO. */
  #facts(): ReturnType<Host["facts"]> {
    const { rss } = Deno.memoryUsage();
    const { user, system } = nodeProcess.cpuUsage();
    const { os, arch } = Deno.build;
    this.#memoryPeak = Math.max(this.#memoryPeak, rss);
    return {
      server: {
        pegasus_version: VERSION,
        os: `${os} ${arch}`,
        arch_bits: 64,
        process_id: Deno.pid,
        run_id: this.#runId,
        uptime_in_seconds: Math.floor((performance.now() - this.#startedAt) / 1000),
        uptime_in_days: Math.floor((performance.now() - this.#startedAt) / 86_400_000),
      },
      memory: {
        used_memory: rss,
        used_memory_rss: rss,
        used_memory_peak: this.#memoryPeak,
        total_system_memory: Deno.systemMemoryInfo().total,
      },
      cpu: { used_cpu_sys: system / 1e6, used_cpu_user: user / 1e6 },
    };
  }

  /** For a gateway in its own process: learns of replica servers, which provide routes during a meta outage. */
  preload(): void {
    void this.#accounts.preload(this.#closing.signal);
  }

  /** Checks the passwords of HTTP callers. */
  get httpLogins(): LoginDelegate {
    return httpLogins(this.#accounts);
  }

  /** What the dashboard shows of this gateway. */
  loadAt(address: string, connections: number): GatewayLoad {
    return { address, connections, commands: this.#counts.calls, errors: this.#counts.errors };
  }

  /** Starts to poll the cluster's health. @returns A function that provides the latest result. */
  watchHealth(
    addresses: readonly string[],
    load: () => GatewayLoad,
    intervalMs: number,
  ): () => ClusterHealth {
    let health = UNREACHABLE;
    void watchCluster(
      addresses,
      () => this.#accounts.clusters,
      load,
      (latest) => health = latest,
      intervalMs,
      this.#closing.signal,
    );
    return () => health;
  }

  /** Ends the connections to the cluster. */
  close(): Promise<void> {
    this.#closing.abort();
    return this.#accounts.close();
  }
}

function commandMetrics(
  { commands, errors, keyByKey, overLimit, seconds }: Metrics["redis"],
  logger: Logger,
): CommandMetrics {
  const all = seconds.child();
  const refused = overLimit.child();
  return {
    counterOf: (name) => commands.child(name),
    failed: (code) => errors.child(code).add(),
    ranKeyByKey: (name) => keyByKey.child(name).add(),
    exceededLimit(details) {
      refused.add();
      logger.warn("A Redis request exceeded a limit; see docs/operate/redis-queues.md", details);
    },
    took: (ms) => all.record(ms / 1000),
  };
}
