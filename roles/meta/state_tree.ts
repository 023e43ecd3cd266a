// The whole tree of meta's store: read as it was at one moment, written into an empty store. See
// docs/operate/disaster-recovery.md, "Moving the metadata store".

import { inParallel } from "../../src/base/async.ts";
import type { Coordinator, StoredNode, StoreOp } from "../../src/coordination/coordinator.ts";
import { threadScheduler } from "../../src/runtime/scheduler.ts";
import { CLUSTER_PATH, clusterMismatch, parsePath } from "../../src/meta/state/stored.ts";
import type { StateNode } from "./state_file.ts";

/** Batches that are on their way at a time: signs of life wait behind their answers. */
const PARALLEL = 8;
/** Nodes read, or written, in one group. */
const BATCH = 100;
const STABLE_ATTEMPTS = 5;
const COMPARED_PER_TURN = 5000;
/** The store must elect this process within this time. */
const ELECTION_MS = 30_000;
/** A leader that is not gone after so long is not going. */
const LEADER_MS = 3000;

/** Every node from one on, parents before their children, each time in the same order; without the root of all. */
export async function readTree(coordinator: Coordinator, from = "/"): Promise<StoredNode[]> {
  const top = from === "/" ? undefined : await coordinator.get(from);
  const nodes = top === undefined ? [] : [top];
  let parents = [from];
  while (parents.length > 0) {
    const children = await inParallel(parents, PARALLEL, async (parent) => {
      const names = await coordinator.children(parent);
      const paths = names.map((name) => parent === "/" ? `/${name}` : `${parent}/${name}`);
      const found: StoredNode[] = [];
      for (let at = 0; at < paths.length; at += BATCH) {
        const batch = await coordinator.getAll(paths.slice(at, at + BATCH));
        for (const node of batch) if (node !== undefined) found.push(node);
      }
      return found;
    });
    for (const found of children) for (const node of found) nodes.push(node);
    // There may be a hundred thousand partitions, and nothing is below them.
    parents = parents.flatMap((parent, i) =>
      parsePath(parent).kind === "table" ? [] : children[i]!.map(({ path }) => path)
    );
  }
  return nodes;
}

/**
 * The tree as it was at one moment: two readings in a row that agree in every version.
 *
 * @throws {Error} If it changes all the time.
 */
export async function readStableTree(coordinator: Coordinator): Promise<StoredNode[]> {
  let before = await readTree(coordinator);
  for (let attempt = 0; attempt < STABLE_ATTEMPTS; attempt++) {
    const again = await readTree(coordinator);
    if (await areSame(before, again)) return again;
    before = again;
  }
  throw new Error("The metadata keeps changing: run set_meta_level blind first");
}

/** Whether two readings agree in every version. The leader goes on with its work meanwhile. */
async function areSame(a: readonly StoredNode[], b: readonly StoredNode[]): Promise<boolean> {
  if (a.length !== b.length) return false;
  for (const [i, { path, version }] of a.entries()) {
    if (b[i]!.path !== path || b[i]!.version !== version) return false;
    if (i % COMPARED_PER_TURN === 0) await threadScheduler.yield();
  }
  return true;
}

/**
 * Writes nodes into a store without tables. No meta server may lead there. The cluster's own node comes last: a
 * leader refuses what an interrupted import left, and the next import begins anew.
 *
 * @throws {Error} If the store is not empty, belongs to another cluster, or cannot be led.
 */
export async function writeTree(
  coordinator: Coordinator,
  cluster: string,
  nodes: readonly StateNode[],
): Promise<void> {
  const top = nodes.find(({ path }) => path === CLUSTER_PATH);
  if (top === undefined) throw new Error(`The exported metadata has no "${CLUSTER_PATH}"`);
  const mismatch = clusterMismatch(top.value, cluster);
  if (mismatch !== undefined) throw new Error(mismatch);
  const epoch = await elect(coordinator);
  const old = await readTree(coordinator);
  const isStarted = old.some(({ path }) => path === CLUSTER_PATH);
  const tables = old.filter(({ path }) => parsePath(path).kind === "table").length;
  if (isStarted && tables > 0) {
    throw new Error(`The metadata store has ${tables} tables: an import requires an empty store`);
  }
  const removals: StoreOp[] = old
    .toSorted((a, b) => b.path.length - a.path.length)
    .map(({ path, version }) => ({ op: "delete", path, version }));
  const creations: StoreOp[] = nodes
    .filter(({ path }) => path !== CLUSTER_PATH)
    .toSorted((a, b) => a.path.length - b.path.length)
    .map(({ path, value }) => ({ op: "create", path, value }));
  const all: StoreOp[] = [...removals, ...creations, { ...top, op: "create" }];
  for (let at = 0; at < all.length; at += BATCH) {
    await coordinator.multi(all.slice(at, at + BATCH), epoch);
  }
}

function elect(coordinator: Coordinator): Promise<number> {
  return new Promise((resolve, reject) => {
    let leader = "";
    const giveUp = () => {
      const who = leader === ""
        ? "The metadata store elected no leader"
        : `Meta server ${leader} is the leader`;
      reject(new Error(`${who}: stop all meta servers first`));
    };
    let timer = setTimeout(giveUp, ELECTION_MS);
    coordinator.campaign("import", (event) => {
      if (event.kind === "lost") return;
      clearTimeout(timer);
      if (event.kind === "elected") return resolve(event.epoch);
      leader = event.leader;
      timer = setTimeout(giveUp, leader === "" ? ELECTION_MS : LEADER_MS);
    });
  });
}

/** The node with the writer marks of backup repositories. An import omits it, because an export may be older than their current marks. */
export const OWNER_ROOT = "/repository-marks";
