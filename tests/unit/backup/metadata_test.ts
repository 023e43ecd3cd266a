// The retention of metadata backups, and the users that a restore adds.

import assert from "node:assert/strict";
import { expiredMetadata, nextName, parseNames } from "../../../src/backup/metadata.ts";
import { mergeUsers } from "../../../src/meta/tables/user_import.ts";

Deno.test("metadata backups are thinned out, except those of a lost store", () => {
  const lost = nextName(undefined, "lost", 5);
  let names = [lost];
  for (let hour = 0; hour < 40 * 24; hour++) {
    names = [nextName(names[0], "own", hour * 3_600_000), ...names];
    const expired = expiredMetadata(names, "own");
    names = names.filter(({ object }) => !expired.includes(object));
  }
  assert.deepEqual([names.length, names.at(-1)], [24 + 29 + 1, lost]);
  const late = nextName(names[0], "own", 0);
  const listing = [late, ...names].map(({ object }) => object).sort();
  assert.deepEqual(parseNames(listing)[0], late, "the order survives a clock that steps back");
});

Deno.test("an import overwrites no user, and restores no membership that was revoked or was another user's", () => {
  const user = (name, createdAt = 1) => ({ name, admin: false, createdAt });
  const role = (name, members, createdAt = 1) => ({ name, admin: true, createdAt, members });
  const byName = (all) => new Map(all.map((one) => [one.name, one]));
  const all = ["lost", "same", "recreated"];
  const merged = mergeUsers({
    byName: byName([user("same"), user("recreated", 2)]),
    roles: byName([role("same", []), role("recreated", [], 2)]),
  }, { users: all.map((name) => user(name)), roles: all.map((name) => role(name, all)) });
  assert.deepEqual(all.map((name) => merged.byName.get(name).createdAt), [1, 1, 2]);
  assert.deepEqual(all.map((name) => merged.roles.get(name).members), [
    ["lost", "same"],
    ["lost"],
    [],
  ]);
});
