// A temporary onebox for a benchmark, started and stopped with the commands that users type.

import { readState } from "../../roles/tools/onebox/state.ts";

const ROOT = new URL("../../", import.meta.url).pathname;

/** Runs a task of deno.json. @throws {Error} With its output if it fails */
export function runTask(...args: string[]): Promise<void> {
  return runTaskIn(ROOT, ...args);
}

async function runTaskIn(root: string, ...args: string[]): Promise<void> {
  const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["task", "--quiet", ...args],
    cwd: root,
    stdin: "null",
  }).output();
  if (code === 0) return;
  const output = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes)).join("").trim();
  throw new Error(`"deno task ${args.join(" ")}" exited with ${code}:\n${output}`);
}

/** Disposing of it stops the servers and removes their data. */
export class Onebox implements AsyncDisposable {
  readonly #dir = Deno.makeTempDirSync({ prefix: "pegasus-bench-" });

  /** @param settings Lines of the configuration file. @param root The checkout to run. @throws {Error} If it does not start */
  static async start(flags: string[] = [], settings: string[] = [], root = ROOT): Promise<Onebox> {
    const onebox = new Onebox();
    const config = `${onebox.#dir}/settings.toml`;
    Deno.writeTextFileSync(config, settings.map((line) => `${line}\n`).join(""));
    const place = ["--dir", `${onebox.#dir}/onebox`, "--port-base", "0", "--config", config];
    try {
      if (root !== ROOT) await runTaskIn(root, "engine");
      await runTaskIn(root, "onebox", "start", "--detach", ...place, ...flags);
    } catch (error) {
      await onebox[Symbol.asyncDispose]();
      throw error;
    }
    return onebox;
  }

  /** The address of its meta server. */
  get meta(): string {
    return this.#servers("meta")[0]!.address;
  }

  pidsOf(role: "replica" | "redis"): number[] {
    return this.#servers(role).map(({ pid }) => pid);
  }

  #servers(role: string) {
    return readState(`${this.#dir}/onebox`)?.servers.filter((one) => one.role === role) ?? [];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (readState(`${this.#dir}/onebox`) !== undefined) {
      await runTask("onebox", "stop", "--dir", `${this.#dir}/onebox`);
    }
    Deno.removeSync(this.#dir, { recursive: true });
  }
}
