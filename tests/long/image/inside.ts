// Runs the documented `docker run` lines on the container of build.sh. It must run inside faults/sandbox.ts. Like Docker's proxy,
// this process forwards the published ports from its loopback address to the container's network namespace.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { chromium } from "playwright-core";
import { ROOT, run } from "../../../roles/tools/package/steps.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { Hosts } from "../../support/faults/hosts.ts";
import { MAIN } from "../../support/program.ts";
import { findProgram, PROGRAMS } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";

const [dir] = Deno.args;
Deno.env.set("CONTAINERS_STORAGE_CONF", `${dir}/storage.conf`);
const hosts = new Hosts(["box"]);
const inBox = [
  ...hosts.on("box"),
  ...["buildah", "run", "--isolation=chroot", `--volume=${dir}/volume:/data`, "box", "--"],
];
const { config } = JSON.parse(await run(["buildah", "inspect", "box"])).Docker;
const checkHealth = () => run([...inBox, "sh", "-c", config.Healthcheck.Test[1]]);
const shell = (line: string) => run([Deno.execPath(), "run", "-A", MAIN, "shell", "-e", line]);

function runLine(page: string): string {
  return /docker run .*/.exec(Deno.readTextFileSync(`${ROOT}/${page}`).replaceAll("\\\n", ""))![0];
}

function publish(line: string): void {
  for (const [, first, last = first] of line.matchAll(/-p 127\.0\.0\.1:(\d+)(?:-(\d+))?:/g)) {
    for (let port = Number(first); port <= Number(last); port++) {
      createServer((client) => {
        const server = connect(port, hosts.addressOf("box"));
        client.on("error", () => server.destroy()).pipe(server);
        server.on("error", () => client.destroy()).pipe(client);
      }).listen(port, "127.0.0.1");
    }
  }
}

/** Runs a line's command during `use`, and then stops it as `docker stop` does. */
async function withContainer(line: string, use: () => Promise<unknown>): Promise<void> {
  const words = line.split(" pegasus ").at(-1)!.split(/ +/);
  const [command, ...args] = [
    ...inBox,
    "sh",
    "-c",
    'echo $$; exec "$0" "$@"',
    ...config.Entrypoint,
    ...words,
  ];
  const child = spawn(command, args, { stdio: ["ignore", "pipe", "inherit"] });
  let output = "";
  child.stdout.on("data", (text) => output += text);
  await waitFor(() => output, () => / ready /.test(output) || child.exitCode !== null);
  assert.equal(child.exitCode, null, output);
  await use();
  Deno.kill(parseInt(output), config.StopSignal);
  assert.equal((await once(child, "exit"))[0], 0);
}

async function useDashboard(): Promise<void> {
  const browser = await chromium.launch({
    executablePath: findProgram(PROGRAMS.chromium.files[0]),
  });
  const page = await browser.newPage();
  await page.goto("http://127.0.0.1:34901/");
  await page.getByRole("link", { name: "temp", exact: true }).first().waitFor();
  assert.equal(await page.evaluate(async () => (await fetch("/api/v1/ls")).status), 200);
  await browser.close();
}

await run(["install", "-d", "-o", "10001", `${dir}/volume`]);
assert.doesNotMatch(await run([...inBox, "ls", "/app/node_modules/.deno"]), /playwright/);
const line = runLine("docs/operate/deploy-docker.md");
publish(line);
await withContainer(
  runLine("Dockerfile"),
  () => waitFor(() => checkHealth().then(() => true, () => false)),
);

const keys = Array.from({ length: 50 }, (_, i) => `k${i}`);
await withContainer(line, async () => {
  await using cluster = openCluster({ meta: ["127.0.0.1:34601"], timeoutMs: 60_000 });
  for (const key of keys) await cluster.table("temp").set(key, "s", key);
  assert.equal(await run(["redis-cli", "set", "greeting", "hello"]), "OK\n");
  assert.doesNotMatch(await shell("cluster_info"), /not built/);
  await checkHealth();
  await useDashboard();
});
await assert.rejects(checkHealth());
await withContainer(line, async () => {
  const output = await shell(`use temp; ${keys.map((key) => `get ${key} s`).join("; ")}`);
  assert.deepEqual(output.match(/k\d+/g), keys);
  assert.equal(await run(["redis-cli", "get", "greeting"]), "hello\n");
});
await withContainer(line.replace(" --listen 0.0.0.0 --redis 0.0.0.0:6379", ""), async () => {
  await assert.rejects(Deno.connect({ hostname: hosts.addressOf("box"), port: 34601 }));
});
Deno.exit(0);
