// Which servers a onebox has: planned by its first start, and kept once they served. Invariant: a start that fails leaves
// nothing of what it alone was asked for, so that the corrected command finds its way free.

import { existsSync } from "node:fs";
import { COORDINATOR } from "../../../src/config/meta_settings.ts";
import { LocalCluster } from "./local_cluster.ts";
import { forServers, type Options } from "./options.ts";
import { removeEmptyStore, takeOverStore } from "./own_store.ts";
import { pathsOf } from "./processes.ts";
import { withFront } from "./redis_front.ts";
import { removeSecurity } from "./secured.ts";
import { planServers, readState, type ServerEntry, writeState } from "./state.ts";
import { removePath } from "../../../storage/fs/durable_file.ts";

/** Plans the servers: new ones, or those of the directory and as many more as asked for. @throws {Error} If it cannot be. */
export function writePlan(cluster: LocalCluster, options: Options): void {
  const { dir } = options;
  const { servers: old } = cluster.state;
  if (old.length === 0) {
    if (options.metas > 1 && options.coordinator === COORDINATOR.default) {
      throw new Error(
        `Cannot start ${options.metas} meta servers: they need a shared ZooKeeper; add ` +
          "--coordinator zookeeper://HOST:PORT/ROOT",
      );
    }
    takeOverStore(dir, cluster.cluster);
    writeState(dir, { version: 1, servers: [], isUnserved: true });
    const fresh = planServers(options.metas, options.replicas, options.portBase);
    cluster.plan(withFront(fresh, options), options.coordinator);
  } else {
    const stopped = old.map((entry) => ({ ...entry, pid: 0 }));
    cluster.plan(withFront([...stopped, ...addedServers(cluster, options)], options));
  }
  writeState(dir, { ...cluster.state, started: forServers(options) });
}

/** @throws {Error} If the servers of the directory are not those that are asked for. */
function addedServers(cluster: LocalCluster, options: Options): readonly ServerEntry[] {
  refuseOtherMetas(cluster, options);
  const old = cluster.state.servers;
  const count = old.filter(({ role }) => role === "replica").length;
  if (options.given.has("replicas") && options.replicas < count) {
    throw new Error(
      `The onebox in "${options.dir}" has ${count} replica servers with data: omit --replicas, ` +
        'or start over with "onebox clear"',
    );
  }
  const base = Number(old.find(({ role }) => role === "meta")?.address.split(":")[1] ?? 0);
  // The same command again is fine, and so are ports of the kernel's choice: they were chosen.
  if (options.portBase !== base && options.portBase !== 0 && options.given.has("port-base")) {
    throw new Error(
      `The onebox in "${options.dir}" keeps its addresses, starting at port ${base}: omit ` +
        '--port-base, or start over with "onebox clear"',
    );
  }
  const more = options.given.has("replicas") ? options.replicas - count : 0;
  const known = new Set(old.map(({ name }) => name));
  return planServers(0, count + more, base).filter(({ name }) => !known.has(name));
}

/** @throws {Error} If the meta servers of the directory are not those that are asked for. */
function refuseOtherMetas({ metas, coordinator }: LocalCluster, options: Options): void {
  const { dir, given } = options;
  const other = given.has("metas") && options.metas !== metas.length
    ? `${metas.length} meta servers: omit --metas`
    : given.has("coordinator") && options.coordinator !== coordinator
    ? `its metadata in "${coordinator}": omit --coordinator`
    : "";
  if (other === "") return;
  throw new Error(`The onebox in "${dir}" has ${other}, or start over with "onebox clear"`);
}

/** All servers of a plan serve: it stays. */
export function keepPlan(dir: string): void {
  const { isUnserved: _, ...state } = readState(dir)!;
  writeState(dir, state);
}

/** What a failed start added to servers that served before goes: a front, and servers that were not reached. None may run. */
export function takeBackPlan(cluster: LocalCluster, before: readonly ServerEntry[]): void {
  if (before.length === 0) return;
  const known = new Set(before.map(({ name }) => name));
  const wasStarted = ({ name }: ServerEntry) => existsSync(pathsOf(cluster.dir, name).dataDir);
  const added = cluster.state.servers.filter((entry) =>
    !known.has(entry.name) && entry.role === "replica" && wasStarted(entry)
  );
  cluster.plan([...before.map((entry) => ({ ...entry, pid: 0 })), ...added]);
}

/** Removes what is left of a first start that failed, unless a user went on with it by hand. */
export function removeUnserved(dir: string): void {
  const { isUnserved, servers } = readState(dir) ?? { servers: [] };
  if (isUnserved !== true) return;
  const hasRows = servers.some(({ name }) => !isEmpty(`${pathsOf(dir, name).dataDir}/replicas`));
  const isRunning = new LocalCluster({ dir, cluster: "" }).running().length > 0;
  if (!hasRows && !isRunning) removeServers(dir, servers);
}

/** Removes servers that do not run, with all they have. @returns The folder of their backups if there are some, else "". */
export function removeServers(dir: string, servers: readonly ServerEntry[]): string {
  for (const { name } of servers) {
    // A server that was never started has no directory.
    if (existsSync(`${dir}/${name}`)) Deno.removeSync(`${dir}/${name}`, { recursive: true });
  }
  removeSecurity(dir);
  const backups = removeEmptyStore(dir);
  removePath(`${dir}/onebox.json`);
  return backups;
}

function isEmpty(folder: string): boolean {
  return !existsSync(folder) || [...Deno.readDirSync(folder)].length === 0;
}
