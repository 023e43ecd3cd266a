// The writer marks of a repository, and their metadata node, do not disturb the previous release, which knows neither.

import assert from "node:assert/strict";
import { DirectoryStore } from "../../storage/objects/directory_store.ts";
import { newestMark } from "../../storage/objects/writer_marks.ts";
import { makeStore } from "../support/backup_store.ts";
import {
  RELEASES,
  releasesMissing,
  ROOT,
  run,
  Server,
  withPrevious,
} from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";

const WITHOUT_MARKS = RELEASES.find((commit) => commit.startsWith("7c4cab32"));

Deno.test(
  "Mixed clusters back up and restore with a repository that has writer marks",
  needs("git", releasesMissing),
  () =>
    withPrevious(async (dir, old) => {
      const store = makeStore();
      const [meta, replica] = [new Server("meta", "m1", dir), new Server("replica", "r1", dir)];
      const flags = [`--backup-stores=${store.dir}/stores.toml`];
      const start = async (metaProgram, replicaProgram) => {
        await Promise.all([meta.stop(), replica.stop()]);
        await meta.start(metaProgram, flags);
        await replica.start(replicaProgram, [
          ...flags,
          `--meta=${meta.address}`,
          "--archive-interval=1s",
        ]);
      };
      const shell = (commands) =>
        run(old, "shell", "--meta", meta.address, "--timeout", "60000", "-e", commands);
      const mark = () => newestMark(new DirectoryStore(`${store.dir}/objects`, "upgrade"));
      /** The second row is only in the log archive. */
      const roundTrip = async (name) => {
        const output = await shell(
          `use t; set a s ${name}-saved; backup_app t; set b s ${name}-archived; ` +
            `restore_app t -n ${name} --time now --exact; use ${name}; full_scan`,
        );
        for (const value of ["saved", "archived"]) {
          assert.match(output, new RegExp(`=> "${name}-${value}"`));
        }
      };
      try {
        await start(ROOT, old);
        await shell("create t -p 1 -r 1; add_backup_policy -p nightly -a t --archive 7d");
        await roundTrip("new_meta");
        await start(old, ROOT);
        const first = await mark();
        await roundTrip("old_meta");
        assert.equal((await mark()).name, first.name);
        await meta.stop();
        await meta.start(ROOT, flags);
        await roundTrip("upgraded");
        const last = await mark();
        assert.deepEqual([last.id, last.sequence > first.sequence], [first.id, true]);
      } finally {
        await Promise.all([meta.kill(), replica.kill()]);
        Deno.removeSync(store.dir, { recursive: true });
      }
    }, WITHOUT_MARKS),
);
