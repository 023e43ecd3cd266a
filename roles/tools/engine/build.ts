// Compiles the patched LevelDB addon. Invariant: the addon appears under its name only when it is complete, so an interrupted
// or concurrent build does no harm. docs/internals/storage.md, "The two addons".

import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import headers from "node-api-headers";
import { inParallel } from "../../../src/base/async.ts";
import { messageOf } from "../../../src/base/errors.ts";
import {
  builtAddonPath,
  COMPILER_FLAGS,
  COMPILERS,
  hasEngineSources,
  PACKAGE_REMEDY,
  PUBLISHED_ADDON,
  readBinding,
  readPatch,
  sonameOf,
} from "../../../storage/leveldb/addon/built_addon.ts";
import { patchSources, readSources } from "./sources.ts";
import { missingVersions, RELEASE_BASELINE } from "./symbol_versions.ts";

const LEVELDB = "deps/leveldb/leveldb-1.20";
const SNAPPY = "deps/snappy";

/** Source files that are compiled together, because parsing the standard headers takes most of the time of each. */
interface Unit {
  readonly files: readonly string[];
  readonly flags?: readonly string[];
  /** Flags for x86-64 only. */
  readonly x64Flags?: readonly string[];
}

function unit(dir: string, names: string): Unit {
  return { files: names.split(" ").map((name) => `${dir}/${name}.cc`) };
}

const UNITS: readonly Unit[] = [
  unit("native", "binding database compaction shared_cache"),
  unit(`${LEVELDB}/db`, "db_impl db_iter builder filename dbformat memtable write_batch"),
  unit(`${LEVELDB}/db`, "version_set version_edit table_cache log_reader log_writer"),
  unit(`${LEVELDB}/table`, "block block_builder filter_block format iterator merger table"),
  unit(`${LEVELDB}/table`, "table_builder two_level_iterator"),
  unit(`${LEVELDB}/util`, "arena bloom cache coding comparator crc32c env filter_policy hash"),
  unit(LEVELDB, "util/logging util/options util/status util/env_posix port/port_posix"),
  // Without Snappy's assertions, compactions of JSON take a quarter less CPU time. Its checks of the input remain.
  {
    ...unit(`${SNAPPY}/snappy`, "snappy snappy-sinksource snappy-stubs-internal"),
    flags: ["-DNDEBUG"],
  },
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
  /** The addon must load on the oldest distribution that releases support. @default false */
  readonly isPortable?: boolean;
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
async function findCompiler(target: string, isPortable: boolean): Promise<string[]> {
  const [processor, , system] = target.split("-");
  if (system !== "linux") throw new Error("The engine can only be built for Linux");
  const chosen = Deno.env.get("CXX")?.trim();
  const usual = [...COMPILERS, `${processor}-linux-gnu-g++`];
  const conda = `${processor}-conda-linux-gnu-g++`;
  const names = chosen ? [chosen] : isPortable ? [conda, ...usual] : [...usual, conda];
  for (const command of names.map((name) => name.split(/\s+/))) {
    const machine = await output([...command, "-dumpmachine"], {}).catch(() => "");
    if (machine.startsWith(`${processor}-`)) return command;
  }
  const suffix = target === Deno.build.target ? "" : `-${processor!.replace("_", "-")}-linux-gnu`;
  const remedy = isPortable ? portableRemedy(target) : `install g++${suffix}, or set CXX`;
  throw new Error(`Found no C++ compiler for ${processor} (tried ${names.join(", ")}); ${remedy}`);
}

function portableRemedy(target: string): string {
  const platform = target.startsWith("x86_64") ? "linux-64" : "linux-aarch64";
  return `run "micromamba create -p DIR -c conda-forge gxx_impl_${platform} ` +
    `sysroot_${platform}=${RELEASE_BASELINE.GLIBC}", and add DIR/bin to PATH`;
}

/** Returns why an addon cannot go into a release. */
function portabilityError(path: string, target: string): string | undefined {
  const missing = missingVersions(Deno.readFileSync(path), RELEASE_BASELINE);
  if (missing.length === 0) return undefined;
  return `A release must load on glibc ${RELEASE_BASELINE.GLIBC}, but its engine would need ` +
    `${missing.join(", ")}; ${portableRemedy(target)}`;
}

/** Returns the linker flags for conda-forge's GCC, whose C++ library is newer than that of the distributions. */
async function condaLinkFlags(compiler: readonly string[], cwd: string): Promise<string[]> {
  if (!(await output([...compiler, "-dumpmachine"], {})).includes("-conda-")) return [];
  // Unlike the built-in specs, the installed ones make the addon search the compiler's directory for libraries.
  Deno.writeTextFileSync(`${cwd}/builtin.specs`, await output([...compiler, "-dumpspecs"], {}));
  return [
    "-specs=builtin.specs",
    "-static-libstdc++",
    "-static-libgcc",
    "-Wl,--exclude-libs,ALL,-Bsymbolic,--strip-debug",
  ];
}

/** Writes the patched sources into `dir`. @returns The flags that find their headers. */
function prepare(dir: string): string[] {
  const entry = import.meta.resolve("classic-level");
  const sources = patchSources(readSources(dirname(fileURLToPath(entry))), readPatch());
  const binding = readBinding().map(([name, text]) => [`native/${name}`, text] as const);
  for (const [path, text] of [...sources, ...binding]) {
    Deno.mkdirSync(dirname(`${dir}/${path}`), { recursive: true });
    Deno.writeTextFileSync(`${dir}/${path}`, text);
  }
  return [
    ...[LEVELDB, `${LEVELDB}/include`, `${SNAPPY}/snappy`, `${SNAPPY}/linux`],
    headers.include_dir,
  ].map((path) => `-I${path}`);
}

/** Loads an addon in another process, because a damaged one can crash it. @returns Why that fails. */
async function loadError(path: string, target: string): Promise<string | undefined> {
  if (target !== Deno.build.target) return undefined;
  const script = `import process from "node:process";
    try { process.dlopen({ exports: {} }, Deno.args[0]); }
    catch (error) { console.error(error.message); Deno.exit(1); }`;
  // A compiled executable runs no scripts, but its `version` command loads the addon.
  const args = Deno.build.standalone ? ["version"] : ["eval", "--no-config", script, path];
  const { success, signal, stderr } = await new Deno.Command(Deno.execPath(), { args, cwd: "/" })
    .output();
  const text = new TextDecoder().decode(stderr).trim();
  return success && !(Deno.build.standalone && text !== "") ? undefined : signal ?? text;
}

/**
 * Builds the addon unless it is up to date and can be loaded.
 *
 * @returns Its path.
 * @throws {Error} If there is no compiler, the sources are not the expected ones, or the compiler fails.
 */
export async function buildAddon(options: BuildOptions): Promise<string> {
  const { target = Deno.build.target, report, signal = new AbortController().signal } = options;
  const path = builtAddonPath(target);
  const { isPortable = false } = options;
  const isSuitable = existsSync(path) && !(isPortable && portabilityError(path, target));
  if (isSuitable && await loadError(path, target) === undefined) return path;
  if (!hasEngineSources()) {
    throw new Error(`This installation lacks the engine's sources; ${PACKAGE_REMEDY}`);
  }
  const compiler = await findCompiler(target, isPortable);
  const cwd = Deno.makeTempDirSync({ prefix: "pegasus-engine-" });
  const part = `${path}.${Deno.pid}.part`;
  try {
    const flags = [...COMPILER_FLAGS, ...prepare(cwd)];
    Deno.mkdirSync(dirname(path), { recursive: true });
    report(`Building the storage engine with ${compiler.join(" ")}`);
    const objects: string[] = [];
    await inParallel(UNITS, navigator.hardwareConcurrency, async (unit, i) => {
      const includes = unit.files.map((file) => `#include "${file}"\n`);
      Deno.writeTextFileSync(`${cwd}/unit${i}.cc`, includes.join(""));
      const own = [...unit.flags ?? [], ...target.startsWith("x86_64") && unit.x64Flags || []];
      await output([...compiler, ...flags, ...own, "-c", `unit${i}.cc`], { cwd, signal });
      report(`Compiled ${objects.push(`unit${i}.o`)} of ${UNITS.length} parts`);
    });
    // The library is never unloaded, because its threads outlive the workers that use it.
    const link = ["-shared", "-pthread", `-Wl,-z,nodelete,-soname,${sonameOf(path)}`, "-o", part];
    link.push(...await condaLinkFlags(compiler, cwd));
    await output([...compiler, ...link, ...objects.sort()], { cwd, signal });
    const refusal = isPortable ? portabilityError(part, target) : undefined;
    if (refusal !== undefined) throw new Error(refusal);
    using file = Deno.openSync(part);
    file.syncSync();
    Deno.renameSync(part, path);
    const error = await loadError(path, target);
    if (error !== undefined) throw new Error(`The built engine cannot be loaded: ${error}`);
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
export async function buildAddonIfPossible(): Promise<string | undefined> {
  try {
    return await buildAddon({ report: console.error });
  } catch (error) {
    console.error(`Warning: ${messageOf(error)}\nContinuing with ${PUBLISHED_ADDON}.`);
    return undefined;
  }
}
