// The previous release as a program, checked out from the commit that previous_release.txt names. Its servers and those of this
// version share directories and addresses.

import assert from "node:assert/strict";
import { TEST_SETTINGS } from "./harness.ts";
import { reserveAddress } from "./ports.ts";
import { cached } from "./run_cache.ts";
import { MAIN } from "./program.ts";
import { runtimeEnvironment } from "../../roles/process/runtime_flags.ts";

/** Directory of this version. */
export const ROOT = decodeURIComponent(new URL("../../", import.meta.url).pathname).replace(
  /\/$/,
  "",
);
/** The previous version has fewer rights to ask for; it is trusted as it was then. */
const PERMISSIONS = ["--no-prompt", "--quiet", "-A"];

/** Git also reads a checkout that belongs to another user. */
const IN_ROOT = ["-c", `safe.directory=${ROOT}`, "-C", ROOT];

function git(args: readonly string[]): Promise<Deno.CommandOutput> {
  return new Deno.Command("git", { args: [...IN_ROOT, ...args] }).output();
}

/** The commit of the previous release, the only one from which programs and rolling upgrades are supported. */
export const PREVIOUS: string = Deno.readTextFileSync(
  new URL("../cluster/previous_release.txt", import.meta.url),
).trim();

/** A requirement of upgrade tests: a shallow clone or a source archive lacks the commit of the release. */
export function releasesMissing(): string | undefined {
  const args = [...IN_ROOT, "cat-file", "-e", `${PREVIOUS}^{commit}`];
  if (new Deno.Command("git", { args }).outputSync().success) return undefined;
  return "This clone lacks the previous release. Fetch it with: git fetch --unshallow";
}

/** Unpacks a release into `dir`, and installs its packages. */
export async function checkOut(commit: string, dir: string): Promise<void> {
  const { success, stdout } = await git(["archive", "--format=tar", commit]);
  assert.ok(success, "git archive");
  Deno.writeFileSync(`${dir}/all.tar`, stdout);
  const tar = new Deno.Command("tar", { args: ["-xf", "all.tar"], cwd: dir });
  assert.ok((await tar.output()).success, "tar");
  // The release gets its own node_modules, because Deno would remove the packages of other tests from a shared one.
  // One process compiles the sources, rather than every server of the first cluster.
  await new Deno.Command(Deno.execPath(), { args: ["cache", "--quiet", "roles/main.ts"], cwd: dir })
    .output();
}

function mainOf(program: string): string {
  return program === ROOT ? MAIN : `${program}/roles/main.ts`;
}

/** A server that is stopped and started again by another version, at the same address. */
export class Server {
  address = reserveAddress();
  cluster = "upgrade";
  /** Where its data is; it may be moved while the server is stopped. */
  dataDir: string;
  #process: Deno.ChildProcess | undefined;
  readonly #role: string;
  readonly #name: string;
  readonly #dir: string;

  /** Variables of its next starts. */
  env: Readonly<Record<string, string>> = {};

  constructor(role: "meta" | "replica", name: string, dir: string) {
    this.#role = role;
    this.#name = name;
    this.#dir = dir;
    this.dataDir = `${dir}/${name}`;
  }

  get pid(): number {
    return this.#process!.pid;
  }

  get log(): string {
    return `${this.#dir}/${this.#name}.log`;
  }

  /** @param program Directory of the version. */
  async start(program: string, flags: readonly string[]): Promise<void> {
    const common = [
      `--config=${this.#dir}/pegasus.toml`,
      `--cluster=${this.cluster}`,
      "--http=none",
    ];
    const own = [
      `--listen=${this.address}`,
      `--data-dir=${this.dataDir}`,
      `--log-file=${this.log}`,
    ];
    this.#process = new Deno.Command(Deno.execPath(), {
      args: [
        ...["run", ...PERMISSIONS, mainOf(program), this.#role],
        ...[...common, ...own, ...flags],
      ],
      cwd: program,
      stdout: "piped",
      stderr: "null",
      stdin: "null",
      env: { NO_COLOR: "1", ...runtimeEnvironment(this.#role, Deno.env.toObject()), ...this.env },
    }).spawn();
    const reader = this.#process.stdout.getReader();
    let said = "";
    try {
      while (!said.includes("\n")) {
        const { value, done } = await reader.read();
        if (done) throw new Error(`${this.#name} does not start; see ${this.log}`);
        said += new TextDecoder().decode(value);
      }
    } finally {
      reader.releaseLock();
    }
    this.address = /ready at (\S+)/.exec(said)![1]!;
  }

  /** Ends it in order. */
  stop(): Promise<void> {
    return this.#end("SIGTERM");
  }

  /** Ends it as a crash would. */
  kill(): Promise<void> {
    return this.#end("SIGKILL");
  }

  async #end(signal: Deno.Signal): Promise<void> {
    if (this.#process === undefined) return;
    try {
      this.#process.kill(signal);
    } catch {
      // It has ended by itself.
    }
    await this.#process.status;
    await this.#process.stdout.cancel();
    this.#process = undefined;
  }
}

/** Runs a role that ends by itself. @returns What it printed. @throws {Error} If it fails */
export async function run(program: string, ...args: readonly string[]): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["run", ...PERMISSIONS, mainOf(program), ...args],
    cwd: program,
    env: { NO_COLOR: "1" },
  }).output();
  const [out, err] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes));
  assert.ok(success, `${args.join(" ")}: ${out}${err}`);
  return out!;
}

/**
 * Plays a story in a directory of its own, with the settings of tests. After a failure the directory stays.
 *
 * @param story Gets the directory, and that of the release.
 * @param release Its commit. @default PREVIOUS
 */
export async function withPrevious(
  story: (dir: string, old: string) => Promise<void>,
  release: string = PREVIOUS,
): Promise<void> {
  const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-upgrade-" }));
  const lines = Object.entries(TEST_SETTINGS).map(([key, value]) =>
    `${key} = ${JSON.stringify(value)}`
  );
  Deno.writeTextFileSync(`${dir}/pegasus.toml`, lines.join("\n") + "\n");
  const old = await cached(release, (to) => checkOut(release, to));
  try {
    await story(dir, old);
  } catch (cause) {
    throw new Error(`${(cause as Error).message}\nThe servers' logs are in ${dir}`, { cause });
  }
  Deno.removeSync(dir, { recursive: true });
}
