// What a standby meta server knows of users: what its store holds, whichever store that is.

import assert from "node:assert/strict";
import type { MetaCore } from "../../../../src/meta/meta.ts";
import { usersValue } from "../../../../src/meta/state/stored.ts";
import { AccessBook } from "../../../../src/rpc/identity/access_book.ts";
import { makeVerifier } from "../../../../src/rpc/identity/scram.ts";
import type { Coordinator } from "../../../../src/coordination/coordinator.ts";
import { UserSource } from "../../../../roles/meta/user_source.ts";
import { waitFor } from "../../../support/wait.ts";

/** A store with one node. */
function stored(node: { path: string }) {
  return (path: string) => Promise.resolve(path === node.path ? node : undefined);
}

Deno.test("A standby takes the users of a store that was made anew, though it counts as far as the old one", async () => {
  const book = new AccessBook();
  const core = { role: "standby", reign: undefined } as MetaCore;
  const verifier = makeVerifier("password", new Uint8Array(16), 4096);
  for (const name of ["ada", "eve"]) {
    const value = usersValue([{ name, admin: false, verifier, createdAt: 0 }]);
    const node = { path: "/users", value, version: 3 };
    const store = { get: stored(node) } as unknown as Coordinator;
    const source = new UserSource(book, store);
    source.start(core);
    try {
      await waitFor(`${name} is known`, () => book.verifierOf(name).known);
    } finally {
      source.stop();
    }
    assert.deepEqual(["ada", "eve"].filter((user) => book.verifierOf(user).known), [name]);
  }
});

Deno.test("A slow read by a standby does not replace the users that it has since stored as the leader", async () => {
  const book = new AccessBook();
  const core = { role: "standby", reign: undefined };
  const read = Promise.withResolvers();
  const source = new UserSource(book, { get: () => read.promise });
  source.start(core);
  try {
    const verifier = makeVerifier("password", new Uint8Array(16), 4096);
    const byName = new Map([["ada", { name: "ada", admin: false, verifier, createdAt: 0 }]]);
    core.role = "leading";
    core.reign = { started: true, users: { byName, roles: new Map() } };
    source.changed();
    read.resolve(undefined);
    await new Promise((resolve) => setTimeout(resolve));
    assert.ok(book.verifierOf("ada").known);
  } finally {
    source.stop();
  }
});
