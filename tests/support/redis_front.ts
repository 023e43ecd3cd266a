// A front for Redis clients as a process of its own.

import assert from "node:assert/strict";
import type { TestCluster } from "./harness.ts";
import { MAIN } from "./program.ts";

const PERMISSIONS = ["read", "write", "net", "env", "sys"].map((name) => `--allow-${name}`);

/** A front that ends with its test. */
export class Front implements AsyncDisposable {
  readonly #child: Deno.ChildProcess;
  address = "";

  constructor(
    cluster: Pick<TestCluster, "metas">,
    flags: readonly string[],
    env: Record<string, string> = {},
    main = MAIN,
  ) {
    const metas = cluster.metas.join(",");
    const own = [
      "redis",
      "--listen=127.0.0.1:0",
      `--meta=${metas}`,
      ...flags.some((flag) => flag.startsWith("--http=")) ? [] : ["--http=none"],
    ];
    this.#child = new Deno.Command(Deno.execPath(), {
      args: ["run", "--quiet", "--no-prompt", ...PERMISSIONS, main, ...own, ...flags],
      env,
      stdout: "piped",
      stderr: "inherit",
    }).spawn();
  }

  get pid(): number {
    return this.#child.pid;
  }

  /** Waits for the line that tells where it listens. */
  async start(): Promise<this> {
    const reader = this.#child.stdout.pipeThrough(new TextDecoderStream()).getReader();
    let said = "";
    while (!said.includes("\n")) {
      const { value, done } = await reader.read();
      if (done) throw new Error(`The front ended: ${said}`);
      said += value;
    }
    await reader.cancel();
    this.address = /ready at (\S+)/.exec(said)![1]!;
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGTERM");
    const { code } = await this.#child.status;
    assert.equal(code, 0, "the front ends in order");
  }
}
