// Settings of proxies. settings.ts joins all groups and explains names.

import { stopTimeout } from "./common_settings.ts";
import { hostPort, isHostPort, named } from "./field.ts";
import { group } from "./group.ts";

/** Where it listens, and which clusters stand behind it (docs/operate/cross-region-replication.md). */
export const PROXY_SERVER = group("Proxy", ["proxy"], {
  listen: hostPort({
    default: "127.0.0.1:34701",
    doc:
      "Address to listen on, which clients name instead of meta servers; port 0 takes a free port",
  }),
  advertise: hostPort({
    default: "",
    optional: true,
    doc: "Address clients reach this proxy at; empty = listen, port 0 = the port listened on",
  }),
  clusters: named({
    fits: (metas) => metas.length > 0 && metas.every(isHostPort),
    expected: "NAME=HOST:PORT,HOST:PORT such as west=w1:34601,w2:34601",
    doc: "The clusters and their meta servers; one flag for each, or all in one",
  }),
  pin: named({
    fits: (clusters) => clusters.length === 1 && clusters[0] !== "",
    expected: "TABLE=CLUSTER such as orders=west",
    reload: true,
    doc: "Tables that are taken from this cluster, whatever the clusters say",
  }),
  secrets: named({
    fits: (paths) => paths.length === 1 && paths[0] !== "",
    expected: "CLUSTER=PATH such as west=/etc/pegasus/west.secret",
    doc: "Files with the secrets of clusters that have another one than cluster-secret-file names",
  }),
  stopTimeoutMs: stopTimeout("15s", ""),
});
