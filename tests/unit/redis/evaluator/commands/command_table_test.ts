// The table of commands says what a Redis 7.0 says of its own (record_golden.ts): clients route by it.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../../src/base/bytes.ts";
import {
  commandOf,
  COMMANDS,
  keysOf,
  needsRead,
} from "../../../../../src/redis/evaluator/commands/command_table.ts";
import { MapContext } from "../map_context.ts";
import { wordsOf } from "../resp.ts";
import type { CommandInfo } from "./record_golden.ts";

/** Flags of Redis that say nothing about a command that is not a script's, or are the front's to tell. */
const OTHERS = ["noscript", "blocking", "module"];

/** With an option that Redis 7.2 added. */
const LATER: Readonly<Record<string, number>> = { zrank: -3, zrevrank: -3 };

Deno.test("command table: arity, flags and keys are those of Redis", () => {
  const golden = new URL("golden/commands.json", import.meta.url);
  const infos = JSON.parse(Deno.readTextFileSync(golden)) as CommandInfo[];
  assert.ok(infos.length > 0);
  for (const [name, arity, flags, first, last, step] of infos) {
    const own = COMMANDS.get(name)!;
    // Redis says neither of scripts nor of commands with a second word whether they write.
    if (own.group === "scripting" || flags.length === 0) {
      assert.deepEqual([own.arity, own.keys], [arity, { first, last, step }]);
      continue;
    }
    const access = own.access === "read" ? "readonly" : "write";
    assert.deepEqual(
      [own.arity, [access, ...own.flags].sort(), own.keys],
      [LATER[name] ?? arity, flags.filter((flag) => !OTHERS.includes(flag)), { first, last, step }],
      name,
    );
  }
});

Deno.test("command table: a command that a migration replays has its only key first", () => {
  const replayed = [...COMMANDS.values()].filter(({ replays }) => replays);
  assert.ok(replayed.length > 0);
  for (const { name, keys, findKeys } of replayed) {
    assert.deepEqual([keys, findKeys], [{ first: 1, last: 1, step: 1 }, undefined], name);
  }
});

Deno.test("command table: a call is known, has too few arguments, or names no command", () => {
  const args = (...words: string[]) => words.map(utf8);
  assert.equal(commandOf({ name: "GeT", args: args("k") }), COMMANDS.get("get"));
  assert.equal(
    commandOf({ name: "get", args: [] }),
    "ERR wrong number of arguments for 'get' command",
  );
  assert.equal(
    commandOf({ name: "a\r\nb", args: args("x\n", "y") }),
    "ERR unknown command 'a  b', with args beginning with: 'x ' 'y' ",
  );
  const keys = (name: string, ...words: string[]) =>
    keysOf(COMMANDS.get(name)!, args(...words)).map((key) => new TextDecoder().decode(key));
  assert.deepEqual(keys("mset", "a", "1", "b", "2"), ["a", "b"]);
  assert.deepEqual(keys("del", "a", "b", "c"), ["a", "b", "c"]);
  assert.deepEqual(keys("set", "a", "b"), ["a"]);
});

Deno.test("command table: a write that needs no read permission never replies with a stored value", () => {
  const folder = new URL("golden/", import.meta.url);
  const checked = new Set<string>();
  for (const file of Deno.readDirSync(folder).filter(({ name }) => name.endsWith(".txt"))) {
    if (/script|lua|trims/.test(file.name)) continue;
    const context = new MapContext();
    for (const line of Deno.readTextFileSync(new URL(file.name, folder)).split("\n")) {
      if (line === "" || line.startsWith("#")) continue;
      const [name, ...args] = wordsOf(line);
      const call = { name: fromUtf8(name).toLowerCase(), args };
      const { kind } = context.run(call);
      // XADD replies with the ID of its own entry.
      if (needsRead(call) || call.name === "xadd") continue;
      assert.match(kind, /^(integer|simple|nil|error)$/, line);
      checked.add(call.name);
    }
  }
  assert.ok(checked.size > 20);
});
