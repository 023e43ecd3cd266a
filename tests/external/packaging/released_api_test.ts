// The client library's public exports stay compatible with the previous release.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createRequire } from "node:module";
import { breakingChanges } from "../../support/api_comparison.ts";
import { checkOut, PREVIOUS, releasesMissing, ROOT } from "../../support/previous_version.ts";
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

Deno.test("No public export has changed incompatibly", needs(releasesMissing), async () => {
  const dir = await cached(PREVIOUS, (to) => checkOut(PREVIOUS, to));
  const pairs = ENTRIES.map((entry) => [`${dir}/${entry}`, `${ROOT}/${entry}`]);
  const [unrelated, ...found] = compare([[pairs[0][0], pairs[1][1]], ...pairs]);
  // This shows that the comparison reads real declarations.
  assert.ok(unrelated.includes("openCluster was removed"));
  found.forEach((problems, i) =>
    assert.deepEqual(problems, [], `${ENTRIES[i]}:\n${problems.join("\n")}`)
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
  ["class A {\n/** @deprecated */ f(a: 1): 1; f(a: 2): 2 }", "class A { f(a: 1): 1 }"],
];
const COMPATIBLE = [
  ["class A { #a; f(a: A): A }", "class A { #b; f(a: A): A; g(): void }"],
  ["class A { f(a: 1): 1 }", "class A { f(a: 2): 2; f(a: 1): 1 }"],
  ["function f(a: { b: 1 }): void", "function f(a: { b?: 1; c?: 1 }, d?: 1): number"],
  ["type A = 'a' | 'b'", "type A = 'a' | 'b' | 'c'"],
  ["class A {\n/** @internal */ f(): void }", "class A {}"],
  ["class A {\n/** @deprecated */ f(a: 1): 1; f(a: 2): 2 }", "class A { f(a: 2): 2 }"],
  ["const a: 1;\n/** @internal */ export declare const b: 1", "const a: 1"],
  ["const a: 1;\n/** @deprecated */ export { a as b }", "const a: 1"],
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
