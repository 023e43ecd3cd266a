// Settings of fronts for Redis clients, in a process of their own or in replica servers. settings.ts joins all groups and explains names. docs/develop/redis.md.

import { stopTimeout } from "./common_settings.ts";
import { bool, choice, duration, hostPort, hostPorts, names, text } from "./field.ts";
import { group } from "./group.ts";

/** The front as a process of its own. */
export const REDIS_FRONT = group("Redis front", ["redis"], {
  listen: hostPort({
    default: "127.0.0.1:6379",
    doc: "Address that Redis clients connect to; port 0 takes a free port",
  }),
  advertise: hostPort({
    default: "",
    optional: true,
    doc: "Address that answers to cluster clients name, behind a port mapping; empty = listen",
  }),
  meta: hostPorts({
    default: ["127.0.0.1:34601"],
    doc: "Addresses of meta servers; one is enough to find the others",
  }),
  redisCluster: bool({
    default: false,
    doc:
      "INFO says that this is a cluster, which some cluster clients want to read; this front is all " +
      "of it",
  }),
  stopTimeoutMs: stopTimeout("30s", ""),
});

/** The front in replica servers. */
export const REDIS_LISTENER = group("Redis clients of replica servers", ["replica"], {
  redisListen: hostPort({
    default: "",
    optional: true,
    doc:
      "Serve Redis clients too, at this address; the next ports, one for each shard, are those that " +
      "cluster clients are sent to; port 0 takes free ones; empty = no",
  }),
});

/** What every front does. */
export const REDIS_CLIENTS = group("Redis clients", ["redis", "replica"], {
  redisTables: names({
    default: ["temp"],
    doc: "Tables by database number: SELECT 0 is the first one",
  }),
  redisTimeoutMs: duration({
    default: "5s",
    min: "10ms",
    max: "10m",
    doc: "Deadline of a command, retries included; then a write is answered UNKNOWN",
  }),
  redisMulti: choice(["strict", "ordered"], {
    default: "strict",
    doc:
      "Between MULTI and EXEC, more than can be done at one moment: strict = refused; ordered = the " +
      "commands are done one by one, and others may see some of them",
  }),
  redisDefaultUser: text({
    default: "default",
    pattern: /^\S{1,64}$/,
    expected: "the name of a user",
    doc: "User that AUTH with a password alone means",
  }),
  redisPlainPasswords: bool({
    default: false,
    doc: "Take passwords over connections that are not encrypted, also from other machines",
  }),
  redisTestMode: bool({
    default: false,
    doc:
      "Answer OK to every CONFIG SET, also of settings that are not here: for public test suites",
  }),
});
