// To which cluster the proxy sends a client.

import assert from "node:assert/strict";
import { chooseCluster, type ClusterView } from "../../../../roles/proxy/choice.ts";
import { Err } from "../../../../src/base/errors.ts";
import type { DupRole } from "../../../../src/schema/dup_records.ts";
import { assertRefused } from "../../../support/errors.ts";

const WEST = 1;
const EAST = 2;

/** A cluster with table "t", or without any. */
function view(name: string, role?: DupRole | "none" | "silent", isUp = true): ClusterView {
  const tables = new Map([["t", role === "none" ? undefined : role as DupRole | undefined]]);
  if (role === "silent") return { name, isUp: false, tables: undefined };
  return { name, isUp, tables: role === undefined ? new Map() : tables };
}

function role(self: number, term: number, masters: number[], next?: number[]): DupRole {
  return next === undefined ? { self, term, masters } : { self, term, masters, next };
}

function choose(clusters: ClusterView[], pinned?: string, before?: string): string | number {
  const choice = chooseCluster("t", clusters, pinned, before);
  return "cluster" in choice ? choice.cluster : choice.error;
}

Deno.test("A table of one cluster is taken from there", () => {
  assert.equal(choose([view("west"), view("east", "none")]), "east");
  assert.equal(choose([view("west"), view("east", "none", false)]), "east", "known routes stand");
  assert.equal(choose([view("west"), view("east")]), Err.APP_NOT_EXIST);
  assert.equal(choose([view("west"), view("east", "silent")]), Err.SERVICE_NOT_ACTIVE);
});

Deno.test("Two tables that only share their name are told apart by the operator", () => {
  const both = [view("west", "none"), view("east", "none")];
  const choice = chooseCluster("t", both, undefined, undefined);
  assert.ok("error" in choice);
  assertRefused(choice, "INVALID_STATE", "east", "--pin t=west");
  assert.equal(choose(both, "east"), "east");
  assert.equal(choose(both, "north"), Err.INVALID_STATE);
  assert.equal(choose(both, undefined, "west"), "west", "who was served goes on");
});

Deno.test("A duplicated table is taken from its master, by the newest decision", () => {
  const before = [view("west", role(WEST, 4, [WEST])), view("east", role(EAST, 4, [WEST]))];
  assert.equal(choose(before), "west");
  const handing = view("west", role(WEST, 5, [WEST], [EAST]));
  assert.equal(choose([handing, before[1]!]), "west", "until the other one leads");
  const leading = view("east", role(EAST, 5, [EAST]));
  assert.equal(choose([handing, leading]), "east");
  assert.equal(choose([before[0]!, leading], undefined, "west"), "east", "west has not heard yet");
  // West is away, and the proxy was started anew.
  assert.equal(choose([view("west", "silent"), before[1]!]), "east", "reads at least");
});

Deno.test("A table with several masters is taken from the first one that answers", () => {
  const peers = [WEST, EAST];
  const west = (isUp: boolean) => view("west", role(WEST, 2, peers), isUp);
  const east = (isUp: boolean) => view("east", role(EAST, 2, peers), isUp);
  assert.equal(choose([west(true), east(true)]), "west");
  assert.equal(choose([west(false), east(true)]), "east");
  assert.equal(choose([west(false), east(false)]), "west");
});
