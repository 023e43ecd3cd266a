// Machines for a cluster of `pegasus init`, and the operator's terminal. It must run inside faults/sandbox.ts. Each machine is a
// pair of namespaces, and scp and ssh are scripts that reach them.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { Hosts } from "../faults/hosts.ts";
import { ROOT } from "../terminal.ts";
import { waitFor } from "../wait.ts";

/** The timeout of every wait. */
export const SLOW = { timeoutMs: 240_000 };

/** Prepares hosts with these names. The directory `backup` below `dir` is their shared /mnt/pegasus-backup. */
export async function setUpMachines(dir: string, names: readonly string[]) {
  const hosts = new Hosts(names);
  let machines = 0;

  /** Runs lines in the operator's terminal, and returns their output. */
  async function sh(lines: string): Promise<string> {
    const env = {
      PATH: `${dir}/bin:/usr/local/sbin:/usr/sbin:${Deno.env.get("PATH")}`,
      NO_COLOR: "1",
    };
    const args = [
      "-ec",
      `exec 2>&1; [ ! -f pegasus-cluster/admin.env ] || . pegasus-cluster/admin.env\n${lines}`,
    ];
    const { code, stdout } = await new Deno.Command("bash", { args, cwd: dir, env }).output();
    const output = new TextDecoder().decode(stdout);
    assert.equal(code, 0, `${lines}\n${output}`);
    return output;
  }

  /** Repeats lines until their output matches. */
  async function until(lines: string, expected: RegExp): Promise<void> {
    let output = "";
    await waitFor(
      () => `${lines}\n${output}`,
      async () => expected.test(output = await sh(`${lines} || true`)),
      { ...SLOW, intervalMs: 1000 },
    );
  }

  /** Starts a machine with empty disks under a name. */
  async function boot(name: string): Promise<void> {
    const disk = `${dir}/machine-${++machines}-${name}`;
    const [command, ...args] = [
      ...hosts.on(name),
      "unshare",
      "--mount",
      "sh",
      `${import.meta.dirname}/machine.sh`,
      disk,
    ];
    const machine = new Deno.Command(command!, { args }).spawn();
    machine.unref();
    Deno.writeTextFileSync(`${dir}/${name}.pid`, `${machine.pid}`);
    await waitFor(`the machine ${name}`, () => existsSync(`${disk}/ready`));
  }

  /** Kills every process in the network namespace of a machine. */
  const destroy = (name: string) => sh(`ip netns pids ${name} | xargs -r kill -KILL`);

  for (const name of ["bin", "backup", "home"]) Deno.mkdirSync(`${dir}/${name}`);
  hosts.writeNames();
  await sh("cp /etc/hosts hosts; chmod 755 .; touch backup/pegasus-store; chown -R 10001 backup");
  /** Makes the operator's `pegasus` that of a checkout. */
  const useProgram = (root: string): void => writePrograms(dir, root);
  useProgram(ROOT);
  return { sh, until, boot, destroy, useProgram };
}

function writePrograms(dir: string, root: string): void {
  function script(name: string, body: string): void {
    Deno.writeTextFileSync(`${dir}/bin/${name}`, `#!/bin/sh\n${body}\n`, { mode: 0o755 });
  }

  script(
    "pegasus",
    `[ "$1" != init ] || [ "$2" = --executable ] || [ ! -f pegasus-cluster/pegasus ] || set -- "$@" --executable=pegasus-cluster/pegasus
exec ${Deno.execPath()} run --quiet -A ${root}/roles/main.ts "$@"`,
  );
  script(
    "scp",
    `to=${dir}/home/\${3#*:}; rm -rf "$to/$(basename $2)"; mkdir -p $to; cp -rl "$2" $to`,
  );
  script(
    "ssh",
    `[ "$1" != -t ] || shift; host=$1; shift; [ "$1" != sudo ] || shift
[ -f ${dir}/$host.pid ] || exit 255
exec nsenter --target "$(cat ${dir}/$host.pid)" --mount --net sh -c "cd ${dir}/home; $*"`,
  );
}

/** Prints the progress of a scenario. */
export function step(text: string): void {
  console.log(`${(performance.now() / 1000).toFixed(0)} s: ${text}`);
}
