// `deno task compile`: the program as one executable, dist/pegasus, with runtime, packages and native
// addon inside. Invariant: what is written under the final name has been started once, if this machine
// can start it at all. How to use the file: docs/start/install.md, "Install".

import { dirname, resolve } from "node:path";
import { choice, text, type Values } from "../../../src/config/field.ts";
import { refuseWords, runCommand } from "../../process/command_line.ts";
import { V8_FLAGS } from "../../process/runtime_flags.ts";
import { buildAddon, buildAddonIfPossible } from "../engine/build.ts";
import { ADDON_DIRECTORY } from "../../../storage/leveldb/addon/built_addon.ts";
import { stageProgram } from "./staged_program.ts";
import { ROOT, run, sizeOf } from "./steps.ts";
import { TARGETS } from "./targets.ts";
import { createDirectory, publishFile } from "../../../storage/fs/durable_file.ts";

/** Deno 2.4 overflows the stack of its own threads while it packs node_modules; 64 MiB is plenty. */
const STACK_BYTES = 64 * 1024 * 1024;

/** Modules that are started as Workers. */
const WORKERS = [
  "roles/replica/shard/shard_worker.ts",
  "roles/replica/services/backup/backup_worker.ts",
  "roles/replica/services/bulk_load/part_worker.ts",
  "roles/replica/services/restore/restore_worker.ts",
  "roles/tools/bulk/bulk_worker.ts",
  "roles/tools/bench/small_load_worker.ts",
];

const FLAGS = {
  target: choice(Object.keys(TARGETS), {
    default: Deno.build.target,
    doc: "Target platform; cross-compiling needs a runtime stub from DENORT_BIN or Deno's host",
  }),
  output: text({ default: "dist/pegasus", pattern: /./, expected: "a path", doc: "File to write" }),
} as const;

/** Files below `dir` that are no modules of ours, such as pages. Paths from `root`. */
function assetsIn(root: string, dir: string): string[] {
  const found: string[] = [];
  for (const entry of Deno.readDirSync(`${root}/${dir}`)) {
    const path = `${dir}/${entry.name}`;
    if (entry.isDirectory) found.push(...assetsIn(root, path));
    else if (!entry.name.endsWith(".ts")) found.push(path);
  }
  return found.sort();
}

/** Whether the program can be compiled for that machine. */
export function isTarget(target: string): boolean {
  return Object.hasOwn(TARGETS, target);
}

/** @throws {Error} If `path` is no runtime for `target`: the result would start nowhere. */
function checkStub(path: string, target: string): void {
  const head = new Uint8Array(20);
  using file = Deno.openSync(path);
  file.readSync(head);
  const isElf = head[0] === 0x7f && head[1] === 0x45 && head[2] === 0x4c && head[3] === 0x46;
  if (isElf && head[18] === TARGETS[target]!.machine) return;
  throw new Error(
    `DENORT_BIN names "${path}", which is not a runtime for ${target}: set it to one for that ` +
      "target, or unset it so that deno compile downloads it",
  );
}

function compilerArgs(root: string, target: string, output: string, hasAddon: boolean): string[] {
  return [
    ...["compile", "--no-check", "--no-code-cache", "--no-prompt", "--frozen"],
    // Each role gives up what it does not need (roles/process/permissions.ts).
    "--allow-all",
    // The runtime of a compiled program ignores DENO_V8_FLAGS.
    `--v8-flags=${V8_FLAGS}`,
    ...["--target", target, "--output", output],
    ...assetsIn(root, "roles").filter((path) => !path.startsWith("roles/tools/package/"))
      .flatMap((path) => ["--include", path]),
    ...["--include", "storage/leveldb/addon/classic-level.patch"],
    ...["--include", "storage/leveldb/addon/native"],
    ...hasAddon ? ["--include", ADDON_DIRECTORY] : [],
    // Programs of threads: the compiler does not follow `new Worker`.
    ...WORKERS.flatMap((path) => ["--include", path]),
    "roles/main.ts",
  ];
}

/** An executable for another processor is not tried here, so it lacks the engine only on request. */
async function addonFor(target: string): Promise<string | undefined> {
  if (target === Deno.build.target) return await buildAddonIfPossible();
  if (Deno.env.get("PEGASUS_ENGINE_ADDON") === "published") return undefined;
  return await buildAddon({ target, report: console.error });
}

/**
 * Compiles the program in `root`.
 *
 * @param root Absolute path of the project; its packages must be installed.
 * @param output Absolute path of the executable.
 * @param addon The engine to include. By default, it is built.
 * @throws {Error} If it cannot be compiled or does not start; with what the compiler said.
 */
export async function compile(
  root: string,
  target: string,
  output: string,
  addon?: string,
): Promise<void> {
  const stub = Deno.env.get("DENORT_BIN");
  if (stub !== undefined) checkStub(stub, target);
  createDirectory(dirname(output));
  const part = `${output}.part`;
  const env = { RUST_MIN_STACK: String(STACK_BYTES), NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1" };
  addon ??= await addonFor(target);
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-compile-" });
  try {
    const app = `${dir}/app`;
    await stageProgram(root, app, target, addon);
    const compiler = [Deno.execPath(), ...compilerArgs(app, target, part, addon !== undefined)];
    await run(compiler, { cwd: app, env }, (said) => explain(said, target));
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
  if (target === Deno.build.target) {
    await run([part, "--version"], {}, () => "The executable does not start:");
  }
  publishFile(part, output);
}

function explain(said: string, target: string): string {
  if (!/denort|dl\.deno\.land/.test(said)) return "Cannot compile; compiler output:";
  return `There is no runtime stub for ${target}: deno compile reads it from DENORT_BIN, or from ` +
    `Deno's download host, which does not respond; "deno task package" builds one file without ` +
    "it. Compiler output:";
}

async function main(
  { target, output }: Values<typeof FLAGS>,
  words: readonly string[],
): Promise<void> {
  refuseWords(words);
  await compile(ROOT, target, resolve(output));
  console.log(`${resolve(output)}: ${sizeOf(output)} for ${target}`);
}

if (import.meta.main) {
  Deno.exit(await runCommand("Usage: deno task compile [flags]", FLAGS, Deno.args, main));
}
