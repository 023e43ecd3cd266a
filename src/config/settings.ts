// Every setting of the servers, declared once. The declaration gives the type, the flag, the key in the
// file, the check, the help and docs/reference/configuration.md. Names are flags and keys (`prepareTimeoutMs` is
// `--prepare-timeout` and `prepare-timeout = "3s"`), unique within a role. Groups whose fields equal an
// interface of a core (ReplicaSettings, RpcSettings) are handed to it as they are.

import { assert } from "../base/assert.ts";
import { BACKUP, DETECTOR, PEERS, PROCESS, RETENTION, RPC } from "./common_settings.ts";
import { type AnySetting, keyOf, type Values } from "./field.ts";
import type { Group, ServerRole } from "./group.ts";
import { BACKUP_RUNS, COLLECTOR, META_SERVER, PLACEMENT, RESTORE_POINTS } from "./meta_settings.ts";
import {
  ASIDE,
  BACKUP_SOURCE,
  CONTACT,
  DUPLICATION,
  ENGINE,
  EXPIRY,
  LOGS,
  REPLICA_SERVER,
  REPLICATION,
  ROW_RULES,
  SCRUB,
  SPLITS,
  TRACES,
} from "./replica_settings.ts";
import { MEMORY, OVERLOAD } from "./memory_settings.ts";
import { PROXY_SERVER } from "./proxy_settings.ts";
import { REDIS_CLIENTS, REDIS_FRONT, REDIS_LISTENER } from "./redis_settings.ts";
import { SECURITY, securityProblems } from "./security_settings.ts";

/** All groups, in the order of the documentation. */
export const GROUPS = {
  process: PROCESS,
  memory: MEMORY,
  security: SECURITY,
  metaServer: META_SERVER,
  replicaServer: REPLICA_SERVER,
  proxyServer: PROXY_SERVER,
  redisFront: REDIS_FRONT,
  redisListener: REDIS_LISTENER,
  redisClients: REDIS_CLIENTS,
  detector: DETECTOR,
  placement: PLACEMENT,
  collector: COLLECTOR,
  contact: CONTACT,
  replication: REPLICATION,
  overload: OVERLOAD,
  logs: LOGS,
  engine: ENGINE,
  expiry: EXPIRY,
  rowRules: ROW_RULES,
  splits: SPLITS,
  scrub: SCRUB,
  backupSource: BACKUP_SOURCE,
  retention: RETENTION,
  aside: ASIDE,
  traces: TRACES,
  backup: BACKUP,
  peers: PEERS,
  duplication: DUPLICATION,
  backupRuns: BACKUP_RUNS,
  restorePoints: RESTORE_POINTS,
  rpc: RPC,
} as const;

/** Values of all groups; those of groups a role does not read are the defaults. */
export type Settings = {
  readonly [Name in keyof typeof GROUPS]: Values<(typeof GROUPS)[Name]["fields"]>;
};

/** One setting with its place. */
export interface Declared {
  readonly group: keyof typeof GROUPS;
  readonly name: string;
  /** Flag without dashes, and key in the file. */
  readonly key: string;
  readonly field: AnySetting;
}

/** Settings of a role, or of all roles, in the order of the documentation. */
export function declaredSettings(role?: ServerRole): Declared[] {
  const all: Declared[] = [];
  for (const [groupName, { roles, prefix, fields }] of Object.entries<Group>(GROUPS)) {
    if (role !== undefined && !roles.includes(role)) continue;
    for (const [name, field] of Object.entries(fields)) {
      if (role !== undefined && field.notFor === role) continue;
      const key = prefix === undefined ? keyOf(name, field) : `${prefix}-${keyOf(name, field)}`;
      all.push({ group: groupName as keyof typeof GROUPS, name, key, field });
    }
  }
  const keys = new Set(all.map(({ key }) => key));
  assert(role === undefined || keys.size === all.length, "Two settings have one name", { role });
  return all;
}

/** Other names under which flags, variables and files may give a setting. */
const ALIASES = { "peer-plain": "trusted-network", "redis-plain-passwords": "trusted-network" };

/** The same settings, preceded by their aliases. */
export function withAliases(declared: readonly Declared[]): Declared[] {
  const aliases = Object.entries(ALIASES).flatMap(([alias, name]) =>
    declared.filter(({ key }) => key === name).map((one) => ({ ...one, key: alias }))
  );
  return [...aliases, ...declared];
}

const SHORT = { leaseMs: 2500, graceMs: 3000 } as const;
/** The defaults of earlier builds, and of clusters whose other settings were chosen to fit them. */
const LONG = { leaseMs: 5000, graceMs: 6000 } as const;
const BEACONS_PER_LEASE = 5;

/** The failure detector's settings without `auto`, for each side. All in ms. */
export interface DetectorTimings {
  readonly meta: {
    readonly beaconIntervalMs: number;
    readonly leaseMs: number;
    readonly graceMs: number;
    readonly shortLeases?: typeof SHORT;
  };
  readonly replica: {
    readonly beaconIntervalMs: number;
    readonly leaseMs: number;
    readonly formerLeaseMs: number;
  };
}

/** Resolves `auto` (docs/internals/meta.md, "Failure detector"). */
export function detectorTimings(
  { detector, contact }: Pick<Settings, "detector" | "contact">,
): DetectorTimings {
  const { beaconIntervalMs } = detector;
  const isAuto = detector.leaseMs === "auto" && detector.graceMs === "auto";
  const isShort = isAuto && contact.serveWithoutMeta &&
    beaconIntervalMs <= GROUPS.detector.fields.beaconIntervalMs.default &&
    contact.leaseSafetyMs <= GROUPS.contact.fields.leaseSafetyMs.default;
  const longMs = detector.leaseMs === "auto" ? LONG.leaseMs : detector.leaseMs;
  const grace = detector.graceMs === "auto"
    ? { graceMs: LONG.graceMs, shortLeases: SHORT }
    : { graceMs: detector.graceMs };
  const leaseMs = isShort ? SHORT.leaseMs : longMs;
  return {
    meta: { beaconIntervalMs, leaseMs: longMs, ...grace },
    replica: {
      beaconIntervalMs: Math.min(beaconIntervalMs, leaseMs / BEACONS_PER_LEASE),
      leaseMs,
      formerLeaseMs: longMs,
    },
  };
}

/** What no single setting can check. @returns One message per broken rule. */
export function checkTogether(settings: Settings, role?: ServerRole): string[] {
  const { beaconIntervalMs, leaseMs, graceMs } = detectorTimings(settings).meta;
  const problems = securityProblems(settings.security, role);
  if (graceMs <= leaseMs) {
    problems.push(
      `"grace" (${graceMs}ms) must be longer than "lease" (${leaseMs}ms), so that a server stops ` +
        "serving before its partitions are reassigned",
    );
  }
  if (leaseMs < beaconIntervalMs * 2) {
    problems.push(
      `"lease" (${leaseMs}ms) must be at least twice "beacon-interval" (${beaconIntervalMs}ms), ` +
        "so that the lease survives one lost heartbeat",
    );
  }
  if (settings.contact.leaseSafetyMs * 2 > leaseMs) {
    problems.push(
      `"lease-safety" (${settings.contact.leaseSafetyMs}ms) must be at most half of "lease" ` +
        `(${leaseMs}ms)`,
    );
  }
  if (settings.rpc.reconnectMinMs > settings.rpc.reconnectMaxMs) {
    problems.push(`"rpc-reconnect-min" must not exceed "rpc-reconnect-max"`);
  }
  const { zookeeperTlsCa, zookeeperTlsCert, zookeeperTlsKey } = settings.metaServer;
  if (
    zookeeperTlsCert + zookeeperTlsKey !== "" &&
    [zookeeperTlsCa, zookeeperTlsCert, zookeeperTlsKey].includes("")
  ) {
    problems.push(
      '"zookeeper-tls-cert" and "zookeeper-tls-key" must be set together, and require ' +
        '"zookeeper-tls-ca"',
    );
  }
  const servers = [settings.metaServer, settings.replicaServer, settings.proxyServer];
  for (const { listen, advertise } of [...servers, settings.redisFront]) {
    if (advertise === "" && isWildcard(listen)) {
      problems.push(
        `"listen" (${listen}) is a wildcard address, which clients cannot connect to: set ` +
          `"advertise" to this server's reachable address, such as --advertise 10.0.0.1:34801`,
      );
    }
    if (isWildcard(advertise)) {
      problems.push(`"advertise" (${advertise}) must be an address that others can connect to`);
    }
  }
  return problems;
}

function isWildcard(address: string): boolean {
  return /^(0\.0\.0\.0|\[[0:]+\]|\*):\d+$/.test(address);
}
