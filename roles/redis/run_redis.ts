// `pegasus redis`: from settings to a front that Redis clients connect to. It keeps nothing: any number of them may stand
// beside each other. docs/develop/redis.md.

import { type Clock, systemClock } from "../../src/base/clock.ts";
import { ClusterTime, logClockEvents } from "../../src/base/cluster_time.ts";
import { Cluster } from "../../src/client/cluster.ts";
import { PROCESS } from "../../src/config/common_settings.ts";
import { RedisPort } from "../../src/redis/gateway/listener.ts";
import { callbackOf } from "../../src/observe/logger.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { rpcContext } from "../../src/rpc/options.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { everyBeat } from "../../src/runtime/beat.ts";
import { collectClock } from "../server/clock_metrics.ts";
import { raiseEvaluationLimits } from "../server/evaluation_limits.ts";
import { runServer, type ServerProcess } from "../server/server_process.ts";
import { Front } from "./front.ts";
import { frontSettings } from "./front_settings.ts";

/** What runs when the process stops has so long to be answered, ms. */
const GRACE_MS = 5000;
/** How often the gateway asks for the cluster's health. Without health checks of its own, it only does so to report its load. */
const HEALTH_MS = 2000;
const REPORT_MS = 10_000;

/** Runs the role. @returns The exit code, or `undefined` while it serves. */
export function runRedis(brief: string, args: readonly string[]): Promise<number | undefined> {
  return runServer("redis", brief, args, assemble);
}

/** Interval between checks for a step of the system clock, in ms. */
const OBSERVE_MS = 200;

/** The gateway takes the cluster time from the routes that its clients receive. */
function followClusterTime(
  { log, lifecycle, metrics }: ServerProcess,
): { time: ClusterTime; clientClock: Clock } {
  const time = new ClusterTime({ onEvent: logClockEvents(callbackOf(log.logger("redis"))) });
  lifecycle.onStop("clock check", everyBeat(OBSERVE_MS, () => time.observe(systemClock.now())));
  metrics.onScrape(() => collectClock(metrics.live.clock, time));
  const onClusterTime: Clock["onClusterTime"] = (sent, at) =>
    time.hear(systemClock.now(), sent, at);
  return { time, clientClock: { ...systemClock, machine: systemClock, onClusterTime } };
}

async function assemble(process: ServerProcess): Promise<string> {
  const { settings, security, log, lifecycle, http, certificates, metrics } = process;
  const { listen, advertise, redisCluster, meta, servers } = settings.redisFront;
  const { cluster } = settings.process;
  // Without a name of its own the front serves the cluster that its meta servers or the proxy lead to.
  const named = cluster === PROCESS.fields.cluster.default ? "" : cluster;
  const { tls } = security;
  const logger = log.logger("redis");
  const { time, clientClock } = followClusterTime(process);
  raiseEvaluationLimits("redis", settings);
  const own = frontSettings(settings, security);
  const front = new Front(
    own,
    metrics.live.redis,
    (auth) => {
      // Without our own certificate, which would say that a server comes.
      const dial = clientDialSecurity(auth, tls && { cert: "", key: "", ca: tls.ca });
      const rpc = new TcpRpcClient({ identity: { cluster: named, node: "", role: "redis" }, dial });
      return { cluster: new Cluster(rpc, { meta, servers }, clientClock), prover: dial.prover };
    },
    time.over(systemClock),
    logger,
  );
  front.preload();
  lifecycle.onStop("connections to the cluster", () => front.close());
  let address = advertise;
  const identity = { cluster, node: "", role: "redis" };
  const context = rpcContext({ identity, settings: settings.rpc, log: callbackOf(logger) });
  const port = new RedisPort(front.host(() => address, redisCluster), context);
  const bound = await port.listen(listen, certificates?.book);
  if (address === "") address = bound;
  lifecycle.onStop("Redis clients", () => port.close(GRACE_MS));
  const { connections } = metrics.live.requests;
  metrics.onScrape(() => connections.child().set(port.size));
  // The cluster checks the logins of Redis and HTTP clients, so this process has no users to wait for.
  http?.delegateLogins(front.httpLogins);
  process.book.update([]);
  const intervalMs = http === undefined ? REPORT_MS : HEALTH_MS;
  const load = () => front.loadAt(address, port.size);
  const health = front.watchHealth([...meta, ...servers], load, intervalMs);
  http?.setReadiness(() => health().problem);
  http?.setWarning(() => health().warning);
  return bound;
}
