// A leader that does not know whether its store is the newest changes nothing, whatever it is asked: every request of meta
// is tried, also one that is added later. docs/internals/meta.md, "Detecting a stale metadata store".

import assert from "node:assert/strict";
import {
  META_REQUESTS,
  type MetaBody,
  type MetaRequestName,
} from "../../../../src/meta/state/io.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import type { Verifier } from "../../../../src/schema/access.ts";
import { Err, World } from "../world.ts";

const KEY = new Uint8Array(32).fill(7);
const VERIFIER: Verifier = { salt: KEY, iterations: 15_000, storedKey: KEY, serverKey: KEY };
const NEW_TABLE = { partitionCount: 1, maxReplicaCount: 3, envs: new Map<string, string>() };

/** A cluster in which every request finds something to change. */
function furnished() {
  const w = new World(4);
  const id = w.table("orders", 2);
  const gone = w.table("gone");
  w.ok("dropTable", { name: "gone", reserveSeconds: 0, successIfNotExists: false });
  w.run(1000);
  for (const name of ["ada", "eve"]) {
    w.ok("putUser", { name, action: "create", admin: false, verifier: VERIFIER });
  }
  for (const name of ["readers", "writers"]) w.ok("createRole", { name, admin: false });
  const config = w.stored(id);
  const [former] = config.secondaries;
  const { primary } = config;
  const spare = [...w.nodes.keys()].find((n) => n !== primary && !config.secondaries.includes(n))!;
  const { revision } = w.ok("listTables", { status: "available" }).tables[0]!;
  w.node(spare).up = false;
  w.run(8000);
  return { w, id, gone, config, former: former!, primary, spare, revision };
}

/** One request of each kind, that would change something if it can change anything. */
function bodiesFor(
  { w, id, gone, config, former, primary, spare, revision }: ReturnType<typeof furnished>,
): Record<MetaRequestName, unknown> {
  const head = { node: primary, incarnation: 1 };
  const stats = { replicas: 0, primaries: 0, diskTotalBytes: 0, diskFreeBytes: 0, draining: false };
  const bodies: { [Name in MetaRequestName]: MetaBody<Name> } = {
    queryConfig: { table: "orders", indices: [], known: undefined },
    beacon: {
      ...{ ...head, sentAt: w.mono, shardPorts: [7], redisPorts: [], httpPort: 8 },
      ...{ labels: new Map(), store: w.node(primary).store, leaseMs: 5000 },
      ...{ mark: w.node(primary).mark, hears: true, misses: false, replicaCapacity: 0 },
    },
    configSync: { ...head, replicas: [], stats: { ...stats, disks: [] } },
    updateConfig: w.request(config, "DOWNGRADE_TO_INACTIVE", former, primary),
    createTable: { ...NEW_TABLE, name: "new", successIfExists: false },
    dropTable: { name: "orders", reserveSeconds: 0, successIfNotExists: false },
    recallTable: { tableId: gone, newName: "" },
    renameTable: { oldName: "orders", newName: "sales" },
    listTables: { status: undefined },
    updateTableEnvs: {
      table: "orders",
      action: "set",
      set: new Map([["business.info", "x"]]),
      keys: [],
    },
    setMaxReplicaCount: { table: "orders", maxReplicaCount: 2 },
    listNodes: {},
    clusterInfo: {},
    controlMeta: { level: undefined },
    propose: {
      ...{ partition: partitionId(id, 0), change: "DOWNGRADE_TO_SECONDARY", target: "" },
      ...{ node: primary, force: false, empty: false },
    },
    balance: { action: "start" },
    moveReplica: {
      move: { partition: partitionId(id, 0), kind: "movePrimary", from: primary, to: former },
    },
    drain: { node: primary, drained: true },
    excludeNode: { node: primary, excluded: true },
    forgetNode: { node: spare },
    putUser: { name: "ida", action: "create", admin: false, verifier: VERIFIER },
    dropUser: { name: "eve" },
    listUsers: {},
    grant: { user: "ada", rights: ["read"], table: "orders", revoke: false },
    createRole: { name: "owners", admin: false },
    dropRole: { name: "writers" },
    grantRole: { role: "readers", user: "ada", revoke: false },
    listRoles: {},
    importUsers: { users: [], roles: [] },
    syncUsers: { version: 0, digest: "" },
    recover: { action: "start", nodes: [], skipBadNodes: false, skipLostPartitions: false },
    reportStored: { ...head, store: "", isServing: false, tables: [], replicas: [] },
    blackList: { action: "add", node: primary },
    dddDiagnose: { tableId: 0 },
    splitTable: { table: "orders", action: "start", partitionCount: 0, parent: undefined },
    clusters: { add: { name: "west", id: 1, metas: [], self: true } },
    changeDups: { table: "orders", revision, set: new Map([["dup.1", "{}"]]), remove: [] },
  };
  return bodies;
}

function content(w: World): string {
  const { tree } = w;
  return [...tree.values()].map(({ path, version }) => `${path} ${version}`).sort().join("\n");
}

/** What of the store a request changes, and how it was answered at once. */
function tryOne(name: MetaRequestName, isInDoubt: boolean) {
  const cluster = furnished();
  const { w } = cluster;
  const bodies = bodiesFor(cluster);
  if (isInDoubt) {
    for (const node of w.nodes.values()) node.syncs = false;
    w.restartMeta();
    assert.notEqual(w.core.reign!.doubt, undefined);
  }
  const before = content(w);
  const answer = w.ask(name, bodies[name] as never);
  // What only begins something in memory may write a moment later.
  if (!isInDoubt) w.run(500);
  return { hasChanged: content(w) !== before, answer };
}

/** They ask, or change what only this leader remembers. */
const ONLY_ASK: readonly MetaRequestName[] = [
  ...["queryConfig", "beacon", "configSync", "listTables", "listNodes", "clusterInfo"] as const,
  ...["controlMeta", "listUsers", "listRoles", "syncUsers", "recover", "reportStored"] as const,
  "dddDiagnose",
];

for (const name of Object.keys(META_REQUESTS) as MetaRequestName[]) {
  Deno.test(`In doubt of its store a leader changes nothing: ${name}`, () => {
    const doubtful = tryOne(name, true);
    assert.equal(doubtful.hasChanged, false);
    if (ONLY_ASK.includes(name)) return;
    // Requests of servers wait for their answer.
    if (name !== "updateConfig") assert.equal(doubtful.answer?.error, Err.SERVICE_NOT_ACTIVE);
    // Shares are equal here.
    if (name === "balance") return;
    assert.ok(tryOne(name, false).hasChanged, "the same request changes a store without doubt");
  });
}
