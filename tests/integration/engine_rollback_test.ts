// After a rollback, the previous release has to use the SST files of this build.

import assert from "node:assert/strict";
import { builtAddon } from "../support/addons.ts";
import { CorruptibleLevel } from "../support/corruptible_level.ts";
import { checkOut, PREVIOUS, releasesMissing } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { cached } from "../support/run_cache.ts";

Deno.test(
  "The previous release verifies and reads files with hash key filters on the published addon",
  needs(builtAddon, "git", releasesMissing),
  async () => {
    await using level = await CorruptibleLevel.create({ valueBytes: 1000 });
    await level.engine.close();
    assert(Deno.readTextFileSync(level.path).includes("hash-keys"));
    const script = `
    import { openLevelEngine } from "./storage/leveldb/level_engine.ts";
    import { verifyDatabase } from "./storage/leveldb/table_links.ts";
    const engine = await openLevelEngine(Deno.args[0]);
    await Array.fromAsync(verifyDatabase(engine));
    const rows = await engine.range({}).next(1000);
    console.log(String(rows.filter(([key]) => engine.get(key)?.length === 1000).length));
    await engine.close();`;
    const { stdout } = await new Deno.Command(Deno.execPath(), {
      args: ["eval", script, level.dir],
      cwd: await cached(PREVIOUS, (to) => checkOut(PREVIOUS, to)),
      env: { PEGASUS_ENGINE_ADDON: "published" },
      stderr: "inherit",
    }).output();
    assert.equal(new TextDecoder().decode(stdout), "200\n");
  },
);
