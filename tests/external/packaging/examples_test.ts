// The examples of docs/examples, run as they stand against a real cluster: on Deno from the sources, and on
// Node.js from the package that `deno task npm` makes, installed into an empty project and checked there
// by a TypeScript compiler that sees nothing but the package's own types. The examples of every
// released manual then run against the same cluster, with this version's library.

import assert from "node:assert/strict";
import { withCluster } from "../../support/harness.ts";
import { npmPackage } from "../../support/npm_package.ts";
import { releasesMissing } from "../../support/previous_version.ts";
import { commentedOutput, releasedExamples } from "../../support/released_examples.ts";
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
      name: "the examples of every released manual print what they printed then",
      ...needs("git", releasesMissing),
      async fn() {
        for (const { title, source, output } of releasedExamples()) {
          Deno.writeTextFileSync(`${dir}/released.ts`, source);
          const deno = [Deno.execPath(), "run", "--quiet", "--no-prompt", "-NE"];
          assert.equal(await run([...deno, `${dir}/released.ts`], ROOT, env), output, title);
        }
      },
    });
  });
  Deno.removeSync(dir, { recursive: true });
});
