// House rules over the whole tree (rules.ts), so that reviews talk about design. Every rule is also
// shown a sample that breaks it: a rule that cannot fail guards nothing.

import assert from "node:assert/strict";
import { generatedPages } from "../tools/docs/docs.ts";
import {
  checkAnchors,
  checkCircles,
  checkDisabledTests,
  checkEvaluatorLayers,
  checkExports,
  checkFeatures,
  checkFloors,
  checkGlobalState,
  checkLibraries,
  checkLinks,
  checkPurity,
  checkSections,
  checkSize,
  checkSpreads,
  importsOf,
  maskText,
  type Source,
} from "./rules.ts";

const ROOT = new URL("../..", import.meta.url);
const SOURCES = readTree(["src", "roles", "storage", "tests"], ".ts");
const PRODUCT = SOURCES.filter(({ path }) => !path.startsWith("tests/"));
const PAGES = [...readTree(["docs", "tests"], ".md"), read("README.md")];

function readTree(folders: readonly string[], ending: string): Source[] {
  const found: Source[] = [];
  for (const folder of folders) {
    for (const entry of Deno.readDirSync(new URL(folder, ROOT))) {
      const path = `${folder}/${entry.name}`;
      if (entry.isDirectory) found.push(...readTree([path], ending));
      else if (path.endsWith(ending)) found.push(read(path));
    }
  }
  return found;
}

function read(path: string): Source {
  return { path, text: Deno.readTextFileSync(new URL(path, ROOT)) };
}

function exists(path: string): boolean {
  try {
    return Deno.statSync(new URL(path, ROOT)) !== undefined;
  } catch {
    return false;
  }
}

function assertNone(problems: readonly string[]): void {
  assert.equal(problems.length, 0, `\n${problems.join("\n")}`);
}

Deno.test("house rules: imports point down", () => {
  assertNone(SOURCES.flatMap(checkFloors));
});

Deno.test("house rules: the Redis evaluator imports only its lower layers", () => {
  assertNone(PRODUCT.flatMap(checkEvaluatorLayers));
  const check = (path: string, text: string) =>
    checkEvaluatorLayers({ path: `src/redis/evaluator/${path}`, text }).join();
  assert.match(check("formats/a.ts", 'import "../types/b.ts";'), /in a higher layer/);
  assert.match(check("a.ts", ""), /in no layer/);
  assert.equal(check("types/a.ts", 'import "../formats/b.ts";'), "");
});

Deno.test("house rules: no circle of files or rooms", () => {
  assertNone(checkCircles(PRODUCT));
});

Deno.test("house rules: servers name their features in lists", () => {
  assertNone(checkFeatures(PRODUCT));
  const text = 'import "../services/feeds/feed_desk.ts";';
  const check = (path: string, text: string) => checkFeatures([{ path, text }]).join();
  assert.match(check("roles/replica/shard/a.ts", text), /a feature: name it in the list/);
  assert.match(check("roles/replica/services.ts", ""), /take it off NAMING_FEATURES/);
  assert.equal(check("roles/replica/services/backup/a.ts", text), "");
});

Deno.test("house rules: services use the Replica interface, not the driver", () => {
  const services = PRODUCT.filter(({ path }) => path.startsWith("roles/replica/services/"));
  assert(services.length > 0);
  assertNone(
    services.filter((source) =>
      importsOf(source).some((name) => name.endsWith("/replica_driver.ts"))
    )
      .map(({ path }) => `${path}: imports the driver: use Replica from roles/replica/replica.ts`),
  );
});

Deno.test("house rules: storage knows Redis only through the operation table", () => {
  const importers = PRODUCT.filter((source) =>
    /^storage\/(?!rows\/redis\/)/.test(source.path) &&
    importsOf(source).some((name) => name.includes("/redis/"))
  );
  assert.deepEqual(importers.map(({ path }) => path).sort(), [
    "storage/rows/ops.ts",
    "storage/rows/write_op.ts",
  ]);
});

Deno.test("house rules: fields are named where the compiler checks them", () => {
  assertNone(PRODUCT.flatMap(checkSpreads));
});

Deno.test("house rules: floors 0 to 2 are pure", () => {
  assertNone(SOURCES.flatMap(checkPurity));
});

Deno.test("house rules: the evaluator reaches no global state", () => {
  assertNone(checkGlobalState(PRODUCT));
  const problems = (text, kind = "") =>
    checkGlobalState([
      { path: "src/redis/evaluator/a.ts", text: 'import { b } from "../../schema/b.ts";' },
      { path: "src/schema/b.ts", text: `import ${kind} { c } from "../base/c.ts";` },
      { path: "src/base/c.ts", text },
    ]).length;
  const stateful = [
    "let count = 0;",
    "let [a, b] = [0, 0];",
    "export const budget: Budget = new Budget();",
    "const cache = new Map<string, number>();",
    "const shares = {\n  scripts: new Share(1),\n};",
    "const seen = [];\nfunction f() {\n  seen.push(1);\n}",
    "const counts = { calls: 0 };\nconst f = () => counts.calls++;",
    "class A {\n  static #last = 0;\n}",
  ];
  for (const text of stateful) assert.equal(problems(text), 1, text);
  assert.equal(problems(stateful[0], "type"), 0);
  assert.equal(problems("const NAMES = new Set([1]);\nconst make = () => new Budget();"), 0);
});

Deno.test("house rules: one file imports a library", () => {
  assertNone(checkLibraries(SOURCES));
});

Deno.test("house rules: what is exported is used elsewhere", () => {
  assertNone(checkExports(SOURCES));
});

Deno.test("house rules: functions are short and files open with a comment", () => {
  assertNone(SOURCES.flatMap(checkSize));
});

Deno.test("house rules: no test is disabled", () => {
  assertNone(SOURCES.flatMap(checkDisabledTests));
});

Deno.test("house rules: links and named pages exist", () => {
  const named = [...SOURCES, ...PAGES].filter(({ path }) => !path.startsWith("tests/lint/rules"));
  assertNone(named.flatMap((page) => checkLinks(page, exists)));
  const textOf = (path: string) => PAGES.find((page) => page.path === path)?.text ?? "";
  assertNone(PAGES.flatMap((page) => checkAnchors(page, textOf)));
  const textNamed = (name: string) =>
    PAGES.filter(({ path }) => path.startsWith("docs/") && path.endsWith(`/${name}`))
      .map(({ text }) => text).join("\n");
  assertNone(named.flatMap((page) => checkSections(page, textNamed)));
});

Deno.test("house rules: generated pages are fresh", () => {
  for (const [path, text] of generatedPages()) {
    assert.equal(
      exists(path) ? read(path).text : "",
      text,
      `${path} is stale: run "deno task docs"`,
    );
  }
});

Deno.test("house rules: every rule complains about a sample that breaks it", () => {
  const at = (path: string, text: string): Source => ({ path, text });
  const long = (head: string, lines: number) => `${head}\n${"  x();\n".repeat(lines)}}\n`;
  assert.match(
    checkFloors(at("src/base/a.ts", 'import { x } from "../rpc/b.ts";'))[0]!,
    /not below/,
  );
  assert.match(
    checkFloors(at("src/rpc/a.ts", 'export * from "../coordination/b.ts";'))[0]!,
    /not below/,
  );
  assert.match(checkFloors(at("storage/a.ts", 'await import("../tests/b.ts");'))[0]!, /not below/);
  assert.deepEqual(checkFloors(at("storage/a.ts", 'import x from "../src/base/b.ts";')), []);
  assert.equal(checkPurity(at("src/replication/a.ts", "const t = Date.now();")).length, 1);
  assert.equal(checkPurity(at("src/meta/a.ts", 'import { x } from "node:fs";')).length, 1);
  assert.equal(checkPurity(at("src/schema/a.ts", "let x: Promise<void>; await x;")).length, 2);
  assert.deepEqual(checkPurity(at("src/schema/a.ts", '// Date\nconst a = "await"; /async/;')), []);
  assert.deepEqual(checkPurity(at("roles/a.ts", "Deno.exit();")), []);
  const twice = [at("src/a/a.ts", 'import "lib";'), at("roles/b.ts", 'import x from "lib";')];
  assert.equal(checkLibraries(twice).length, 1);
  const lonely = [at("a.ts", "export const own = 1;\nexport type T = 1;"), at("b.ts", "// owner")];
  assert.match(checkExports(lonely)[0]!, /"own"/);
  assert.equal(checkExports(lonely).length, 1);
  assert.deepEqual(checkExports([lonely[0]!, at("b.ts", 'import { own } from "./a.ts";')]), []);
  const ring = ["b", "c", "a"].map((to, i) => at(`r/${"abc"[i]}.ts`, `import "./${to}.ts";`));
  const above = at("r/d.ts", 'import "./a.ts";');
  assert.deepEqual(checkCircles([...ring, above]), ["A circle of imports: r/a.ts, r/b.ts, r/c.ts"]);
  assert.deepEqual(checkCircles([ring[0]!, ring[1]!, above]), []);
  const rooms = [at("r/x/a.ts", 'import "../y/b.ts";'), at("r/y/c.ts", 'import "../x/d.ts";')];
  assert.deepEqual(checkCircles(rooms), ["A circle of imports: r/x, r/y"]);
  const within = [at("r/x/a.ts", 'import "../b.ts";'), at("r/c.ts", 'import "./x/a.ts";')];
  assert.deepEqual(checkCircles(within), [], "a folder and its own subfolders know each other");
  assert.equal(checkSpreads(at("a.ts", "f({ ...{ a, b }, ...c }); // ...{ }")).length, 1);
  assert.equal(checkSize(at("a.ts", "const x = 1;\n")).length, 1);
  for (
    const head of ["function f() {", "export async function f(a: A): B {", "const f = () => {"]
  ) {
    assert.equal(checkSize(at("a.ts", "// x\n" + long(head, 69))).length, 1, head);
    assert.equal(checkSize(at("a.ts", "// x\n" + long(head, 68))).length, 0, head);
  }
  const method = `// x\nclass A {\n  async m(\n    a: A,\n  ): B {\n${
    "    x();\n".repeat(67)
  }  }\n}\n`;
  assert.equal(checkSize(at("a.ts", method)).length, 1);
  assert.equal(checkDisabledTests(at("a_test.ts", `Deno.test.${"ignore"}("x", f);`)).length, 1);
  assert.equal(checkDisabledTests(at("a_test.ts", "Deno.test({ only: true });")).length, 1);
  assert.equal(checkLinks(at("docs/a.md", "[b](b.md#x)"), () => false).length, 1);
  const linked = at("docs/a.md", "# §4 B, c\n[b](b.md#x) [a](#4-b-c)");
  assert.equal(checkAnchors(linked, () => "## X").length, 0);
  assert.equal(checkAnchors(linked, () => "## Y").length, 1);
  const citing = at("src/a.ts", '// Rules: docs/a.md, "Aa and\n// bb" and "Cccc".');
  assert.equal(checkSections(citing, () => "## §1 Aa and bb\n**Cccc.** D").length, 0);
  assert.equal(checkSections(citing, () => "## Aa\n### bb").length, 2);
  assert.equal(
    checkLinks(at("src/a.ts", "// docs/c.md"), (path) => path !== "docs/c.md").length,
    1,
  );
});

Deno.test("importsOf() and maskText() read what sources look like", () => {
  const text = 'import {\n  a,\n} from "./a.ts";\nimport type { B } from "b";\nimport "c";\n' +
    'export { d } from "./d.ts";\nconst e = "from \\"x\\"";\n';
  assert.deepEqual(importsOf({ path: "x.ts", text }), ["./a.ts", "b", "c", "./d.ts"]);
  assert.equal(
    maskText('a("Date") // Date\n`x`, /["Date]/.test(b)').trim(),
    "a(      )        \n   ,          .test(b)",
  );
});
