// What `pegasus cluster` runs on a host. It uses the operator's ssh and scp, so users, keys and ports come from ~/.ssh/config.

import { fromUtf8 } from "../../../src/base/bytes.ts";
import { shellWord } from "../onebox/secured.ts";

/** Runs a program on this machine. @returns Its output, if that is piped. @throws {Error} If it fails. */
export async function run(
  program: string,
  args: readonly string[],
  stdout: "inherit" | "piped" = "inherit",
): Promise<string> {
  const stdin = Deno.stdin.isTerminal() ? "inherit" : "null";
  const result = await new Deno.Command(program, {
    args: [...args],
    stdin,
    stdout,
    stderr: "inherit",
  }).output();
  if (result.success) return stdout === "piped" ? fromUtf8(result.stdout) : "";
  throw new Error(`Exit code ${result.code} from: ${[program, ...args].map(shellWord).join(" ")}`);
}

/** Runs a command as root. With a terminal, sudo can ask for a password. */
export async function sudo(host: string, command: string): Promise<void> {
  await run("ssh", [...Deno.stdin.isTerminal() ? ["-t"] : [], host, "sudo", command]);
}

/** Copies a bundle to a private directory of its host, installs it, and deletes the copy. */
export async function installBundle(host: string, bundle: string): Promise<void> {
  console.log(`Installing ${host}`);
  const output = await run("ssh", [host, "mktemp -d pegasus-bundle.XXXXXXXX"], "piped");
  const [copy] = /^pegasus-bundle\.\w+$/m.exec(output) ?? [];
  if (copy === undefined) throw new Error(`Unexpected output of mktemp on ${host}: ${output}`);
  try {
    await run("scp", ["-r", bundle, `${host}:${copy}`]);
    await sudo(host, `sh ${copy}/${host}/install.sh`);
  } finally {
    await run("ssh", [host, `rm -rf ${copy}`]).catch(() => {
      console.error(`Warning: delete ${copy} on ${host}, because it holds secrets.`);
    });
  }
}
