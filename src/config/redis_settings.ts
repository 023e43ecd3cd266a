// Settings of fronts for Redis clients, in a process of their own or in replica servers. settings.ts joins all groups and explains names. docs/develop/redis.md.

import { stopTimeout } from "./common_settings.ts";
import {
  bool,
  bytes,
  choice,
  duration,
  hostPort,
  hostPorts,
  int,
  names,
  path,
  text,
} from "./field.ts";
import { group } from "./group.ts";

/** The front as a process of its own. */
export const REDIS_FRONT = group("Redis gateway", ["redis"], {
  listen: hostPort({
    default: "127.0.0.1:6379",
    doc: "Address to listen on for Redis clients; port 0 picks a free port",
  }),
  advertise: hostPort({
    default: "",
    optional: true,
    doc: "Address announced to Redis Cluster clients, for use behind a port mapping; defaults " +
      "to listen",
  }),
  meta: hostPorts({
    default: ["127.0.0.1:34601"],
    doc: "Meta server addresses; one is enough to discover the others",
  }),
  servers: hostPorts({
    default: [],
    doc: "Addresses of a few replica servers, which provide routes and check logins if the " +
      "gateway starts while no meta server leads",
  }),
  redisCluster: bool({
    default: false,
    doc: "Report cluster mode in INFO, which some Redis Cluster clients require; this gateway " +
      "serves all slots",
  }),
  stopTimeoutMs: stopTimeout("30s", ""),
});

/** The front in replica servers. */
export const REDIS_LISTENER = group("Embedded Redis gateway", ["replica"], {
  redisListen: hostPort({
    default: "",
    optional: true,
    doc: "Address at which this server also serves Redis clients; Redis Cluster clients are " +
      "redirected to the following ports, one per shard. Port 0 picks free ports, and an " +
      "empty value disables the gateway",
  }),
});

/** What every front does. */
export const REDIS_CLIENTS = group("Redis clients", ["redis", "replica"], {
  redisTables: names({
    default: ["temp"],
    doc:
      "Tables in the order of their Redis database numbers; SELECT 0 selects the first, which also " +
      "stores the databases up to 15 that have no table",
  }),
  redisTimeoutMs: duration({
    default: "5s",
    min: "10ms",
    max: "10m",
    doc: "Timeout for a command, including retries; a write that times out returns UNKNOWN",
  }),
  redisMulti: choice(["strict", "ordered"], {
    default: "strict",
    doc: "Handling of a MULTI that cannot run atomically, and of an MSET, DEL or similar command " +
      "that exceeds a transaction: strict rejects it, and ordered runs its commands or keys one " +
      "by one, so other clients may see a part of it",
  }),
  redisPagingThreshold: int({
    default: 10_000,
    min: 1,
    max: 100_000,
    doc:
      "Number of members above which a command runs page by page, so that it does not delay other clients",
  }),
  redisSpoolBytesMax: bytes({
    default: "4GiB",
    min: "0",
    max: "1024GiB",
    doc: "Disk space for replies that Redis clients have not read yet, per gateway or shard; " +
      "beyond it, the rest of a pipeline fails with an error",
  }),
  redisSpoolDir: path({
    default: "",
    doc: "Directory for those replies; an empty value selects the system's temporary directory",
  }),
  redisDefaultUser: text({
    default: "default",
    pattern: /^\S{1,64}$/,
    expected: "a user name",
    doc: "User for AUTH commands that give only a password",
  }),
  redisTestMode: bool({
    default: false,
    doc: "Return OK for every CONFIG SET, even for unsupported parameters; intended for " +
      "third-party test suites",
  }),
});
