// A server that numbers its starts too low: its disk is an older copy, and its clock went back. What it says counts for
// nothing, so it must hear of it. docs/internals/replication.md, "Restart" (§12.2).

import assert from "node:assert/strict";
import { formed } from "./group.ts";

Deno.test("ReplicaCore tells a peer whose later start it has heard of, and not one that has started since", () => {
  const group = formed();
  group.crash("B");
  group.restart("B");
  group.pass(600);
  const heard = group.member("B").incarnation;
  assert.equal(group.outlived.length, 0);

  group.crash("B");
  group.member("B").incarnation = 0;
  group.restart("B");
  group.pass(600);
  assert.ok(group.member("B").incarnation < heard);
  assert.ok(group.outlived.length > 0);
  for (const [name, incarnation] of group.outlived) {
    assert.deepEqual([name, incarnation], ["B", heard]);
  }
});
