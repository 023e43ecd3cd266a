// The servers of one directory as real processes on this machine: start, stop, kill. The onebox commands
// and the cluster tests drive it. Invariant: the state file names every process started here before anyone
// waits for it, so that no server is ever left behind unknown.

import { existsSync } from "node:fs";
import { PROCESS } from "../../../src/config/common_settings.ts";
import { listedPath } from "../../../src/config/field.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { readAddedDirs } from "../../../storage/replicas/added_dirs.ts";
import { spread } from "./cores.ts";
import { isRunning, launch, outputFrom, pathsOf, signal, waitFor } from "./processes.ts";
import { awaitPorts } from "./ports.ts";
import { type OneboxState, readState, type ServerEntry, writeState } from "./state.ts";

/** Time in which a server has to listen: it reads something of every table first, and what its logs have. */
const START_MS = 600_000;
/** Time to end after a signal: longer than it takes for itself (`stop-timeout`). */
const STOP_MS = 70_000;
const OUTPUT_TAIL_LINES = 15;
const EMBEDDED = "embedded";

/** How the servers of a cluster run. */
export interface LocalClusterOptions {
  /** Absolute path. */
  readonly dir: string;
  readonly cluster: string;
  /** Further flags by role. */
  readonly flags?: Partial<Flags>;
  /** Further flags of one server. @default none */
  readonly flagsOf?: (name: string) => readonly string[];
  /** Further environment variables of one server. @default none */
  readonly envOf?: (name: string) => Readonly<Record<string, string>>;
  /** Further data directories of a server, of a replica server only. @default none */
  readonly moreDirs?: (name: string) => readonly string[];
  /** Absolute command and its words that a server is started by, as "ip netns exec"; it must become the server. @default none */
  readonly through?: (name: string) => readonly string[];
  /** Meta and replica servers listen on all interfaces, but keep their loopback addresses as names. @default false */
  readonly isExposed?: boolean;
  /** The servers stop when this process exits, even if it is killed. @default false */
  readonly isAttached?: boolean;
  /** The main module that servers run. @default this program */
  readonly main?: string;
  /** Takes a line for people when something takes long. @default no line is shown */
  readonly note?: (line: string) => void;
}

/** Flags by role. */
type Flags = Readonly<Record<ServerEntry["role"], readonly string[]>>;

/** The front for Redis clients has nothing to keep: its settings stand in the file of this name in its directory. */
export const FRONT_SETTINGS = "settings.toml";

/** See the file comment. */
export class LocalCluster {
  readonly dir: string;
  readonly cluster: string;
  readonly #flagsOf: (name: string) => readonly string[];
  readonly #envOf: (name: string) => Readonly<Record<string, string>>;
  readonly #moreDirs: (name: string) => readonly string[];
  readonly #through: (name: string) => readonly string[];
  readonly #main: string | undefined;
  readonly #isExposed: boolean;
  readonly #isAttached: boolean;
  readonly #flags: Flags;
  readonly #note: (line: string) => void;
  /** Process ids of servers that are about to end: the state has forgotten them. */
  readonly #ending = new Map<string, number>();
  /** Whether each process that this object started has exited, which is cheaper to ask than its command line. */
  readonly #children = new Map<number, () => boolean>();

  /** @param options Where and how. The state file has to exist, or `plan` has to be called first. */
  constructor(options: LocalClusterOptions) {
    this.dir = options.dir;
    this.cluster = options.cluster;
    this.#flagsOf = options.flagsOf ?? (() => []);
    this.#envOf = options.envOf ?? (() => ({}));
    this.#moreDirs = options.moreDirs ?? (() => []);
    this.#through = options.through ?? (() => []);
    this.#main = options.main;
    this.#isExposed = options.isExposed ?? false;
    this.#isAttached = options.isAttached ?? false;
    this.#note = options.note ?? (() => {});
    this.#flags = { meta: [], replica: [], redis: [], ...options.flags };
  }

  /** Writes down the servers there will be, and where meta keeps its state; absent = as before. */
  plan(servers: readonly ServerEntry[], coordinator = this.coordinator): void {
    const { started, isUnserved } = this.state;
    writeState(this.dir, {
      version: 1,
      servers,
      ...(started === undefined ? {} : { started }),
      ...(isUnserved === undefined ? {} : { isUnserved }),
      ...(coordinator === EMBEDDED ? {} : { coordinator }),
      ...(this.cluster === PROCESS.fields.cluster.default ? {} : { cluster: this.cluster }),
    });
  }

  /** Where meta keeps its state: "embedded" or an address. */
  get coordinator(): string {
    return this.state.coordinator ?? EMBEDDED;
  }

  /** The newest state: other commands change it too. */
  get state(): OneboxState {
    return readState(this.dir) ?? { version: 1, servers: [] };
  }

  /** Addresses of the meta servers. */
  get metas(): string[] {
    return this.state.servers.filter(({ role }) => role === "meta").map(({ address }) => address);
  }

  /** Addresses of the replica servers. */
  get replicas(): string[] {
    return this.state.servers.filter(({ role }) => role === "replica").map((entry) =>
      entry.address
    );
  }

  /** The server of a name. @throws {Error} If there is none. */
  entry(name: string): ServerEntry {
    const { servers } = this.state;
    const found = servers.find((server) => server.name === name);
    if (found !== undefined) return found;
    const names = servers.map((server) => server.name).join(", ");
    throw new Error(`There is no server "${name}": expected one of ${names || "none"}`);
  }

  isRunning(entry: ServerEntry): boolean {
    return isRunning(entry.pid, pathsOf(this.dir, entry.name).dataDir);
  }

  /** Names of the servers that run, in order. */
  running(): string[] {
    return this.state.servers.filter((entry) => this.isRunning(entry)).map(({ name }) => name);
  }

  /**
   * Starts all servers that do not run: meta servers first, then the replica servers together, then what stands in front.
   *
   * @param isGivenUp Asked all the time: whether to start nothing more and to wait no longer.
   * @throws {Error} If one cannot be started, or it was given up; some may run, and none starts any more.
   */
  async startAll(isGivenUp = () => false): Promise<void> {
    // All of them before the first one starts: half a cluster is worse than none.
    const all = this.state.servers.filter((entry) => !this.isRunning(entry));
    await awaitPorts(all, { isGivenUp, note: this.#note });
    for (const role of ["meta", "replica", "redis"] as const) {
      const idle = this.state.servers.filter((entry) =>
        entry.role === role && !this.isRunning(entry)
      );
      const failures: unknown[] = [];
      const isOver = () => failures.length > 0 || isGivenUp();
      const starts = idle.map(({ name }) => this.start(name, isOver));
      await Promise.all(starts.map((start) => start.catch((error) => failures.push(error))));
      if (failures.length > 0) throw failures[0];
    }
  }

  /**
   * Starts one server and waits until it listens.
   *
   * @param isGivenUp Asked all the time: whether not to start it, or not to wait any longer.
   * @throws {Error} If it runs already, if its address is taken, if it was given up (then it may run), or if it ends or
   * does not listen in time; with its last output.
   */
  async start(name: string, isGivenUp = () => false): Promise<void> {
    const entry = this.entry(name);
    if (this.isRunning(entry)) throw new Error(`"${name}" is already running (pid ${entry.pid})`);
    await awaitPorts([entry], { isGivenUp, note: this.#note });
    const paths = pathsOf(this.dir, name);
    const flags = [
      `--cluster=${this.cluster}`,
      ...this.#addressFlags(entry),
      entry.role === "redis"
        ? `--config=${paths.dataDir}/${FRONT_SETTINGS}`
        : `--data-dir=${this.#dataDirs(entry).join(",")}`,
      ...(entry.role === "meta" ? this.#storeFlags() : [`--meta=${this.metas.join(",")}`]),
      ...this.#flags[entry.role],
      ...this.#flagsOf(name),
    ];
    if (isGivenUp()) throw new Error(`"${name}" was not started: interrupted`);
    const { pid, outputStart, hasExited } = await launch(
      paths,
      [entry.role, ...flags],
      {
        env: this.#envOf(name),
        through: this.#through(name),
        main: this.#main,
        isAttached: this.#isAttached,
      },
      (pid) => this.#update(name, { pid }),
    );
    this.#children.set(pid, hasExited);
    let address: string | undefined;
    let gone = false;
    await waitFor(() => {
      gone = hasExited();
      address = readyAddress(outputFrom(paths, outputStart));
      return address !== undefined || gone || isGivenUp();
    }, START_MS);
    if (address !== undefined) {
      if (entry.role !== "redis") address = reachable(address);
      this.#update(name, { address });
      if (entry.role === "replica") spread(pid, this.replicas.indexOf(address));
      return;
    }
    if (!gone && isGivenUp()) throw new Error(`Interrupted while waiting for "${name}"`);
    signal(pid, paths.dataDir, "SIGKILL");
    this.#forget(name);
    const last = outputFrom(paths, outputStart).trimEnd().split("\n").slice(-OUTPUT_TAIL_LINES);
    const what = gone ? "exited during startup" : `did not listen within ${START_MS / 1000} s`;
    throw new Error(`"${name}" ${what}; the end of ${paths.outputFile}:\n${last.join("\n")}`);
  }

  /** Ends one server: politely, and after a while without asking. @returns False if it did not run. */
  async stop(name: string): Promise<boolean> {
    return await this.#end(name, "SIGTERM");
  }

  /** Ends one server at once, as a crash would, also one that is being stopped. @returns False if it did not run. */
  async kill(name: string): Promise<boolean> {
    return await this.#end(name, "SIGKILL");
  }

  /**
   * Stops everything: first what stands in front, then meta servers, because the others would hand over what they lead to
   * those that stop a moment later, and the last one would lead everything at the next start.
   */
  async stopAll(): Promise<void> {
    for (const role of ["redis", "meta", "replica"] as const) {
      const some = this.state.servers.filter((entry) => entry.role === role);
      await Promise.all(some.map(({ name }) => this.stop(name)));
    }
  }

  /** Ends everything at once. */
  async killAll(): Promise<void> {
    await Promise.all(this.state.servers.map(({ name }) => this.kill(name)));
  }

  async #end(name: string, first: "SIGTERM" | "SIGKILL"): Promise<boolean> {
    const stopping = first === "SIGKILL" ? this.#ending.get(name) : undefined;
    const pid = stopping ?? this.entry(name).pid;
    const { dataDir } = pathsOf(this.dir, name);
    // The state first: a supervising command must see that this end was wanted.
    this.#forget(name);
    if (!signal(pid, dataDir, first)) return false;
    this.#ending.set(name, pid);
    const isGone = this.#children.get(pid) ?? (() => !isRunning(pid, dataDir));
    if (!(await waitFor(isGone, STOP_MS))) {
      signal(pid, dataDir, "SIGKILL");
      await waitFor(isGone, STOP_MS);
    }
    this.#ending.delete(name);
    this.#children.delete(pid);
    return true;
  }

  #forget(name: string): void {
    try {
      this.#update(name, { pid: 0 });
    } catch {
      // A full disk must not keep a server running; an id that stays behind is recognised as that of no server.
    }
  }

  #addressFlags({ role, address, http }: ServerEntry): string[] {
    const isExposed = this.#isExposed && role !== "redis";
    const bound = (name: string): string => isExposed ? name.replace(/^.*:/, "0.0.0.0:") : name;
    const listen = bound(address);
    return [
      `--listen=${listen}`,
      ...(listen.startsWith("0.0.0.0:") ? [`--advertise=${reachable(listen)}`] : []),
      ...(http === undefined ? [] : [`--http=${bound(http)}`]),
      ...(this.#isExposed ? ["--trusted-network=true"] : []),
      ...(isExposed && role === "meta" ? ["--http-trust-remote=true"] : []),
    ];
  }

  /** Of a replica server a list. */
  #dataDirs({ name, role }: ServerEntry): string[] {
    const { dataDir } = pathsOf(this.dir, name);
    if (role === "meta") return [dataDir];
    const stored = this.#storedDirs(name);
    const others = stored === "" ? this.#moreDirs(name).map(listedPath) : [stored];
    return [listedPath(dataDir), ...others];
  }

  /** The directories that `add_disk` has given a server, as `data-dir` has them; "" = none. */
  addedDirs(name: string): string {
    const added = readAddedDirs(diskFiles, { path: pathsOf(this.dir, name).dataDir });
    return [this.#storedDirs(name), ...added.map(({ tag, path }) => `${tag}:${listedPath(path)}`)]
      .filter((one) => one !== "").join(",");
  }

  /** The data of older oneboxes lists a server's further directories in a file of its own. */
  #storedDirs(name: string): string {
    const path = `${pathsOf(this.dir, name).dataDir}/other_dirs`;
    return existsSync(path) ? Deno.readTextFileSync(path).trim() : "";
  }

  /** Embedded needs no flag, and a settings file may say otherwise. */
  #storeFlags(): string[] {
    return this.coordinator === EMBEDDED ? [] : [`--coordinator=${this.coordinator}`];
  }

  #update(name: string, change: Partial<Pick<ServerEntry, "pid" | "address">>): void {
    const { servers } = this.state;
    this.plan(servers.map((entry) => entry.name === name ? { ...entry, ...change } : entry));
  }
}

/**
 * The address in the line a server prints when it listens; `undefined` before. Only a line that has its end counts:
 * where a line crosses a page of the file, a reader may find the first part of it, and an address without its port.
 */
export function readyAddress(output: string): string | undefined {
  const text = /^pegasus \w+ ready at (\S+)\n/m.exec(output)?.[1];
  return text ?? /^\{"ready":"\w+","address":"([^"]+)"\}\n/m.exec(output)?.[1];
}

/** Returns the address at which this machine reaches a listener. */
export function reachable(listen: string): string {
  return listen.replace(/^0\.0\.0\.0:/, "127.0.0.1:");
}
