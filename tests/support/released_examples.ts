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

/** A complete program of a Markdown page. */
export interface PageProgram {
  readonly title: string;
  readonly source: string;
}

/** Each distinct code block of a released page that imports the client and opens a cluster. */
export function releasedPagePrograms(): PageProgram[] {
  const programs = new Map<string, PageProgram>();
  for (const commit of RELEASES) {
    const pages = git("grep", "-lE", "^import .*openCluster", commit, "--", "*.md");
    for (const page of pages.trim().split("\n")) {
      for (const [, source] of git("show", page).matchAll(/^```[jt]s\n([^]*?)^```$/gm)) {
        if (!/^import .*openCluster/m.test(source!) || programs.has(source!)) continue;
        const title = `${page.replace(/^\w+:(docs\/)?/, "")} of ${commit.slice(0, 8)}`;
        programs.set(source!, { title, source: source! });
      }
    }
  }
  return [...programs.values()];
}

/** The distinct blocks of every released api/admin.ts, each with the method that it shows, in the newest release's order. */
export function releasedAdminExamples(): { method: string; code: string }[] {
  const path = "docs/examples/api/admin.ts";
  const blocks = new Map<string, { method: string; code: string }>();
  for (const commit of RELEASES.toReversed()) {
    if (git("ls-tree", commit, path) === "") continue;
    const text = git("show", `${commit}:${path}`);
    for (const [, method, code] of text.matchAll(/^\/\/ (\w+\.\w+)\n(\{$[^]*?^\})/gm)) {
      blocks.set(code!, { method: method!, code: code! });
    }
  }
  return [...blocks.values()];
}
