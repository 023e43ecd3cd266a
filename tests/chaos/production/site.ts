// One cluster of the suite "production", configured as `pegasus init` configures hosts: TLS, authentication, JSON logs, a
// separate log disk, and the default timings. Its servers talk to each other directly. See tests/chaos/README.md.

import { pathsOf } from "../../../roles/tools/onebox/processes.ts";
import {
  ensureAdmin,
  ownDial,
  secure,
  securityFlags,
} from "../../../roles/tools/onebox/secured.ts";
import { type Cluster, openCluster } from "../../../src/client/mod.ts";
import { FaultyDisk } from "../../support/faults/faulty_disk.ts";
import { reserveAddress } from "../../support/ports.ts";
import { MAIN } from "../../support/program.ts";
import { waitForSuccess } from "../../support/wait.ts";
import { ProxiedServers } from "../servers.ts";

export const MEMORY_LIMIT_MIB = 512;

/** Small segments and a short retention, so that disk use reaches its steady state within minutes. */
const SETTINGS = {
  "log-format": "json",
  "shared-log-segment-bytes": "1MiB",
  "private-log-segment-bytes": "64KiB",
  "garbage-keep": "1m",
};

export interface SiteOptions {
  readonly dir: string;
  readonly cluster: string;
  readonly metas: number;
  readonly replicas: number;
  readonly settings: Readonly<Record<string, string | number | boolean>>;
  /** The table that the embedded Redis gateways serve. @default there are none */
  readonly redisTable?: string;
  /** Further variables of the servers' environment. */
  readonly env?: Readonly<Record<string, string>>;
  /** The servers that measure their live heap. @default none */
  readonly measured?: readonly string[];
}

/** The result of a shell process. */
export interface ShellResult {
  readonly code: number;
  readonly isTimedOut: boolean;
  /** The JSON result of the last command. */
  // deno-lint-ignore no-explicit-any
  readonly json: any;
  readonly text: string;
}

/** A warning or an error in a server's log. */
export interface Warning {
  readonly server: string;
  readonly message: string;
  readonly line: string;
}

/** Each replica server has the data directories `data` and `disk2`, and the log directory `wal`. */
export class Site extends ProxiedServers {
  readonly name: string;
  /** Every server has this fault injector. */
  readonly disks: FaultyDisk;
  readonly ca: string;
  /** The password of the user "admin". */
  readonly password: string;
  readonly httpAddresses: ReadonlyMap<string, string>;
  readonly admin: Cluster["admin"];
  readonly #client: Cluster;
  readonly #env: SiteOptions["env"];
  readonly #measured: readonly string[];
  /** By process ID. */
  readonly #redisAddresses = new Map<number, string>();
  readonly #logOffsets = new Map<string, number>();

  private constructor({ redisTable, ...options }: SiteOptions, disks: FaultyDisk) {
    const { dir } = options;
    super({
      ...options,
      settings: {
        ...SETTINGS,
        "memory-limit": `${MEMORY_LIMIT_MIB}MiB`,
        "peer-dir": `${dir}/peers`,
        ...redisTable && { "redis-tables": redisTable, "redis-listen": "127.0.0.1:0" },
        ...options.settings,
      },
      dial: ownDial(dir),
      moreDirs: (name) => name.startsWith("r") ? [`${dir}/${name}/disk2`] : [],
    });
    this.name = options.cluster;
    this.disks = disks;
    this.#env = options.env;
    this.#measured = options.measured ?? [];
    this.ca = Deno.readTextFileSync(`${dir}/security/ca.pem`);
    this.password = Deno.readTextFileSync(`${dir}/security/admin.password`).trim();
    this.httpAddresses = new Map(this.names.map((name) => [name, reserveAddress()]));
    this.#client = this.openClient(10_000);
    this.admin = this.#client.admin;
  }

  /** Writes the configuration, and starts nothing. */
  static async create(options: SiteOptions): Promise<Site> {
    Deno.mkdirSync(`${options.dir}/peers`, { recursive: true });
    await secure(options.dir, { auth: true, tls: true });
    return new Site(options, await FaultyDisk.create(`${options.dir}/faults`));
  }

  get names(): string[] {
    return [...this.metas, ...this.replicas];
  }

  protected override flagsOf(name: string): string[] {
    return [
      ...securityFlags(this.dir, name),
      `--http=${this.httpAddresses.get(name)}`,
      ...this.replicas.includes(name) ? [`--log-dir=${this.dir}/${name}/wal`] : [],
    ];
  }

  protected override envOf(name: string): Record<string, string> {
    return { ...this.disks.env, ...this.#env, LIVE_HEAP_FILE: `${this.dir}/${name}.heap` };
  }

  protected override throughOf(name: string): string[] {
    if (!this.#measured.includes(name)) return [];
    // The option must follow "deno run".
    const script = 'exec "$1" "$2" --preload "$0" "${@:3}"';
    return ["bash", "-c", script, `${import.meta.dirname}/live_heap.ts`];
  }

  /** `undefined` if the server does not measure it. */
  liveHeapBytesOf(name: string): number | undefined {
    if (!this.#measured.includes(name)) return undefined;
    return Number(Deno.readTextFileSync(`${this.dir}/${name}.heap`));
  }

  /** How often the replica servers have logged a text. */
  countInLogs(text: string): number {
    const logs = this.replicas.map((name) => pathsOf(this.dir, name).outputFile);
    return logs.map((path) => Deno.readTextFileSync(path)).join("").split(text).length - 1;
  }

  dataDirsOf(name: string): string[] {
    return [this.dataDirOf(name), `${this.dir}/${name}/disk2`];
  }

  /** The address of the Redis gateway that a replica server opened at its last start. */
  redisAddressOf(name: string): string {
    const pid = this.pidOf(name);
    if (!this.#redisAddresses.has(pid)) {
      const output = Deno.readTextFileSync(pathsOf(this.dir, name).outputFile);
      const started = output.slice(output.lastIndexOf("Redis clients are served"));
      const address = /"address":"([^"]+)"/.exec(started)![1];
      // A server that is still starting has not logged its new address.
      if (pid === 0 || [...this.#redisAddresses.values()].includes(address)) return address;
      this.#redisAddresses.set(pid, address);
    }
    return this.#redisAddresses.get(pid)!;
  }

  get metaAddresses(): string[] {
    return this.local.metas;
  }

  /** The servers whose process is not running. */
  get exited(): string[] {
    const running = this.local.running();
    return this.names.filter((name) => !running.includes(name));
  }

  /** Starts the servers, and creates the user "admin". */
  async startAll(): Promise<void> {
    await this.local.startAll();
    await waitForSuccess(
      "the administrator",
      () => ensureAdmin(this.dir, this.local.metas).then(() => true),
    );
    await waitForSuccess("all replica servers", async () => {
      const nodes = await this.admin.listNodes();
      return nodes.filter(({ stats }) => stats !== undefined).length === this.replicas.length;
    });
  }

  /** Lets this cluster replicate tables to another one. */
  async trust(other: Site): Promise<void> {
    const password = `from ${this.name} to ${other.name}`;
    await other.admin.users.create(`dup_${this.name}`, { password, admin: true });
    const path = `${this.dir}/peers/${other.name}`;
    Deno.writeTextFileSync(`${path}.password`, `${password}\n`, { mode: 0o600 });
    Deno.writeTextFileSync(`${path}.pem`, other.ca);
  }

  openClient(timeoutMs: number, auth = { user: "admin", password: this.password }): Cluster {
    return openCluster({ meta: this.local.metas, timeoutMs, auth, tls: { ca: this.ca } });
  }

  async leader(): Promise<string> {
    const info = await waitForSuccess("a meta leader", () => this.admin.clusterInfo());
    return this.nameOf(info.primaryMeta);
  }

  /** Runs commands in a shell process, as an operator does. It is killed after `limitMs`. */
  async shell(commands: string, limitMs: number): Promise<ShellResult> {
    const security = `${this.dir}/security`;
    const { code, signal, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: [
        ...["run", "--quiet", "-A", MAIN, "shell", `--meta=${this.local.metas}`, "--user=admin"],
        ...[`--password-file=${security}/admin.password`, `--tls-ca=${security}/ca.pem`],
        ...["--json", "--yes", "--timeout=20000", "-e", commands],
      ],
      stdin: "null",
      signal: AbortSignal.timeout(limitMs),
    }).output();
    const [out, err] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes).trim());
    const ending = signal === null ? `exited with ${code}` : `did not finish within ${limitMs} ms`;
    const text = `"${commands}" ${ending}: ${excerptOf(out)} ${excerptOf(err)}`;
    const last = out.split(/(?<![,[])\n(?![,\]])/).at(-1)!;
    const json = code === 0 && last !== "" ? JSON.parse(last) : undefined;
    return { code, isTimedOut: signal !== null, json, text };
  }

  /** Like {@link shell}, but returns the result and throws if a command fails. */
  async must(commands: string, limitMs: number): Promise<ShellResult["json"]> {
    const { code, json, text } = await this.shell(commands, limitMs);
    if (code !== 0) throw new Error(text);
    return json;
  }

  /** The warnings and errors that the servers have logged since the last call. */
  takeWarnings(): Warning[] {
    return this.names.flatMap((name) => {
      const { outputFile } = pathsOf(this.dir, name);
      const lines = [outputFile, `${this.dir}/${name}/log/audit.log`].flatMap((path) =>
        this.#newLines(path)
      );
      return lines.filter((line) => /"level":"(warn|error)"/.test(line)).map((line) => ({
        server: `${this.name}/${name}`,
        message: JSON.parse(line).message,
        line,
      }));
    });
  }

  #newLines(path: string): string[] {
    using file = Deno.openSync(path);
    const offset = this.#logOffsets.get(path) ?? 0;
    const bytes = new Uint8Array(Math.max(0, file.statSync().size - offset));
    file.seekSync(offset, Deno.SeekMode.Start);
    const read = bytes.subarray(0, file.readSync(bytes) ?? 0);
    const complete = read.subarray(0, read.lastIndexOf(10) + 1);
    this.#logOffsets.set(path, offset + complete.length);
    return new TextDecoder().decode(complete).split("\n");
  }

  override async destroy(): Promise<void> {
    this.disks.heal();
    await this.#client.close();
    await super.destroy();
  }
}

/** Shortens a command's output. A JSON result may name its problem at either end. */
function excerptOf(output: string): string {
  return output.length <= 2000 ? output : `${output.slice(0, 1000)} ... ${output.slice(-1000)}`;
}
