// Tables of two clusters, as their meta servers lead them: one is made a copy of the other, the right to write goes over and
// comes back, lines are cut and leaders end in the middle of it.

import assert from "node:assert/strict";
import {
  AddDup,
  ChangeDups,
  Clusters,
  ControlDup,
  QueryDup,
  SwitchDup,
} from "../../src/schema/messages/regions_rpc.ts";
import { DropTable, QueryConfig, UpdateTableEnvs } from "../../src/schema/messages/meta_rpc.ts";
import { dupEnv } from "../../src/schema/dup_records.ts";
import { indexOf } from "../../src/base/ids.ts";
import { type Region, withRegions } from "../unit/roles/meta/regions/region.ts";
import { waitFor } from "../support/wait.ts";
import { coded } from "../support/errors.ts";

const ADD = {
  ...{ table: "t", cluster: "east", remoteTable: "", remoteReplicas: 0, remotePartitions: 6 },
  ...{ peer: false, noCopy: false, thrift: "no" as const },
};

/** Of the table in east. */
const SIZE = { remotePartitions: 6, remoteReplicas: 1 };

/** West knows itself and east. */
async function introduce(west: Region, east: Region): Promise<void> {
  const metas = [east.meta.address];
  await west.ask(Clusters, { add: { name: "west", id: 1, metas: [], self: true } });
  await west.ask(Clusters, { add: { name: "east", id: 2, metas, self: false } });
}

async function begin(west: Region, east: Region): Promise<void> {
  await introduce(west, east);
  await west.ask(AddDup, ADD);
}

const switchTo = (region: Region, cluster: string, force = false) =>
  region.ask(SwitchDup, { table: "t", cluster, force });

Deno.test("add_dup makes the table in the other cluster, which follows, and may be repeated", async () => {
  await withRegions(async (west, east) => {
    await assert.rejects(west.ask(AddDup, ADD), /has no ID yet/);
    await introduce(west, east);
    const swapped = { ...ADD, table: "east", cluster: "t" };
    await assert.rejects(west.ask(AddDup, swapped), /"t" is a table, not a cluster: the table /);
    const other = { ...swapped, cluster: "east" };
    await assert.rejects(west.ask(AddDup, other), /"east" is a cluster, not a table: the table /);
    // The answer to each step is lost once.
    let steps = 0;
    for (let isDone = false; !isDone; steps++) {
      west.answersLeft = steps;
      isDone = await west.ask(AddDup, ADD).then(() => true, (error: Error) => {
        // A table that was made just now is led a moment later.
        assert.match(error.message, /The answer is lost|no primary now; try again/);
        return false;
      });
    }
    assert.ok(steps > 4, `${steps} steps`);
    west.answersLeft = Infinity;
    assert.deepEqual(await west.ask(AddDup, ADD), { dup: 1, isOld: true, users: [], ...SIZE });
    // Other wishes come too late, and the answer says what there is.
    const late = await west.ask(AddDup, { ...ADD, remotePartitions: 12 });
    assert.deepEqual(late, { dup: 1, isOld: true, users: [], ...SIZE });
    const there = (await east.shared("t"))!;
    assert.equal(there.info.partitionCount, 6);
    const { redisPolicy } = await east.ask(QueryConfig, { table: "t", indices: [0] });
    assert.deepEqual([redisPolicy.pipelines, redisPolicy.hasTransactions], ["ordered", false]);
    const envs = [...there.info.envs].filter(([name]) => !name.startsWith("dup."));
    const rights = ["replica_access_controller.read_users", "shop"];
    assert.deepEqual(envs.sort(), [["business.info", "shop"], ["default_ttl", "100"], rights]);
    assert.deepEqual([there.role?.self, there.role?.masters], [2, [1]]);
    assert.deepEqual([...there.dups.values()].map(({ cluster, begin }) => [cluster, begin]), [[
      1,
      "log",
    ]]);
    const { clusters } = await east.ask(Clusters, { add: undefined });
    assert.deepEqual(clusters.map(({ name, id, self }) => [name, id, self]), [["west", 1, false], [
      "east",
      2,
      true,
    ]]);
    await waitFor("all partitions know", () => Promise.resolve(east.roles.size === 6));
    await assert.rejects(
      west.ask(AddDup, { ...ADD, remoteTable: "u" }),
      coded("INVALID_ARGUMENT", '"t"'),
    );
    await west.createTable("u", 4);
    await assert.rejects(
      west.ask(AddDup, { ...ADD, table: "u", remoteTable: "t" }),
      coded("INVALID_ARGUMENT", '"t"'),
    );
    const { dups: [status] } = await west.ask(QueryDup, { table: "" });
    assert.deepEqual([status!.cluster, status!.role, status!.masters], ["east", "master", [
      "west",
    ]]);
  });
});

Deno.test("add_dup that is repeated while it runs is one, and does not come back after remove_dup", async () => {
  await withRegions(async (west, east) => {
    await introduce(west, east);
    const answers = await Promise.all([1, 2, 3].map(() => west.ask(AddDup, ADD)));
    assert.deepEqual(answers, [1, 2, 3].map(() => ({ dup: 1, isOld: false, users: [], ...SIZE })));
    await west.ask(ControlDup, { table: "t", dup: 1, action: "remove" });
    assert.deepEqual((await west.ask(QueryDup, { table: "t" })).dups, []);
    assert.deepEqual(
      await west.ask(AddDup, ADD),
      { dup: 1, isOld: false, users: [], ...SIZE },
      "another one",
    );
  });
});

Deno.test("A table with rows of its own is no target, unless the operator says that they belong together", async () => {
  await withRegions(async (west, east) => {
    await introduce(west, east);
    await east.createTable("t", 4);
    east.hasRows = true;
    await waitFor(
      "its partitions are led",
      () =>
        west.ask(AddDup, ADD).then(() => false, ({ message }) => /already has rows/.test(message)),
    );
    assert.equal((await east.shared("t"))!.role, undefined, "its clients go on writing");
    await west.ask(AddDup, { ...ADD, noCopy: true });
    assert.equal(await east.isMaster("t"), false);
  });
});

Deno.test("A table that was moved is no target for a new one of its name in the old cluster", async () => {
  await withRegions(async (west, east, north) => {
    await begin(west, east);
    await waitFor("it follows", () => Promise.resolve(east.roles.size === 6));
    assert.equal((await switchTo(west, "east")).detail, "east accepts the writes");
    await east.ask(ControlDup, { table: "t", dup: 1, action: "remove" });
    east.hasRows = true;
    // The copy that stays behind has taken no writes since.
    west.hasRows = true;
    const back = { ...ADD, cluster: "west", remotePartitions: 0 };
    assert.equal((await east.ask(AddDup, back)).isOld, false);
    await east.ask(ControlDup, { table: "t", dup: 1, action: "remove" });
    await west.ask(DropTable, { name: "t", reserveSeconds: 0, successIfNotExists: true });
    await waitFor("another table has its name", async () => {
      await west.createTable("t", 4);
      return true;
    });
    await assert.rejects(west.ask(AddDup, ADD), /follows a different table than "t" of west/);
    assert.equal(await east.isMaster("t"), true, "its clients go on writing");
    assert.deepEqual([...(await east.shared("t"))!.dups.keys()], []);
    // One without rows is no target as long as it follows another table.
    east.hasRows = false;
    await north.ask(Clusters, { add: { name: "north", id: 3, metas: [], self: true } });
    await north.ask(Clusters, {
      add: { name: "east", id: 2, metas: [east.meta.address], self: false },
    });
    await north.createTable("t", 4);
    await waitFor("it has a copy in east", async () => !(await north.ask(AddDup, ADD)).isOld);
    await assert.rejects(west.ask(AddDup, ADD), coded("INVALID_ARGUMENT", "north"));
  });
});

Deno.test("A cluster that was away takes no later table of the name for its copy", async () => {
  await withRegions(async (west, east) => {
    await begin(west, east);
    await waitFor("it follows", () => Promise.resolve(east.roles.size === 6));
    west.line = east.line = "cut";
    const remove = { table: "t", dup: 1, action: "remove" };
    await assert.rejects(
      east.ask(ControlDup, remove),
      /cannot be asked.*remove_dup t west --force/,
    );
    const { detail } = await east.ask(ControlDup, { ...remove, force: true });
    assert.match(detail, /west was not notified/);
    await east.ask(DropTable, { name: "t", reserveSeconds: 0, successIfNotExists: false });
    await east.createTable("t", 4);
    west.line = "open";
    await waitFor("it hears so", async () => {
      const { dups } = await west.ask(QueryDup, { table: "t" });
      return /"t" of east has been replaced and is no longer a follower/.test(dups[0]!.problem);
    });
    assert.equal((await east.shared("t"))!.role, undefined);
  });
});

Deno.test("A copy that has taken writes for itself is no target, unless the operator says so", async () => {
  await withRegions(async (west, east) => {
    await begin(west, east);
    await waitFor("it follows", () => Promise.resolve(east.roles.size === 6));
    await west.ask(ControlDup, { table: "t", dup: 1, action: "remove" });
    await switchTo(east, "east", true);
    east.hasRows = true;
    await assert.rejects(
      west.ask(AddDup, ADD),
      /rows that were written after it stopped following "t"/,
    );
    assert.equal(await east.isMaster("t"), true);
    await west.ask(AddDup, { ...ADD, peer: true });
    assert.deepEqual([await west.isMaster("t"), await east.isMaster("t")], [true, true]);
  });
});

Deno.test("A cluster that is another one than it is taken for is refused before anything is made", async () => {
  await withRegions(async (west, east) => {
    await east.ask(Clusters, { add: { name: "north", id: 3, metas: [], self: true } });
    await introduce(west, east);
    await assert.rejects(west.ask(AddDup, ADD), /is "north" with ID 3/);
    const own = { name: "mirror", id: 4, metas: [west.meta.address], self: false };
    await west.ask(Clusters, { add: own });
    await assert.rejects(west.ask(AddDup, { ...ADD, cluster: "mirror" }), /those of this cluster/);
    assert.equal(await east.shared("t"), undefined);
  });
});

/** Begins a switch, and lets something happen before the other cluster is asked. */
async function switchAnd(region: Region, cluster: string, then: () => void): Promise<unknown> {
  region.ships = false;
  const switched = switchTo(region, cluster).then(({ detail }) => detail, (error: Error) => error);
  await waitFor(
    "no cluster takes writes",
    async () => (await region.shared("t"))!.role?.next !== undefined,
  );
  then();
  region.ships = true;
  return await switched;
}

Deno.test("A planned switch ends with one master, also if answers are lost and the leader ends", async () => {
  await withRegions(async (west, east) => {
    await begin(west, east);
    await waitFor("it follows", () => Promise.resolve(east.roles.size === 6));
    const { detail } = await switchTo(west, "east");
    assert.equal(detail, "east accepts the writes");
    assert.deepEqual([await west.isMaster("t"), await east.isMaster("t")], [false, true]);
    assert.ok([...west.roles.values()].every(({ masters }) => masters.join() === "2"));
    await assert.rejects(switchTo(west, "west"), /east accepts the writes: run the switch there/);
    // Back, and the answers of west are lost from the moment on when it is asked to lead.
    const back = switchAnd(east, "west", () => {
      east.line = "answers are lost";
      west.line = "cut";
    });
    await waitFor("west leads", () => west.isMaster("t"));
    assert.equal(await east.isMaster("t"), false, "it may lead there, so there is no way back");
    const { role } = (await east.shared("t"))!;
    assert.deepEqual([role?.masters, role?.next], [[1], [1]]);
    await east.meta.close();
    await back;
    east.line = "open";
    await east.startMeta();
    await waitFor(
      "the next leader ends it",
      async () => (await east.shared("t"))!.role?.next === undefined,
    );
    assert.deepEqual([await west.isMaster("t"), await east.isMaster("t")], [true, false]);
  });
});

Deno.test("A switch whose answers are all lost ends when the new master tells of itself", async () => {
  await withRegions(async (west, east) => {
    await begin(west, east);
    await waitFor("streams", () => Promise.resolve(west.roles.size === 4));
    const ended = await switchAnd(west, "east", () => west.line = "answers are lost");
    assert.equal(ended, "east accepts the writes");
    assert.deepEqual([await west.isMaster("t"), await east.isMaster("t")], [false, true]);
  });
});

Deno.test("A table is not handed over to a cluster that could not ship back", async () => {
  await withRegions(async (west, east) => {
    await begin(west, east);
    await waitFor("streams", () => Promise.resolve(west.roles.size === 4));
    east.line = "cut";
    await waitFor("east knows", async () => {
      const { dups: [status] } = await east.ask(QueryDup, { table: "t" });
      return status!.problem !== "";
    });
    await assert.rejects(
      switchTo(west, "east"),
      /it cannot reach west, which would therefore not follow/,
    );
    assert.equal(await west.isMaster("t"), true);
    east.line = "open";
    assert.equal((await switchTo(west, "east")).detail, "east accepts the writes");
  });
});

Deno.test("A switch that cannot catch up is taken back, and its cluster writes again", async () => {
  await withRegions(async (west, east) => {
    await begin(west, east);
    await waitFor("streams", () => Promise.resolve(west.roles.size === 4));
    west.ships = false;
    await assert.rejects(switchTo(west, "east"), /west accepts the writes again/);
    assert.deepEqual([await west.isMaster("t"), await east.isMaster("t")], [true, false]);
    assert.ok([...west.roles.values()].every(({ next }) => next === undefined));
  });
});

Deno.test("A table that is split while it is handed over has its new partitions there, too", async () => {
  await withRegions(async (west, east) => {
    await begin(west, east);
    await waitFor("streams", () => Promise.resolve(west.roles.size === 4));
    // The first partition has become two, and the leader has not heard of the other one yet.
    const ended = switchAnd(west, "east", () => {
      west.countOf = (partition) => indexOf(partition) % 4 === 0 ? 8 : 4;
    });
    assert.match(String(await ended), /could not catch up in time: west accepts the writes again/);
    assert.equal(await east.isMaster("t"), false);
    west.countOf = () => 4;
    assert.equal((await switchTo(west, "east")).detail, "east accepts the writes");
  });
});

/** Clusters that a table is shipped to. */
async function targets(region: Region): Promise<string> {
  const { dups } = (await region.shared("t"))!;
  return [...dups.values()].map(({ cluster }) => cluster).sort().join();
}

Deno.test("A table with two followers is handed over to one of them, and the other one follows", async () => {
  await withRegions(async (west, east, north) => {
    await begin(west, east);
    await west.ask(Clusters, {
      add: { name: "north", id: 3, metas: [north.meta.address], self: false },
    });
    await west.ask(AddDup, { ...ADD, cluster: "north" });
    assert.equal(await targets(north), "1,2", "it could take the writes now");
    const all = { west: [west, "2,3"], east: [east, "1,3"], north: [north, "1,2"] } as const;
    const areLinked = async () =>
      (await Promise.all(
        Object.values(all).map(async ([region, expected]) => await targets(region) === expected),
      )).every((one) => one);
    await waitFor("each ships to every other one", areLinked);
    // As if it had been the master, and its last writes were on their way.
    north.ships = false;
    await assert.rejects(
      switchTo(west, "east"),
      /not yet received all writes from north/,
    );
    north.ships = true;
    assert.equal((await switchTo(west, "east")).detail, "east accepts the writes");
    west.line = "cut";
    const masters = async (region: Region) => (await region.shared("t"))!.role!.masters.join();
    await waitFor("north follows east", async () => await masters(north) === "2");
    assert.deepEqual([await masters(west), await masters(east)], ["2", "2"]);
    west.line = "open";
    assert.ok(await areLinked(), "nothing had to be made anew");
    // East says now who belongs to it.
    const dup = [...(await east.shared("t"))!.dups].find(([, { cluster }]) => cluster === 3)![0];
    await east.ask(ControlDup, { table: "t", dup, action: "remove" });
    await waitFor("north is gone for west, too", async () => await targets(west) === "2");
    assert.equal(await targets(north), "");
  });
});

const NORTH = { name: "north", id: 3, metas: ["n1:34601"], self: false };

/** A copy that the other follower was not told of. */
async function addNorth(west: Region): Promise<void> {
  await west.ask(Clusters, { add: NORTH });
  const { info, dups } = (await west.shared("t"))!;
  const second = JSON.stringify({ ...dups.get(1), cluster: 3 });
  const set = new Map([[dupEnv(2), second]]);
  await west.ask(ChangeDups, { table: "t", revision: info.revision, set, remove: [] });
}

Deno.test("A table is not handed over to a cluster that does not know another follower", async () => {
  await withRegions(async (west, east) => {
    await begin(west, east);
    west.isAdministrator = false;
    await addNorth(west);
    await assert.rejects(
      switchTo(west, "east"),
      coded("INVALID_STATE", "add_cluster north 3 -m n1:34601"),
    );
    assert.equal(await west.isMaster("t"), true);
    await east.ask(Clusters, { add: NORTH });
    // No cluster answers: after a while that is taken for lost, and not waited for.
    const isSwitched = () => switchTo(west, "east").then(() => true, () => false);
    await waitFor("east accepts the writes", isSwitched);
  });
});

Deno.test("A follower that was not reached when another one was added hears of it later", async () => {
  await withRegions(async (west, east) => {
    await begin(west, east);
    await addNorth(west);
    await waitFor("east ships to north, too", async () => {
      return [...(await east.shared("t"))!.dups.values()].some(({ cluster }) => cluster === 3);
    });
  });
});

/** North joins; east takes the writes by force as if it had not heard of that. */
async function forceWithoutNorth([west, east, north]: readonly [Region, Region, Region]) {
  await begin(west, east);
  await waitFor("east follows", () => east.roles.size === 6);
  await west.ask(Clusters, {
    add: { name: "north", id: 3, metas: [north.meta.address], self: false },
  });
  for (const region of [east, north]) region.line = "cut";
  await west.ask(AddDup, { ...ADD, cluster: "north" });
  await waitFor("east hears of north", async () => await targets(east) === "1,3");
  west.line = "cut";
  const { info } = (await east.shared("t"))!;
  const remove = [dupEnv(2)];
  await east.ask(ChangeDups, { table: "t", revision: info.revision, set: new Map(), remove });
  await switchTo(east, "east", true);
}

Deno.test("A copy that the next master had not heard of follows it after a forced switch", async () => {
  await withRegions(async (west, east, north) => {
    await forceWithoutNorth([west, east, north]);
    assert.equal(await targets(east), "1");
    north.line = "open";
    await waitFor("east ships to north", async () => await targets(east) === "1,3");
  });
});

Deno.test("A copy to which its master ships nothing says so", async () => {
  await withRegions(async (west, east) => {
    await begin(west, east);
    // East does not hear of it.
    west.line = "cut";
    await west.ask(ControlDup, { table: "t", dup: 1, action: "remove" });
    const { info, dups } = (await east.shared("t"))!;
    const set = new Map([[dupEnv(1), JSON.stringify({ ...dups.get(1), createdAt: 1 })]]);
    await east.ask(ChangeDups, { table: "t", revision: info.revision, set, remove: [] });
    await waitFor("query_dup tells it", async () => {
      const { dups: [status] } = await east.ask(QueryDup, { table: "t" });
      return status!.problem.includes("west accepts the writes but ships nothing to this cluster");
    });
  });
});

Deno.test("After a forced switch the other cluster hears of it with its first contact", async () => {
  await withRegions(async (west, east) => {
    await begin(west, east);
    await waitFor("it follows", () => Promise.resolve(east.roles.size === 6));
    for (const region of [west, east]) region.line = "cut";
    await assert.rejects(switchTo(west, "east", true), /Run the forced switch in east/);
    await switchTo(east, "east", true);
    assert.deepEqual(
      [await west.isMaster("t"), await east.isMaster("t")],
      [true, true],
      "for a while",
    );
    await waitFor("that west is away is told", async () => {
      const { dups: [status] } = await east.ask(QueryDup, { table: "t" });
      return status!.problem.includes("The line is cut");
    });
    // One line is enough, whichever side dials.
    west.line = "open";
    await waitFor("west follows", async () => !await west.isMaster("t"));
    assert.equal(await east.isMaster("t"), true);
    await waitFor(
      "its partitions, too",
      () =>
        Promise.resolve([...west.roles.values()].every(({ masters }) => masters.join() === "2")),
    );
  });
});

Deno.test("With --peer both take writes, and remove_dup ends it on both sides", async () => {
  await withRegions(async (west, east) => {
    await introduce(west, east);
    await west.ask(AddDup, { ...ADD, peer: true });
    assert.deepEqual([await west.isMaster("t"), await east.isMaster("t")], [true, true]);
    await assert.rejects(switchTo(west, "east"), /All clusters of table "t" accept writes/);
    const change = (action: "pause" | "skip" | "remove", dup = 1) =>
      west.ask(ControlDup, { table: "t", dup, action });
    await assert.rejects(change("pause", 9), /available: 1/);
    await change("pause");
    await change("skip");
    const [dup] = (await west.shared("t"))!.dups.values();
    assert.deepEqual([dup?.state, dup?.failMode], ["paused", "skip"]);
    assert.equal((await change("remove")).detail, "");
    for (const region of [west, east]) assert.equal((await region.shared("t"))!.dups.size, 0);
    assert.match((await switchTo(east, "east", true)).detail, /no cluster follows/);
  });
});

/** West and east take writes of "t", and west knows north. */
async function beginThree(west: Region, east: Region, north: Region): Promise<void> {
  await introduce(west, east);
  await west.ask(AddDup, { ...ADD, peer: true });
  const metas = [north.meta.address];
  await west.ask(Clusters, { add: { name: "north", id: 3, metas, self: false } });
}

const THIRD = { ...ADD, cluster: "north", peer: true };

Deno.test("A third master gets rows when all others keep deletes for it", async () => {
  await withRegions(async (west, east, north) => {
    await beginThree(west, east, north);
    const isLinked = async () => (await west.shared("t"))!.dups.size === 2;
    east.takesRoles = false;
    await assert.rejects(
      west.ask(AddDup, THIRD),
      /not all partitions there know that north accepts/,
    );
    assert.equal(await isLinked(), false);
    east.takesRoles = true;
    await west.ask(AddDup, THIRD);
    assert.equal(await isLinked(), true);
    for (const { masters } of east.roles.values()) assert.deepEqual(masters, [1, 2, 3]);
  });
});

Deno.test("Deletes wait for a master that is not linked until an operator says that it has left", async () => {
  await withRegions(async (west, east, north) => {
    await beginThree(west, east, north);
    await west.ask(AddDup, THIRD);
    const waitsFor = async () => (await east.ask(QueryDup, { table: "t" })).dups[0]?.unlinked;
    await waitFor("east names north", async () => (await waitsFor())?.[0]?.id === 3);
    const dismiss = () => east.ask(ControlDup, { table: "t", dup: 3, action: "dismiss" });
    await assert.rejects(
      dismiss(),
      coded("INVALID_ARGUMENT", "remove_dup t north"),
    );
    await west.ask(ControlDup, { table: "t", dup: 2, action: "remove" });
    await dismiss();
    assert.deepEqual(await waitsFor(), []);
    await waitFor(
      "west has heard",
      async () => (await west.shared("t"))!.role?.masters.length === 2,
    );
    assert.equal(await north.isMaster("t"), true, "It has a life of its own");
  });
});

Deno.test("Who takes the writes next knows which subscriptions the table has where they were taken", async () => {
  await withRegions(async (west, east) => {
    west.subscriptions.add("old");
    await begin(west, east);
    // It may have to take them without asking.
    await waitFor("east has heard", () => Promise.resolve(east.subscriptions.has("old")));
    west.subscriptions.add("young");
    await waitFor(
      "east accepts the writes",
      () => switchTo(west, "east").then(() => true, () => false),
    );
    assert.deepEqual([...east.subscriptions], ["old", "young"]);
  });
});

Deno.test("remove_dup is refused in both clusters while the master has unshipped writes", async () => {
  await withRegions(async (west, east) => {
    await begin(west, east);
    await waitFor("it follows", () => Promise.resolve(east.roles.size === 6));
    west.ships = false;
    const remove = { table: "t", dup: 1, action: "remove" };
    await Promise.all([
      assert.rejects(west.ask(ControlDup, remove), /east has not confirmed.*t east --force/),
      assert.rejects(east.ask(ControlDup, remove), /west has not shipped.*t west --force/),
    ]);
    assert.equal((await west.shared("t")).dups.size, 1);
    await west.ask(ControlDup, { ...remove, force: true });
    assert.equal((await west.shared("t")).dups.size, 0);
  });
});

Deno.test("A switch to another default_ttl is refused, unless it is asked for", async () => {
  await withRegions(async (west, east) => {
    await begin(west, east);
    await waitFor("it follows", () => Promise.resolve(east.roles.size === 6));
    const set = new Map([["default_ttl", "60"]]);
    await east.ask(UpdateTableEnvs, { table: "t", action: "set", keys: [], set });
    await assert.rejects(
      switchTo(west, "east"),
      /is 100 in west, but 60 in east.*--allow_ttl_change/,
    );
    assert.equal(await west.isMaster("t"), true);
    await west.ask(SwitchDup, { table: "t", cluster: "east", force: false, allowTtlChange: true });
    assert.equal(await east.isMaster("t"), true);
  });
});
