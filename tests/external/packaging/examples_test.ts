// The examples of docs/examples, run as they stand against a real cluster: on Deno from the sources, and on
// Node.js from the package that `deno task npm` makes, installed into an empty project and checked there
// by a TypeScript compiler that sees nothing but the package's own types. The examples of the previous
// release's manual then run against the same cluster, with this version's library.

import assert from "node:assert/strict";
import { openCluster } from "../../../src/client/mod.ts";
import { withCluster } from "../../support/harness.ts";
import { npmPackage } from "../../support/npm_package.ts";
import { releasesMissing } from "../../support/previous_version.ts";
import {
  commentedOutput,
  type PageProgram,
  releasedExamples,
  releasedPagePrograms,
} from "../../support/released_examples.ts";
import { needs } from "../../support/requirements.ts";

const ROOT = new URL("../../..", import.meta.url).pathname.replace(/\/$/, "");
const EXAMPLES = `${ROOT}/docs/examples`;
const PACKAGE = "@pegasus/client";

/** What each example prints. */
const EXPECTED: Readonly<Record<string, string>> = {
  counter: "500 views\n",
  follow: "ada has 3 open orders\nada has 1 open order\n",
  leaderboard: "eve 200\nbob 150\nada 120\n",
  lock: "1 of 5 got the lock\nrenewed: true\nthe next holder is number 2\n" +
    "the first one can go on: false\n",
  places: "7 0 m, pergamon 1404 m\npergamon 1404 m, 7 2860 m, zoo 2870 m\n",
  session_store: "ada has 2 things in the cart\nthe session was extended: true\nlogged out\n",
  time_series: "60 points around midnight, 20.59 degrees on average\n",
  timeline: "day 5, day 4\nday 3, day 2\nday 1\n2 posts since January 4\n",
  transfers: "3 of 5 transfers, then 10 and 90\nada gets the address: true, and bob: false\n" +
    "0 new jobs are left\n",
};

/** The examples of the API reference, where a comment after `console.log` is the output. */
const REFERENCE = Deno.readTextFileSync(`${EXAMPLES}/api/rows.ts`);
const REFERENCE_OUTPUT = commentedOutput(REFERENCE);

/** What the programs of the previous release's pages print, with Deno's quotes. */
const PAGE_OUTPUTS: Readonly<Record<string, string>> = {
  "README.md": '{ name: "Ada" }\n',
  "develop/client-typescript.md": '{ name: "Ada", born: 1815 }\n',
  "develop/geospatial.md": "1 284\n",
  "src/client/README.md": "Hello undefined\n",
  "develop/spark.md": '{ name: "user7", score: 3.5, seen: "1970-01-01T00:00:07Z" }\n',
};

async function run(words: readonly string[], cwd: string, env: Record<string, string> = {}) {
  const [command, ...args] = words;
  const { code, stdout, stderr } = await new Deno.Command(command!, { args, cwd, env }).output();
  const decoder = new TextDecoder();
  const out = decoder.decode(stdout);
  assert.equal(code, 0, `${words.join(" ")}\n${out}${decoder.decode(stderr)}`);
  return out;
}

/** Runs a program on Deno as a user does at a terminal, where a missing permission is a question that waits. */
async function runAtTerminal(path: string, cwd: string, env: Record<string, string>, meta = "") {
  const line = `${Deno.execPath()} run --quiet -NE ${path} ${meta}`;
  const shown = await run(["timeout", "300", "script", "-qec", line, "/dev/null"], cwd, env);
  return shown.replaceAll("\r\n", "\n");
}

/** An empty project with the package installed and the examples compiled. */
async function nodeProject(dir: string): Promise<void> {
  const archive = await npmPackage();
  const write = (name: string, content: string) =>
    Deno.writeTextFileSync(`${dir}/${name}`, content);
  write("package.json", JSON.stringify({ private: true, type: "module" }));
  const tools = ["typescript@5.9.3", "@types/node@20.19.43"];
  const quiet = ["--silent", "--no-audit", "--no-fund"];
  await run(["npm", "install", ...quiet, archive, ...tools], dir);
  for (const name of Object.keys(EXPECTED)) {
    const source = Deno.readTextFileSync(`${EXAMPLES}/${name}.ts`);
    const named = source.replace("../../src/client/mod.ts", PACKAGE)
      .replace("../../src/client/geo/mod.ts", `${PACKAGE}/geo`);
    write(`${name}.ts`, named);
  }
  write(
    "reference.ts",
    REFERENCE.replace(/"[./]+src\/client(\/geo)?\/mod\.ts"/g, `"${PACKAGE}$1"`),
  );
  const compilerOptions = {
    target: "ES2022",
    module: "NodeNext",
    lib: ["ES2023", "ESNext.Disposable"],
    types: ["node"],
    strict: true,
    // install_test.ts checks the declarations themselves.
    skipLibCheck: true,
    noUncheckedIndexedAccess: true,
  };
  write("tsconfig.json", JSON.stringify({ compilerOptions, include: ["*.ts"] }));
  await run(["node", "node_modules/typescript/bin/tsc", "-p", "."], dir);
}

/** A Deno project with nothing but the settings that the page shows, and an example in it. @returns The example. */
function denoProject(dir: string): string {
  const page = Deno.readTextFileSync(`${ROOT}/docs/develop/client-typescript.md`);
  const settings = /## Deno\n[^]*?```json\n([^]*?)```/.exec(page)![1]!;
  Deno.mkdirSync(`${dir}/deno`);
  Deno.writeTextFileSync(`${dir}/deno/deno.json`, settings.replace("../pegasus", ROOT));
  const source = Deno.readTextFileSync(`${EXAMPLES}/counter.ts`);
  const path = `${dir}/deno/counter.ts`;
  Deno.writeTextFileSync(path, source.replace("../../src/client/mod.ts", PACKAGE));
  return path;
}

/** Runs a page's program on tables of its own, after the preparations that its page describes. @returns Its output. */
async function runPageProgram({ title, source }: PageProgram, path: string, meta: string[]) {
  const suffix = title.replace(/\W/g, "_");
  let own = source.replace(/"(temp|users|posts|places|places_index)"/g, `"$1_${suffix}"`)
    .replace(/meta: \[.*?\]/, `meta: ${JSON.stringify(meta)}`)
    .replace(/"(?:@pegasus|\.\.\/src)\/client(\/geo)?[^"]*"/g, `"${ROOT}/src/client$1/mod.ts"`);
  if (own.includes("function example(")) own += "await example();\n";
  else if (!own.includes("cluster.close()")) own += "await cluster.close();\n";
  await using cluster = openCluster({ meta });
  for (const [, table] of own.includes("createTable") ? [] : own.matchAll(/table\("(\w+)"/g)) {
    await cluster.admin.createTable(table!, { partitionCount: 1 });
  }
  if (title.includes("spark.md")) {
    const row = '{"name":"user7","score":3.5,"seen":"1970-01-01T00:00:07Z"}';
    await cluster.table(`users_${suffix}`).set("7", "", row);
  }
  Deno.writeTextFileSync(path, own);
  return await run([Deno.execPath(), "run", "--quiet", "--no-prompt", "-NE", path], ROOT, {
    NO_COLOR: "1",
  });
}

Deno.test("the examples run on Deno, and on Node.js from the package", async (t) => {
  const names = [...Deno.readDirSync(EXAMPLES)].filter(({ name }) => name.endsWith(".ts"))
    .map(({ name }) => name.replace(/\.ts$/, "")).sort();
  assert.deepEqual(names, Object.keys(EXPECTED), "every example is run, and every one exists");
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-examples-" });
  await nodeProject(dir);
  await withCluster({ replicas: 3 }, async (cluster) => {
    const env = { PEGASUS_META: cluster.metas.join(","), NO_COLOR: "1" };
    for (const [name, expected] of Object.entries(EXPECTED)) {
      const path = `${EXAMPLES}/${name}.ts`;
      // The address that is given goes before the one of the environment.
      const nowhere = { ...env, PEGASUS_META: "127.0.0.1:1" };
      const shown = await runAtTerminal(path, ROOT, nowhere, env.PEGASUS_META);
      assert.equal(shown, expected, `${name} on Deno`);
      assert.equal(await run(["node", `${name}.js`], dir, env), expected, `${name} on Node.js`);
    }
    assert.equal(await run(["node", "reference.js"], dir, env), REFERENCE_OUTPUT, "API reference");
    const own = await runAtTerminal(denoProject(dir), `${dir}/deno`, env);
    assert.equal(own, EXPECTED["counter"], "in a project of its own");
    const installed = await runAtTerminal(`${dir}/counter.js`, dir, env);
    assert.equal(installed, EXPECTED["counter"], "on Deno from the package");
    await t.step({
      name: "the examples of the previous release print what they printed then",
      ...needs("git", releasesMissing),
      async fn() {
        for (const { title, source, output } of releasedExamples()) {
          Deno.writeTextFileSync(`${dir}/released.ts`, source);
          const deno = [Deno.execPath(), "run", "--quiet", "--no-prompt", "-NE"];
          assert.equal(await run([...deno, `${dir}/released.ts`], ROOT, env), output, title);
        }
      },
    });
    await t.step({
      name: "the programs in the pages of the previous release print what they printed then",
      ...needs("git", releasesMissing),
      async fn() {
        const outputs = await Promise.all(
          releasedPagePrograms().map(async (program, i) => {
            return [
              program.title,
              await runPageProgram(program, `${dir}/page${i}.ts`, cluster.metas),
            ];
          }),
        );
        assert.deepEqual(Object.fromEntries(outputs), PAGE_OUTPUTS);
      },
    });
  });
  Deno.removeSync(dir, { recursive: true });
});
