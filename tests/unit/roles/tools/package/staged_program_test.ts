// Staging removes files from its copy of the project, and never from the project.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { stageProgram } from "../../../../../roles/tools/package/staged_program.ts";

Deno.test("Staging leaves a node_modules intact that is a symbolic link", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-staged-" });
  const [root, shared, app] = [`${dir}/root`, `${dir}/shared`, `${dir}/app`];
  const engine = ".deno/classic-level@3.0.0";
  const unused = [`${engine}/deps`, `${engine}/prebuilds/win32-x64`, ".deno/ioredis@6.2.0"];
  for (const path of unused) Deno.mkdirSync(`${shared}/${path}`, { recursive: true });
  Deno.symlinkSync(engine, `${shared}/classic-level`);
  for (const path of ["roles/process", "src", "storage"]) {
    Deno.mkdirSync(`${root}/${path}`, { recursive: true });
  }
  const files = {
    "deno.json": { imports: {} },
    "deno.lock": { specifiers: {}, npm: { "ioredis@6.2.0": {} }, workspace: { dependencies: [] } },
    "package.json": {},
  };
  for (const [name, value] of Object.entries(files)) {
    Deno.writeTextFileSync(`${root}/${name}`, JSON.stringify(value));
  }
  Deno.symlinkSync(shared, `${root}/node_modules`);

  await stageProgram(root, app, "x86_64-unknown-linux-gnu", undefined);

  assert.deepEqual(unused.filter((path) => existsSync(`${shared}/${path}`)), unused);
  assert.deepEqual(unused.filter((path) => existsSync(`${app}/node_modules/${path}`)), []);
  assert.equal(Deno.readLinkSync(`${app}/node_modules/classic-level`), engine);
  Deno.removeSync(dir, { recursive: true });
});
