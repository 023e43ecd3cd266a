// What a command-line tool has reported as done survives a power cut right after it.

import assert from "node:assert/strict";
import { launcher } from "../../roles/tools/package/pack.ts";
import { readState } from "../../roles/tools/onebox/state.ts";
import { powerCutMissing, VolatileDisk } from "../support/power_cut.ts";
import { needs } from "../support/requirements.ts";
import { inTerminal } from "../support/terminal.ts";
import { MAIN } from "../support/program.ts";

const NEEDS = needs(powerCutMissing);
const PEGASUS = `${Deno.execPath()} run -q -A ${MAIN}`;

/** Each command writes below disk/. */
const COMMANDS = [
  `${PEGASUS} bulk make --input rows.jsonl --partitions 1 --output disk/new/set`,
  `${PEGASUS} init db1 db2 db3 --coordinator embedded --executable package --dir disk/cluster`,
  "PEGASUS_HOME=$PWD/disk/cache sh package",
  "pegasus shell --table temp export disk/rows.csv",
  "pegasus shell --table temp export disk/lake/ -f parquet",
  "pegasus shell meta_export disk/meta.json",
];

Deno.test(
  "The files of the tools survive a power cut",
  NEEDS,
  () =>
    inTerminal(async (terminal) => {
      const { dir } = terminal;
      using disk = new VolatileDisk(`${dir}/disk`, 64);
      Deno.writeTextFileSync(`${dir}/package`, launcher("key"));
      await terminal.paste(`
      mkdir app; echo source > app/main.ts; echo '#!/bin/sh' > deno; chmod +x deno
      tar czf - deno app >> package
      echo '{"hash_key":"a","value":"b"}' > rows.jsonl
      pegasus onebox start --detach --replicas 1
      pegasus shell --table temp import rows.jsonl`);
      // A work directory may reappear, because its removal is not synced.
      const checksums = () =>
        terminal.paste("find disk -type f ! -path '*.making/*' -exec cksum {} + | sort");
      let before = "";
      for (const command of COMMANDS) {
        await terminal.paste(command);
        const written = await checksums();
        assert.notEqual(written, before, command);
        disk.cut();
        disk.restore();
        assert.equal(before = await checksums(), written, command);
      }
    }),
);

Deno.test(
  "After a power cut, a onebox's rows can be exported, and it starts again",
  NEEDS,
  () =>
    inTerminal(async (terminal) => {
      using disk = new VolatileDisk(`${terminal.dir}/box`, 8192);
      await terminal.paste(`
      pegasus onebox start --detach --replicas 1
      pegasus shell -e "create one -p 1 -r 1; use one; set a b kept"`);
      const state = readState(disk.path);
      for (const { pid } of state.servers) Deno.kill(pid, "SIGKILL");
      disk.cut();
      disk.restore();
      assert.deepEqual(readState(disk.path), state);
      assert.match(
        await terminal.paste("pegasus shell local_export box/r1/data/replicas/2.0 -"),
        /"kept"/,
      );
      try {
        await terminal.paste("pegasus onebox start --detach");
        assert.equal(
          await terminal.paste("pegasus shell --table one --timeout 60000 get a b"),
          '"kept"\n',
        );
      } finally {
        await terminal.paste("pegasus onebox stop");
      }
    }),
);
