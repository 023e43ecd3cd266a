// Compiles the client library for Node.js: ES modules in dist/node and CommonJS in dist/node/cjs, both with types.
// npm runs it before it packs the project, also
// one that it installs from git, so there is nothing but Node.js and npm yet, and this file is no TypeScript. The compiler
// works in a directory of its own: node_modules here belongs to Deno. Page: docs/develop/client-typescript.md, "Node.js".

import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import fs from "node:fs";
import { createRequire } from "node:module";
import os from "node:os";
import path from "node:path";
import process from "node:process";
import { removeTestTools } from "./test_tools.js";

/** Tools of the build, never dependencies of the package. */
const TOOLS = { typescript: "5.9.3", "@types/node": "20.19.43" };

/** The runtime of the `pegasus` command, and what the command runs. */
const DENO_VERSION = "2.9.6";
const SERVER_PARTS = ["deno.json", "deno.lock", "package.json", "src", "storage", "roles"];

/** What package.json exports. */
const ENTRIES = ["src/client/mod.ts", "src/client/geo/mod.ts"];

const COMPILER_OPTIONS = {
  target: "ES2022",
  module: "NodeNext",
  moduleResolution: "NodeNext",
  lib: ["ES2023", "ESNext.Disposable", "ES2024.String"],
  types: ["node"],
  strict: true,
  noUncheckedIndexedAccess: true,
  exactOptionalPropertyTypes: true,
  declaration: true,
  rewriteRelativeImportExtensions: true,
  // The types of this entry name ".", which Node's resolution does not know.
  paths: { "msgpackr/pack": ["./node_modules/msgpackr/index.d.ts"] },
  rootDir: "src",
  outDir: "out",
};

/** What the public types need of the language, whatever the project that reads them asks for. */
const LIBRARIES = ["es2023", "esnext.disposable"].map((name) =>
  `/// <reference lib="${name}" />\n`
);

/** Settings of the npm that runs this script are for another directory; how it reaches the registry counts here too. */
function environment() {
  const isOurs = ([name]) =>
    !/^npm_/.test(name) || /registry|cache|userconfig|cafile|proxy/.test(name);
  return Object.fromEntries(Object.entries(process.env).filter(isOurs));
}

/** Changes every file below a directory whose name ends so. */
function rewrite(dir, ending, change) {
  for (const name of fs.readdirSync(dir, { recursive: true })) {
    if (!name.endsWith(ending)) continue;
    const file = path.join(dir, name);
    fs.writeFileSync(file, change(fs.readFileSync(file, "utf8")));
  }
}

/** Turns a copy of the ES modules into CommonJS, which Jest needs, and `require` before Node.js 20.19. */
function addCommonJs(staging) {
  const ts = createRequire(path.join(staging, "package.json"))("typescript");
  const dir = path.join(staging, "cjs");
  fs.cpSync(path.join(staging, "out"), dir, { recursive: true });
  const compilerOptions = { target: "ES2022", module: "CommonJS", esModuleInterop: true };
  rewrite(dir, ".js", (text) => {
    const source = text.replaceAll("import.meta.url", "__filename");
    return ts.transpileModule(source, { compilerOptions }).outputText;
  });
  fs.writeFileSync(path.join(dir, "package.json"), '{ "type": "commonjs" }\n');
  fs.renameSync(dir, path.join(staging, "out/cjs"));
}

function compile(root, staging) {
  const run = (command, ...args) =>
    execFileSync(command, args, { cwd: staging, env: environment(), stdio: "inherit" });
  const write = (name, content) =>
    fs.writeFileSync(path.join(staging, name), JSON.stringify(content));
  const { dependencies } = JSON.parse(fs.readFileSync(path.join(root, "package.json"), "utf8"));
  fs.cpSync(path.join(root, "src"), path.join(staging, "src"), { recursive: true });
  // Deno wants the version of a package where it is imported, Node.js in package.json.
  rewrite(path.join(staging, "src"), ".ts", (text) => text.replace(/"npm:([\w-]+)@[\d.]+/g, '"$1'));
  write("package.json", { private: true, type: "module", dependencies, devDependencies: TOOLS });
  write("tsconfig.json", { compilerOptions: COMPILER_OPTIONS, files: ENTRIES });
  run("npm", "install", "--loglevel=error", "--no-audit", "--no-fund", "--ignore-scripts");
  // An installation from git skips the type check, which is most of its time.
  const check = fs.existsSync(path.join(root, ".git")) ? ["--noCheck"] : [];
  run("node", "node_modules/typescript/bin/tsc", "-p", ".", ...check);
  // Declarations keep the names of sources; outside the project there are only their outputs.
  rewrite(
    path.join(staging, "out"),
    ".d.ts",
    (text) => text.replace(/((?:from |import\()"\.[^"]*)\.ts"/g, '$1.js"'),
  );
  rewrite(
    path.join(staging, "out"),
    `client${path.sep}mod.d.ts`,
    (text) => LIBRARIES.join("") + text,
  );
  addCommonJs(staging);
  fs.rmSync(path.join(root, "dist/node"), { recursive: true, force: true });
  fs.cpSync(path.join(staging, "out"), path.join(root, "dist/node"), { recursive: true });
  if (process.env.npm_config_global !== "true" && process.env.npm_config_location !== "global") {
    return;
  }
  // The link that unlinkClone() removes has displaced the dependencies that npm had already installed.
  for (const name of Object.keys(dependencies)) {
    const target = path.join(root, "dist/node/node_modules", name);
    fs.cpSync(path.join(staging, "node_modules", name), target, { recursive: true });
  }
}

/** Packs the server's sources for the `pegasus` command (pegasus.sh), which installs the runtime on its first run. */
function packServer(root, staging) {
  const app = path.join(staging, "server");
  for (const part of SERVER_PARTS) {
    fs.cpSync(path.join(root, part), path.join(app, part), { recursive: true });
  }
  removeTestTools(app);
  if (fs.existsSync(path.join(root, ".git"))) {
    const { status, stdout } = spawnSync("git", ["rev-parse", "HEAD"], { cwd: root });
    if (status === 0) fs.writeFileSync(path.join(app, "roles/process/commit.txt"), stdout);
  }
  const archive = execFileSync("tar", ["czf", "-", ...SERVER_PARTS], {
    cwd: app,
    maxBuffer: 2 ** 28,
  });
  const key = createHash("sha256").update(archive).digest("hex").slice(0, 16);
  fs.writeFileSync(path.join(root, "dist/server.tar.gz"), archive);
  fs.writeFileSync(path.join(root, "dist/server.txt"), `${key} ${DENO_VERSION}\n`);
}

/**
 * With --global, npm links its temporary clone into the global directory, then unpacks the package through that link and
 * deletes the clone. An empty directory in place of the link makes the package arrive where it belongs.
 */
function unlinkClone() {
  const { npm_config_global_prefix: prefix = "", npm_package_name: name = "" } = process.env;
  const link = path.join(prefix, "lib/node_modules", name);
  if (!fs.lstatSync(link, { throwIfNoEntry: false })?.isSymbolicLink()) return;
  if (path.resolve(path.dirname(link), fs.readlinkSync(link)) !== process.cwd()) return;
  fs.unlinkSync(link);
  fs.mkdirSync(link);
}

// From git npm prepares twice, and the first time is for installing what is needed to prepare.
if (process.env._PACOTE_NO_PREPARE_ === undefined) {
  const staging = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), "pegasus-npm-")));
  try {
    compile(process.cwd(), staging);
    packServer(process.cwd(), staging);
  } catch (error) {
    // A program that failed has already printed the cause.
    console.error(`Cannot build the pegasus package: ${error.message}`);
    process.exitCode = 1;
  } finally {
    fs.rmSync(staging, { recursive: true, force: true });
  }
} else {
  // This is npm's temporary clone, so the server's README can make way for the package's.
  fs.copyFileSync("src/client/README.md", "README.md");
  unlinkClone();
}
