// The example programs of the previous release's manual, with the output that the release's own test expected of them.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { PREVIOUS, ROOT } from "./previous_version.ts";

export interface Example {
  readonly title: string;
  /** Unchanged, except that it imports this version's library. */
  readonly source: string;
  readonly output: string;
}

function git(...args: string[]): string {
  return execFileSync("git", ["-c", `safe.directory=${ROOT}`, "-C", ROOT, ...args]).toString();
}

/** The output of the API reference's program, where a comment after `console.log` is the printed line. */
export function commentedOutput(source: string): string {
  const lines = source.matchAll(/^ +[^/\n]*console\.log\(.*\); \/\/ (.*\n)/gm);
  return Array.from(lines, (line) => line[1]).join("");
}

/** The programs that the current manual does not have unchanged. */
export function releasedExamples(): Example[] {
  const test = git("show", `${PREVIOUS}:tests/external/packaging/examples_test.ts`);
  const outputs = new Function(`return ${/^const EXPECTED.* = (\{$[^]*?^\});/m.exec(test)![1]}`)();
  const paths = git("ls-tree", "-r", "--name-only", PREVIOUS, "docs/examples");
  const matches = [...paths.matchAll(/^docs\/examples\/(\w+|api\/rows)\.ts$/gm)];
  return matches.flatMap(([path, title]) => {
    const text = git("show", `${PREVIOUS}:${path}`);
    const output = title === "api/rows" ? commentedOutput(text) : outputs[title];
    assert.ok(output, `${title} has no expected output`);
    const current = `${ROOT}/${path}`;
    if (existsSync(current) && text === Deno.readTextFileSync(current)) return [];
    const source = text.replace(/"[./]+\/src\/client\//g, `"${ROOT}/src/client/`);
    return [{ title, source, output }];
  });
}

/** A complete program of a Markdown page. */
export interface PageProgram {
  readonly title: string;
  readonly source: string;
}

/** The code blocks of the release's pages that import the client and open a cluster. */
export function releasedPagePrograms(): PageProgram[] {
  const pages = git("grep", "-lE", "^import .*openCluster", PREVIOUS, "--", "*.md");
  return pages.trim().split("\n").flatMap((page) =>
    Array.from(git("show", page).matchAll(/^```[jt]s\n([^]*?)^```$/gm), ([, source]) => source!)
      .filter((source) => /^import .*openCluster/m.test(source))
      .map((source) => ({ title: page.replace(/^\w+:(docs\/)?/, ""), source }))
  );
}

/** The blocks of the release's api/admin.ts, each with the method that it shows. */
export function releasedAdminExamples(): { method: string; code: string }[] {
  const text = git("show", `${PREVIOUS}:docs/examples/api/admin.ts`);
  const blocks = text.matchAll(/^\/\/ (\w+\.\w+)\n(\{$[^]*?^\})/gm);
  return Array.from(blocks, ([, method, code]) => ({ method: method!, code: code! }));
}
