// The route of a large command, and the table of the manual that lists the routes.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { COMMANDS } from "../../../../src/redis/evaluator/commands/command_table.ts";
import { routeOf } from "../../../../src/redis/gateway/execution/route.ts";

function route(line: string, hasSnapshots = true): string {
  const [name, ...words] = line.split(" ");
  return routeOf(COMMANDS.get(name)!, words.map(utf8), hasSnapshots).route;
}

Deno.test("route: it follows from the declaration, the keys and the table", () => {
  assert.equal(route("sort a"), "snapshot");
  assert.equal(route("sort a STORE b"), "draft");
  assert.equal(route("sort a STORE b", false), "none");
  assert.equal(route("lpop a 5", false), "edit");
  assert.equal(route(`mget${" k".repeat(100_000)}`), "snapshot");
  assert.equal(route(`mget${" k".repeat(100_001)}`), "none");
});

Deno.test("route: the manual has a row for every route, and its examples take that route", () => {
  const page = Deno.readTextFileSync(
    new URL("../../../../docs/internals/redis-gateway.md", import.meta.url),
  );
  const rows = [
    ...page.split("## Routes")[1].split("\n## ")[0].matchAll(/^\| `(\w+)` +\|([^|]+)/gm),
  ];
  const declared = new Set(COMMANDS.values().map(({ large }) => large.route));
  assert.deepEqual(new Set(rows.map(([, name]) => name)), declared);
  for (const [, name, examples] of rows) {
    for (const [, command] of examples.matchAll(/`([A-Z]+)`/g)) {
      assert.equal(COMMANDS.get(command.toLowerCase())!.large.route, name, command);
    }
  }
});
