// The suite of benchmarks runs, ends when it is asked to, and writes what it has: on real servers, with a hundredth of
// its work. What it makes of its numbers is in tests/unit/bench_suite_test.ts.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { CHAPTERS } from "../bench/suite/chapters.ts";
import { UNSYNCED } from "../bench/suite/lines.ts";
import { waitFor } from "../support/wait.ts";

const MAIN = new URL("../bench/suite/main.ts", import.meta.url).pathname;

/** Runs the suite, tried out, with temporary files below a directory. */
function startSuite(dir: string, ...args: string[]): Deno.ChildProcess {
  return new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", "--no-check", MAIN, "--scale=0.01", ...args],
    env: { TMPDIR: dir },
    stdout: "piped",
    stderr: "piped",
  }).spawn();
}

Deno.test("The suite shows and writes what it has when a chapter fails", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-suite-test-" });
  try {
    const out = `${dir}/out.json`;
    // More records than the bench role takes.
    const bad = ["--only", "unsynced,rows", "--rows", "2000000000"];
    const { code, stdout, stderr } = await startSuite(dir, ...bad, "--out", out).output();
    const [said, problem] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes));
    assert.equal(code, 1, said);
    assert.match(said!, /\| set, 1 outstanding, fsync = none +\|/);
    assert.match(said!, /held at this machine's pace, \d+ missed\n$/);
    assert.match(problem!, /"--records": expected/);
    assert.equal(JSON.parse(Deno.readTextFileSync(out)).workloads.length, UNSYNCED.length);
    assert.deepEqual([...Deno.readDirSync(dir)].map(({ name }) => name), ["out.json"]);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});

Deno.test("The suite that is asked to end stops its servers and leaves no files", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-suite-test-" });
  try {
    const suite = startSuite(dir, "--only", "unsynced");
    const isRunning = () =>
      [...Deno.readDirSync(dir)].some(({ name }) =>
        name.startsWith("pegasus-suite-") && existsSync(`${dir}/${name}/onebox/onebox.json`)
      );
    await waitFor(isRunning);
    suite.kill("SIGTERM");
    const { code, stdout, stderr } = await suite.output();
    const said = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
    assert.equal(code, 143, said);
    assert.deepEqual([...Deno.readDirSync(dir)], []);
    const processes = new Deno.Command("ps", { args: ["-eo", "args="] }).outputSync();
    assert(!new TextDecoder().decode(processes.stdout).includes(`--data-dir=${dir}/`));
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});

Deno.test("The suite runs its chapters on real servers and writes what it measured", async () => {
  const out = Deno.makeTempFileSync();
  try {
    // Those that need no peer: Redis may not be installed.
    const only = ["unsynced", "idle"];
    assert.ok(only.every((name) => name in CHAPTERS));
    const command = new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "--no-check", MAIN, "--scale=0.01", `--only=${only}`, "--out", out],
    });
    const { code, stdout, stderr } = await command.output();
    const said = new TextDecoder().decode(stdout);
    assert.equal(code, 0, said + new TextDecoder().decode(stderr));
    assert.match(said, /held at this machine's pace, \d+ missed\n$/);
    const { workloads, figures } = JSON.parse(Deno.readTextFileSync(out));
    assert.equal(workloads.length, UNSYNCED.length);
    assert.ok(workloads[0].report.throughput > 0 && workloads[0].report.errors === 0);
    assert.ok(workloads[0].late === null || (workloads[0].late >= 0 && workloads[0].late <= 1));
    assert.equal(figures[0].name, "three idle servers, 256 partitions");
  } finally {
    Deno.removeSync(out);
  }
});
