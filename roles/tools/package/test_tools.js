// Removes the packages that only tests use from a copy of the project. npm_prepare.js imports it under Node.js, so it is
// JavaScript.

import fs from "node:fs";

/** The upgrade tests start earlier releases, which import node-zookeeper-client. */
const TEST_TOOLS = ["fast-check", "ioredis", "node-zookeeper-client", "playwright-core"];

const isTestTool = (specifier) => TEST_TOOLS.some((name) => specifier.startsWith(`npm:${name}@`));
const readJson = (path) => JSON.parse(fs.readFileSync(path, "utf8"));
const nameOf = (id) => /^@?[^@]+/.exec(id)[0];

/** The packages of a lock file, as "name@version", that nothing but a test tool needs. */
function testPackagesOf({ specifiers, npm }) {
  const ids = Object.keys(npm);
  const needed = new Set(
    Object.entries(specifiers).filter(([specifier]) => !isTestTool(specifier))
      .map(([specifier, version]) => `${nameOf(specifier.slice("npm:".length))}@${version}`),
  );
  for (const id of needed) {
    const { dependencies = [], optionalDependencies = [] } = npm[id];
    // A dependency has no version if the lock file has only one.
    for (const wanted of [...dependencies, ...optionalDependencies]) {
      needed.add(ids.find((other) => other === wanted || nameOf(other) === wanted));
    }
  }
  return ids.filter((id) => !needed.has(id));
}

/** The directories in which Deno has installed the test tools of a project, and their dependencies. */
function installedTestTools(root) {
  return testPackagesOf(readJson(`${root}/deno.lock`))
    .map((id) => `${root}/node_modules/.deno/${id.replace("/", "+")}`)
    .filter((path) => fs.existsSync(path));
}

/**
 * Removes the test tools from the deno.json, the deno.lock and, if there is one, the node_modules of a copy of the project.
 *
 * @param {string} root
 */
export function removeTestTools(root) {
  for (const path of installedTestTools(root)) fs.rmSync(path, { recursive: true });
  removeDanglingLinks(`${root}/node_modules`);
  const [config, lock] = [readJson(`${root}/deno.json`), readJson(`${root}/deno.lock`)];
  for (const id of testPackagesOf(lock)) delete lock.npm[id];
  for (const specifier of Object.keys(lock.specifiers).filter(isTestTool)) {
    delete lock.specifiers[specifier];
  }
  lock.workspace.dependencies = lock.workspace.dependencies.filter((one) => !isTestTool(one));
  for (const name of TEST_TOOLS) delete config.imports[name];
  for (const [name, value] of [["deno.json", config], ["deno.lock", lock]]) {
    fs.writeFileSync(`${root}/${name}`, `${JSON.stringify(value, null, 2)}\n`);
  }
}

function removeDanglingLinks(dir) {
  if (!fs.existsSync(dir)) return;
  for (const entry of fs.readdirSync(dir, { withFileTypes: true })) {
    const path = `${dir}/${entry.name}`;
    if (entry.isDirectory()) removeDanglingLinks(path);
    else if (entry.isSymbolicLink() && !fs.existsSync(path)) fs.unlinkSync(path);
    const isScope = entry.isDirectory() && entry.name.startsWith("@");
    if (isScope && fs.readdirSync(path).length === 0) fs.rmdirSync(path);
  }
}
