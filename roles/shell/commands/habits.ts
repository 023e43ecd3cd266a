// What other shells and databases call it: Redis, etcdctl, mongosh, SQL, and plain words for a task. A user who types one
// of these names is told the line that does it here, with the words that were typed in their places. Nothing is run.

import { readDuration } from "../../../src/config/field.ts";
import { quote, type Word } from "../words.ts";

/**
 * Phrases of one or two words, separated by "|", and lines of this shell. In a line `$name` is the next typed word, or
 * NAME if there is none, `$name...` all that are left, and `$_` one that is of no use; `$_ex` must be the word EX. Of several lines the one with
 * as many places as words were typed is meant, else the last one that they fill.
 */
const HABITS: readonly (readonly [phrases: string, ...lines: string[]])[] = [
  // With one key instead of two, reads and deletes take all of its rows, and the others take the row without a sort key.
  ["get|cat|read", "multi_get $key", "get $hash_key $sort_key"],
  [
    "set|put|write|store|upsert",
    "set $key '' $value",
    "set $hash_key $sort_key $value",
    "set $key '' $value $_ex $seconds",
    "set $key '' $value $_px $milliseconds",
    "set $hash_key $sort_key $value $seconds",
    "set $hash_key $sort_key $value $_ex $seconds",
  ],
  ["del|delete|rm|unlink|remove", "multi_del_range $key '' ''", "del $hash_key $sort_key"],
  ["exist|exists", "count $key", "exist $hash_key $sort_key"],
  ["ttl|pttl|expiretime", "ttl $key ''", "ttl $hash_key $sort_key"],
  [
    "incr|incrby|inc",
    "incr $key ''",
    "incr $key '' $increment",
    "incr $hash_key $sort_key $increment",
  ],
  ["decr|decrby", "incr $key '' -1", "incr $key '' $decrement"],
  ["setex", "set $key '' VALUE SECONDS"],
  ["expire", "expire $key '' $seconds", "expire $hash_key $sort_key $seconds"],
  ["pexpire|touch", "expire $key '' SECONDS"],
  ["persist", "persist $key ''"],
  ["lease|lease grant", "set KEY '' VALUE SECONDS"],
  ["type|strlen", "rows $key"],
  ["get --prefix", "rows --hash_key_prefix $prefix"],
  ["watch --prefix", "changes --prefix $prefix"],
  ["del --prefix", "clear_data -h prefix -x $prefix"],
  ["setnx", "check_and_set $key -c '' -t not_exist -s '' -v $value"],
  // Hashes of Redis are the rows of a hash key.
  ["hget", "get $hash_key $sort_key"],
  ["hset", "set $hash_key $sort_key $value", "multi_set $hash_key $sort_keys_and_values..."],
  ["hmset", "multi_set $hash_key $sort_keys_and_values..."],
  ["hmget", "multi_get $hash_key $sort_keys..."],
  // What is read or written together has a hash key in common.
  ["mget", "multi_get HASH_KEY $sort_keys..."],
  ["mset", "multi_set HASH_KEY $sort_keys_and_values..."],
  ["txn|multi|begin|transaction", "begin"],
  ["hgetall|hvals", "multi_get $hash_key"],
  ["hdel", "del $hash_key $sort_key", "multi_del $hash_key $sort_keys..."],
  ["hexists", "exist $hash_key $sort_key"],
  ["hkeys", "multi_get_sortkeys $hash_key"],
  ["hlen", "count $hash_key"],
  ["hincrby", "incr $hash_key $sort_key $increment"],
  ["hscan", "hash_scan $hash_key"],
  // Many rows.
  ["keys|rows", "full_scan --no_value", "full_scan --no_value --hash_key_filter_pattern $pattern"],
  ["scan|find|search|grep", "full_scan", "full_scan --hash_key_filter_pattern $pattern"],
  ["scan 0", "rows"],
  ["watch|monitor|subscribe|psubscribe|tail", "changes", "changes -k $hash_key"],
  ["db.watch", "changes --table $table"],
  ["select from|db.find|db.findone|db.aggregate", "full_scan --table $table"],
  ["insert into|db.insertone|db.insert", "set HASH_KEY SORT_KEY VALUE --table $table"],
  ["update|db.updateone|db.update", "set HASH_KEY SORT_KEY VALUE --table $table"],
  ["delete from|db.deleteone|db.remove", "del HASH_KEY SORT_KEY --table $table"],
  ["dbsize|size|rowcount", "count_data"],
  ["largest|biggest|bigkeys|memkeys", "top_rows largest", "top_rows largest --table $table"],
  ["oldest|old", "top_rows oldest", "top_rows oldest --table $table"],
  [
    "select count|db.count|db.countdocuments|db.estimateddocumentcount",
    "count_data --table $table",
  ],
  ["flushdb|flushall", "clear_data"],
  ["truncate|truncate table|db.deletemany", "clear_data --table $table"],
  ["load|load data|mongoimport", "import $file"],
  ["dump|mongoexport|save", "export $file"],
  // Tables.
  ["tables|collections|databases|dbs|.tables|dir|db.getcollectionnames", "ls"],
  ["db.stats", "ls", "app $table -d"],
  ["show|list|show tables|show databases|show collections|show dbs|list tables", "ls"],
  ["ls tables|describe tables|desc tables", "ls"],
  ["describe|desc|describe table|show table|ls table|.schema", "app $table"],
  ["select|database|db", "use $table"],
  ["create table|createcollection|mktable|create_table|create_app", "create $table"],
  ["drop table|db.drop|drop_table|drop_app|delete table", "drop $table"],
  ["rename table|mv|renamenx|rename_table|db.renamecollection", "rename $old_name $new_name"],
  ["alter table", "rename $old_name NEW_NAME", "rename $old_name $_ $_ $new_name"],
  ["compact|defrag|vacuum|optimize|optimize table", "manual_compact $table"],
  ["undelete|undrop|restore table", "recall APP_ID"],
  ["copies|replicas|replication|replica_count", "set_replica_count $table $copies"],
  ["copy|cp|copy table|sync", "copy_data $other_table", "copy_data --table $table $other_table"],
  ["move|migrate|transfer", "copy_data --target_cluster $cluster"],
  ["snapshot|mongodump", "backup_app $table"],
  ["snapshot save|bgsave|lastsave", "backup_app TABLE"],
  ["snapshot restore|mongorestore", "restore_app"],
  ["show backups|list backups|ls backups|backups", "ls_backup"],
  // Servers.
  ["show nodes|show servers|list nodes|list servers|ls nodes|ls servers", "nodes"],
  ["member list|members|servers|node|hosts|status|rs.status|sh.status|top", "nodes -d"],
  ["move_leader|rs.stepdown|failover|promote", "balance"],
  ["memory|db.serverstatus", "server_stat"],
  ["memory usage", "top_rows largest"],
  ["info|ping|cluster info|cluster|endpoint status|endpoint health", "cluster_info"],
  ["cluster nodes", "nodes -d"],
  ["locate|where|which|whereis|cluster keyslot", "hash $key ''", "hash $hash_key $sort_key"],
  ["decommission|evacuate|cordon|member remove|node drain", "drain $node"],
  ["recommission|uncordon|node recommission", "undrain $node"],
  ["stop|shutdown|restart|reboot|kill|stop node|maintenance|upgrade", "may_stop $node"],
  ["rebalance|balancer", "balance"],
  ["disk|disks|df|show disks|list disks|ls disks|full|space|alarm|alarm list", "disk_capacity"],
  ["add disk|disk add", "add_disk"],
  ["config|config get|show config|show settings|settings", "server_config"],
  ["config set", "server_config $name set $value"],
  ["slowlog|slowlog get|latency|slow|why|lag|hangs|stuck|network|db.currentop", "slow_requests"],
  ["hotkeys|hot", "hotspots"],
  ["busy|cpu", "server_stat"],
  ["throttle|limit|ratelimit|quota", "set_app_envs replica.write_throttling 1000*delay*100"],
  ["connect|open", "cc $cluster"],
  ["clusters|show clusters|list clusters|ls clusters", "cc"],
  // Users.
  ["permission|permissions|rights|privileges|allow", "grant USER read,write $table"],
  ["users|show users|list users|ls users|acl list|user list", "list_users"],
  ["roles|show roles|list roles|ls roles|role list", "list_roles"],
  ["create role|role add", "create_role $role"],
  ["user grant_role", "grant_role ROLE USER"],
  ["create user|user add|adduser|useradd|acl setuser|db.createuser", "create_user $user"],
  ["drop user|user delete|deluser|userdel|acl deluser", "drop_user $user"],
  ["passwd|password|alter user|change password|change_password|user passwd", "set_password $user"],
  // The shell.
  ["bye|q|:q|.exit|logout|close", "exit"],
  ["?|man|commands|.help|usage", "help", "help $command"],
  ["db.help", "help"],
];

/** The suggested lines for each phrase. */
export const LINES: ReadonlyMap<string, readonly string[]> = new Map(
  HABITS.flatMap(([phrases, ...lines]) => phrases.split("|").map((phrase) => [phrase, lines])),
);

/** Words of a phrase, however they are written: `move-leader`, `rs.status()`. */
function plain({ text }: Word): string {
  return text.toLowerCase().replace(/\(.*/s, "").replaceAll("-", "_");
}

function isOption({ text, quoted }: Word): boolean {
  return !quoted && /^-+[a-z]/i.test(text);
}

/** The line of this shell that a user with other habits means; `undefined` if it is no such word. */
export function meantLine(words: readonly Word[]): string | undefined {
  const [command] = words;
  if (command === undefined || isOption(command)) return undefined;
  if (words.some(({ text, quoted }) => !quoted && text === "--prefix")) {
    const lines = LINES.get(`${plain(command)} --prefix`);
    const rest = words.slice(1).filter((word) => !isOption(word));
    if (lines !== undefined) return fill(lines, rest.map(asTyped));
  }
  // Options are those of the other shell, and may have values.
  const end = words.findIndex(isOption);
  const typed = (end < 0 ? [...words] : words.slice(0, end)).filter(({ text }) => text !== "*");
  // db.users.find({...}) and rs.status() of mongosh.
  const [, object, table, method] = /^(db|rs|sh)\.(?:([\w-]+)\.)?(\w+)/.exec(command.text) ?? [];
  if (object !== undefined) {
    const lines = LINES.get(`${object}.${method!.toLowerCase()}`);
    return lines && fill(lines, table === undefined ? [] : [table]);
  }
  const name = plain(command);
  // Of the columns only their count matters.
  const from = name === "select" ? typed.findIndex((word) => plain(word) === "from") : -1;
  if (from > 1) typed.splice(1, from, plain(typed[1]!) === "count" ? typed[1]! : typed[from]!);
  const rest = typed.slice(1);
  const pair = rest.length === 0 ? undefined : LINES.get(`${name} ${plain(rest[0]!)}`);
  if (pair !== undefined) return fill(pair, rest.slice(1).map(asTyped));
  const lines = LINES.get(name);
  return lines && fill(lines, rest.map(asTyped));
}

/** Puts words into the line that has places for them. */
function fill(lines: readonly string[], words: readonly string[]): string {
  const placesOf = (line: string): string[] => line.match(/(?<=\$)\w+/g) ?? [];
  const keywordsOf = (line: string) =>
    [...placesOf(line).entries()].filter(([, name]) => /^_\w/.test(name));
  const possible = lines.filter((one) =>
    keywordsOf(one).every(([at, name]) => name === `_${words[at]?.toLowerCase()}`)
  );
  const line = possible.find((one) => keywordsOf(one).length > 0) ??
    possible.find((one) => placesOf(one).length === words.length) ??
    possible.findLast((one) => placesOf(one).length <= words.length) ?? lines[0]!;
  const left = [...words];
  return line.replace(/ \$(\w+)(\.{3})?/g, (_, name: string, rest?: string) => {
    const taken = left.splice(0, rest === undefined ? 1 : left.length);
    return name.startsWith("_") ? "" : ` ${valueFor(name, taken.join(" "))}`;
  });
}

/** A typed value in the form that its place needs, or a placeholder if it has no such form. */
function valueFor(place: string, text: string): string {
  const number = /^"?(-?\d{1,15})"?$/.exec(text)?.[1];
  if (place === "seconds" || place === "milliseconds") {
    const unit = number === undefined ? "" : place === "seconds" ? "s" : "ms";
    const seconds = Math.ceil(readDuration(text + unit) / 1000);
    return seconds < 2 ** 31 ? `${seconds}` : "SECONDS";
  }
  if (place === "increment" || place === "copies") return number ?? place.toUpperCase();
  if (place === "decrement") return number === undefined ? "-INCREMENT" : String(-Number(number));
  if (place === "pattern") return text.replaceAll("*", "") || "''";
  return text || place.toUpperCase();
}

/** The options at the end of a line, as they can be typed again, each after a space. */
export function typedOptions(words: readonly Word[]): string {
  const start = words.findIndex((word) => isOption(word) && word.text !== "--prefix");
  return words.slice(start < 0 ? words.length : start).filter(({ text }) => text !== "--prefix")
    .map((word) => ` ${isOption(word) ? word.text : asTyped(word)}`).join("");
}

/** The value of --table. */
export function tableOption(words: readonly Word[]): string | undefined {
  const at = words.findLastIndex((word) => isOption(word) && /^--table(=|$)/.test(word.text));
  return at < 0 ? undefined : words[at]!.text.slice("--table=".length) || words[at + 1]?.text;
}

/** The --table of a line, for the end of a suggested line. */
export function tableSuffix(words: readonly Word[]): string {
  const table = tableOption(words);
  return table === undefined ? "" : ` --table ${table}`;
}

const REDIS_READS =
  /^(m?get|exists?|p?ttl|expiretime|type|strlen|h(m?get|getall|keys|vals|len|exists|scan)|[lxz]range|[lx]len|smembers|sismember|[sz]card|zscore)$/;
const REDIS_WRITES =
  /^(m?set|set[en]x|(in|de)cr(by)?|p?expire|persist|hm?set|hdel|hincrby|[lr](push|pop)|[sxz]add|[sz]rem)$/;

/** What to do instead of a Redis command in a Redis table; `undefined` if the words are not such a command. */
export function redisAdvice(words: readonly Word[]): string | undefined {
  const end = words.findIndex(isOption);
  const [command, ...rest] = end < 0 ? words : words.slice(0, end);
  // Other options show that a command of this shell was meant.
  const hasOptions = words.some((word) =>
    isOption(word) && !/^(--table|--json|-j)\b/.test(word.text)
  );
  if (command === undefined || rest.length === 0 || hasOptions) return undefined;
  const [name, keys] = [plain(command), rest.map(asTyped)];
  const run = (...lines: string[]): string =>
    `the equivalent is: ${lines.map((line) => line + tableSuffix(words)).join("; ")}`;
  if (name === "keys") return run(`redis_keys --match ${keys[0]}`);
  if (name === "scan") return run("redis_keys");
  if (/^(del|delete|rm|unlink|remove)$/.test(name)) {
    return run(...keys.map((key) => `clear_data -h exact -x ${key} --database 0 -f`));
  }
  if (REDIS_READS.test(name)) {
    return run(
      ...keys.slice(0, name === "mget" ? undefined : 1).map((key) => `redis_value ${key}`),
    );
  }
  return REDIS_WRITES.test(name)
    ? "change its keys with a Redis client, such as redis-cli"
    : undefined;
}

/** A word as it can be typed again. */
function asTyped({ bytes, text }: Word): string {
  return /^[\p{L}\p{N}_:./@*%+=][\p{L}\p{N}_:./@*%+=-]*$/u.test(text) ? text : quote(bytes, false);
}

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
