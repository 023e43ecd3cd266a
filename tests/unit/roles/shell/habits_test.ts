// Words of other shells: each is answered by a line that this shell takes, and nothing is done.

import assert from "node:assert/strict";
import { COMMANDS, needCommand } from "../../../../roles/shell/commands/all.ts";
import { LINES, meantLine } from "../../../../roles/shell/commands/habits.ts";
import { parseArgs } from "../../../../roles/shell/declare.ts";
import { parseLine } from "../../../../roles/shell/words.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { runOn } from "./fake_shell.ts";

const meant = (line: string) => meantLine(parseLine(line)[0]!);

Deno.test("What other shells call it leads to a line with the typed words in their places", () => {
  for (
    const [typed, line] of [
      ["keys", "full_scan --no_value"],
      ["KEYS *", "full_scan --no_value"],
      ["KEYS user:*", "full_scan --no_value --hash_key_filter_pattern user:"],
      ["put a b", "set a '' b"],
      ["SET a 'b c' EX 60", "set a '' \"b c\" 60"],
      ["GET a", "multi_get a"],
      ["DECRBY a 5", "incr a '' -5"],
      ["GET a b", "get a b"],
      ["HGETALL user:1", "multi_get user:1"],
      ["HGETALL", "multi_get HASH_KEY"],
      ["HSET u a 1 b 2", "multi_set u a 1 b 2"],
      ["MULTI", "begin"],
      ["txn", "begin"],
      ["delete a --rev 5", "multi_del_range a '' ''"],
      ["del a --prefix", "clear_data -h prefix -x a"],
      ["get --prefix a", "rows --hash_key_prefix a"],
      ["move-leader 8e9e05c52164694d", "balance"],
      ["scan 0 MATCH a*", "rows"],
      ["show tables", "ls"],
      ["ls nodes", "nodes"],
      ["select * from users", "full_scan --table users"],
      ["SELECT name, mail FROM users WHERE id = 1", "full_scan --table users"],
      ["select count(*) from users", "count_data --table users"],
      ["ALTER TABLE users RENAME TO people", "rename users people"],
      ['db.users.find({"a":1})', "full_scan --table users"],
      ["db.users.stats()", "app users -d"],
      ["db.stats()", "ls"],
      ["rs.status()", "nodes -d"],
      ["passwd ada secret", "set_password ada"],
      ["hget '-a' b", 'get "-a" b'],
    ] as const
  ) assert.equal(meant(typed), line, typed);
  assert.equal(meant("frobnicate a"), undefined);
  assert.equal(meant("-x"), undefined);
});

Deno.test("Every line that is named can be typed", () => {
  const numbers = /\b(APP_ID|SECONDS|COPIES|INCREMENT)\b/g;
  for (const phrase of LINES.keys()) {
    for (
      const words of ["", " 1", " 1 2", " 1 2 3", " 1 2 3 4", " a b", " a b c", " a b c d", " **"]
    ) {
      const [, method] = /^db\.(\w+)$/.exec(phrase) ?? [];
      const typed = method === undefined ? phrase + words : `db.t.${method}()`;
      const line = meant(typed)!;
      const [name, ...rest] = parseLine(line.replace(numbers, "7"))[0]!;
      assert.doesNotThrow(() => parseArgs(needCommand(name!.text), rest), `${typed} => ${line}`);
    }
  }
});

Deno.test("An unknown word names what is meant and does nothing; one that is known goes on working", async () => {
  const fake = new FakeCluster();
  fake.addTable("t", 4);
  const run = (line: string) => {
    fake.closed = false;
    return runOn(fake, "--table", "t", "-e", line);
  };
  assert.deepEqual(await run("HDEL a b --table t"), [
    2,
    "",
    'ERROR: The command "HDEL" is not supported; the equivalent is: del a b --table t\nSee "help del" for details\n',
  ]);
  assert.match(
    (await run("AUTH secret"))[2],
    /The command "AUTH" is not supported: log in when .*--user NAME/,
  );
  assert.match((await run("memtable"))[2], /Unknown command "memtable"; "help" lists all commands/);
  assert.match((await run("idempotent"))[2], /"help idempotent" lists related commands/);
  assert.match((await run("help HGETALL"))[2], /the equivalent is: multi_get HASH_KEY/);
  const [status, disks] = await run("help disk");
  assert.equal(status, 0);
  const [, moves] = await run("help move");
  assert.match(moves, /^drain /m);
  assert.doesNotMatch(moves, /^del /m);
  assert.match((await run("help maintenance"))[1], /^may_stop (.*\n)*drain /m);
  assert.match((await run("help slow"))[1], /^slow_requests /m);
  assert.match(disks, /^Perhaps you mean: disk_capacity\n\n(.*\n)*disk_balance +Move/);
  assert.match((await run("get a"))[2], /<sort_key> is missing; perhaps you mean: multi_get a\n/);
  assert.match((await run("create table u"))[2], /Unexpected "u"; perhaps you mean: create u\n/);
  assert.deepEqual(new Set(fake.calls.map(({ name }) => name)), new Set(["list_tables"]));
  // A command is found before a habit is looked for.
  for (const { name, aliases = [] } of COMMANDS) {
    for (const one of [name, ...aliases]) assert.equal(needCommand(one).name, name);
  }
  assert.equal((await run("set a '' b"))[0], 0);
  assert.equal((await run("get a ''"))[1], '"b"\n');
});

Deno.test("help finds the command for a task in several words, and the likeliest comes first", async () => {
  for (
    const [task, command] of [
      ["why was it slow", "slow_requests"],
      ["disk is full", "disk_capacity"],
      ["which key is hot", "hotspots"],
      ["make a backup", "backup_app"],
      ["give a user permission", "grant"],
      ["take a server out for maintenance", "may_stop"],
      ["find the largest rows", "top_rows"],
      ["find the server of a key", "hash"],
    ] as const
  ) {
    const [status, out] = await runOn(new FakeCluster(), "-e", `help ${task}`);
    assert.equal(status, 0);
    assert.match(out, new RegExp(`^${command} `), task);
  }
  const [status, , err] = await runOn(new FakeCluster(), "-e", "help xyzzy plugh");
  assert.equal(status, 2);
  assert.match(err, /No command matches "xyzzy plugh"/);
});

Deno.test("A typo gets the nearest command, table or flag, and a suggested line runs", async () => {
  const fake = new FakeCluster();
  fake.addTable("temp", 4);
  const run = (line: string) => {
    fake.closed = false;
    return runOn(fake, "--table", "temp", "-e", line);
  };
  for (
    const [typed, word] of [
      ["gte a b", "get"],
      ["ste a b c", "set"],
      ["NODSE", "nodes"],
      ["use tmep", "temp"],
      ["use TEMP", "temp"],
      ["get_app_envs --table tmep", "temp"],
      ["create t --partitons 4", "--partition_count"],
      ["create t --replicas 1", "--replica_count"],
      ["get a b --rwa", "--raw"],
    ]
  ) assert.match((await run(typed))[2], new RegExp(`did you mean "${word}"\\?\n`), typed);
  for (
    const [typed, line] of [
      ["set a b c 1h", "set a b c 3600"],
      ["set a b c 2m --table temp", "set a b c 120 --table temp"],
      ["set a b c EX 5", "set a b c 5"],
      ["expire a b 1d", "expire a b 86400"],
      ["set a b c soon"],
      ["set a b c --ttl 5"],
      ["incr a b c"],
    ]
  ) {
    assert.equal(/perhaps you mean: (.*)/.exec((await run(typed))[2])?.[1], line, typed);
    if (line !== undefined) assert.equal((await run(line))[0], 0, line);
  }
  assert.equal(meant("SET a b PX 1500"), "set a '' b 2");
});

function shellOn(fake: FakeCluster): (...args: string[]) => ReturnType<typeof runOn> {
  fake.addTable("t", 4);
  return (...args) => {
    fake.closed = false;
    return runOn(fake, "--table", "t", ...args);
  };
}

Deno.test("Commands run in capitals, but an option of Redis's SET is not silently stored", async () => {
  const run = shellOn(new FakeCluster());
  assert.deepEqual(await run("-e", "SET a B c; Get a B; CLEAR"), [0, 'OK\n"c"\n', ""]);
  assert.match((await run("-e", "SET a B EX 60"))[2], /perhaps you mean: set a '' B 60\n/);
  assert.match((await run("--keep-going", "-e", "USE none; del a B"))[2], /was not run/);
  assert.equal((await run("get", "a", "B"))[1], '"c"\n');
  for (const line of ["set a B EX 60", "set a B px 60", "set -j a B NX"]) {
    assert.equal((await run("-e", line))[0], 2, line);
  }
  assert.equal((await run("get", "a", "B"))[1], '"c"\n');
  assert.equal((await run("-e", 'set a B "EX" 60; get a B'))[1], 'OK\n"EX"\n');
  assert.equal((await run("set", "--", "a", "B", "NX"))[0], 0);
});

Deno.test("A command on the command line takes its arguments literally", async () => {
  const run = shellOn(new FakeCluster());
  for (const value of ["C:\\new", "a; del a ''", "#", "", "{", "-5", 'é "x"\n']) {
    assert.deepEqual(await run("set", "a", "", value, "--timeout", "9000"), [0, "OK\n", ""]);
    assert.deepEqual(await run("get", "a", "", "--raw"), [0, value, ""]);
  }
  await run("set", "--", "a", "", "--json");
  assert.equal((await run("get", "a", "", "--raw"))[1], "--json");
  assert.equal((await run("-e", "get", "a", "b"))[0], 2);
  assert.match((await run("help"))[1], /^Everyday commands:\n {2}ls /);
});

Deno.test("A backslash in single quotes is refused before any command runs", async () => {
  const run = shellOn(new FakeCluster());
  const [status, , err] = await run("-e", "set a b c; set a b 'C:\\new'");
  assert.equal(status, 2);
  assert.match(err, /use double quotes/);
  assert.equal((await run("get", "a", "b"))[1], "Not found\n");
  assert.equal((await run("-e", String.raw`set a b "C:\\new"; get a b --raw`))[1], "C:\\new");
  assert.equal((await run("-e", String.raw`set '\x00' "\n" {"a":"\n"}`))[2], "");
});

Deno.test("A script does not store the first line of mistyped JSON, but may store a bracket", async () => {
  const run = shellOn(new FakeCluster());
  assert.match((await run("-e", 'set a b {\n"limit": 2,\n}'))[2], /not valid JSON/);
  assert.equal((await run("get", "a", "b"))[1], "Not found\n");
  assert.deepEqual(await run("-e", "set a b {\nget a b"), [0, 'OK\n"{"\n', ""]);
});
