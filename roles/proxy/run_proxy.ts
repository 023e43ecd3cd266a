// `pegasus proxy`: from settings to a running proxy (main_proxy.ts).

import { toHex } from "../../src/base/bytes.ts";
import { systemClock } from "../../src/base/clock.ts";
import { callbackOf } from "../../src/observe/logger.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import type { AccessBook } from "../../src/rpc/identity/access_book.ts";
import { serverDialSecurity } from "../../src/rpc/identity/security.ts";
import type { KnownUser } from "../../src/schema/access.ts";
import { DataApi } from "./data_api.ts";
import { UserClients } from "./user_clients.ts";
import { API_PATH, PROXY_ROUTES } from "../server/http/routes.ts";
import { openListener } from "../server/listener.ts";
import { nodeName } from "../server/node_name.ts";
import { runServer, type ServerProcess } from "../server/server_process.ts";
import { readSecret } from "../process/security.ts";
import { VERSION } from "../process/version.ts";
import { ChangeStreams, STREAMS_MAX, TABLES_PATH } from "./change_streams.ts";
import { ClusterBehind } from "./cluster_behind.ts";
import { Proxy, serveProxy } from "./main_proxy.ts";

/** Requests that run when the proxy stops get so long to end. */
const CLOSE_GRACE_MS = 500;
/** Concurrent row operations over HTTP. With the change feeds, they fit into the connection limit. */
const OPERATIONS_MAX = 1000;
/** Any cluster may be meant: a client that names one is let in, and its own servers refuse it if it is another. */
const IDENTITY = { cluster: "", node: "", role: "proxy" };

/** Runs the role. @returns The exit code, or `undefined` while it serves. */
export function runProxy(brief: string, args: readonly string[]): Promise<number | undefined> {
  return runServer("proxy", brief, args, assemble);
}

async function assemble(process: ServerProcess): Promise<string> {
  const { settings, live, log, lifecycle, http, security, book } = process;
  const { listen, advertise } = settings.proxyServer;
  const logger = log.logger("proxy");
  const clusters = openClusters(process);
  const proxy = new Proxy({
    clusters: clusters.map(({ behind }) => behind),
    pinned: () => live.settings.proxyServer.pin,
    logger,
    now: () => systemClock.now().mono,
    ...(security.auth === "off" ? {} : { onUsers: takeUsers(book) }),
  });
  const nodes = () => proxy.clusters.flatMap(({ nodes }) => nodes);
  const { server, named } = await openListener(process, IDENTITY, nodes);
  let address = "";
  const httpPort = http?.port ?? 0;
  const startedAt = Math.floor(systemClock.now().wall);
  serveProxy(server, proxy, { address: () => address, version: VERSION, startedAt, httpPort });
  const looked = proxy.start();
  address = nodeName({ listen, advertise }, await server.listen(listen));
  named(address);
  const clients = http && new UserClients({
    clock: systemClock,
    address: () => address,
    tls: process.certificates?.book,
    gate: http.gate,
  });
  if (http !== undefined && clients !== undefined) {
    const [streams, api] = [new ChangeStreams(clients), new DataApi(clients, VERSION, logger)];
    // After a restart all come back at once, and browsers take a refusal for the end.
    http.addArea(TABLES_PATH, (visit) => streams.answer(visit), STREAMS_MAX);
    http.addArea(API_PATH, (visit) => api.answer(visit), OPERATIONS_MAX);
  }
  lifecycle.onStop("proxy", async () => {
    proxy.close();
    await clients?.close();
    await server.close(CLOSE_GRACE_MS);
    await Promise.all(clusters.map(({ rpc }) => rpc.close()));
  });
  http?.add(PROXY_ROUTES, {
    "/proxy/tables": () => ({ json: proxy.places() }),
    "/tables": () => ({ json: { changes: `${TABLES_PATH}/NAME/changes` } }),
    [API_PATH]: () => ({ json: { openapi: `${API_PATH}/openapi.json` } }),
    "/proxy/clusters": () => ({
      json: proxy.clusters.map(({ name, metas, problem }) => ({ name, metas, problem })),
    }),
  });
  http?.setReadiness(() => {
    const silent = proxy.clusters.filter(({ isUp, isInOutage }) => !isUp && !isInOutage).map((
      { name },
    ) => name);
    return silent.length < proxy.clusters.length ? "" : "No cluster is responding: " +
      `${silent.join(", ")}`;
  });
  http?.setWarning(() => proxy.warning);
  await looked;
  return address;
}

/** Tells the listener who there is, when that has changed: each time every connection is looked at. */
function takeUsers(book: AccessBook): (users: readonly KnownUser[]) => void {
  let told = "";
  return (users) => {
    const state = JSON.stringify(users, (_, value) => {
      return value instanceof Uint8Array ? toHex(value) : value;
    });
    if (state === told) return;
    told = state;
    book.update(users);
  };
}

/** Each cluster has a client of its own: they may have different secrets. */
function openClusters({ settings, log, security, certificates, dialMap }: ServerProcess) {
  const { clusters, secrets, pin, servers, clusterServers } = settings.proxyServer;
  const network = { settings: settings.rpc, log: callbackOf(log.logger("proxy.rpc")) };
  if (clusters.size === 0) {
    throw new Error("Cannot start without clusters: name them, as in --clusters west=w1:34601");
  }
  for (const name of [...secrets.keys(), ...clusterServers.keys(), ...[...pin.values()].flat()]) {
    if (!clusters.has(name)) {
      throw new Error(`Cannot start: "${name}" is not one of the clusters in --clusters`);
    }
  }
  if (clusters.size > 1 && servers.length > 0) {
    log.logger("proxy").warn(
      "The servers setting is ignored: several clusters need cluster-servers",
    );
  }
  return [...clusters].map(([name, metas]) => {
    const [file] = secrets.get(name) ?? [];
    const clusterSecret = file === undefined ? security.clusterSecret : readSecret(file, "secrets");
    const dial = serverDialSecurity({ ...security, clusterSecret }, certificates?.book);
    const rpc = new TcpRpcClient({ ...network, identity: IDENTITY, dialMap, dial });
    const logger = log.logger("proxy.clusters");
    const own = clusterServers.get(name) ?? (clusters.size === 1 ? servers : []);
    return { behind: new ClusterBehind(name, metas, rpc, systemClock, logger, own), rpc };
  });
}
