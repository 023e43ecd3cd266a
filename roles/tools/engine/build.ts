// Compiles the patched LevelDB addon. Invariant: the addon appears under its name only when it is complete, so an interrupted
// or concurrent build does no harm. docs/internals/storage.md, "The two addons".

import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import headers from "node-api-headers";
import { inParallel } from "../../../src/base/async.ts";
import { messageOf } from "../../../src/base/errors.ts";
import {
  builtAddonPath,
  COMPILER_FLAGS,
  PUBLISHED_ADDON,
  readPatch,
} from "../../../storage/leveldb/addon/built_addon.ts";
import { patchSources, readSources } from "./sources.ts";

const LEVELDB = "deps/leveldb/leveldb-1.20";
const SNAPPY = "deps/snappy";

/** Source files that are compiled together, because parsing the standard headers takes most of the time of each. */
interface Unit {
  readonly files: readonly string[];
  /** Flags for x86-64 only. */
  readonly x64Flags?: readonly string[];
}

function unit(dir: string, names: string): Unit {
  return { files: names.split(" ").map((name) => `${dir}/${name}.cc`) };
}

const UNITS: readonly Unit[] = [
  unit(`${LEVELDB}/db`, "db_impl db_iter builder filename dbformat memtable write_batch"),
  unit(`${LEVELDB}/db`, "version_set version_edit table_cache log_reader log_writer repair"),
  unit(".", "binding"),
  unit(`${LEVELDB}/table`, "block block_builder filter_block format iterator merger table"),
  unit(`${LEVELDB}/table`, "table_builder two_level_iterator"),
  unit(`${LEVELDB}/util`, "arena bloom cache coding comparator crc32c env filter_policy hash"),
  unit(LEVELDB, "util/logging util/options util/status util/env_posix port/port_posix"),
  unit(`${SNAPPY}/snappy`, "snappy snappy-sinksource snappy-stubs-internal"),
  // Hardware CRC-32C. LevelDB checks at run time that the processor has it.
  {
    ...unit(LEVELDB, "port/port_posix_sse"),
    x64Flags: ["-msse4.2", "-DLEVELDB_PLATFORM_POSIX_SSE"],
  },
];

/** How to build. */
export interface BuildOptions {
  /** A target triple. @default This machine's */
  readonly target?: string;
  /** Receives a line of progress at a time. */
  readonly report: (line: string) => void;
  readonly signal?: AbortSignal;
}

async function output(command: readonly string[], options: Deno.CommandOptions): Promise<string> {
  const [program, ...args] = command;
  const { success, stdout, stderr } = await new Deno.Command(program!, { ...options, args })
    .output();
  options.signal?.throwIfAborted();
  const decoder = new TextDecoder();
  if (success) return decoder.decode(stdout);
  throw new Error(`"${command[0]}" cannot compile the engine:\n${decoder.decode(stderr).trim()}`);
}

/** Returns the command of the first compiler that produces code for the target's processor. */
async function findCompiler(target: string): Promise<string[]> {
  const [processor, , system] = target.split("-");
  if (system !== "linux") throw new Error("The engine can only be built for Linux");
  const chosen = Deno.env.get("CXX")?.trim();
  const names = chosen ? [chosen] : ["c++", "g++", "clang++", `${processor}-linux-gnu-g++`];
  for (const command of names.map((name) => name.split(/\s+/))) {
    const machine = await output([...command, "-dumpmachine"], {}).catch(() => "");
    if (machine.startsWith(`${processor}-`)) return command;
  }
  throw new Error(
    `Found no C++ compiler for ${processor} (tried ${names.join(", ")}); install g++, or set CXX`,
  );
}

/** Writes the patched sources into `dir`. @returns The flags that find their headers. */
function prepare(dir: string): string[] {
  const entry = import.meta.resolve("classic-level");
  const sources = patchSources(readSources(dirname(fileURLToPath(entry))), readPatch());
  for (const [path, text] of sources) {
    Deno.mkdirSync(dirname(`${dir}/${path}`), { recursive: true });
    Deno.writeTextFileSync(`${dir}/${path}`, text);
  }
  return [
    ...[LEVELDB, `${LEVELDB}/include`, `${SNAPPY}/snappy`, `${SNAPPY}/linux`],
    headers.include_dir,
    dirname(createRequire(entry).resolve("napi-macros")),
  ].map((path) => `-I${path}`);
}

/**
 * Builds the addon unless it is up to date.
 *
 * @returns Its path.
 * @throws {Error} If there is no compiler, the sources are not the expected ones, or the compiler fails.
 */
export async function buildAddon(options: BuildOptions): Promise<string> {
  const { target = Deno.build.target, report, signal = new AbortController().signal } = options;
  const path = builtAddonPath(target);
  if (existsSync(path)) return path;
  const compiler = await findCompiler(target);
  const cwd = Deno.makeTempDirSync({ prefix: "pegasus-engine-" });
  const part = `${path}.${Deno.pid}.part`;
  try {
    const flags = [...COMPILER_FLAGS, ...prepare(cwd)];
    Deno.mkdirSync(dirname(path), { recursive: true });
    report(`Building the storage engine with ${compiler.join(" ")}`);
    const objects: string[] = [];
    await inParallel(UNITS, navigator.hardwareConcurrency, async ({ files, x64Flags = [] }, i) => {
      const includes = files.map((file) => `#include "${file}"\n`);
      Deno.writeTextFileSync(`${cwd}/unit${i}.cc`, includes.join(""));
      const own = target.startsWith("x86_64") ? x64Flags : [];
      await output([...compiler, ...flags, ...own, "-c", `unit${i}.cc`], { cwd, signal });
      report(`Compiled ${objects.push(`unit${i}.o`)} of ${UNITS.length} parts`);
    });
    await output([...compiler, "-shared", "-pthread", "-o", part, ...objects.sort()], {
      cwd,
      signal,
    });
    using file = Deno.openSync(part);
    file.syncSync();
    Deno.renameSync(part, path);
    return path;
  } finally {
    Deno.removeSync(cwd, { recursive: true });
    if (existsSync(part)) Deno.removeSync(part);
  }
}

/**
 * Builds the addon for a package or a benchmark, which also work without it.
 *
 * @returns Its path, or `undefined` after a warning.
 */
export async function buildAddonIfPossible(target?: string): Promise<string | undefined> {
  try {
    return await buildAddon({ target: target ?? Deno.build.target, report: console.error });
  } catch (error) {
    console.error(`Warning: ${messageOf(error)}\nContinuing with ${PUBLISHED_ADDON}.`);
    return undefined;
  }
}
