// The description for programs: whole, and true to what the commands declare.

import assert from "node:assert/strict";
import { describeApi } from "../../../../../roles/api/openapi.ts";
import { OPERATIONS } from "../../../../../roles/api/operations.ts";
import { COMMANDS } from "../../../../../roles/shell/commands/all.ts";

// deno-lint-ignore no-explicit-any
const api = describeApi("1.2.3") as any;

Deno.test("Every reference of the description leads to something", () => {
  const references = [...JSON.stringify(api).matchAll(/"\$ref":"#\/([^"]+)"/g)];
  assert.ok(references.length > 100);
  for (const [, path] of references) {
    // deno-lint-ignore no-explicit-any
    const found = path!.split("/").reduce((at: any, name) => at?.[name], api);
    assert.ok(found !== undefined, path);
  }
});

/** Commands, and options of commands, that the shell has alone, and why. */
const SHELL_ALONE: Readonly<Record<string, readonly string[]>> = {
  "they are about the prompt itself": [
    ...[
      "help",
      "version",
      "exit",
      "use",
      "cc",
      "timeout",
      "escape_all",
      "pager",
      "clear",
      "source",
    ],
  ],
  "programs give all changes at once, to transact": ["begin", "commit", "rollback"],
  "they work on files of a stopped server, where the shell runs": [
    ...["local_info", "local_get", "local_scan", "sst_dump", "mlog_dump"],
    ...["local_export", "local_restore", "local_partition_split"],
  ],
  "they take hours, and note in a file how far they are": ["import_cluster"],
  "they are steps of a migration, which starts with import_cluster": [
    "check_cutover",
    "finish_cutover",
  ],
  "they ask no server": ["key_to_hex", "hex_to_key", "hex_to_value"],
  "programs give the servers themselves, as servers": ["recover --file"],
};

Deno.test("Whatever the shell can do has a path, or a reason to have none", () => {
  const without = COMMANDS.flatMap((command) => {
    const parameters = OPERATIONS.get(command.name)?.parameters;
    if (parameters === undefined) return [command.name];
    return (command.flags ?? []).filter((flag) =>
      parameters.every(({ declared }) => declared !== flag)
    )
      .map((flag) => `${command.name} --${flag.name}`);
  });
  assert.deepEqual(without.toSorted(), Object.values(SHELL_ALONE).flat().toSorted());
  for (const name of OPERATIONS.keys()) assert.ok(`/${name}` in api.paths, name);
  const ids = Object.values<Record<string, { operationId?: string }>>(api.paths)
    .flatMap((path) => Object.values(path).map(({ operationId }) => operationId))
    .filter((id) => id !== undefined);
  assert.equal(new Set(ids).size, ids.length);
});

Deno.test("Arguments have the types, choices and names that the shell knows", () => {
  const create = api.paths["/create"];
  assert.equal(create.get, undefined, "what changes something takes POST");
  const { properties, required } = create.post.requestBody.content["application/json"].schema;
  assert.deepEqual(required, ["name"]);
  assert.equal(properties.partition_count.type, "integer");
  const { schema } = api.paths["/ls"].get.parameters.find(({ name }: { name: string }) =>
    name === "status"
  );
  assert.ok(schema.enum.includes("dropped"));
  const user = api.paths["/create_user"].post.requestBody.content["application/json"].schema;
  assert.ok("password" in user.properties && !("password_file" in user.properties));
});

Deno.test("Options are named as programs give them", () => {
  const { summary, description } = api.paths["/copy_data"].post;
  assert.match(description, /With no_overwrite a row .*\nuse_multi_set is faster/s);
  assert.doesNotMatch(`${summary}\n${description.split("In the shell")[0]}`, /(^|\s)-\w\b/m);
  assert.match(api.paths["/nodes"].get.summary, /with detailed, /);
});

Deno.test("No operation reads or writes a file of the server", () => {
  for (const { command, parameters } of OPERATIONS.values()) {
    for (const { declared, name } of parameters) {
      const isFile = declared.type === "file" && declared.content === undefined;
      assert.ok(!isFile, `${command.name} ${name}`);
    }
  }
});
