// Which cluster writes to a store: one, until people say that it is gone.

import { assertEquals } from "@std/assert";
import { DirectoryStore, MARK } from "../../../../storage/objects/directory_store.ts";
import { claimStore, OWNER } from "../../../../storage/objects/store_owner.ts";

Deno.test("a store takes backups of one cluster, also after meta's store was rebuilt", async () => {
  const dir = await Deno.makeTempDir();
  try {
    await Deno.writeTextFile(`${dir}/${MARK}`, "");
    const store = new DirectoryStore(dir, "east");
    const claim = (identity: string, ...former: string[]) =>
      claimStore(store, "east", { store: identity, former });
    assertEquals(await claim("one"), "claimed");
    assertEquals(await claim("one"), "own");
    assertEquals(await claim("two", "zero", "one"), "own");
    assertEquals(await claim("three"), "foreign");
    await store.remove([OWNER]);
    assertEquals(await claim("three"), "claimed");
    assertEquals(await claim("one"), "foreign");
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});
