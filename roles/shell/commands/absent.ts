// Commands of the original and of other shells that this system does not have, and what to do instead: who knows them by
// heart should not have to guess.

const TEXTS: readonly (readonly [names: string, instead: string])[] = [
  ["backup", "backup_app makes one, add_backup_policy lets them be made regularly"],
  ["duplication", "add_dup begins one, query_dup shows it"],
  [
    "table_migrator",
    "add_dup lets a table live in another cluster, switch_dup moves its writes there",
  ],
  ["nodes_migrator", "drain moves everything away from a server"],
  ["nodes_balancer", "balance evens out the servers, disk_balance the disks of one"],
  ["server_version", "server_info tells it"],
  ["perf_counters", "remote_command metrics PART prints metrics"],
  ["auth login", "log in when the shell starts, with --user NAME"],
  [
    "lpush rpush lpop rpop lrange llen sadd srem smembers sismember scard",
    "lists and sets are for Redis clients (docs/develop/redis.md)",
  ],
];

/** What to do instead, by name with underscores. */
export const ABSENT: ReadonlyMap<string, string> = new Map(
  TEXTS.flatMap(([names, instead]) => names.split(" ").map((name) => [name, instead] as const)),
);
