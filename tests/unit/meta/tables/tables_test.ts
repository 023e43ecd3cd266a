// Stories of MetaCore: the life of a table, with crashes of meta between any two writes.

import assert from "node:assert/strict";
import { partitionId } from "../../../../src/base/ids.ts";
import { META_DEFAULTS, type MetaBody } from "../../../../src/meta/state/io.ts";
import { NAME_LEASE_MS } from "../../../../src/schema/messages/meta_rpc.ts";
import { Err, World } from "../world.ts";
import { assertNames, assertRefused } from "../../../support/errors.ts";

function creation(part: Partial<MetaBody<"createTable">> = {}): MetaBody<"createTable"> {
  return {
    name: "temp",
    partitionCount: 4,
    maxReplicaCount: 3,
    envs: new Map(),
    successIfExists: false,
    ...part,
  };
}

Deno.test("Create refuses what cannot be, with a reason", () => {
  const w = new World(3);
  const wrong: [Partial<MetaBody<"createTable">>, RegExp][] = [
    [{ name: "" }, /name/],
    [{ name: "a b" }, /name/],
    [{ name: "x".repeat(129) }, /name/],
    [{ partitionCount: 0 }, /Partition count 0: expected 1 to 1024/],
    [{ partitionCount: 1025 }, /Partition count/],
    [{ maxReplicaCount: 0 }, /Replica count 0: expected 1 to 5/],
    [{ maxReplicaCount: 6 }, /Replica count 6/],
    [{ maxReplicaCount: 4 }, /only 3 servers are alive/],
    [{ envs: new Map([["default_tl", "1"]]) }, /Unknown table setting "default_tl".*default_ttl/],
    [{ envs: new Map([["redis.slots", "true"]]), partitionCount: 6 }, /6: .*a power of two/],
  ];
  for (const [part, reason] of wrong) {
    const answer = w.ask("createTable", creation(part));
    assert.equal(answer?.error, Err.INVALID_ARGUMENT);
    assert.match(answer!.detail, reason);
  }
  assert.equal(w.ok("listTables", { status: undefined }).tables.length, 0);
});

Deno.test("Create is answered when everything is stored, and shows nothing before", () => {
  const w = new World(3, { storeBatch: 2 });
  w.holdStore = true;
  const token = w.send("createTable", creation({ partitionCount: 5 }));
  assert.equal(w.ok("listTables", { status: undefined }).tables.length, 0);
  for (let writes = 0; writes < 3; writes++) {
    assert.equal(w.answer(token), undefined);
    assert.notEqual(
      w.ask("queryConfig", { table: "temp", indices: [], known: undefined })?.error,
      0,
    );
    w.release();
  }
  assert.equal(w.ok("listTables", { status: undefined }).tables[0]!.status, "creating");
  assert.equal(
    w.proposals.length,
    0,
    "no server gets a partition of a table that may not come to be",
  );
  w.release();
  assert.equal(w.answer<"createTable">(token)?.response?.tableId, 1);
  assert.equal(
    w.ok("queryConfig", { table: "temp", indices: [], known: undefined }).partitions.length,
    5,
  );
});

Deno.test("Create of an existing table", () => {
  const w = new World(3);
  const id = w.table("temp", 4);
  assert.equal(w.ask("createTable", creation())?.error, Err.APP_EXIST);
  const successIfExists = true;
  assert.equal(w.ok("createTable", creation({ successIfExists })).tableId, id);
  const other = w.ask("createTable", creation({ successIfExists, partitionCount: 8 }));
  assert.equal(other?.error, Err.INVALID_ARGUMENT);
  assertNames(other!.detail, "4 partitions");
  const withLife = (seconds: string) =>
    w.ask(
      "createTable",
      creation({ successIfExists, envs: new Map([["default_ttl", seconds]]) }),
    );
  assert.equal(withLife("5")?.error, Err.INVALID_ARGUMENT);
  assert.match(withLife("5")!.detail, /"temp" already exists without default_ttl; set_app_envs /);
  const set = new Map([["default_ttl", "5"], ["manual_compact.disabled", "true"]]);
  w.ok("updateTableEnvs", { table: "temp", action: "set", set, keys: [] });
  assert.equal(withLife("5")?.response?.tableId, id, "it may have more than was asked for");
  assertRefused(withLife("6"), "INVALID_ARGUMENT", "default_ttl=5", "set_app_envs");
});

Deno.test("Where the keys of a table are is said when it is made, and never again", () => {
  const w = new World(3);
  const envs = new Map([["redis.slots", "true"]]);
  w.ok("createTable", creation({ envs }));
  w.ok("createTable", creation({ name: "other" }));
  const isSlotted = (table: string) =>
    w.ok("queryConfig", { table, indices: [], known: undefined }).isSlotted;
  w.run(1000);
  assert.deepEqual([isSlotted("temp"), isSlotted("other")], [true, false]);
  const update = (table: string, part: Partial<MetaBody<"updateTableEnvs">>) =>
    w.ask("updateTableEnvs", { table, action: "set", set: new Map(), keys: [], ...part })!;
  assertRefused(update("other", { set: envs }), "INVALID_ARGUMENT", "redis.slots");
  assertRefused(
    update("temp", { set: new Map([["redis.slots", "false"]]) }),
    "INVALID_ARGUMENT",
    "redis.slots",
  );
  assertRefused(
    update("temp", { action: "delete", keys: ["redis.slots"] }),
    "INVALID_ARGUMENT",
    "redis.slots",
  );
  assert.deepEqual(update("temp", { set: envs }).response?.envs, envs, "as it is");
  assert.deepEqual(update("temp", { action: "clear" }).response?.envs, envs);
  const again = w.ask("createTable", creation({ name: "other", envs, successIfExists: true }));
  assertRefused(again, "INVALID_ARGUMENT", "redis.slots");
});

Deno.test("Create twice at the same time makes one table", () => {
  const w = new World(3);
  w.holdStore = true;
  w.send("createTable", creation());
  assert.equal(w.ask("createTable", creation())?.error, Err.BUSY_CREATING);
});

Deno.test("Create is finished by the next leader, wherever it stopped", () => {
  for (let stored = 0; stored <= 4; stored++) {
    const w = new World(3, { storeBatch: 2 });
    w.holdStore = true;
    w.send("createTable", creation({ partitionCount: 5 }));
    for (let i = 0; i < stored; i++) w.release();
    w.holdStore = false;
    w.restartMeta();
    w.run(2000);
    const { tables } = w.ok("listTables", { status: undefined });
    if (stored === 0) {
      assert.equal(tables.length, 0);
      continue;
    }
    assert.equal(tables[0]!.status, "available");
    assert.equal(w.ok("listTables", { status: undefined }).health[0]!.healthy, 5);
  }
});

Deno.test("Drop takes everybody out, keeps the number, and recall brings the data's owners back", () => {
  const w = new World(3);
  const id = w.table("temp", 2);
  const before = [w.stored(id, 0), w.stored(id, 1)];
  const { expiresAt } = w.ok("dropTable", {
    name: "temp",
    reserveSeconds: 60,
    successIfNotExists: false,
  });
  assert.equal(expiresAt, Math.floor(w.wall / 1000) + 60);
  for (const [index, config] of before.entries()) {
    const after = w.stored(id, index);
    assert.equal(after.ballot, config.ballot + 1);
    assert.deepEqual([after.primary, after.secondaries], ["", []]);
    assert.deepEqual(after.lastDrops, [...config.secondaries, config.primary]);
    for (const name of after.lastDrops) {
      const report = w.report(after.partition, after.ballot, { committed: 3, maxPrepared: 3 });
      w.node(name).reports.set(after.partition, report);
    }
  }
  assert.equal(
    w.ask("queryConfig", { table: "temp", indices: [], known: undefined })?.error,
    Err.APP_NOT_EXIST,
  );
  for (const node of w.nodes.values()) {
    const answer = w.sync(node).response!;
    assert.equal(answer.configs[0]!.primary, "", "the replica is told that it is no member");
    assert.equal(answer.tables[0]!.status, "dropped");
    assert.deepEqual(answer.garbage, []);
  }
  const second = w.table("temp");
  assert.equal(second, id + 1, "numbers are not used again");
  const taken = w.ask("recallTable", { tableId: id, newName: "" });
  assert.equal(taken?.error, Err.INVALID_ARGUMENT);
  const early = w.ask("recallTable", { tableId: id, newName: "old" });
  assert.equal(early?.error, Err.BUSY, "clients may know it as the owner of the name");
  w.run(NAME_LEASE_MS);
  w.ok("recallTable", { tableId: id, newName: "old" });
  w.run(3000);
  const recalled = w.shown("old");
  assert.equal(recalled.primary, before[0]!.primary);
  assert.equal(recalled.secondaries.length, 2);
});

Deno.test("A dropped table whose name another one had since waits for clients that may still write to it", () => {
  const w = new World(3);
  const drop = () =>
    w.ok("dropTable", { name: "temp", reserveSeconds: 60, successIfNotExists: false });
  const recall = (tableId: number, newName: string) =>
    w.ask("recallTable", { tableId, newName })?.error;
  const first = w.table("temp");
  drop();
  w.run(1000);
  const second = w.table("temp");
  drop();
  assert.equal(recall(first, "first"), Err.BUSY, "the name is free, and was another one's");
  assert.equal(recall(second, "second"), 0, "it had the name last");
  assert.equal(recall(first, "first"), Err.BUSY, "the other one has given the name up");
  w.run(NAME_LEASE_MS);
  assert.equal(recall(first, "first"), 0);
});

Deno.test("A recall under another name keeps the old one from other tables", () => {
  const w = new World(3);
  const drop = () =>
    w.ok("dropTable", { name: "temp", reserveSeconds: 60, successIfNotExists: false });
  const first = w.table("temp");
  drop();
  w.run(NAME_LEASE_MS + 1000);
  const second = w.table("temp");
  drop();
  w.holdStore = true;
  const recall = w.send("recallTable", { tableId: second, newName: "second" });
  assert.equal(w.ask("createTable", creation())?.error, Err.BUSY, "the recall is being stored");
  w.holdStore = false;
  w.release();
  assert.equal(w.answer(recall)?.error, 0);
  w.ok("recallTable", { tableId: first, newName: "first" });
  const rename = () => w.ask("renameTable", { oldName: "first", newName: "temp" })?.error;
  assert.equal(rename(), Err.BUSY, "clients may write to the second one by this name");
  w.run(NAME_LEASE_MS);
  assert.equal(rename(), 0);
});

Deno.test("A change that comes late leaves the next table of the name alone", () => {
  const w = new World(3);
  const meant = w.table("temp");
  const drop = { name: "temp", reserveSeconds: 60, successIfNotExists: false, meant };
  w.ok("dropTable", drop);
  const next = w.table("temp");
  const tables = () => w.ok("listTables", { status: "available" }).tables;
  const before = tables();
  const table = "temp";
  const set = new Map([["default_ttl", "9"]]);
  const split = { action: "start", partitionCount: 0, parent: undefined } as const;
  const late = [
    w.ask("dropTable", drop),
    w.ask("renameTable", { oldName: table, newName: "other", meant }),
    w.ask("updateTableEnvs", { table, action: "set", set, keys: [], meant }),
    w.ask("setMaxReplicaCount", { table, maxReplicaCount: 1, meant }),
    w.ask("splitTable", { table, ...split, meant }),
    w.ask("grant", { table, user: "ada", rights: ["admin"], revoke: false, meant }),
  ];
  for (const answer of late) {
    assert.equal(answer?.error, Err.APP_NOT_EXIST);
    assertNames(answer!.detail, '"temp"');
  }
  assert.deepEqual(tables(), before);
  w.ok("renameTable", { oldName: table, newName: "other", meant: next });
  assert.equal(w.ask("dropTable", drop)?.detail, 'Table "temp" does not exist');
});

Deno.test("A change that comes late or twice leaves what has changed the same table since", () => {
  const w = new World(3);
  const table = "temp";
  w.table(table);
  const seen = () => {
    const { tableId: meant, revision } = w.ok("queryConfig", {
      table,
      indices: [0],
      known: undefined,
    });
    return { meant, revision };
  };
  const conflict = (answer: ReturnType<typeof w.ask>) => {
    assert.equal(answer?.error, Err.CONFLICT);
    assert.equal(answer!.detail, 'Table "temp" has been changed since this request was sent');
  };
  const action = "set" as const;
  const ttl = (value: string) => {
    return { table, action, set: new Map([["default_ttl", value]]), keys: [], ...seen() };
  };
  const first = ttl("5");
  w.ok("updateTableEnvs", first);
  w.ok("updateTableEnvs", ttl("9"));
  conflict(w.ask("updateTableEnvs", first));
  const drop = { name: table, reserveSeconds: 60, successIfNotExists: false, ...seen() };
  w.ok("dropTable", drop);
  const [dropped] = w.ok("listTables", { status: "dropped" }).tables;
  const recall = { tableId: drop.meant, newName: "", revision: dropped!.revision };
  w.ok("recallTable", recall);
  conflict(w.ask("dropTable", drop));
  assert.equal(w.ok("listTables", { status: "available" }).tables[0]?.envs.get("default_ttl"), "9");
  w.ok("dropTable", { ...drop, ...seen() });
  assert.equal(w.ask("recallTable", recall)?.error, Err.CONFLICT);
});

Deno.test("Drop is finished by the next leader", () => {
  const w = new World(3);
  const id = w.table("temp", 3);
  w.holdStore = true;
  w.send("dropTable", { name: "temp", reserveSeconds: 0, successIfNotExists: false });
  w.release();
  w.release();
  assert.equal(w.ask("createTable", creation())?.error, Err.BUSY_DROPPING);
  w.holdStore = false;
  w.restartMeta();
  const dropped = () => w.ok("listTables", { status: "dropped" }).tables[0]?.tableId;
  for (const node of w.nodes.values()) w.sync(node);
  assert.equal(dropped(), undefined, "a server that is not heard of may lead until its lease ends");
  w.run(META_DEFAULTS.graceMs);
  assert.equal(dropped(), id);
  for (const index of [0, 1, 2]) assert.equal(w.stored(id, index).primary, "");
});

Deno.test("Drop is answered when who led has heard of it, or is dead", () => {
  for (const end of ["hears", "dies"]) {
    const w = new World(3);
    const id = w.table("temp");
    const { primary, partition, ballot } = w.stored(id);
    const leader = w.node(primary);
    leader.obeys = false;
    const request = { name: "temp", reserveSeconds: 9, successIfNotExists: false };
    const drop = w.send("dropTable", request);
    leader.reports.set(partition, w.report(partition, ballot, { status: "primary" }));
    const { syncHint } = leader;
    w.sync(leader);
    w.run(2000);
    assert.equal(w.answer(drop), undefined, "it still acknowledges what clients write there");
    assert.equal(w.ask("createTable", creation())?.error, Err.BUSY_DROPPING);
    assert.notEqual(leader.syncHint, syncHint, "it is asked again");
    if (end === "dies") {
      leader.up = false;
      w.run(META_DEFAULTS.graceMs + 1000);
    } else {
      leader.reports.set(partition, w.report(partition, ballot + 1));
      w.sync(leader);
    }
    assert.equal(w.answer(drop)?.error, 0, end);
  }
});

Deno.test("Drop waits for a change in flight and builds on it", () => {
  const w = new World(3);
  const id = w.table("temp");
  const config = w.stored(id);
  for (const node of w.nodes.values()) node.obeys = false;
  w.holdStore = true;
  w.send(
    "updateConfig",
    w.request(config, "DOWNGRADE_TO_INACTIVE", config.secondaries[0]!, config.primary),
  );
  const drop = w.send("dropTable", { name: "temp", reserveSeconds: 9, successIfNotExists: false });
  while (w.held.length > 0) w.release();
  w.holdStore = false;
  w.sync(w.node(config.primary));
  assert.equal(w.answer(drop)?.error, 0);
  assert.equal(w.stored(id).ballot, config.ballot + 2);
  assert.equal(w.stored(id).primary, "");
});

Deno.test("Drop of a missing table", () => {
  const w = new World(1);
  const drop = { name: "none", reserveSeconds: 0 };
  assert.equal(
    w.ask("dropTable", { ...drop, successIfNotExists: false })?.error,
    Err.APP_NOT_EXIST,
  );
  w.ok("dropTable", { ...drop, successIfNotExists: true });
});

Deno.test("While a table is dropped its members hear BUSY until each is out", () => {
  const w = new World(3);
  const id = w.table("temp");
  const { primary } = w.stored(id);
  w.holdStore = true;
  w.send("dropTable", { name: "temp", reserveSeconds: 0, successIfNotExists: false });
  w.release();
  assert.equal(w.sync(w.node(primary)).error, Err.BUSY);
  w.release();
  assert.equal(w.sync(w.node(primary)).error, 0);
});

Deno.test("Each change of a table gives it a larger revision: servers take no other for news", () => {
  const w = new World(3);
  const id = w.table("temp");
  const revision = () =>
    w.ok("listTables", { status: undefined }).tables.find(({ tableId }) => tableId === id)!
      .revision;
  const set = new Map([["default_ttl", "9"]]);
  const changes = [
    () => w.ok("updateTableEnvs", { table: "temp", action: "set", set, keys: [] }),
    () => w.ok("renameTable", { oldName: "temp", newName: "other" }),
    () => w.ok("dropTable", { name: "other", reserveSeconds: 0, successIfNotExists: false }),
  ];
  for (const change of changes) {
    const before = revision();
    change();
    assert.ok(revision() > before, `${change}`);
  }
});

Deno.test("A recalled table that expired is gone", () => {
  const w = new World(3);
  const tableId = w.table("temp");
  w.ok("dropTable", { name: "temp", reserveSeconds: 5, successIfNotExists: false });
  w.wall += 6000;
  const answer = w.ask("recallTable", { tableId, newName: "" });
  assert.equal(answer?.error, Err.APP_NOT_EXIST);
});

Deno.test("Rename and variables change the table for clients and servers", () => {
  const w = new World(3);
  w.table("temp");
  w.table("other");
  const hint = w.node("n1:1").syncHint;
  assert.equal(
    w.ask("renameTable", { oldName: "temp", newName: "other" })?.error,
    Err.INVALID_ARGUMENT,
  );
  w.ok("renameTable", { oldName: "temp", newName: "new" });
  assert.equal(w.shown("new").maxReplicaCount, 3);
  assert.equal(
    w.ask("queryConfig", { table: "temp", indices: [], known: undefined })?.error,
    Err.APP_NOT_EXIST,
  );
  const update = (part: Partial<MetaBody<"updateTableEnvs">>) =>
    w.ask("updateTableEnvs", { table: "new", action: "set", set: new Map(), keys: [], ...part });
  const set = new Map([["default_ttl", "60"], ["manual_compact.disabled", "true"]]);
  assert.deepEqual(update({ set })?.response?.envs, set);
  assert.equal(update({ set: new Map([["default_ttl", "x"]]) })?.error, Err.INVALID_ARGUMENT);
  assert.equal(update({ action: "delete", keys: ["default_ttl"] })?.response?.envs.size, 1);
  assert.equal(update({ action: "clear", keys: ["manual_compact"] })?.response?.envs.size, 0);
  w.run(1000);
  assert.notEqual(w.node("n1:1").syncHint, hint);
  w.restartMeta();
  assert.equal(w.ok("listTables", { status: "available" }).tables.length, 2);
  assert.equal(w.shown("new").maxReplicaCount, 3);
});

Deno.test("Clients hear that another table had the name since this one had it first", () => {
  const w = new World(3);
  const heard = (table: string) =>
    w.ok("queryConfig", { table, indices: [0], known: undefined }).otherNamedAt;
  const rename = (oldName: string, newName: string) => {
    w.run(NAME_LEASE_MS);
    w.ok("renameTable", { oldName, newName });
    return w.wall;
  };
  const first = w.table("temp");
  w.table("next");
  rename("temp", "old");
  rename("old", "temp");
  assert.equal(heard("temp"), undefined, "no other one had it");
  rename("temp", "old");
  const at = rename("next", "temp");
  assert.equal(heard("temp"), undefined, "it is new there");
  assert.equal(heard("old"), undefined);
  rename("temp", "next");
  rename("old", "temp");
  assert.ok(Math.abs(heard("temp")! - at) < 1000);
  w.restartMeta();
  assert.ok(Math.abs(heard("temp")! - at) < 1000, "also from the next leader");
  // A table that was made and dropped meanwhile is another one, too.
  const drop = { name: "temp", reserveSeconds: 1000, successIfNotExists: false };
  w.ok("dropTable", drop);
  w.run(NAME_LEASE_MS);
  w.table("temp");
  w.ok("dropTable", drop);
  w.run(2 * NAME_LEASE_MS);
  w.ok("recallTable", { tableId: first, newName: "" });
  assert.ok(heard("temp")! > at + NAME_LEASE_MS);
});

Deno.test("A name that a table gave up is free for none while clients may still take it for that table", () => {
  const w = new World(3);
  w.table("temp");
  w.table("other");
  w.ok("renameTable", { oldName: "temp", newName: "old" });
  const create = () => w.ask("createTable", creation());
  assert.match(create()!.detail, /resolve "temp" to table "old".*free in 3 s/);
  const rename = { oldName: "other", newName: "temp" };
  assert.equal(w.ask("renameTable", rename)?.error, Err.BUSY);
  w.ok("renameTable", { oldName: "old", newName: "temp" });
  w.ok("renameTable", { oldName: "temp", newName: "old" });
  // The next leader does not know when that was.
  w.restartMeta();
  assert.equal(w.ask("renameTable", rename)?.error, Err.BUSY);
  w.run(NAME_LEASE_MS);
  assert.equal(create()?.error, 0);
});

Deno.test("A frozen cluster makes no tables", () => {
  const w = new World(3);
  w.node("n1:1").up = false;
  w.node("n2:1").up = false;
  w.run(8000);
  const answer = w.ask("createTable", creation({ maxReplicaCount: 1 }));
  assert.equal(answer?.error, Err.STATE_FREEZED);
});

Deno.test("Queries name what is wrong with them", () => {
  const w = new World(3);
  w.table("temp", 2);
  assert.equal(
    w.ask("queryConfig", { table: "none", indices: [], known: undefined })?.error,
    Err.APP_NOT_EXIST,
  );
  const answer = w.ask("queryConfig", { table: "temp", indices: [2], known: undefined });
  assert.equal(answer?.error, Err.INVALID_ARGUMENT);
  assert.match(answer!.detail, /has 2 partitions, but partition 2/);
});

Deno.test("Garbage: only beside a partition that was whole for a while, only what is idle and old", () => {
  const w = new World(4);
  const id = w.table("temp");
  const config = w.stored(id);
  const partition = partitionId(id, 0);
  const outside = [...w.nodes.values()].find(({ name }) =>
    name !== config.primary && !config.secondaries.includes(name)
  )!;
  const garbage = (ballot: number, status: "inactive" | "learner" = "inactive") => {
    outside.reports.set(partition, w.report(partition, ballot, { status }));
    return w.sync(outside).response?.garbage;
  };
  w.run(590_000);
  assert.deepEqual(garbage(1), [], "whole for less than ten minutes");
  w.run(20_000);
  w.ok("controlMeta", { level: "freezed" });
  assert.deepEqual(garbage(1), []);
  w.ok("controlMeta", { level: "steady" });
  assert.deepEqual(garbage(1), [partition]);
  assert.deepEqual(garbage(1, "learner"), []);
  outside.reports.set(partitionId(77, 0), w.report(partitionId(77, 0), 1));
  assert.deepEqual(garbage(1), [partition], "what meta does not know is not touched");
  assert.ok(w.notes.some(({ event }) => event === "unknownReplica"));
  w.node(config.secondaries[0]!).up = false;
  w.node(config.primary).obeys = false;
  w.run(8000);
  assert.deepEqual(garbage(1), [], "the partition is not whole");
  w.node(config.secondaries[0]!).up = true;
  w.run(610_000);
  assert.deepEqual(garbage(1), [partition]);
  assert.deepEqual(garbage(config.ballot + 1), [], "newer than the store: evidence");
  assert.deepEqual(garbage(1), [], "who is a member does not follow from an old copy of the store");
});

Deno.test("Tables are told when the health of all is counted, which takes several steps in a large cluster", () => {
  const w = new World(3, { stepPartitions: 1 });
  for (const name of ["a", "b", "c"]) w.table(name, 8);
  const all = { status: undefined };
  w.node("n1:1").up = false;
  w.isSlow = true;
  // Its death is seen, and changes the health of every table.
  w.run(META_DEFAULTS.graceMs + 5000);
  const tokens = [w.send("listTables", all), w.send("listTables", { status: "dropped" })];
  assert.equal(w.answer(tokens[0]!), undefined);
  assert.deepEqual(w.answer<"listTables">(tokens[1]!)!.response!.tables, [], "it need not wait");
  tokens.push(w.send("listTables", all));
  w.run(5000);
  for (const token of [tokens[0]!, tokens[2]!]) {
    const { tables, health } = w.answer<"listTables">(token)!.response!;
    assert.deepEqual(tables.map(({ name }) => name), ["a", "b", "c"]);
    assert.deepEqual(health.map(({ healthy, unhealthy }) => [healthy, unhealthy]), [
      ...[[0, 8], [0, 8], [0, 8]],
    ]);
  }
  w.node("n1:1").up = true;
  w.run(1000);
  const last = w.send("listTables", all);
  assert.equal(w.answer(last), undefined);
  w.event({ kind: "lost", reason: "test" });
  assert.equal(w.answer(last)!.error, Err.FORWARD_TO_OTHERS);
});

Deno.test("Tables and replica counts that exceed the memory of the servers are refused", () => {
  const w = new World(3);
  const report = (...capacities: number[]) => {
    [...w.nodes.values()].forEach((node, i) => {
      node.replicaCapacity = capacities[i]!;
      w.beacon(node);
    });
  };
  report(100, 10, 100);
  assert.equal(w.ask("createTable", creation({ partitionCount: 11 }))?.error, Err.INVALID_ARGUMENT);
  w.ok("createTable", creation({ partitionCount: 12, maxReplicaCount: 2 }));
  const more = creation({ name: "more", partitionCount: 3 });
  assert.equal(w.ask("createTable", more)?.error, Err.INVALID_ARGUMENT);
  const three = { table: "temp", maxReplicaCount: 3 } as MetaBody<"setMaxReplicaCount">;
  assert.equal(w.ask("setMaxReplicaCount", three)?.error, Err.INVALID_ARGUMENT);
  // A server of an earlier version reports nothing.
  report(0, 10, 100);
  const { tableId } = w.ok("createTable", more);
  w.ok("dropTable", { name: "more", reserveSeconds: 60, successIfNotExists: false });
  report(100, 10, 100);
  const recall = { tableId, newName: "" } as MetaBody<"recallTable">;
  assert.equal(w.ask("recallTable", recall)?.error, Err.INVALID_ARGUMENT);
  report(100, 11, 100);
  w.ok("recallTable", recall);
});

Deno.test("A Redis table accepts compaction rules on sort keys", () => {
  const w = new World(3);
  w.ok("createTable", creation({}));
  w.run(1000);
  const setting = (key, value) => ({
    table: "temp",
    action: "set",
    set: new Map([[key, value]]),
    keys: [],
  });
  const rule = (type) => {
    const params = JSON.stringify({ pattern: "a", match_type: "SMT_MATCH_PREFIX" });
    return setting(
      "user_specified_compaction",
      JSON.stringify({ ops: [{ type: "COT_DELETE", params: "", rules: [{ type, params }] }] }),
    );
  };
  w.ok("updateTableEnvs", rule("FRT_SORTKEY_PATTERN"));
  w.ok("updateTableEnvs", setting("redis.types", "all"));
  w.ok("updateTableEnvs", rule("FRT_HASHKEY_PATTERN"));
  w.ok("updateTableEnvs", rule("FRT_SORTKEY_PATTERN"));
  const envs = rule("FRT_SORTKEY_PATTERN").set.set("redis.types", "all");
  w.ok("createTable", creation({ name: "other", envs }));
});
