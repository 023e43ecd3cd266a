// Settings of proxies. settings.ts joins all groups and explains names.

import { stopTimeout } from "./common_settings.ts";
import { hostPort, hostPorts, isHostPort, named } from "./field.ts";
import { group } from "./group.ts";

/** Where it listens, and which clusters stand behind it (docs/operate/cross-region-replication.md). */
export const PROXY_SERVER = group("Proxy", ["proxy"], {
  listen: hostPort({
    default: "127.0.0.1:34701",
    doc: "Address to listen on, which clients use in place of the meta server addresses; port " +
      "0 picks a free port",
  }),
  advertise: hostPort({
    default: "",
    optional: true,
    doc: "Address that clients use for this proxy; defaults to listen, and port 0 means the " +
      "listening port",
  }),
  clusters: named({
    fits: (metas) => metas.length > 0 && metas.every(isHostPort),
    expected: "NAME=HOST:PORT,HOST:PORT such as west=w1:34601,w2:34601",
    doc:
      "Clusters and their meta servers; repeat the flag for each cluster, or list them all in one",
  }),
  servers: hostPorts({
    default: [],
    doc: "Addresses of a few replica servers, which provide routes if the proxy starts while no " +
      "meta server leads; used only with a single cluster",
  }),
  clusterServers: named({
    fits: (servers) => servers.length > 0 && servers.every(isHostPort),
    expected: "CLUSTER=HOST:PORT,HOST:PORT such as west=w1:34801,w2:34801",
    doc:
      "Addresses of a few replica servers of each cluster; replaces servers if there are several clusters",
  }),
  pin: named({
    fits: (clusters) => clusters.length === 1 && clusters[0] !== "",
    expected: "TABLE=CLUSTER such as orders=west",
    reload: true,
    doc: "Tables to route to a fixed cluster, regardless of what the clusters report",
  }),
  secrets: named({
    fits: (paths) => paths.length === 1 && paths[0] !== "",
    expected: "CLUSTER=PATH such as west=/etc/pegasus/west.secret",
    doc: "Secret files for clusters whose secret differs from the one in cluster-secret-file",
  }),
  stopTimeoutMs: stopTimeout("15s", ""),
});
