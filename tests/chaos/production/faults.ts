// The faults of the suite "production". Several hit while an operator's command runs, and check that a command which reports
// success has done its work (R4). See tests/chaos/README.md.

import { sleep } from "../../../src/base/async.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { starveCpu } from "../../support/faults/starve_cpu.ts";
import { waitFor, waitForSuccess } from "../../support/wait.ts";
import { ACCOUNT_TABLES, MEMBERS, TABLE } from "../cluster.ts";
import { readWritten } from "../verify.ts";
import type { Workload } from "../workload.ts";
import { type ProductionCluster, REPOSITORY, TABLES, VETERANS, WIDE_TABLE } from "./cluster.ts";
import type { ShellResult } from "./site.ts";

export interface FaultContext {
  readonly cluster: ProductionCluster;
  readonly workload: Workload;
  readonly chance: Prng;
  readonly print: (line: string) => void;
  /** Records a violation that does not end the run. */
  readonly report: (violation: string) => void;
}

export interface Fault {
  /** Injects the fault, undoes it, and returns a description. */
  readonly run: (context: FaultContext) => Promise<string>;
  /** It lasts a few seconds and loses nothing, so it must not cause a copy of a replica (R5). */
  readonly isBrief?: true;
}

/** Splits stop at this many partitions. */
const PARTITIONS_MAX = 8;

/** All faults by name, in the order of a round. */
export const FAULTS: Readonly<Record<string, Fault>> = {
  "kill": { run: kill, isBrief: true },
  "disk-stall": { run: diskStall, isBrief: true },
  "backup-failover": { run: backupFailover, isBrief: true },
  "volume-blip": { run: (context) => failDisks(context, "errors", "*", 4000), isBrief: true },
  "volume-outage": { run: (context) => failDisks(context, "errors", "disk2", 20_000) },
  "balance-failover": { run: balanceFailover },
  "cpu": { run: lackOfCpu },
  "read-outage": { run: (context) => failDisks(context, "readErrors", "*", 30_000) },
  "store-restart": { run: storeRestart, isBrief: true },
  "repository-outage": { run: repositoryOutage, isBrief: true },
  "follower-kill": { run: followerKill, isBrief: true },
  "restore-kill": { run: restoreKill, isBrief: true },
  "split-kill": { run: splitKill },
  "disk-lost": { run: diskLost },
  "drain-failover": { run: drainFailover },
  "rolling": { run: rolling, isBrief: true },
};

function victimOf({ cluster, chance }: FaultContext): string {
  return chance.pick(cluster.replicas.filter((name) => !VETERANS.includes(name)));
}

async function kill(context: FaultContext): Promise<string> {
  const name = victimOf(context);
  await context.cluster.west.kill(name);
  await sleep(3000);
  await context.cluster.west.start(name);
  return `${name}, down for 3 s`;
}

/** Kills the meta leader, or pauses a veteran, until another one leads. */
async function replaceLeader({ cluster: { west } }: FaultContext): Promise<string> {
  const name = await west.leader();
  const isVeteran = VETERANS.includes(name);
  if (isVeteran) west.pause(name);
  else await west.kill(name);
  try {
    await waitFor("another meta leader", async () => await west.leader() !== name);
  } finally {
    if (isVeteran) west.resume(name);
    else await west.start(name);
  }
  return `${name} ${isVeteran ? "paused" : "killed"}`;
}

/** @param pattern Of the files that fail. */
async function withDiskFault(
  { cluster: { west: { disks } } }: FaultContext,
  fault: Parameters<typeof disks.inject>[0],
  pattern: string,
  during: () => Promise<unknown>,
): Promise<void> {
  disks.inject(fault, pattern);
  try {
    await during();
  } finally {
    disks.heal();
  }
  if (disks.hits === 0) throw new Error(`No access to ${pattern} met the fault: it proves nothing`);
}

async function diskStall(context: FaultContext): Promise<string> {
  const { cluster: { west }, chance } = context;
  const name = chance.pick(west.replicas);
  await withDiskFault(context, "hungSyncs", `${west.dir}/${name}/disk2/*`, () => sleep(8000));
  return `the syncs of one disk of ${name} hang for 8 s`;
}

/** Storage that all servers share fails, and loses nothing. */
async function failDisks(
  context: FaultContext,
  fault: "errors" | "readErrors",
  disk: "disk2" | "*",
  ms: number,
): Promise<string> {
  const { west } = context.cluster;
  // Checkpoints and scans make the servers use their data disks.
  const useDisks = async () => {
    const commands = `remote_command -t replica-server checkpoint; use ${TABLE}; count_data`;
    await Promise.all([west.shell(commands, ms), sleep(ms)]);
  };
  const pattern = `${west.dir}/r*/${disk === "*" ? "[dw]*" : disk}/*`;
  await withDiskFault(context, fault, pattern, useDisks);
  const what = fault === "errors" ? "all I/O" : "reads";
  return `EIO for ${what} on ${disk === "*" ? "all disks" : disk} of all servers for ${
    ms / 1000
  } s`;
}

/** A lasting failure must be repaired while it lasts. */
async function diskLost(context: FaultContext): Promise<string> {
  const { cluster, cluster: { west }, chance } = context;
  const name = chance.pick(west.replicas);
  const isRepaired = async () => {
    const info = (await west.admin.listNodes()).find(({ node }) => node === west.addressOf(name));
    const { disks } = info.stats;
    if (!disks.some(({ state }) => state === "bad")) return false;
    const held = disks.reduce((sum, { replicas }) => sum + replicas, 0);
    const configs = (await Promise.all(TABLES.map((table) => cluster.configs(table)))).flat();
    return info.replicas <= held &&
      configs.every(({ primary, secondaries }) => primary && secondaries.length + 1 === MEMBERS);
  };
  const options = { timeoutMs: cluster.recoveryMs, intervalMs: 1000 };
  await withDiskFault(
    context,
    "errors",
    `${west.dir}/${name}/disk2/*`,
    () => waitForSuccess("R1: the repair of a lost disk", isRepaired, options),
  );
  return `one disk of ${name} fails until its replicas have been rebuilt`;
}

async function lackOfCpu({ cluster: { west }, chance }: FaultContext): Promise<string> {
  const ends = west.names.map((name) => starveCpu(west.pidOf(name), 0.1));
  await sleep(10_000);
  for (const end of ends) end();
  // A longer stall makes timeouts fire together with the responses that they wait for.
  const name = chance.pick(west.metas);
  west.pause(name);
  await sleep(3000).finally(() => west.resume(name));
  return `all servers run a tenth of the time for 10 s, and then ${name} stalls for 3 s`;
}

async function storeRestart({ cluster: { stores: [store] } }: FaultContext): Promise<string> {
  await store.kill();
  await sleep(5000);
  await store.start();
  return "ZooKeeper, down for 5 s";
}

async function repositoryOutage(context: FaultContext): Promise<string> {
  const { west, repositoryDir, recoveryMs } = context.cluster;
  const backup = west.shell(`backup_app ${TABLE} -b ${REPOSITORY}`, recoveryMs);
  await withDiskFault(context, "errors", `${repositoryDir}/*`, () => sleep(15_000));
  await expectVerifiedBackup(context, await backup);
  return "EIO in the backup repository for 15 s, during backup_app";
}

/** A backup that a fault has hit may fail, but must not stall. */
async function expectVerifiedBackup({ cluster }: FaultContext, result: ShellResult): Promise<void> {
  const { code, isTimedOut, json, text } = result;
  if (isTimedOut) throw new Error(`R2: ${text}`);
  if (code !== 0) return;
  await cluster.west.must(`verify_backup ${json.backup} -b ${REPOSITORY}`, cluster.recoveryMs)
    .catch((error) => Promise.reject(new Error(`R4: backup_app succeeded, but ${error.message}`)));
}

/** Snapshots fail while a server stalls, and one succeeds. Then the leader that numbered them is replaced during a backup. */
async function backupFailover(context: FaultContext): Promise<string> {
  const { west, recoveryMs } = context.cluster;
  const name = victimOf(context);
  const point = () => west.admin.backups.restorePoint(`p${Date.now()}`, REPOSITORY);
  for (let i = 0; i < 4; i++) {
    west.pause(name);
    const attempt = point().catch(() => {});
    await sleep(1200).finally(() => west.resume(name));
    await attempt;
  }
  await waitForSuccess("R2: a restore point", point);
  // A third of the usual limit is ample for a failover, but not for retries with stale snapshot numbers.
  const backup = west.shell(`backup_app ${WIDE_TABLE} -b ${REPOSITORY}`, recoveryMs / 3);
  await sleep(1000);
  const leader = await replaceLeader(context);
  await expectVerifiedBackup(context, await backup);
  return `${name} stalls during restore points, and then ${leader} during backup_app`;
}

/** Replaces the leader once the command has started a move. The command must finish its work under the next one. */
async function underFailover(context: FaultContext, command: string): Promise<string> {
  const { west, recoveryMs } = context.cluster;
  const result = west.shell(command, recoveryMs);
  await waitForSuccess(`the first move of "${command}"`, async () => {
    const { running, started } = await west.admin.balance("status");
    return running && started > 0;
  });
  const leader = await replaceLeader(context);
  const { code, text } = await result;
  if (code !== 0) throw new Error(`R4: the new meta leader has not resumed the run: ${text}`);
  const { next } = await west.admin.balance("plan");
  if (next.length > 0) throw new Error(`R4: ${next.length} moves are left, but ${text}`);
  return `${leader} during "${command}"`;
}

async function balanceFailover(context: FaultContext): Promise<string> {
  const { cluster, cluster: { west } } = context;
  await west.admin.balance("stop");
  // One server leads all its partitions, which takes several rounds of moves to undo.
  const to = west.addressOf(victimOf(context));
  const isGathered = async () => {
    const configs = (await Promise.all(TABLES.map((table) => cluster.configs(table)))).flat();
    const left = configs.filter(({ secondaries }) => secondaries.includes(to));
    for (const { partition, primary: from } of left) {
      await west.admin.moveReplica({ partition, kind: "movePrimary", from, to }).catch(() => {});
    }
    return left.length === 0;
  };
  await waitFor("the primaries to gather", isGathered, { intervalMs: 500 });
  return await underFailover(context, "balance");
}

async function drainFailover(context: FaultContext): Promise<string> {
  const { west, recoveryMs } = context.cluster;
  if (west.replicas.length <= MEMBERS) return "nothing, because no server can be drained";
  const address = west.addressOf(victimOf(context));
  await west.admin.balance("stop");
  const what = await underFailover(context, `drain ${address}`);
  const { replicas } = (await west.admin.listNodes()).find(({ node }) => node === address);
  if (replicas > 0) throw new Error(`R4: drain succeeded, but ${replicas} replicas are left`);
  await west.must(`undrain ${address}; balance`, recoveryMs);
  return what;
}

async function followerKill({ cluster: { east } }: FaultContext): Promise<string> {
  await east.kill("r1");
  await sleep(10_000);
  await east.start("r1");
  return "the follower's replica server, down for 10 s";
}

async function restoreKill(context: FaultContext): Promise<string> {
  const { cluster: { west, recoveryMs }, workload } = context;
  const written = workload.written.slice(-500);
  const { backup } = await west.must(`backup_app ${TABLE} -b ${REPOSITORY}`, recoveryMs);
  const name = `restored${backup}`;
  const restore = west.shell(
    `restore_app ${TABLE} -b ${REPOSITORY} -t ${backup} -n ${name}`,
    recoveryMs,
  );
  await sleep(1000 + context.chance.below(2000));
  const what = await kill(context);
  const { code, text } = await restore;
  if (code !== 0) throw new Error(`R4: a restore has not survived a crash: ${text}`);
  await using client = west.openClient(10_000);
  await readWritten({ written, table: client.table(name) }, workload.violations, []);
  await west.must(`drop ${name} -r 1`, recoveryMs);
  return `${what}, during restore_app`;
}

async function splitKill(context: FaultContext): Promise<string> {
  const { cluster, chance } = context;
  const table = chance.pick(ACCOUNT_TABLES);
  const { length } = await cluster.configs(table);
  if (length >= PARTITIONS_MAX) return await kill(context);
  const split = cluster.west.shell(`partition_split start ${table} --wait`, cluster.recoveryMs);
  await sleep(1000 + chance.below(1000));
  const what = await kill(context);
  const { code, text } = await split;
  const after = (await cluster.configs(table)).length;
  if (code === 0 && after !== 2 * length) throw new Error(`R4: ${after} partitions, but ${text}`);
  return `${what}, during a split of ${table}`;
}

async function rolling({ cluster, cluster: { west } }: FaultContext): Promise<string> {
  const names = west.names.filter((name) => !VETERANS.includes(name));
  for (const name of names) {
    await west.stop(name);
    await west.start(name);
    await cluster.waitForHealth();
  }
  return `${names.length} servers, one after the other`;
}
