// A task process does not outlive the Python worker that started it.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { utf8 } from "../../src/base/bytes.ts";
import { writeFrame } from "../../roles/tools/spark/frames.ts";
import { makeStore } from "../support/backup_store.ts";
import { MAIN } from "../support/program.ts";
import { waitFor } from "../support/wait.ts";

Deno.test("a task whose parent is killed removes its files and exits", async () => {
  const { dir } = makeStore();
  const workDir = Deno.makeTempDirSync({ dir });
  const args = ["-c", '"$@"; exit', "sh", Deno.execPath(), "run", "-A", MAIN, "spark", "task"];
  const parent = new Deno.Command("sh", { args, stdin: "piped", stdout: "piped" }).spawn();
  const input = parent.stdin.getWriter();
  const options = { stores: "stores.toml", dataset: "here/d", partitions: "1" };
  const request = { protocol: 1, step: "build", options, filesDir: dir, workDir, job: {} };
  const write = (bytes) => input.write(bytes).then(() => bytes.length);
  await writeFrame({ write }, utf8(JSON.stringify(request)));
  await waitFor("the task starts", () => existsSync(`${workDir}/spill`), { timeoutMs: 120_000 });
  // The input stays open, so only the loss of its parent can stop the task.
  parent.kill("SIGKILL");
  assert.equal(await new Response(parent.stdout).text(), "");
  assert.equal(existsSync(workDir), false);
  await input.close();
  await parent.status;
  Deno.removeSync(dir, { recursive: true });
});
