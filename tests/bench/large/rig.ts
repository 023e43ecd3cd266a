// The cluster of `bench:large`: one partition with three replicas and a spare server, all with default settings.

import { LocalCluster } from "../../../roles/tools/onebox/local_cluster.ts";
import { pathsOf } from "../../../roles/tools/onebox/processes.ts";
import { planServers } from "../../../roles/tools/onebox/state.ts";
import { sleep } from "../../../src/base/async.ts";
import type { PartitionId } from "../../../src/base/ids.ts";
import { type Cluster, openCluster } from "../../../src/client/mod.ts";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { MARK } from "../../../storage/objects/directory_store.ts";
import { replicaPath } from "../../../storage/replicas/replica_dir.ts";
import { reserveAddress } from "../../support/ports.ts";
import { MAIN } from "../../support/program.ts";
import type { Dataset } from "./dataset.ts";
import { Verifier } from "./verifier.ts";

export const TABLE = "large";
export const SERVERS = ["r1", "r2", "r3", "r4"];

export interface RigOptions {
  readonly dir: string;
  readonly data: Dataset;
  readonly writesPerSecond: number;
  readonly baselineSeconds: number;
  readonly absenceSeconds: number;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

/** A cluster whose servers have two data directories, and the backup repository `local`. */
export function planCluster(
  dir: string,
  servers: number,
  flagsOf: (name: string) => string[] = () => [],
  stores = `${dir}/stores.toml`,
): LocalCluster {
  diskFiles.makeDir(`${dir}/backup`);
  Deno.writeTextFileSync(`${dir}/backup/${MARK}`, "");
  Deno.writeTextFileSync(`${dir}/stores.toml`, `[local]\nurl = "file://${dir}/backup"\n`);
  const cluster = new LocalCluster({
    ...{ dir, cluster: "large", main: MAIN },
    flagsOf: (name) => [`--backup-stores=${stores}`, ...flagsOf(name)],
    moreDirs: (name) => SERVERS.includes(name) ? [`${dir}/${name}/disk2`] : [],
  });
  cluster.plan(planServers(1, servers, 0).map((one) => ({ ...one, address: reserveAddress() })));
  return cluster;
}

/** Runs the program. @throws {Error} If it fails. */
export async function pegasus(signal: AbortSignal, ...words: string[]): Promise<void> {
  const args = ["run", "-A", MAIN, ...words];
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args, signal })
    .output();
  if (!success) throw new Error(`${words.join(" ")}: ${fromUtf8(stdout)}${fromUtf8(stderr)}`);
}

/** The cluster and the client on which the steps run. */
export class Rig {
  readonly options: RigOptions;
  readonly servers: LocalCluster;
  readonly client: Cluster;
  readonly verifier: Verifier;
  partition: PartitionId = 0;
  /** The secondary that the steps stop and rebuild. */
  victim = "";
  readonly #flags = new Map<string, string[]>();

  constructor(options: RigOptions) {
    const { dir, data, timeoutMs, writesPerSecond } = options;
    this.options = options;
    this.servers = planCluster(dir, SERVERS.length, (name) => this.#flags.get(name) ?? []);
    this.client = openCluster({ meta: this.servers.metas, timeoutMs });
    this.verifier = new Verifier(this.client.table(TABLE), data, writesPerSecond);
  }

  async start(): Promise<void> {
    const { servers, client: { admin } } = this;
    await servers.startAll();
    await this.until(async () => (await admin.listNodes()).length === SERVERS.length);
    await admin.createTable(TABLE, { partitionCount: 1, replicaCount: 3 });
    this.partition = (await admin.tableConfig(TABLE)).partitions[0]!.partition;
    const members = await this.settle();
    await servers.stopAll();
    for (const name of members) await this.options.data.plant(this.dataDirOf(name), this.partition);
    await servers.startAll();
    this.victim = (await this.settle()).at(-1)!;
  }

  /** Restarts a member with other flags, for settings that cannot be changed at run time. */
  async restart(name: string, ...flags: string[]): Promise<void> {
    await this.servers.stop(name);
    this.#flags.set(name, flags);
    await this.servers.start(name);
    this.#flags.delete(name);
    await this.settle();
  }

  /** The data directory in which a server has the replica. */
  dataDirOf(name: string): string {
    const { dir } = this.servers;
    return [pathsOf(dir, name).dataDir, `${dir}/${name}/disk2`].find((path) =>
      diskFiles.exists(replicaPath(path, this.partition))
    )!;
  }

  /** The names of the partition's members, the primary first. */
  async members(): Promise<string[]> {
    const { primary, secondaries } = (await this.client.admin.tableConfig(TABLE)).partitions[0]!;
    const { replicas } = this.servers;
    return [primary, ...secondaries].flatMap((node) => SERVERS[replicas.indexOf(node)] ?? []);
  }

  untilMembers(count: number): Promise<void> {
    return this.until(async () => (await this.members()).length === count);
  }

  /** Waits until three members have applied the same mutations, and returns them. */
  async settle(): Promise<string[]> {
    await this.until(async () => {
      const states = await Promise.all(
        (await this.members()).map((name) => this.command(name, "replicas")),
      );
      const applied = states.map((state) =>
        /(?:primary|secondary).* applied ([1-9]\d*)/.exec(state)?.[1]
      );
      return applied.length === 3 &&
        applied.every((one) => one !== undefined && one === applied[0]);
    });
    return await this.members();
  }

  command(name: string, command: string, ...args: string[]): Promise<string> {
    return this.client.admin.remoteCommand(this.servers.entry(name).address, command, args);
  }

  /** Runs a shell command. @throws {Error} If it fails. */
  shell(line: string): Promise<void> {
    return pegasus(this.options.signal, "shell", `--meta=${this.servers.metas[0]}`, "-e", line);
  }

  /** Changes a setting on all running replica servers. */
  async configure(setting: string, value: string): Promise<void> {
    for (const name of this.servers.running().filter((name) => SERVERS.includes(name))) {
      await this.command(name, "config-set", setting, value);
    }
  }

  /** The number of snapshots that learners have requested so far. */
  get snapshots(): number {
    const logs = SERVERS.map((name) =>
      Deno.readTextFileSync(pathsOf(this.servers.dir, name).outputFile)
    );
    return logs.join().split("source=image").length - 1;
  }

  /** Waits for a condition, for as long as moving the data at 1 MB/s would take. An error counts as "not yet". */
  async until(isDone: () => Promise<boolean>): Promise<void> {
    const deadline = performance.now() + 120_000 + this.options.data.bytes / 1000;
    let cause: unknown;
    while (!await isDone().catch((error) => void (cause = error))) {
      if (performance.now() > deadline) {
        throw new Error(`Timed out waiting for ${isDone}`, { cause });
      }
      await this.pause(0.1);
    }
  }

  async pause(seconds: number): Promise<void> {
    await sleep(1000 * seconds, this.options.signal);
    this.options.signal.throwIfAborted();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client.close();
    await this.servers.killAll();
  }
}
