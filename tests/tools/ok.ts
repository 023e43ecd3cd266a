// deno task ok: what a change must pass before review, quickest answers first: format, lint, types, house rules, and the
// fast tests of the folders that the change touches. With --all, and where git tells no change, all fast tests.
// Page: docs/CONTRIBUTING.md.

const ALL = ["tests/unit", "tests/conformance", "tests/scenario"];
const TYPED = ["src", "roles", "storage", "docs/examples", "tests/tools/docs"];
/** Tests of others that judge a folder, too. */
const JUDGES: Readonly<Record<string, readonly string[]>> = {
  "src/replication/": ["tests/scenario", "tests/unit/sim/sim_test.ts"],
  "src/meta/": ["tests/unit/sim/sim_test.ts"],
  "storage/": ["tests/conformance"],
  "src/coordination/": ["tests/conformance"],
  "docs/": ["tests/unit/docs"],
};

function exists(path: string): boolean {
  try {
    return Deno.statSync(path) !== undefined;
  } catch {
    return false;
  }
}

function linesOf(...args: string[]): string[] {
  const { success, stdout } = new Deno.Command("git", { args, stderr: "null" }).outputSync();
  return success ? new TextDecoder().decode(stdout).split("\n").filter((line) => line !== "") : [];
}

/** Files that differ from the main branch, committed or not. */
function changedFiles(): string[] {
  const bases = ["origin/main", "main"].flatMap((name) => linesOf("merge-base", "HEAD", name));
  const since = bases[0] ?? "HEAD";
  return [
    ...linesOf("diff", "--name-only", since),
    ...linesOf("ls-files", "--others", "--exclude-standard"),
  ];
}

/** Tests stand in folders that mirror the tree: the nearest one that is there. */
function testsFor(path: string): string[] {
  const judges = Object.entries(JUDGES).filter(([folder]) => path.startsWith(folder));
  const parts = path.replace(/^src\//, "").split("/").slice(0, -1);
  const isTest = /^tests\/(unit|conformance|scenario)\//.test(path);
  let own = isTest ? path.slice(0, path.lastIndexOf("/")) : `tests/unit/${parts.join("/")}`;
  while (!exists(own) && own !== "tests/unit") own = own.slice(0, own.lastIndexOf("/"));
  const found = own === "tests/unit" ? [] : [own];
  return [...found, ...judges.flatMap(([, tests]) => tests)];
}

/** Without those that lie in another one of them. */
function withoutInner(paths: Iterable<string>): string[] {
  const all = [...new Set(paths)].sort();
  return all.filter((path) => !all.some((other) => path.startsWith(`${other}/`)));
}

async function run(what: string, ...args: string[]): Promise<void> {
  const startedAt = performance.now();
  const { code } = await new Deno.Command(Deno.execPath(), { args }).spawn().status;
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(0);
  console.log(`${code === 0 ? "ok" : "FAILED"}: ${what} (${seconds} s)`);
  if (code !== 0) Deno.exit(1);
}

if (import.meta.main) {
  const changed = Deno.args.includes("--all") ? [] : changedFiles();
  const tests = changed.length === 0 ? ALL : withoutInner(changed.flatMap(testsFor));
  await run("format", "fmt", "--check", "--quiet");
  await run("lint", "lint", "--quiet");
  await run("types", "check", "--quiet", ...TYPED);
  await run("house rules and tests", "task", "--quiet", "test", "tests/lint", ...tests);
}
