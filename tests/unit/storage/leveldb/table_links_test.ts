// A compaction never makes corruption undetectable, in a database or in its copies.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { PartFolder } from "../../../../roles/replica/services/backup/part_folder.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { freezeLevel } from "../../../../storage/leveldb/frozen_tables.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { LevelRescue } from "../../../../storage/leveldb/level_rescue.ts";
import { TableLinks } from "../../../../storage/leveldb/addon/published/compacted_files.ts";
import { verifyDatabase } from "../../../../storage/leveldb/table_links.ts";
import { CorruptibleLevel, keyOf } from "../../../support/corruptible_level.ts";
import { seeded } from "../../../support/seed.ts";
import { shiftClock } from "../../../support/shifted_clock.ts";
import { waitFor } from "../../../support/wait.ts";
import { publishedAddon } from "../../../support/addons.ts";
import { needs } from "../../../support/requirements.ts";

const CORRUPT = /\.ldb\.link: wrong checksum/;

for (const [part, offset] of Object.entries({ key: -1, type: 0, "sequence number": 6 })) {
  Deno.test(
    `A corrupt ${part} is found after its compaction, and after a restart`,
    needs(publishedAddon),
    async () => {
      await using level = await CorruptibleLevel.create();
      const row = seeded(part).below(200);
      level.hide(row, offset);
      await level.compact();
      assert.equal(existsSync(level.path), false);
      assert.equal(level.engine.get(keyOf(row)), undefined);
      assert.match(level.engine.damage, CORRUPT);
      await level.reopen();
      assert.match(level.engine.damage, CORRUPT);
      assert.match(level.engine.closedReader().damage, CORRUPT);
    },
  );
}

Deno.test(
  "An intact database has links only to its files in use, and none when it is closed",
  needs(publishedAddon),
  async () => {
    await using level = await CorruptibleLevel.create();
    await level.compact();
    assert.deepEqual(level.links, level.engine.tableFiles().map((path) => `${path}.link`).sort());
    await level.engine.close();
    assert.deepEqual([level.links, level.engine.damage], [[], undefined]);
  },
);

Deno.test(
  "A compaction that LevelDB starts is verified, with ticks or with writes alone",
  needs(publishedAddon),
  async () => {
    const write = (engine) => engine.write(WriteBatch.from([{ key: keyOf(0) }]));
    for (const poll of [(engine) => engine.tick(0), write]) {
      await using level = await CorruptibleLevel.create();
      let shiftMs = 0;
      const until = (what, isDone) =>
        waitFor(what, async () => {
          using _ = shiftClock(performance, shiftMs += 1000);
          await poll(level.engine);
          return isDone();
        });
      await until("the link", () => level.links.length > 0);
      level.hide(7);
      await write(level.engine);
      await level.engine.write(WriteBatch.from([{ key: keyOf(199) }]));
      await level.engine.flush();
      // LevelDB compacts a file that many reads have searched in vain.
      await waitFor("the compaction", () => {
        for (let i = 0; i < 200; i++) level.engine.get(keyOf(100));
        return !level.engine.tableFiles().includes(level.path);
      });
      await until("the verification", () => level.engine.damage !== undefined);
      assert.match(level.engine.damage, CORRUPT);
    }
  },
);

Deno.test(
  "A scrub, a copy, a backup and a rescue all report compacted corruption",
  needs(publishedAddon),
  async () => {
    await using level = await CorruptibleLevel.create();
    level.hide(7);
    await level.compact();
    await assert.rejects(Array.fromAsync(verifyDatabase(level.engine)), CORRUPT);
    assert.match([...new LevelRescue(level.dir).damage].join(), CORRUPT);
    const folder = new PartFolder({ dataDir: level.dir, backup: 1, partition: 1 });
    await assert.rejects(folder.freeze(level, 1, { attempt: 1, store: "s" }), CORRUPT);
    Deno.mkdirSync(`${level.dir}/child`);
    await freezeLevel(level.dir, `${level.dir}/child`);
    const child = await openLevelEngine(`${level.dir}/child`, { isInUse: true });
    await child.close();
    assert.match(child.damage, CORRUPT);
  },
);

Deno.test(
  "A link that was copied as a separate file is replaced",
  needs(publishedAddon),
  async () => {
    await using level = await CorruptibleLevel.create();
    await level.engine.close();
    Deno.copyFileSync(level.path, `${level.path}.link`);
    await level.reopen();
    assert.equal(Deno.statSync(`${level.path}.link`).ino, Deno.statSync(level.path).ino);
  },
);

Deno.test("Writes wait while many compacted files are not verified", async () => {
  await using level = await CorruptibleLevel.create();
  await level.engine.close();
  for (let i = 100; i < 140; i++) Deno.linkSync(level.path, `${level.dir}/000${i}.ldb.link`);
  const links = new TableLinks(level.dir);
  const files = () => [level.path];
  links.poll(files);
  while (level.links.length >= 40) await Deno.stat(level.dir);
  await links.beforeWrite(files);
  assert.deepEqual(level.links, [`${level.path}.link`]);
});

Deno.test("Clean shutdowns during compactions do not make an open read the whole database", async () => {
  // The row is beyond the 16 MiB that every open verifies, so only a whole read would meet it.
  await using level = await CorruptibleLevel.create({ valueBytes: 100_000 });
  level.hide(199);
  for (let restart = 0; restart < 3; restart++) {
    Deno.writeTextFileSync(`${level.dir}/000999.ldb`, "unfinished output");
    await assert.doesNotReject(level.reopen());
  }
});
