// The client library as new projects get it: from the package and from git, with the settings that tools give a new
// project, and on Deno with none. Nothing is sent: what is tried is whether it is there.

import assert from "node:assert/strict";
import { unmet } from "../../support/requirements.ts";
import { IS_SOAK } from "../../support/soak.ts";
import { npmPackage } from "../../support/npm_package.ts";

const ROOT = new URL("../../..", import.meta.url).pathname.replace(/\/$/, "");
const QUIET = ["--silent", "--no-audit", "--no-fund"];

const PROGRAM = `import { openCluster } from "@pegasus/client";
import { GeoTable } from "@pegasus/client/geo";

console.log(typeof GeoTable);
const cluster = openCluster({ meta: ["127.0.0.1:34601"] });
const table = cluster.table("users");
export const read = async (): Promise<Uint8Array | undefined> => await table.get("user:1", "name");
for (const option of ["ttl", "end"]) {
  try {
    table.scan("user:1", { [option]: 1 });
  } catch (error) {
    console.log(String(error).includes(option));
  }
}
await cluster.close();
`;

/** Prints whether Redis modules are loaded before and after the first Redis call. */
const COMMON_JS = `import client = require("@pegasus/client");
import geo = require("@pegasus/client/geo");

declare const require: { cache: object };
const hasRedis = () => Object.keys(require.cache).some((path) => path.includes("/redis/evaluator/"));
const cluster = client.openCluster({ meta: ["127.0.0.1:34601"] });
console.log(typeof geo.GeoTable, hasRedis());
const signal = AbortSignal.abort();
cluster.table("t").watchStructure(new Uint8Array(1), { signal }).catch((error) => {
  console.log(error instanceof client.StoreError && error.codeName, hasRedis());
  return cluster.close();
});
`;

async function run(cwd: string, ...words: string[]): Promise<string> {
  const [command, ...args] = words;
  const { code, stdout, stderr } = await new Deno.Command(command!, { args, cwd }).output();
  const decoder = new TextDecoder();
  const out = decoder.decode(stdout);
  assert.equal(code, 0, `${words.join(" ")}\n${out}${decoder.decode(stderr)}`);
  return out;
}

function assertOwnReadme(project: string): void {
  assert.equal(
    Deno.readTextFileSync(`${project}/node_modules/@pegasus/client/README.md`),
    Deno.readTextFileSync(`${ROOT}/src/client/README.md`),
  );
}

/** Returns a PATH whose `c++` does not optimize. That takes most of an engine's build time, and this engine serves no request. */
async function pathWithQuickCompiler(dir: string): Promise<string> {
  const compiler = (await run(dir, "sh", "-c", "command -v c++ || true")).trim();
  Deno.mkdirSync(`${dir}/bin`);
  if (compiler !== "") {
    const script = `#!/bin/sh\nexec '${compiler}' "$@" -O0\n`;
    Deno.writeTextFileSync(`${dir}/bin/c++`, script, { mode: 0o755 });
  }
  return `${dir}/bin:${Deno.env.get("PATH")}`;
}

/** An empty project of ES modules with the program in it. */
function project(dir: string, source: string): string {
  Deno.mkdirSync(dir);
  Deno.writeTextFileSync(`${dir}/package.json`, '{ "type": "module" }');
  Deno.writeTextFileSync(`${dir}/program.ts`, source);
  return dir;
}

Deno.test("a new TypeScript project compiles with the package, and runs on Node.js", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-install-" });
  const archive = await npmPackage();
  const fresh = project(`${dir}/fresh`, PROGRAM);
  await run(fresh, "npm", "install", ...QUIET, archive, "typescript@5.9.3");
  Deno.writeTextFileSync(`${fresh}/common.cts`, COMMON_JS);
  await run(fresh, "npx", "tsc", "--init");
  // Without "types" there is no console: the program's own matter.
  await run(fresh, "npx", "tsc", "--strict", "--lib", "esnext,dom", "--skipLibCheck", "false");
  assert.equal(await run(fresh, "node", "program.js"), "function\ntrue\ntrue\n");
  // Without require(esm) Node.js takes the CommonJS build, as Jest does.
  const hasFlag =
    (await run(fresh, "node", "--print", "process.features.require_module")) === "true\n";
  const flags = hasFlag ? ["--no-experimental-require-module"] : [];
  assert.equal(
    await run(fresh, "node", ...flags, "common.cjs"),
    "function false\nCANCELLED true\n",
  );
  assertOwnReadme(fresh);
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("a Deno program outside of the checkout checks with Deno's own settings", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-install-" });
  const lines = ["client/mod.ts", "client/geo/mod.ts"].map((path, i) =>
    `import * as part${i} from "file://${ROOT}/src/${path}";\nconsole.log(part${i});`
  );
  Deno.writeTextFileSync(`${dir}/program.ts`, lines.join("\n"));
  await run(dir, Deno.execPath(), "check", "--quiet", "program.ts");
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("npm installs the client and the command from git, and Deno imports it without settings", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-install-" });
  const repository = `${dir}/pegasus`;
  Deno.mkdirSync(repository);
  const parts = ["package.json", "README.md", "LICENSE", "deno.json", "deno.lock"];
  await run(
    ROOT,
    "cp",
    "-r",
    "--parents",
    ...parts,
    "src",
    "storage",
    "roles",
    "docs/deploy",
    repository,
  );
  const git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.org"];
  await run(repository, ...git, "init", "--quiet");
  await run(repository, ...git, "add", ".");
  await run(repository, ...git, "commit", "--quiet", "--message=all");
  const source = `git+file://${repository}`;
  await run(dir, "npm", "install", ...QUIET, "--global", `--prefix=${dir}/global`, source);
  const node = `${dir}/global/lib`;
  const line = 'import("@pegasus/client").then((client) => console.log(typeof client.openCluster))';
  for (const program of [line, 'console.log(typeof require("@pegasus/client/geo").GeoTable)']) {
    assert.equal(await run(node, "node", "--eval", program), "function\n");
  }
  assertOwnReadme(node);
  assert.equal(
    await run(node, "ls", "node_modules/@pegasus/client/docs/deploy"),
    "alerts.yaml\ngrafana.json\nprometheus.yml\n",
  );
  // The runtime comes with the first run of the command, not with the library.
  assert.doesNotMatch(await run(node, "find", ".", "-type", "d"), /\/@?deno$/m);
  const variables = [`PEGASUS_HOME=${dir}/a home`, `PATH=${await pathWithQuickCompiler(dir)}`];
  const command = ["env", ...variables, `${dir}/global/bin/pegasus`];
  assert.match(await run(node, ...command, "version"), /commit [0-9a-f]{8}/);
  const [{ name }] = Deno.readDirSync(`${dir}/a home`);
  const app = `${dir}/a home/${name}/app`;
  if (unmet("c++") === undefined) {
    assert.equal([...Deno.readDirSync(`${app}/dist/engine`)].length, 1);
  }
  const packages = await run(app, "ls", "node_modules/.deno");
  assert.match(packages, /classic-level/);
  assert.doesNotMatch(packages, /playwright|fast-check|ioredis|zookeeper/);
  assert.match(await run(node, ...command, "help", "replica"), /--data-dir/);
  assert.match(await run(node, ...command, "spark", "adapter"), /^class PegasusDataSource/m);
  // An installation into a project repeats the same build.
  if (IS_SOAK) {
    await run(project(`${dir}/node`, ""), "npm", "install", ...QUIET, source);
    assert.equal(await run(`${dir}/node`, "node", "--eval", line), "function\n");
    assertOwnReadme(`${dir}/node`);
  }
  Deno.mkdirSync(`${dir}/deno`);
  const own = `file://${repository}/src/client`;
  const text = PROGRAM.replace("@pegasus/client/geo", `${own}/geo/mod.ts`)
    .replace("@pegasus/client", `${own}/mod.ts`);
  Deno.writeTextFileSync(`${dir}/deno/program.ts`, text);
  const program = [Deno.execPath(), "run", "--quiet", "--no-prompt", "--allow-net", "program.ts"];
  assert.equal(await run(`${dir}/deno`, ...program), "function\ntrue\ntrue\n");
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("a failed step of the npm build prints its cause", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-install-" });
  Deno.mkdirSync(`${dir}/src`);
  Deno.writeTextFileSync(
    `${dir}/package.json`,
    '{ "dependencies": { "a": "file:/missing/a.tgz" } }',
  );
  const args = [`${ROOT}/roles/tools/package/npm_prepare.js`];
  const { code, stderr } = await new Deno.Command("node", { args, cwd: dir }).output();
  Deno.removeSync(dir, { recursive: true });
  assert.equal(code, 1);
  assert.match(
    new TextDecoder().decode(stderr),
    /ENOENT.*a\.tgz.*Cannot build the pegasus package/s,
  );
});
