// Which clusters meta knows, and what is kept from users of a table that several of them have.

import assert from "node:assert/strict";
import { clusterProblem } from "../../../../src/meta/regions/clusters.ts";
import { type ClusterRecord, dupEnv, ROLE_ENV } from "../../../../src/schema/dup_records.ts";
import { Err, World } from "../world.ts";
import { assertRefused } from "../../../support/errors.ts";

const WEST: ClusterRecord = { name: "west", id: 1, metas: [], self: true };
const EAST: ClusterRecord = { name: "east", id: 2, metas: ["e1:1"], self: false };

Deno.test("An id names one cluster for ever, and a cluster has one", () => {
  const known = [WEST, EAST];
  const refused: [ClusterRecord, RegExp][] = [
    [{ ...EAST, name: "north" }, /ID 2 belongs to cluster "east"/],
    [{ ...EAST, id: 3 }, /Cluster "east" has ID 2/],
    [{ ...WEST, name: "north", id: 3 }, /This cluster is "west" with ID 1/],
    [{ ...EAST, self: true }, /ID 2 belongs to cluster "east"/],
    [{ ...EAST, name: "north", id: 0 }, /expected 1 to 127/],
    [{ ...EAST, name: "a b", id: 3 }, /expected 1 to 64/],
    [{ ...EAST, name: "north", id: 3, metas: [] }, /needs meta server addresses/],
    [{ ...EAST, name: "north", id: 3, metas: ["n1"] }, /expected host:port/],
  ];
  for (const [record, reason] of refused) assert.match(clusterProblem(known, record)!, reason);
  assert.equal(clusterProblem(known, { ...EAST, metas: ["e2:1"] }), undefined, "it has moved");
  assert.equal(clusterProblem(known, { ...EAST, name: "north", id: 3 }), undefined);
});

Deno.test("Clusters are stored, outlive the leader, and are told to servers", () => {
  const w = new World(3);
  assert.deepEqual(w.ok("clusters", { add: undefined }).clusters, []);
  assert.equal(w.tree.has("/clusters"), false, "nothing is stored before the first");
  w.ok("clusters", { add: EAST });
  w.ok("clusters", { add: WEST });
  w.restartMeta();
  assert.deepEqual(w.ok("clusters", { add: undefined }).clusters, [WEST, EAST]);
  w.run(5000);
  const [name, node] = [...w.nodes][0]!;
  const { incarnation } = node;
  const stats = { disks: [], draining: false } as never;
  const sync = w.ok("configSync", { node: name, incarnation, replicas: [], stats });
  assert.deepEqual(sync.clusters, [WEST, EAST]);
});

Deno.test("What duplications say in a table's variables is theirs to change", () => {
  const w = new World(3);
  w.ok("clusters", { add: EAST });
  w.table("t");
  const infoOf = () => w.core.reign!.cluster.byName("t")!.info;
  const dup = JSON.stringify({ cluster: 2, table: "t" });
  const change = (revision: number, set: Map<string, string>, remove: string[] = []) =>
    w.ask("changeDups", { table: "t", revision, set, remove })!;
  const set = new Map([[dupEnv(1), dup], [ROLE_ENV, '{"term":1,"self":1,"masters":[1]}']]);
  assert.equal(change(infoOf().revision + 1, set).error, Err.TRY_AGAIN);
  assert.equal(
    change(infoOf().revision, new Map([["default_ttl", "1"]])).error,
    Err.INVALID_ARGUMENT,
  );
  assert.equal(change(infoOf().revision, set).error, Err.OK);
  const none = { set: new Map(), keys: [] };
  const edit = (
    action: "set" | "delete" | "clear",
    more: Partial<Record<"set" | "keys", unknown>>,
  ) => w.ask("updateTableEnvs", { table: "t", action, ...none, ...more } as never)!;
  assert.match(edit("set", { set }).detail, /is managed by the duplication commands/);
  assert.equal(edit("delete", { keys: [dupEnv(1)] }).error, Err.INVALID_ARGUMENT);
  for (const keys of [[], ["dup"]]) assert.equal(edit("clear", { keys }).error, Err.OK);
  assert.deepEqual([...infoOf().envs], [...set, ["default.redis.pipelines", "ordered"]]);
  const other = w.ask("clusters", { add: { ...WEST, id: 5 } })!;
  assert.match(
    other.detail,
    /cluster's ID is 1 and cannot change, because the rows of table "t" contain it/,
  );
  const drop = { name: "t", reserveSeconds: 0, successIfNotExists: false };
  assert.match(w.ask("dropTable", drop)!.detail, /"t" in east: remove_dup t 1/);
  assertRefused(
    w.ask("renameTable", { oldName: "t", newName: "u" }),
    "INVALID_ARGUMENT",
    "remove_dup",
  );
  assert.equal(change(infoOf().revision, new Map(), [dupEnv(1)]).error, Err.OK);
  assert.equal(w.ask("renameTable", { oldName: "t", newName: "u" })!.error, Err.OK);
});

Deno.test("Who asks for routes hears who takes the writes of a copy, but not while that changes", () => {
  const w = new World(3);
  w.ok("clusters", { add: WEST });
  w.ok("clusters", { add: EAST });
  w.table("t");
  const told = (role: object) => {
    const { revision } = w.core.reign!.cluster.byName("t")!.info;
    const set = new Map([[ROLE_ENV, JSON.stringify(role)]]);
    w.ok("changeDups", { table: "t", revision, set, remove: [] });
    return w.ok("queryConfig", { table: "t", indices: [0], known: undefined }).writesGoTo;
  };
  assert.deepEqual(told({ term: 1, self: 1, masters: [1] }), []);
  assert.deepEqual(told({ term: 2, self: 1, masters: [1], next: [2] }), []);
  assert.deepEqual(told({ term: 2, self: 1, masters: [2], next: [2] }), []);
  assert.deepEqual(told({ term: 2, self: 1, masters: [2] }), ["east"]);
  assert.deepEqual(told({ term: 3, self: 1, masters: [2, 3] }), ["east", "cluster 3"]);
  assert.deepEqual(told({ term: 4, self: 1, masters: [1, 2] }), []);
});
