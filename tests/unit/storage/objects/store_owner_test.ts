// Which cluster writes to a store: one, until people say that it is gone.

import { assertMatch } from "@std/assert";
import { DirectoryStore, MARK } from "../../../../storage/objects/directory_store.ts";
import { claimStore, OWNER } from "../../../../storage/objects/store_owner.ts";
import { refuses } from "../../../conformance/object_store_suite.ts";

Deno.test("a store takes backups of one cluster, also after meta's store was rebuilt", async () => {
  const dir = await Deno.makeTempDir();
  try {
    await Deno.writeTextFile(`${dir}/${MARK}`, "");
    const store = new DirectoryStore(dir, "east");
    const claim = (identity: string, ...former: string[]) =>
      claimStore(store, "east", { store: identity, former });
    await claim("one");
    await claim("one");
    await claim("two", "zero", "one");
    const text = await refuses("denied", () => claim("three"));
    assertMatch(
      text,
      /Another cluster named "east" writes its backups here.*remove the object "st/,
    );
    await store.remove([OWNER]);
    await claim("three");
    await refuses("denied", () => claim("one"));
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});
