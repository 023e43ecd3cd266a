// Every module costs memory in each thread that loads it, so the control thread must not load the code of a shard.

import assert from "node:assert/strict";

const urlOf = (path) => new URL(`../../../../roles/replica/${path}`, import.meta.url).href;

async function staticImports(root) {
  const args = ["info", "--json", root];
  const { success, stdout } = await new Deno.Command(Deno.execPath(), { args }).output();
  assert.ok(success);
  const { modules } = JSON.parse(new TextDecoder().decode(stdout));
  const loaded = new Set([root]);
  for (const url of loaded) {
    const dependencies = modules.find(({ specifier }) => specifier === url)?.dependencies ?? [];
    for (const { code, isDynamic } of dependencies) {
      if (code !== undefined && !isDynamic) loaded.add(code.specifier);
    }
  }
  return loaded;
}

Deno.test("The control thread of a replica server does not load the shard at startup", async () => {
  const shard = urlOf("shard/shard.ts");
  assert.ok((await staticImports(urlOf("shard/shard_worker.ts"))).has(shard));
  assert.ok(!(await staticImports(urlOf("run_replica.ts"))).has(shard));
});
