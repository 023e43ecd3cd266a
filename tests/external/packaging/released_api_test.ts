// The client library's exports, including those marked internal, stay compatible with every release.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { breakingChanges } from "../../support/api_comparison.ts";
import { checkOut, RELEASES, releasesMissing, ROOT } from "../../support/previous_version.ts";
import { needs } from "../../support/requirements.ts";
import { cached } from "../../support/run_cache.ts";

const ENTRIES = ["src/client/mod.ts", "src/client/geo/mod.ts"];
/** The client's transport, its routing state and the Redis gateway's pager. No release has exported or returned them. */
const OPAQUE = ["RpcClient", "TableState", "SnapshotPager"];

// The compiler is not in deno.json, because every installation of the server would download it.
const tools = await cached("typescript", async (dir) => {
  execFileSync("npm", ["install", "--prefix", dir, "--no-audit", "--silent", "typescript@5.9.3"]);
});
const ts = createRequire(`${tools}/`)(`${tools}/node_modules/typescript/lib/typescript.js`);

function compare(pairs: [string, string][]): string[][] {
  const options = { strict: true, target: ts.ScriptTarget.ESNext, module: ts.ModuleKind.Preserve };
  const program = ts.createProgram(pairs.flat(), { ...options, types: [] });
  return pairs.map(([old, now]) => breakingChanges(ts, program, old, now, OPAQUE));
}

const released = (commit: string) => cached(commit, (dir) => checkOut(commit, dir));

Deno.test("No export of a release has changed incompatibly", needs(releasesMissing), async () => {
  const pairs = [];
  for (const commit of RELEASES) {
    const dir = await released(commit);
    const entries = ENTRIES.filter((entry) => existsSync(`${dir}/${entry}`));
    assert.ok(entries.length > 0, commit);
    pairs.push(...entries.map((entry) => [`${dir}/${entry}`, `${ROOT}/${entry}`]));
  }
  const broken = [await released(RELEASES[2]), await released(RELEASES[4])];
  const [known, ...found] = compare([broken.map((dir) => `${dir}/${ENTRIES[0]}`), ...pairs]);
  // Release aee07ef4 lacks these forms of ed72639b, which shows that the comparison reads real declarations.
  assert.ok(known.includes("Table.transferStructure was removed"));
  assert.ok(known.some((problem) => problem.startsWith("Table.structurePart(")));
  found.forEach((problems, i) =>
    assert.deepEqual(problems, [], `${pairs[i][0]}:\n${problems.join("\n")}`)
  );
});

const BREAKING = [
  ["const a: 1", "const b: 1"],
  ["class A {}", "interface A {}"],
  ["class A { f(): void }", "class A { private f(): void }"],
  ["class A { f(a: 1 | 2): void }", "class A { f(a: 1): void }"],
  ["class A { constructor() }", "class A { constructor(a: 1) }"],
  ["function f(a?: 1): void", "function f(): void"],
  ["function f(a: { b?: 1; c?: 1 }): void", "function f(a: { b?: 1 }): void"],
  ["function f(a: { b: 1 }): void", "function f(a: { b: 1; c: 1 }): void"],
  ["function f(): Promise<string[]>", "function f(): Promise<number[]>"],
  ["function f(): { a: string }", "function f(): { a?: string }"],
  ["function f(g: (a: string) => void): void", "function f(g: (a: string | null) => void): void"],
  ["function f<T>(a: T): T", "function f<T extends string>(a: T): T"],
  ["type A = 'a' | 'b'", "type A = 'a'"],
];
const COMPATIBLE = [
  ["class A { #a; f(a: A): A }", "class A { #b; f(a: A): A; g(): void }"],
  ["class A { f(a: 1): 1 }", "class A { f(a: 2): 2; f(a: 1): 1 }"],
  ["function f(a: { b: 1 }): void", "function f(a: { b?: 1; c?: 1 }, d?: 1): number"],
  ["type A = 'a' | 'b'", "type A = 'a' | 'b' | 'c'"],
];

Deno.test("The comparison reports breaking changes and accepts additions", async () => {
  const samples = [...BREAKING, ...COMPATIBLE];
  const pathsIn = (dir) => samples.map((_, i) => [`${dir}/old${i}.ts`, `${dir}/new${i}.ts`]);
  const dir = await cached("api-samples", async (dir) => {
    pathsIn(dir).flat().forEach((path, i) =>
      Deno.writeTextFileSync(path, `export declare ${samples.flat()[i]}`)
    );
  });
  const found = compare(pathsIn(dir));
  assert.deepEqual(samples.filter((_, i) => found[i].length > 0), BREAKING);
});
