// Pairs of faults during copies that take minutes, with more partitions than a server may receive at a time. While a meta
// server leads, a partition whose live servers can form a writable group from their logs accepts writes within seconds,
// whatever is being copied. docs/internals/testing.md, "Pairs of faults".

import assert from "node:assert/strict";
import { formatPartition, type PartitionId } from "../../src/base/ids.ts";
import { membersOf } from "../../src/meta/state/config_change.ts";
import { Balance, MoveReplica } from "../../src/schema/messages/meta_rpc.ts";
import type { PartitionConfig } from "../../src/schema/types.ts";
import { ReplicaDir } from "../../storage/replicas/replica_dir.ts";
import { calm, processOf } from "./degraded.ts";
import { WALL_START } from "./env.ts";
import { expectProgress, PAIRED_FAULTS, type Scene, SETTLED_MS } from "./fault_pairs.ts";
import type { Machine } from "./machine.ts";
import type { SimMetas } from "./sim_meta.ts";
import type { Swarm } from "./swarm.ts";
import { DATA_DIR } from "./whole_disk.ts";
import { paddingFiles } from "./whole_snapshots.ts";
import { runSeed } from "./world.ts";

const PARTITIONS = 16;
/** A copy that has the whole rate takes two minutes. */
const SNAPSHOT_BYTES = 120_000;
const BYTES_PER_SECOND = 1000;

/** A cluster whose logs no longer reach back to the first write. */
interface CopyScene extends Scene {
  runFor(ms: number): Promise<void>;
  configs(): PartitionConfig[];
  /** Changes `copy-bytes-per-second` on all servers. */
  setRate(bytesPerSecond: number): void;
}

/** Starts to move one secondary of each partition to another server. */
export function moveSecondaries({ machines, metas }: CopyScene, configs: PartitionConfig[]): void {
  for (const config of configs) {
    const { id: to } = machines.findLast(({ id }) => !membersOf(config).includes(id))!;
    const { partition, secondaries: [from] } = config;
    metas.ask(MoveReplica, { move: { partition, kind: "copySecondary", from, to } }, () => {});
  }
}

/** Starts to move the secondaries of a server to its other disk, as `disk_migrate` does. @returns Their partitions. */
function moveDisks({ configs }: CopyScene, machine: Machine): PartitionId[] {
  const process = processOf(machine);
  const { disk } = process;
  const moved = configs().map(({ partition }) => partition)
    .filter((partition) => process.replica(partition)?.core.status === "secondary");
  for (const partition of moved) {
    const from = disk.dirOf(partition);
    const { enginePath } = ReplicaDir.open(disk.files, from, partition);
    for (const [name, content] of paddingFiles(SNAPSHOT_BYTES)) {
      disk.files.open(`${enginePath}/${name}`, "create").close();
      disk.files.overwrite(`${enginePath}/${name}`, content);
    }
    const to = from === DATA_DIR ? "d2" : "d1";
    process.command("disk-migrate", formatPartition(partition), to);
  }
  return moved;
}

/** The long work, by name. It concerns the last server, which the faults spare. */
export const LONG_WORK: Readonly<Record<string, (scene: CopyScene) => (() => void) | void>> = {
  "a repair": (scene) => PAIRED_FAULTS["a crash"]!.start(scene, scene.machines.at(-1)!),
  "moves": (scene) => moveSecondaries(scene, scene.configs()),
  "disk moves": (scene) => assert.ok(moveDisks(scene, scene.machines.at(-1)!).length > 0),
};

/** The copies that the meta leader reports. */
export async function copiesIn({ metas, runFor }: CopyScene) {
  for (let attempt = 0; attempt < 20; attempt++) {
    let response;
    metas.ask(Balance, { action: "status" }, (given) => response ??= given);
    await runFor(200);
    if (response !== undefined) return response.copies ?? [];
  }
  assert.fail("The meta leader does not respond");
}

function withLongCopies(drawn: Swarm, servers: number): Swarm {
  const swarm = calm(servers)(drawn);
  return {
    ...swarm,
    ...{ partitions: PARTITIONS, embedded: true, ends: true, snapshotPadding: SNAPSHOT_BYTES },
    meta: { ...swarm.meta, replicaAssignDelayMs: 5000, addSecondaryMax: 2 },
    replica: { ...swarm.replica, cacheBytesMax: 1, checkpointIntervalMs: 1e9 },
    disk: { ...swarm.disk, privateSegmentBytes: 300, privateReserveBytes: 0 },
    load: { ...swarm.load, clients: PARTITIONS, timeoutMs: 300 },
  };
}

/** Runs a scenario, and rejects if a rule is broken. */
export async function runWithLongCopies(
  seed: string,
  servers: number,
  scenario: (scene: CopyScene) => Promise<void>,
): Promise<void> {
  const { failure } = await runSeed({
    seed,
    adjust: (drawn) => withLongCopies(drawn, servers),
    async scenario(env, machines, runFor, _history, metas) {
      const configs = () => [...env.watch.ghosts.values()].map((one) => one.newestConfig!);
      const setRate = (copyBytesPerSecond: number) =>
        void Object.assign(env.swarm.replica, { copyBytesPerSecond });
      for (const { clock } of machines) clock.step(WALL_START - clock.now().wall);
      await runFor(12_000);
      for (const { partition } of configs()) {
        for (const one of machines) processOf(one).deliver(partition, { kind: "checkpointDue" });
      }
      await runFor(2000);
      setRate(BYTES_PER_SECOND);
      await scenario({ env, machines, metas: metas as SimMetas, runFor, configs, setRate });
      setRate(0);
    },
  });
  assert.ok(failure === undefined, `Seed "${seed}": ${failure?.stack}`);
}

/** Prefers the secondaries of one partition, because a new primary would start its copies again. */
function victimsOf({ env, machines, configs }: CopyScene): Machine[] {
  const others = machines.slice(0, -1);
  const among = ({ secondaries }: PartitionConfig) =>
    others.filter(({ id }) => secondaries.includes(id));
  const fewest = Math.min(...configs().map(({ secondaries }) => secondaries.length));
  const exposed = configs().filter((one) =>
    one.secondaries.length === fewest && among(one).length === fewest
  );
  return [...new Set([...among(env.chance.stream("victims").pick(exposed)), ...others])];
}

/** One run. The first fault ends before the second begins, which lasts. */
interface CopyPair {
  readonly work: string;
  readonly first: string;
  readonly second: string;
  readonly servers: number;
  readonly seed: string;
}

/** The title of a pair's test. */
export function copyTitleOf({ work, first, second, servers }: CopyPair): string {
  return `During ${work}, ${servers} servers accept writes after ${first} and ${second}`;
}

/** Runs a pair, and rejects if a rule is broken. */
export function checkCopyPair({ work, first, second, servers, seed }: CopyPair): Promise<void> {
  return runWithLongCopies(seed, servers, async (scene) => {
    const { machines, runFor } = scene;
    const holders = new Map(scene.configs().map((config) => [config.partition, membersOf(config)]));
    const endWork = LONG_WORK[work]!(scene);
    await runFor(SETTLED_MS);
    if (work !== "disk moves") assert.ok((await copiesIn(scene)).length > 2, "Copies are running");
    const [one, two] = victimsOf(scene);
    const endFirst = PAIRED_FAULTS[first]!.start(scene, one!);
    await runFor(SETTLED_MS);
    endFirst?.();
    await expectProgress(scene, runFor);
    const { start, disables } = PAIRED_FAULTS[second]!;
    const endSecond = start(scene, two!);
    if (disables === "meta") await runFor(SETTLED_MS).then(endSecond!);
    const lost = [endWork && machines.at(-1)!.id, disables === "server" && two!.id];
    const hasTwoLogs = (partition: PartitionId): boolean =>
      holders.get(partition)!.filter((node) => !lost.includes(node)).length >= 2;
    await expectProgress(scene, runFor, hasTwoLogs);
    if (disables !== "meta") endSecond?.();
    endWork?.();
  });
}

/** Moves replicas to and fro between two disks, and cuts the power around their switches. The last moves must succeed. */
export function checkDiskMoves(seed: string): Promise<void> {
  return runWithLongCopies(seed, 3, async (scene) => {
    const { env, machines, runFor, setRate } = scene;
    const [draw, machine] = [env.chance.stream("disk moves"), machines.at(-1)!];
    setRate(0);
    for (let round = 0; round < 4; round++) {
      const watched = draw.pick(moveDisks(scene, machine));
      for (let ms = 0; processOf(machine).replica(watched) !== undefined; ms++) {
        assert.ok(ms < 20_000, "The replica does not switch");
        await runFor(1);
      }
      await runFor(draw.below(40));
      machine.crash(draw.pick(["power", "process"]));
      machine.start();
      await runFor(6000);
    }
    const { disk } = processOf(machine);
    const moved = moveDisks(scene, machine).map((id) => [id, disk.dirOf(id)] as const);
    await runFor(15_000);
    assert.ok(moved.length > 0);
    for (const [partition, from] of moved) assert.notEqual(disk.dirOf(partition), from);
  });
}
