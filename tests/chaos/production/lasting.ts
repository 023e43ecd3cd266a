// The lasting faults of the suite "production". Each keeps a party away that the cluster does not need, and checks that writes
// continue and that the servers' resources level off meanwhile (R8). See tests/chaos/README.md.

import { Redis } from "ioredis";
import { securityFlags } from "../../../roles/tools/onebox/secured.ts";
import { sleep } from "../../../src/base/async.ts";
import { StoreError, type Table } from "../../../src/client/mod.ts";
import { parseAddress } from "../../../src/rpc/tcp_transport.ts";
import { Front } from "../../support/redis_front.ts";
import { waitFor, waitForSuccess } from "../../support/wait.ts";
import { TABLE } from "../cluster.ts";
import { APPLICATION, BULK_TABLE, DISK_MIB, POLICY, REPOSITORY, VETERANS } from "./cluster.ts";
import type { Fault, FaultContext } from "./faults.ts";
import { Resources } from "./resources.ts";

/** The cluster may take this long to notice an absence. No write may fail afterwards. */
const NOTICE_MS = 20_000;
const SAMPLES = 40;
const [BULK_KEYS, BULK_VALUE_BYTES, BULK_BATCH] = [200, 10_000, 20];
/** The log of the bulk table reaches the size of a disk within this part of an absence, at a rate within these bounds. */
const FILL_PART = 1 / 3;
const [RATE_MIN, RATE_MAX] = [500_000, 4_000_000];

interface Context extends FaultContext {
  /** The client of the bulk table. */
  readonly bulk: Table;
}

interface Party {
  /** Takes the party away. @returns What brings it back, and checks that it works again. */
  leave(context: Context): Promise<() => Promise<unknown>>;
  /** The servers retain log for it, so the bulk table is written while it is away. */
  readonly holdsLog?: true;
}

const PARTIES: Readonly<Record<string, Party>> = {
  standby: { leave: killStandby },
  zookeeper: { leave: killZooKeeperMember },
  replica: { leave: freezeReplicaServer, holdsLog: true },
  gateway: { leave: freezeGateway },
  follower: { leave: killFollower, holdsLog: true },
  subscriber: { leave: abandonSubscription, holdsLog: true },
  repository: { leave: failRepository, holdsLog: true },
  collector: { leave: stopCollector },
};

/** One fault for each party, and one for all together. */
export const LASTING_FAULTS: Readonly<Record<string, Fault>> = Object.fromEntries(
  [...Object.keys(PARTIES).map((name) => [name, [name]]), ["all", Object.keys(PARTIES)]]
    .map(([name, names]) => [`${name}-away`, { run: (context) => keepAway(context, names) }]),
);

async function keepAway(given: FaultContext, names: readonly string[]): Promise<string> {
  const { cluster, cluster: { west, awayMs } } = given;
  await using client = west.openClient(cluster.clientMs);
  const context = { ...given, bulk: client.table(BULK_TABLE) };
  const returns = [];
  for (const name of names) returns.push(await PARTIES[name]!.leave(context));
  await sleep(NOTICE_MS);
  const problems = await watch(context, names.some((name) => PARTIES[name]!.holdsLog));
  for (const line of problems) given.report(`R8: without ${names.join(", ")}: ${line}`);
  for (const bringBack of returns.toReversed()) await bringBack();
  // A consumer that was not away has kept its position. R3 checks that for the subscription of the wide table.
  await waitForPolicy(context, "its health", ({ healthy }) => healthy);
  return `${names.join(", ")} away for ${awayMs / 60_000} minutes`;
}

/** Lets the time of an absence pass. @returns What was wrong in it. */
async function watch({ cluster, workload, bulk, print }: Context, fillsDisks: boolean) {
  const { west, awayMs } = cluster;
  const failures = () => workload.once.notDone + workload.once.unknown;
  const [written, failed] = [workload.written.length, failures()];
  const stops = () => west.countInLogs("Out of disk space");
  const stopsBefore = stops();
  const resources = new Resources(west, VETERANS, Math.min(15_000, awayMs / SAMPLES));
  const end = AbortSignal.timeout(awayMs);
  const errors = await (fillsDisks ? overwrite(bulk, awayMs, end) : sleep(awayMs).then(() => []))
    .finally(() => resources.stop());
  const { violations, summary } = resources.judge(true);
  print(summary.join("\n"));
  return [
    ...workload.written.length === written ? ["no write was acknowledged"] : [],
    ...failures() > failed ? [`${failures() - failed} writes failed`] : [],
    ...errors.length > 0 ? [`${errors.length} bulk writes failed, first with ${errors[0]}`] : [],
    ...stops() > stopsBefore
      ? [`servers ran out of disk space ${stops() - stopsBefore} times`]
      : [],
    ...violations,
  ];
}

/** Overwrites the same rows, so that only the log grows. @returns The errors. */
async function overwrite(table: Table, awayMs: number, end: AbortSignal): Promise<string[]> {
  const wanted = DISK_MIB * 2 ** 20 / (FILL_PART * awayMs / 1000);
  const batchMs = 1000 * BULK_BATCH * BULK_VALUE_BYTES /
    Math.max(RATE_MIN, Math.min(RATE_MAX, wanted));
  const errors: string[] = [];
  for (let next = 0; !end.aborted;) {
    const rows = Array.from({ length: BULK_BATCH }, () => ({
      hashKey: `k${next++ % BULK_KEYS}`,
      sortKey: "",
      value: crypto.getRandomValues(new Uint8Array(BULK_VALUE_BYTES)),
    }));
    const write = table.batchSet(rows).catch((error) => errors.push(String(error)));
    await Promise.all([write, sleep(batchMs)]);
  }
  return errors;
}

async function killStandby({ cluster: { west } }: Context) {
  const leader = await west.leader();
  const name = west.metas.find((one) => one !== leader && !VETERANS.includes(one))!;
  await west.kill(name);
  return () => west.start(name);
}

async function killZooKeeperMember({ cluster: { stores }, chance }: Context) {
  const member = chance.pick(stores);
  await member.kill();
  return () => member.start();
}

/** Its kernel still accepts connections, unlike that of a killed server. */
async function freezeReplicaServer({ cluster: { west }, chance }: Context) {
  const name = chance.pick(west.replicas.filter((one) => !VETERANS.includes(one)));
  west.pause(name);
  return async () => west.resume(name);
}

/** A separate gateway freezes while the servers hold a subscription and a blocked pop for its clients. */
async function freezeGateway({ cluster: { west } }: Context) {
  Deno.mkdirSync(`${west.dir}/gateway/log`, { recursive: true });
  const gateway = await new Front({ metas: west.metaAddresses }, [
    ...securityFlags(west.dir, "gateway"),
    ...[`--cluster=${west.name}`, `--redis-tables=${TABLE}`],
    `--log-file=${west.dir}/gateway/log/server.log`,
  ]).start();
  const connect = () =>
    new Redis({
      ...parseAddress(gateway.address),
      ...{ username: APPLICATION.user, password: APPLICATION.password, tls: { ca: west.ca } },
    }).on("error", () => {});
  const [subscriber, blocked, other] = [connect(), connect(), connect()];
  await subscriber.subscribe("lasting");
  blocked.blpop("lasting", 0).catch(() => {});
  await waitFor("the pop to block", async () => /blocked_clients:1/.test(await other.info()));
  Deno.kill(gateway.pid, "SIGSTOP");
  return async () => {
    await using _ = gateway;
    Deno.kill(gateway.pid, "SIGCONT");
    await waitForSuccess("R8: a write through the gateway", () => other.set("returned", "1"))
      .finally(() => [subscriber, blocked, other].forEach((one) => one.disconnect()));
  };
}

async function killFollower({ cluster: { east, recoveryMs: timeoutMs }, bulk }: Context) {
  for (const name of east.names) await east.kill(name);
  return async () => {
    for (const name of east.names) await east.start(name);
    await using client = east.openClient(10_000);
    const rowsOf = async (table: Table) =>
      (await Array.fromAsync(table.fullScan(), (row) => `${row.hashKey} ${row.value.slice(0, 8)}`))
        .sort().join();
    const isEqual = async () => await rowsOf(client.table(BULK_TABLE)) === await rowsOf(bulk);
    const options = { timeoutMs, intervalMs: 2000 };
    await waitForSuccess("R8: the follower to get the bulk table's rows", isEqual, options);
  };
}

/** The log exceeds the disks, so the subscription must lose its position, and be told. */
async function abandonSubscription({ cluster: { west, recoveryMs }, bulk }: Context) {
  const feed = () => bulk.changes({ name: "abandoned", from: "rows" });
  for await (const { kind } of feed()) if (kind === "ready") break;
  return async () => {
    const [listed] = await west.must(`subscriptions ${BULK_TABLE}`, recoveryMs);
    const signal = AbortSignal.timeout(NOTICE_MS);
    const error = await Array.fromAsync(bulk.changes({ name: "abandoned", signal }), () => 0)
      .catch((error) => error);
    await feed().forget();
    if (listed?.state === "lost" && error instanceof StoreError) {
      if (error.codeName === "POSITION_LOST") return;
    }
    const result = error instanceof Error ? error : "no error";
    throw new Error(`R8: the subscription is ${listed?.state}, and its consumer got ${result}`);
  };
}

/** The archive of the bulk table gets a gap, which the policy must report, and the next backup must close. */
async function failRepository(context: Context) {
  const { west, repositoryDir, recoveryMs, awayMs } = context.cluster;
  west.disks.inject("errors", `${repositoryDir}/*`);
  const lostAt = Date.now() + NOTICE_MS + awayMs / 2;
  return async () => {
    west.disks.heal();
    const healedAt = Date.now();
    const spansOf = ({ moments }) => moments.find(({ table }) => table === BULK_TABLE).spans;
    // A scheduled backup that has waited for the repository closes the gap before the policy can report it.
    const isClosed = (policy) => spansOf(policy).some(({ from }) => from >= healedAt);
    const policy = await waitForPolicy(
      context,
      "a gap",
      (policy) => policy.problem === `The log archive has a gap: ${BULK_TABLE}` || isClosed(policy),
    );
    if (spansOf(policy).some(({ from, until }) => from <= lostAt && lostAt <= until)) {
      context.report("R8: the backup policy calls a time within the gap restorable");
    }
    await west.must(`backup_app ${BULK_TABLE} -b ${REPOSITORY}`, recoveryMs);
  };
}

/** @returns The backup policy, once it has the expected state. */
async function waitForPolicy({ cluster: { west, recoveryMs } }: Context, state: string, hasState) {
  let policy;
  await waitForSuccess(`R8: the backup policy to report ${state}`, async () => {
    [policy] = await west.admin.backups.policies([POLICY], 1);
    if (!hasState(policy)) throw new Error(JSON.stringify(policy));
    return true;
  }, { timeoutMs: recoveryMs, intervalMs: 3000 });
  return policy;
}

async function stopCollector({ cluster: { collector } }: Context) {
  await collector.stop();
  return async () => {
    const before = collector.exports;
    collector.start();
    await waitFor("R8: spans to be exported again", () => collector.exports > before);
  };
}
