// Texts that are part of the wire protocol. Clients and shells match them in responses that have no other field to tell the
// cases apart, so servers must keep sending them unchanged.
// Apart from these and Redis's error texts, no code may depend on the wording of another process's message.

/** Starts the detail of STATE_FREEZED while too few servers are alive. Clients retry only in this case. */
export const CLUSTER_FROZEN = "The cluster is frozen";

/** Starts the detail of HANDLER_NOT_FOUND from a proxy. Clients that speak only protocol 1 take any other for an outdated meta server. */
export const PROXY_REFUSAL = "A proxy";

/** Starts the detail of a restore that is blocked. The cause follows. */
export const RESTORE_BLOCKED = "waits: ";

/** Starts the error of a server that does not have the requested remote command. */
export const UNKNOWN_COMMAND = "Unknown command";

/** Starts the error of a server that does not have the requested setting. */
export const UNKNOWN_SETTING = "Unknown setting";

/** What a split waits for while it proceeds normally. Any other `waitsFor` names an obstacle. */
export const SPLIT_PROCEEDS = {
  storing: "the store",
  cutting: (primary: string): string => `its primary ${primary} to cut it`,
  pattern: /^(its primary \S+ to cut it|the store)$/,
} as const;

/** Marks the lines of a remote command's output that come from one shard. */
export const SHARD_PREFIX = /^shard \d+: /;

/** Fields in the output of the remote commands `server-stat` and `server-info`. */
export const SERVER_FIELDS = {
  memory: /memory (\d+ \w+)/,
  cpuSeconds: /processor ([\d.]+) s/,
  pid: /\bpid (\d+)/,
} as const;
