// Followers ship to the clusters that the master names, as long as they are copies of its table.

import { assertEquals } from "@std/assert";
import { changedCopies, type CopiesTold } from "../../../../src/meta/regions/copies.ts";
import { dupEnv, type DupRecord, tableDups } from "../../../../src/schema/dup_records.ts";

const CLUSTERS = ["west", "east", "north"]
  .map((name, i) => ({ id: i + 1, name, metas: [], self: i === 1 }));
const TOLD: CopiesTold = {
  cluster: 1,
  term: 129,
  masters: [1],
  copies: [1, 2, 3].map((cluster) => ({ cluster, table: "t" })),
  newcomer: "",
  revision: 5,
};

function dupTo(cluster: number): DupRecord {
  return { cluster, table: "t", state: "running", failMode: "slow", begin: "log", createdAt: 1 };
}

function changes(dups: ReadonlyMap<number, DupRecord>, told = TOLD) {
  const role = { term: 129, self: 2, masters: told.masters };
  return [...changedCopies({ role, dups }, told, CLUSTERS, 7)]
    .map(([id, dup]) => [id, dup?.cluster]);
}

Deno.test("changedCopies adds clusters that the master names, and ends the others", () => {
  assertEquals(changes(new Map([[1, dupTo(1)]])), [[2, 3]]);
  const copies = TOLD.copies.slice(0, 2);
  assertEquals(changes(new Map([[1, dupTo(1)], [2, dupTo(3)]]), { ...TOLD, copies }), [[
    2,
    undefined,
  ]]);
});

Deno.test("changedCopies begins nothing again that remove_dup has ended, when the master's word comes late", () => {
  assertEquals(changes(new Map()), []);
});

Deno.test("changedCopies adds the master itself: it may have taken the writes by force before it was known here", () => {
  const told = { ...TOLD, cluster: 3, masters: [3] };
  assertEquals(changes(new Map([[1, dupTo(1)]]), told), [[2, 3]]);
});

Deno.test("changedCopies ends no duplication by a list that is older than the one which began it", () => {
  const role = { term: 129, self: 2, masters: [1] };
  const before = new Map([[1, dupTo(1)]]);
  const begun = changedCopies({ role, dups: before }, TOLD, CLUSTERS, 7).get(2)!;
  const { dups } = tableDups(new Map([[dupEnv(2), JSON.stringify(begun)]]));
  const without = (revision: number) =>
    changes(new Map([...before, ...dups]), { ...TOLD, copies: TOLD.copies.slice(0, 2), revision });
  assertEquals(without(4), []);
  assertEquals(without(6), [[2, undefined]]);
  assertEquals(without(0), [[2, undefined]], "a master of an earlier version tells no revision");
});

Deno.test("changedCopies gives a master a copy that says that it is new, and no other", () => {
  const told = { ...TOLD, cluster: 3, masters: [2], copies: [] };
  const dups = new Map([[1, dupTo(1)]]);
  assertEquals(changes(dups, { ...told, newcomer: "t" }), [[2, 3]]);
  assertEquals(changes(dups, told), [], "it was removed while it was away");
  assertEquals(changes(dups, { ...told, newcomer: "t", masters: [1] }), [], "the master decides");
});
