// The files of `deno task compile` and `deno task package`, used with nothing but that file: from an empty
// directory, with no Deno, no Node.js and no packages in reach. The runtime it is made of comes from
// DENORT_BIN, from the program that DENORT_STUB names, which prints the path of one for Deno 2.4.2, or, only with
// TEST_DOWNLOADS set, from Deno's download host.

import assert from "node:assert/strict";
import { needs, unmet } from "../../support/requirements.ts";
import { existsSync } from "node:fs";

const ROOT = new URL("../../..", import.meta.url).pathname.replace(/\/$/, "");
const STUB_SCRIPT = Deno.env.get("DENORT_STUB") ?? `${ROOT}/../shared/bin/denort-stub`;
const STUB_DENO = ["npx", "-y", "deno@2.4.2"];

interface Said {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

async function run(
  words: readonly string[],
  options: { cwd?: string; env?: Record<string, string>; clearEnv?: boolean } = {},
): Promise<Said> {
  const [command, ...args] = words;
  const child = new Deno.Command(command!, { args, ...options });
  const { code, stdout, stderr } = await child.output();
  const decoder = new TextDecoder();
  return { code, out: decoder.decode(stdout), err: decoder.decode(stderr) };
}

function runtimeMissing(): string | undefined {
  if (Deno.env.has("DENORT_BIN") || Deno.env.has("TEST_DOWNLOADS") || existsSync(STUB_SCRIPT)) {
    return;
  }
  return "deno compile needs a runtime. Set DENORT_BIN, or TEST_DOWNLOADS=1 to let Deno download one";
}

/** The Deno that compiles, and the runtime it puts into the executable, if one is at hand. */
async function compiler(): Promise<{ deno: string[]; env: Record<string, string> }> {
  const quiet = { NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1" };
  if (Deno.env.has("DENORT_BIN")) return { deno: [Deno.execPath()], env: quiet };
  if (!existsSync(STUB_SCRIPT)) return { deno: [Deno.execPath()], env: quiet };
  const stub = await run([STUB_SCRIPT]);
  assert.equal(stub.code, 0, stub.err);
  return { deno: STUB_DENO, env: { ...quiet, DENORT_BIN: stub.out.trim() } };
}

/** Copies the sources, for packages are laid out differently by each version of Deno, and runs a task there. */
async function build(
  dir: string,
  task: string,
  deno: readonly string[],
  env: Record<string, string>,
): Promise<Said> {
  const parts = ["deno.json", "deno.lock", "package.json", "roles", "src", "storage"];
  // The checkout's engine is reused. install_test.ts builds one from nothing.
  if (existsSync(`${ROOT}/dist/engine`)) parts.push("dist/engine");
  const copied = await run(["cp", "-r", "--parents", ...parts, dir], {
    cwd: ROOT,
  });
  assert.equal(copied.code, 0, copied.err);
  Deno.mkdirSync(`${dir}/.git`);
  Deno.writeTextFileSync(`${dir}/.git/HEAD`, "0123abcd".repeat(5));
  const installed = await run([Deno.execPath(), "install", "--quiet", "--frozen"], {
    cwd: dir,
    env,
  });
  assert.equal(installed.code, 0, installed.err);
  return await run([...deno, "task", task], { cwd: dir, env });
}

interface Places {
  readonly dir: string;
  readonly build: string;
  readonly bin: string;
  readonly empty: string;
  readonly tmp: string;
}

function makePlaces(): Places {
  const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-compiled-" }));
  const made = { build: "", bin: "", empty: "", tmp: "" };
  for (const name of ["build", "bin", "empty", "tmp"] as const) {
    made[name] = `${dir}/${name}`;
    Deno.mkdirSync(made[name]);
  }
  return { dir, ...made };
}

/** Uses what was built, away from where it was built, with only `tools` in PATH. */
async function tryOut(places: Places, tools: readonly string[]): Promise<void> {
  const { dir, bin, empty, tmp } = places;
  const executable = `${dir}/pegasus`;
  Deno.renameSync(`${places.build}/dist/pegasus`, executable);
  Deno.removeSync(places.build, { recursive: true });
  for (const tool of tools) {
    const path = (await run(["sh", "-c", `command -v ${tool}`])).out.trim();
    Deno.symlinkSync(path, `${bin}/${tool}`);
  }
  const env = { PATH: bin, HOME: empty, TMPDIR: tmp, NO_COLOR: "1" };
  const pegasus = (...args: string[]) =>
    run([executable, ...args], { cwd: empty, env, clearEnv: true });
  try {
    await useCluster(pegasus, empty);
  } finally {
    await pegasus("onebox", "stop");
  }
  assert.deepEqual([...Deno.readDirSync(tmp)], [], "something extracted was left behind");
  Deno.removeSync(dir, { recursive: true });
}

Deno.test(
  "the compiled executable runs every role with nothing beside it",
  needs(runtimeMissing),
  async () => {
    const places = makePlaces();
    const { deno, env } = await compiler();
    const compiled = await build(places.build, "compile", deno, env);
    assert.equal(compiled.code, 0, compiled.err);
    // A string of Playwright's code, and one of a dependency of ioredis.
    const grep = ["grep", "-c", "-a", "-e", "PLAYWRIGHT_BROWSERS_PATH", "-e", "function Denque("];
    assert.equal((await run([...grep, `${places.build}/dist/pegasus`])).out, "0\n");
    // The onebox looks at its processes with this one.
    await tryOut(places, ["cat"]);
  },
);

Deno.test("the pinned Deno compiles the program", async () => {
  const places = makePlaces();
  // Deno itself stands in for its runtime stub, so the result is not the program and cannot be run as one.
  const env = { NO_COLOR: "1", DENORT_BIN: Deno.execPath() };
  const { code, err } = await build(places.build, "compile", [Deno.execPath()], env);
  assert(code === 0 || err.includes("The executable does not start"), err);
  const { size } = Deno.statSync(`${places.build}/dist/pegasus${code === 0 ? "" : ".part"}`);
  assert(size > Deno.statSync(Deno.execPath()).size);
  Deno.removeSync(places.dir, { recursive: true });
});

Deno.test("the self-extracting file runs every role with nothing beside it", async () => {
  const places = makePlaces();
  const env = { NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1" };
  const packed = await build(places.build, "package", [Deno.execPath()], env);
  assert.equal(packed.code, 0, packed.err);
  const list =
    'tail -n +"$(sed -n "s/^unpack() { tail -n +\\([0-9]*\\).*/\\1/p;T;q" "$0")" "$0" | tar tz';
  const { out: paths } = await run(["sh", "-c", list, `${places.build}/dist/pegasus`]);
  assert.match(paths, /\.deno\/classic-level@/);
  assert.deepEqual(paths.match(/playwright|fast-check|pure-rand|ioredis|denque/g), null);
  const unpackers = ["readlink", "mkdir", "tail", "tar", "gzip", "mv", "rm"];
  await tryOut(places, ["cat", ...unpackers]);
});

/** @param dir Where the program runs. */
async function useCluster(
  pegasus: (...args: string[]) => Promise<Said>,
  dir: string,
): Promise<void> {
  const done = async (...args: string[]): Promise<string> => {
    const { code, out, err } = await pegasus(...args);
    assert.equal(code, 0, `${args.join(" ")}: ${out}${err}`);
    return out;
  };
  assert.match(await done("--version"), /^pegasus \d+\.\d+\.\d+ .*commit 0123abcd/);
  assert.match(await done("spark", "adapter"), /^class PegasusDataSource/m);
  const started = await done(...[
    "onebox",
    "start",
    "--detach",
    "--port-base",
    "0",
    "--shards",
    "2",
  ]);
  const meta = /meta (127\.0\.0\.1:\d+)/.exec(started)?.[1];
  assert(meta !== undefined, started);
  const shell = (commands: string) => done("shell", "--meta", meta, "-e", commands);
  assert.match(await shell("use temp; set h s v; get h s"), /^"v"$/m);
  assert.match(await shell("nodes -d"), /\b2\b/);
  const hasCompiler = unmet("c++") === undefined;
  assert.equal(/storage_engine .*not built/.test(await shell("cluster_info")), !hasCompiler);
  const bench = ["--meta", meta, "--table", "temp", "--records", "50", "--operations", "100"];
  assert.match(await done("bench", ...bench), /100 in [\d.]+ s, 0 errors/);
  await useFiles(done, shell, dir);
  await done("onebox", "kill", "2");
  // An offline command loads LevelDB into the shell, which must leave nothing in TMPDIR either.
  await shell("local_info .onebox/r2/data/replicas/1.0");
  assert.equal((await pegasus("onebox", "status")).code, 1);
  assert.match(await shell("use temp; set h s2 w; get h s2"), /^"w"$/m);
  assert.match(await done("onebox", "stop"), /^Stopped m1, r1, r3$/m);
}

/** What has threads, packages or codecs of its own: backup and restore, Parquet, finished tables. */
async function useFiles(
  done: (...args: string[]) => Promise<string>,
  shell: (commands: string) => Promise<string>,
  dir: string,
): Promise<void> {
  const rows = ["a", "b", "c"].map((key) => JSON.stringify({ hash_key: key, value: `of ${key}` }));
  Deno.writeTextFileSync(`${dir}/rows.jsonl`, rows.join("\n"));
  await shell("create orders -p 2; use orders; import rows.jsonl; export rows.parquet");
  await shell("backup_app orders -b local; verify_backup -b local --level rows");
  const restore = "restore_app orders -b local -n orders_old; use orders_old; get a ''";
  assert.match(await shell(`${restore}; import rows.parquet`), /^"of a"\n3 rows stored/m);
  // Where the store "local" has its sets.
  const set = ".onebox/backup/bulk/one";
  await done("bulk", "make", "--input", "rows.parquet", "--output", set, "--partitions", "2");
  assert.match(await done("bulk", "check", set), /is intact: 3 rows for 2 partitions/);
  const load = "create loaded -p 2; bulk_load start loaded local/one --wait; use loaded; get a ''";
  assert.match(await shell(load), /^"of a"$/m);
}
