// A program whose files are replaced while it runs keeps the code that it has loaded, and loads none of the new code.

import assert from "node:assert/strict";
import { cpSync } from "node:fs";

const ROOT = new URL("../../../../", import.meta.url);
const COPIED = [
  "roles/process/memory_pressure.ts",
  "roles/process/thread.ts",
  "storage/fs/program_files.ts",
  "src/base",
  "src/runtime",
];
const WORKER = `import { serveThread } from "./process/thread.ts";
  serveThread(() => ({ build: () => "old" }));`;

async function withProgram(test): Promise<void> {
  const dir = Deno.makeTempDirSync();
  try {
    for (const path of COPIED) cpSync(new URL(path, ROOT), `${dir}/${path}`, { recursive: true });
    const write = (name, text) => Deno.writeTextFileSync(`${dir}/roles/${name}.ts`, text);
    write("worker", WORKER);
    for (const name of ["early", "late"]) write(name, 'export default "old";');
    const open = () => new Worker(`file://${dir}/roles/worker.ts`, { type: "module" });
    await test({ url: `file://${dir}`, write, open });
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

Deno.test("After an update, running threads continue and new ones ask for a restart", () =>
  withProgram(async ({ url, write, open }) => {
    const { Thread } = await import(`${url}/roles/process/thread.ts`);
    const [early, late] = [1, 2].map(() => new Thread({ open, name: "tests", plan() {} }));
    await early.start();
    write("worker", WORKER.replace("old", "newer"));
    assert.equal(await early.program.build(), "old");
    await assert.rejects(late.program.build(), /restart it/);
    // This is the thread of a build without fingerprints, after a rollback.
    write("worker", 'self.postMessage({ kind: "loaded" });');
    await assert.rejects(late.program.build(), /restart it/);
    await Promise.all([early.close(), late.close()]);
  }));

Deno.test("A thread refuses the calls of a build without fingerprints", () =>
  withProgram(async ({ open }) => {
    const worker = open();
    const next = () => new Promise((resolve) => worker.onmessage = ({ data }) => resolve(data));
    await next();
    worker.postMessage({ kind: "begin", givesWay: false });
    worker.postMessage({ kind: "call", id: 1, name: "build", args: [] });
    const { kind, message } = await next();
    worker.terminate();
    assert.equal(kind, "failure");
    assert.match(message, /restart it/);
  }));

Deno.test("After an update, only the modules that were imported before are available", () =>
  withProgram(async ({ url, write }) => {
    const files = await import(`${url}/storage/fs/program_files.ts`);
    files.programFingerprint();
    const early = () => files.importUnchanged(() => import(`${url}/roles/early.ts`));
    await early();
    for (const name of ["early", "late"]) write(name, 'export default "newer";');
    await assert.rejects(files.importUnchanged(() => import(`${url}/roles/late.ts`)), /restart it/);
    assert.equal((await early()).default, "old");
  }));
