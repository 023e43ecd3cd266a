// What is wrong with a cluster, in words that say what it means and what is hit, worst first. An operator
// who reads only this list knows whether to act. Pure. Levels: "critical" = some clients cannot read or write,
// or a server is lost; "warning" = a second failure would hurt; "info" = it heals by itself.

import { counted } from "../../../../src/base/format.ts";
import type { HotspotRow } from "../../watch/watching.ts";
import type { NodeView, Overview, PartitionView, Problem, TableView } from "./view.ts";
import { wrongClockText } from "../../../../src/base/clock_offset.ts";
import { type Work, workProblems } from "./work_problems.ts";

type Cluster = Work & Pick<Overview, "level" | "warning" | "metas" | "hotspots">;

/** How many times its share a server may lead. */
const SPREAD_MAX = 1.5;
/** Named of many partitions. */
const EXAMPLES_MAX = 6;
/** Share of a disk that should stay free. */
const DISK_FREE_MIN = 0.1;
/** The threshold of the alert PegasusWriteStalls. */
const STALLED_MS_PER_SECOND = 250;

/** Everything that is wrong; empty if nothing is. */
export function problemsOf(cluster: Cluster): Problem[] {
  const problems: Problem[] = [
    ...cluster.warning === "" ? [] : [{ level: "critical" as const, text: cluster.warning }],
    ...ofMetas(cluster),
    ...cluster.nodes.flatMap((node) => ofNode(node)),
    ...cluster.tables.flatMap((table) => ofTable(table)),
    ...ofRepairs(cluster),
    ...workProblems(cluster),
    ...ofServerCount(cluster),
    ...ofLevel(cluster),
    ...cluster.hotspots.map(ofHotspot),
    ...ofSpread(cluster),
  ];
  const order = ["critical", "warning", "info"];
  return problems.sort((a, b) => order.indexOf(a.level) - order.indexOf(b.level));
}

function ofMetas({ metas }: Cluster): Problem[] {
  const hasStandby = metas.some(({ state }) => state === "standby");
  const effect = hasStandby ? "" : ", and no standby is left to replace the leader";
  return metas.filter(({ state }) => state === "dead").map(({ address }) => ({
    level: hasStandby ? "warning" : "critical",
    text: `Meta server ${address} is dead${effect}: start it, or remove it with forget_node`,
  }));
}

function ofNode(node: NodeView): Problem[] {
  const { alive, numbers, diskTotalBytes, diskFreeBytes } = node;
  if (!alive) {
    const seconds = Math.round(node.beaconAgeMs / 1000);
    const left = node.replicas > 0
      ? `, still a member of ${counted(node.replicas, "partition")}`
      : "";
    return [{
      level: "critical",
      text: `Server ${node.node} is dead: last heartbeat ${duration(seconds)} ago${left}`,
    }];
  }
  const problems: Problem[] = [];
  if (node.degradation !== undefined) {
    const { state, evidence, action } = node.degradation;
    const text = `Server ${node.node} is ${state}: ${evidence}. Action: ${action}`;
    problems.push({ level: "warning", text });
  }
  const wrongClock = wrongClockText(node.node, node.clockOffsetMs ?? 0, node.isClockDisputed);
  if (wrongClock !== undefined) {
    problems.push({ level: node.isClockDisputed ? "critical" : "warning", text: wrongClock });
  }
  if (numbers?.logFailed) {
    const text = `Server ${node.node} cannot write its log: check its disk`;
    problems.push({ level: "critical", text });
  }
  if (numbers?.diskFull) {
    const text = `Server ${node.node} rejects writes: it is out of disk space or file descriptors`;
    problems.push({ level: "critical", text });
  }
  const stalledMs = Math.round(node.latest?.stalledMsPerSecond ?? 0);
  if (stalledMs >= STALLED_MS_PER_SECOND) {
    const text = `Server ${node.node} stalls writes for ${stalledMs} ms per second, because its ` +
      "storage engine does not keep up: check its disk and CPU, or lower the write rate";
    problems.push({ level: "warning", text });
  }
  for (const disk of node.badDisks) {
    problems.push({ level: "warning", text: `Server ${node.node}: data directory ${disk}` });
  }
  if (diskTotalBytes > 0 && diskFreeBytes / diskTotalBytes < DISK_FREE_MIN) {
    const percent = Math.floor(100 * diskFreeBytes / diskTotalBytes);
    problems.push({
      level: "warning",
      text: `Server ${node.node} has only ${percent} % free disk space`,
    });
  }
  return problems;
}

/** "4 seconds", "3 minutes", "2 hours". */
function duration(seconds: number): string {
  if (seconds < 120) return counted(seconds, "second");
  if (seconds < 7200) return counted(Math.floor(seconds / 60), "minute");
  return counted(Math.floor(seconds / 3600), "hour");
}

function ofTable({ name, partitions }: TableView): Problem[] {
  const problems: Problem[] = [];
  const tell = (health: PartitionView["health"], what: string): void => {
    const hit = partitions.filter((partition) => partition.health === health);
    for (const [cause, same] of Map.groupBy(hit, (one) => one.writeProblem)) {
      const share = `${same.length} of ${counted(partitions.length, "partition")}`;
      const text = `Table ${name}: ${share} ${what} (${examples(same)})`;
      problems.push({
        level: "critical",
        text: cause === undefined ? text : `${text}. Cause: ${cause}`,
      });
    }
  };
  tell("unreadable", "without a primary, unavailable for reads and writes");
  tell("unwritable", "unavailable for writes");
  return problems;
}

/** One line for each state of repair, because one lost server affects every table in the same way. */
function ofRepairs({ nodes, tables }: Cluster): Problem[] {
  const problems: Problem[] = [];
  const tableOf = new Map(tables.flatMap((table) => table.partitions.map((one) => [one, table])));
  const all = [...tableOf.keys()];
  const tell = (level: Problem["level"], hit: readonly PartitionView[], what: string): void => {
    if (hit.length === 0) return;
    const own = [...new Set(hit.map((one) => tableOf.get(one)!))];
    const total = own.reduce((sum, { partitions }) => sum + partitions.length, 0);
    const share = `${hit.length} of ${counted(total, "partition")}`;
    problems.push({ level, text: `${tableNames(own)}: ${share} ${what} (${examples(hit)})` });
  };
  const degraded = all.filter(({ health }) => health === "degraded");
  for (const [count, same] of Map.groupBy(degraded, (one) => tableOf.get(one)!.maxReplicaCount)) {
    tell("warning", same, `with fewer than ${count} members, still readable and writable`);
  }
  tell("info", all.filter(({ learners }) => learners.length > 0), "being copied to another server");
  // Without a spare server, nothing happens at the end of a countdown.
  const alive = nodes.filter((node) => node.alive).length;
  const waiting = all.filter((one) =>
    one.wait !== undefined &&
    !(one.health === "degraded" && alive < tableOf.get(one)!.maxReplicaCount)
  );
  const byReason = [...Map.groupBy(waiting, ({ wait }) => wait!.reason).values()];
  for (const same of byReason.sort((a, b) => b.length - a.length).slice(0, EXAMPLES_MAX)) {
    tell("info", same, waitText(same));
  }
  return problems;
}

function tableNames(tables: readonly TableView[]): string {
  const named = tables.slice(0, EXAMPLES_MAX).map(({ name }) => name).join(", ");
  if (tables.length === 1) return `Table ${named}`;
  return `Tables ${named}${tables.length > EXAMPLES_MAX ? ", ..." : ""}`;
}

/** The longest times of partitions that wait for the same reason. */
function waitText(same: readonly PartitionView[]): string {
  const [waited, left] = (["waitedMs", "leftMs"] as const).map((key) =>
    Math.ceil(Math.max(...same.map(({ wait }) => wait![key] ?? 0)) / 1000)
  );
  const past = waited === 0 ? "" : ` for ${duration(waited!)}`;
  const future = left === 0 ? "" : `, with about ${duration(left!)} left`;
  return `waiting${past}${future}: ${same[0]!.wait!.reason}`;
}

/** Tables that cannot be healed before there are more servers. */
function ofServerCount({ nodes, tables }: Cluster): Problem[] {
  const alive = nodes.filter((node) => node.alive).length;
  const short = tables.filter(({ maxReplicaCount, partitions }) =>
    alive < maxReplicaCount && partitions.some(({ health }) => health === "degraded")
  );
  if (short.length === 0) return [];
  const wanted = Math.max(...short.map(({ maxReplicaCount }) => maxReplicaCount));
  const text = `${tableNames(short)}: ${wanted} replicas are required, but only ` +
    `${counted(alive, "server")} ${alive === 1 ? "is" : "are"} alive: start another one`;
  return [{ level: "warning", text }];
}

function examples(hit: readonly PartitionView[]): string {
  const named = hit.slice(0, EXAMPLES_MAX).map(({ partition }) => partition).join(", ");
  return hit.length > EXAMPLES_MAX ? `${named}, ...` : named;
}

function ofHotspot(hotspot: HotspotRow): Problem {
  const { app_name: table, gpid, partition_index: index, kind, rate, score } = hotspot;
  const text =
    `Partition ${gpid} of table ${table} is hot: ${rate} ${kind}s per second, ${score} standard ` +
    `deviations above the others; "detect_hotkey ${table} ` +
    `${index}${kind === "write" ? " -t write" : ""}" finds the key`;
  const args = { table: String(table), partition: Number(index), hotkey_type: String(kind) };
  return {
    level: "warning",
    text,
    action: { label: "Find the hot key", operation: "detect_hotkey", args },
  };
}

/** Some servers lead much more than their share. */
function ofSpread({ nodes, tables }: Cluster): Problem[] {
  const partitions = tables.reduce((sum, table) => sum + table.partitions.length, 0);
  const able = nodes.filter(({ alive, draining, degradation }) =>
    alive && !draining && degradation?.state !== "excluded"
  );
  const [most] = able.toSorted((a, b) => b.primaries - a.primaries);
  if (most === undefined || able.length < 2) return [];
  const share = partitions / able.length;
  if (most.primaries <= share * SPREAD_MAX + 1) return [];
  const text = `Server ${most.node} is the primary of ${most.primaries} of ` +
    `${counted(partitions, "partition")}, but its fair share is ${Math.round(share)}: run ` +
    '"balance"';
  return [{ level: "info", text }];
}

function ofLevel({ level }: Cluster): Problem[] {
  if (level === "steady" || level === "lively") return [];
  const text = `The meta server repairs no partitions while its function level is "${level}"`;
  return [{ level: level === "stopped" ? "critical" : "warning", text }];
}
