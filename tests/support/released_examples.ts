// The example programs of every released manual, with the output that the release's own test expected of them.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { RELEASES, ROOT } from "./previous_version.ts";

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

/** Each distinct program once, without those that the current manual has unchanged. */
export function releasedExamples(): Example[] {
  const examples = new Map<string, Example>();
  const codeOf = (source: string) => source.replace(/^ *(\/\/|\/\*\*).*\n/gm, "");
  for (const commit of RELEASES) {
    const paths = git("ls-tree", "-r", "--name-only", commit, "docs/examples", "tests").split("\n");
    const test = git("show", `${commit}:${paths.find((one) => one.endsWith("/examples_test.ts"))}`);
    const outputs = new Function(
      `return ${/^const EXPECTED.* = (\{$[^]*?^\});/m.exec(test)![1]}`,
    )();
    for (const path of paths) {
      const [, name] = /^docs\/examples\/(\w+|api\/rows)\.ts$/.exec(path) ?? [];
      if (name === undefined) continue;
      const text = git("show", `${commit}:${path}`);
      const output = name === "api/rows" ? commentedOutput(text) : outputs[name];
      const title = `${name} of ${commit.slice(0, 8)}`;
      assert.ok(output, `${title} has no expected output`);
      if (text === Deno.readTextFileSync(`${ROOT}/${path}`)) continue;
      const source = text.replace(/"[./]+\/src\/client\//g, `"${ROOT}/src/client/`);
      examples.set(codeOf(text) + output, { title, source, output });
    }
  }
  return [...examples.values()];
}
