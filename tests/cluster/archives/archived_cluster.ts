// The cluster of a data archive: its files, its servers and their settings. The generator and the test both use it.
// docs/internals/testing.md, "Data archives".

import { execFileSync } from "node:child_process";
import { constants, zstdCompressSync, zstdDecompressSync } from "node:zlib";
import { fileBytes } from "../../support/file_bytes.ts";
import { TEST_SETTINGS } from "../../support/harness.ts";
import { run, Server } from "../../support/previous_version.ts";
import { Front } from "../../support/redis_front.ts";
import { waitFor } from "../../support/wait.ts";

export const SECRET = "5c1e9a7702d84f3bb6e0";
export const PASSWORD = "correct horse";
export const REPOSITORY = "here";

const SUFFIX = ".tar.zst";
const CONTENTS = ["expected.json", "metadata.json", "m1", "r1", "r2", "repository"];

/** The short commit hashes of the releases that have an archive. */
export function archivedReleases(): string[] {
  return Array.from(Deno.readDirSync(import.meta.dirname!), ({ name }) => name)
    .filter((name) => name.endsWith(SUFFIX)).map((name) => name.slice(0, -SUFFIX.length)).sort();
}

/** Stores the contents of `dir` as the archive of a release, and returns its size. */
export function pack(release: string, dir: string): number {
  const tar = execFileSync("tar", ["-c", "--sort=name", "--numeric-owner", ...CONTENTS], {
    cwd: dir,
    maxBuffer: Infinity,
  });
  // The window reaches from each SST file to its copy in the repository.
  const params = { [constants.ZSTD_c_compressionLevel]: 19, [constants.ZSTD_c_windowLog]: 26 };
  const bytes = zstdCompressSync(tar, { params });
  Deno.writeFileSync(`${import.meta.dirname}/${release}${SUFFIX}`, bytes);
  return bytes.length;
}

export function unpack(release: string, dir: string): void {
  const input = zstdDecompressSync(Deno.readFileSync(`${import.meta.dirname}/${release}${SUFFIX}`));
  execFileSync("tar", ["-x", "--no-same-owner"], { cwd: dir, input });
}

/** One meta server and two replica servers, with authentication and a backup repository. */
export class ArchivedCluster implements AsyncDisposable {
  readonly meta: Server;
  readonly replicas: readonly Server[];
  readonly #firstPort: number;
  #reservation: Deno.Listener | undefined;

  /** The metadata names servers by address, so each release has fixed ports, between those of ports.ts and the kernel's. */
  constructor(release: string, readonly dir: string, settings: Record<string, string> = {}) {
    this.#firstPort = 19_000 + 4 * parseInt(release.slice(0, 2), 16);
    this.meta = new Server("meta", "m1", dir);
    this.replicas = ["r1", "r2"].map((name) => new Server("replica", name, dir));
    for (const [i, server] of [this.meta, ...this.replicas].entries()) {
      server.address = `127.0.0.1:${this.#firstPort + 1 + i}`;
    }
    const all = {
      ...TEST_SETTINGS,
      // A busy machine must not cause a failover.
      "lease": "20s",
      "grace": "22s",
      "auth": "required",
      "cluster-secret-file": `${dir}/secret`,
      ...settings,
    };
    const lines = Object.entries(all).map(([key, value]) => `${key} = ${JSON.stringify(value)}\n`);
    const write = (name, text) => Deno.writeTextFileSync(`${dir}/${name}`, text, { mode: 0o600 });
    write("pegasus.toml", lines.join(""));
    write("secret", `${SECRET}\n`);
    write("password", `${PASSWORD}\n`);
    write("stores.toml", `[${REPOSITORY}]\nurl = "file://${dir}/repository"\n`);
  }

  /** Starts the servers, as soon as no other test process uses their ports. */
  async start(program: string, replicaFlags: readonly string[] = []): Promise<void> {
    this.#reservation = await waitFor(`port ${this.#firstPort} to be free`, () => {
      try {
        return Deno.listen({ hostname: "127.0.0.1", port: this.#firstPort });
      } catch (error) {
        if (!(error instanceof Deno.errors.AddrInUse)) throw error;
      }
    }, { timeoutMs: 300_000 });
    await this.meta.start(program, []);
    const flags = [`--meta=${this.meta.address}`, ...replicaFlags];
    await Promise.all(this.replicas.map((replica) => replica.start(program, flags)));
  }

  /** @param main The program's main module. @default This version's */
  startGateway(table: string, main?: string): Promise<Front> {
    const flags = [`--cluster=${this.meta.cluster}`, "--auth=required", "--log-level=warn"];
    const own = [`--redis-tables=${table}`, "--redis-timeout=60s"];
    return new Front({ metas: [this.meta.address] }, [...flags, ...own], {}, main).start();
  }

  /** Runs commands as an operator, and returns their output. */
  shell(program: string, ...commands: string[]): Promise<string> {
    const flags = [`--meta=${this.meta.address}`, `--cluster-secret-file=${this.dir}/secret`];
    return run(program, "shell", ...flags, "--timeout=60000", "-e", commands.join("; "));
  }

  sstBytes(tableId: number): number {
    return fileBytes(this.dir, new RegExp(`/replicas/${tableId}\\.\\d+/.*\\.ldb$`));
  }

  async kill(): Promise<void> {
    await Promise.all([this.meta, ...this.replicas].map((server) => server.kill()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    this.#reservation?.close();
  }
}
