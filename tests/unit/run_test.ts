// The test runner counts what happened, and leaves no process behind after an interruption or a timeout.

import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { runtimeEnvironment } from "../../roles/process/runtime_flags.ts";
import { CODE_CACHE_FLAGS } from "../support/program.ts";
import { UNAVOIDABLE_SKIPS } from "../support/unavoidable_skips.ts";
import { waitFor } from "../support/wait.ts";
import {
  backgroundJobs,
  jobsIn,
  LONGEST,
  longestFirst,
  TIERS,
  WITHOUT_DEADLINES,
} from "../tools/tiers.ts";

const RUNNER = fileURLToPath(new URL("../tools/run.ts", import.meta.url));
const REQUIREMENTS = import.meta.resolve("../support/requirements.ts");

/** A test that starts a server, prints the server's port, and never ends. */
const ENDLESS = `Deno.test("endless", async () => {
  const server = "console.log('port ' + Deno.listen({ hostname: '127.0.0.1', port: 0 }).addr.port); setInterval(() => {}, 1000)";
  await new Deno.Command(Deno.execPath(), { args: ["eval", "--no-config", server] }).spawn().status;
});`;

async function run(text: string, flags: string[] = [], onServer = (_runner: number) => {}) {
  const file = Deno.makeTempFileSync({ suffix: "_test.ts" });
  Deno.writeTextFileSync(file, text);
  const child = new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", RUNNER, ...flags, file],
    env: { NO_COLOR: "1" },
    stdout: "piped",
  }).spawn();
  let output = "";
  let port = 0;
  for await (const part of child.stdout.pipeThrough(new TextDecoderStream())) {
    output += part;
    if (port === 0 && (port = Number(/port (\d+)\n/.exec(output)?.[1] ?? 0)) > 0) {
      onServer(child.pid);
    }
  }
  const { code } = await child.status;
  Deno.removeSync(file);
  return { code, output, port, last: output.trimEnd().split("\n").at(-1) };
}

function isClosed(port: number) {
  return Deno.connect({ hostname: "127.0.0.1", port }).then(
    (open) => void open.close(),
    () => true,
  );
}

Deno.test("The runner counts passed, failed and skipped tests separately", async () => {
  const { code, output, last } = await run(`import { needs } from "${REQUIREMENTS}";
    Deno.test("passes", () => {});
    Deno.test("fails", () => { throw new Error("planted"); });
    Deno.test("is skipped", needs(() => "install the planted program"), () => {});`);
  assert.deepEqual([code, last], [1, "1 passed, 1 failed, 1 skipped"]);
  assert.match(output.split("Finished in")[1]!, /install the planted program/);
  assert.match(output.split("Finished in")[1]!, /Error: planted\n.*_test\.ts:3/);
});

Deno.test("With --no-skips, only a skip that no installation avoids is accepted", async () => {
  const skip = (reason) =>
    run(
      `import { needs } from "${REQUIREMENTS}";
    Deno.test("is skipped", needs(() => ${JSON.stringify(reason)}), () => {});`,
      ["--no-skips"],
    );
  assert.equal((await skip("install the planted program")).code, 1);
  assert.equal((await skip(UNAVOIDABLE_SKIPS.dramatiq)).code, 0);
});

Deno.test("A test file that does not load counts as a failure", async () => {
  const { code, last } = await run(`import "./absent.ts";`);
  assert.deepEqual([code, last], [1, "0 passed, 1 failed"]);
});

Deno.test("SIGINT to the runner kills the servers that tests started", async () => {
  const { code, port } = await run(ENDLESS, [], (runner) => Deno.kill(runner, "SIGINT"));
  assert.equal(code, 130);
  assert.ok(port > 0);
  await waitFor("the server to exit", () => isClosed(port));
});

Deno.test("A test that never ends fails after the timeout", async () => {
  const { code, last } = await run(ENDLESS, ["--timeout", "1"]);
  assert.deepEqual([code, last], [1, "0 passed, 1 failed"]);
});

Deno.test("Tools and servers that tests start can share compiled code", async () => {
  const tagWith = async (env: Record<string, string>) => {
    const args = ["eval", 'console.log((await import("node:v8")).cachedDataVersionTag())'];
    const { stdout } = await new Deno.Command(Deno.execPath(), { args, env }).output();
    return Number.parseInt(new TextDecoder().decode(stdout));
  };
  const ofServer = await tagWith({ ...runtimeEnvironment("replica", {}), NO_COLOR: "1" });
  assert.ok(ofServer > 0);
  assert.equal(await tagWith({ DENO_V8_FLAGS: CODE_CACHE_FLAGS, NO_COLOR: "1" }), ofServer);
});

Deno.test("Every test file belongs to a tier", () => {
  const inTiers = Object.values(TIERS).flat().flatMap((folder) => jobsIn(folder)).flatMap((
    { files },
  ) => files);
  const outside = jobsIn("tests").flatMap(({ files }) => files)
    .filter((file) => !inTiers.includes(file));
  assert.deepEqual(outside, []);
});

Deno.test("Every test that is listed to run in the background is a job of its own", () => {
  const jobs = [...TIERS.cluster, ...TIERS.external].flatMap((folder) => jobsIn(folder));
  assert.deepEqual(backgroundJobs(jobs).map(({ name }) => name), WITHOUT_DEADLINES);
});

Deno.test("The queue has every job once, and starts with the longest of all tiers", () => {
  const jobs = Object.values(TIERS).flat().flatMap((folder) => jobsIn(folder));
  const queue = longestFirst(jobs);
  assert.equal(queue.length, jobs.length);
  assert.deepEqual(LONGEST.filter((file, i) => !queue[i].files.includes(file)), []);
});
