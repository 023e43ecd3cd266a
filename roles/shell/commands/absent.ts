// Commands of the original and of other shells that this system does not have, and what to do instead: who knows them by
// heart should not have to guess.

const TEXTS: readonly (readonly [names: string, instead: string])[] = [
  ["backup", "use backup_app for one backup, or add_backup_policy to schedule backups"],
  ["duplication", "use add_dup to start a duplication, and query_dup to show it"],
  [
    "table_migrator",
    "use add_dup to replicate a table to another cluster, and switch_dup to move its writes there",
  ],
  ["nodes_migrator", "use drain to move all replicas off a server"],
  [
    "nodes_balancer",
    "use balance to balance the servers, or disk_balance for the disks of one server",
  ],
  ["server_version", "use server_info"],
  ["perf_counters", "use remote_command metrics PART to print metrics"],
  ["auth login", "log in when the shell starts, with --user NAME"],
  [
    "lpush rpush lpop rpop lrange llen sadd srem smembers sismember scard",
    "lists and sets are available to Redis clients (docs/develop/redis.md)",
  ],
];

/** What to do instead, by name with underscores. */
export const ABSENT: ReadonlyMap<string, string> = new Map(
  TEXTS.flatMap(([names, instead]) => names.split(" ").map((name) => [name, instead] as const)),
);
