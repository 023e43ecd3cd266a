// The previous release's own tests, with its client library and its shell, against the servers and gateways of this version.
// docs/internals/testing.md, "Released tests".

import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { checkOut, PREVIOUS, releasesMissing } from "../support/previous_version.ts";
import { BUNDLE_VARIABLE, MAIN } from "../support/program.ts";
import { needs } from "../support/requirements.ts";
import { cached } from "../support/run_cache.ts";
import { IS_SOAK } from "../support/soak.ts";

/** These reach the servers only through the client library, the shell and the Redis and Thrift protocols. */
const FILES = [
  "tests/smoke/clients_test.ts",
  "tests/cluster/changes_test.ts",
  "tests/cluster/import_test.ts",
  "tests/cluster/typed_transactions_test.ts",
  "tests/cluster/redis_chunked_reads_test.ts",
];
/** These too, but they take longer, so only the nightly run has them. */
const SOAK_FILES = [
  "tests/cluster/redis_row_tools_test.ts",
  "tests/cluster/redis_server_tools_test.ts",
  "tests/cluster/data_api_test.ts",
  "tests/cluster/subscriptions_test.ts",
  "tests/cluster/redis_groups_test.ts",
  "tests/cluster/redis_apart_test.ts",
];

/** By file, the tests and steps that must fail, each with its reason. */
const EXPECTED_DIFFERENCES: Record<string, Record<string, string>> = {
  "tests/cluster/changes_test.ts": {
    "An EventSource that reconnects in its initial scan gets an exact copy, or is told to start over":
      "It expects POSITION_LOST without resumable=true, but every position is resumable.",
  },
};

/** The helpers that start servers. All other processes, such as shells, stay those of the release. */
const LAUNCHERS = ["harness.ts", "redis_front.ts", "proxy.ts"];

async function prepare(dir: string): Promise<void> {
  cpSync(await cached(PREVIOUS, (to) => checkOut(PREVIOUS, to)), dir, {
    recursive: true,
    verbatimSymlinks: true,
  });
  for (const name of LAUNCHERS) {
    const path = `${dir}/tests/support/${name}`;
    const parts = Deno.readTextFileSync(path).split('import { MAIN } from "./program.ts";');
    assert.equal(parts.length, 2, `${name} no longer takes its program from program.ts`);
    Deno.writeTextFileSync(path, parts.join(`const MAIN = ${JSON.stringify(MAIN)};`));
  }
}

/** Runs a file. @returns The names of its failed tests and steps, and its output. */
async function runFile(dir: string, file: string): Promise<[string[], string]> {
  const { [BUNDLE_VARIABLE]: _, TEST_SOAK: __, ...env } = Deno.env.toObject();
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["test", "--quiet", "--no-check", "-A", "--preload=./tests/tools/preload.ts", file],
    cwd: dir,
    clearEnv: true,
    env: { ...env, NO_COLOR: "1" },
  }).output();
  const output = fromUtf8(stdout) + fromUtf8(stderr);
  const failures = output.split(" FAILURES ")[1] ?? "";
  const failed = Array.from(failures.matchAll(/^(?:.* \.\.\. )?(.*) => /gm), (match) => match[1]!);
  assert.ok(success ? /^ok \| [1-9]/m.test(output) : failed.length > 0, output);
  return [failed, output];
}

const release = PREVIOUS.slice(0, 8);
for (const file of IS_SOAK ? [...FILES, ...SOAK_FILES] : FILES) {
  Deno.test(
    `${file} of release ${release} passes against these servers`,
    needs("git", releasesMissing),
    async () => {
      const [failed, output] = await runFile(await cached("released-tests", prepare), file);
      const expected = Object.keys(EXPECTED_DIFFERENCES[file] ?? {});
      assert.deepEqual(failed.sort(), expected.sort(), output);
    },
  );
}
