// What the executable takes along: the compiler does not follow `new Worker`.

import assert from "node:assert/strict";

const ROOT = new URL("../../..", import.meta.url).pathname;

/** Sources below a folder, by path from the root. */
function* sourcesIn(dir: string): Generator<string, void> {
  for (const { name, isDirectory } of Deno.readDirSync(`${ROOT}/${dir}`)) {
    if (isDirectory) yield* sourcesIn(`${dir}/${name}`);
    else if (name.endsWith(".ts")) yield `${dir}/${name}`;
  }
}

Deno.test("programs of threads are packed into the executable", () => {
  const packed = Deno.readTextFileSync(`${ROOT}/roles/tools/package/compile.ts`);
  const programs = [...sourcesIn("roles")].flatMap((path) => {
    const started = Deno.readTextFileSync(`${ROOT}/${path}`).matchAll(
      /new Worker\(\s*new URL\("([^"]+)"/g,
    );
    return [...started].map(([, name]) => new URL(name!, `file:///${path}`).pathname.slice(1));
  });
  assert.ok(programs.length > 1);
  for (const program of programs) assert.ok(packed.includes(`"${program}"`), program);
});
