// A disk is added to a running server of two shards while clients write: it is used at once, and the next start has it
// with the setting that the shell printed.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { inTerminal } from "../support/terminal.ts";
import { Writer } from "../support/writer.ts";
import { waitFor } from "../support/wait.ts";
import { reservePort } from "../support/ports.ts";
import { assertNames } from "../support/errors.ts";

const ANSWER = /^OK, \S+ uses ssd2 \(\S+\/ssd2\), ssd3 \(\S+\/ssd3\)$/m;

interface Row {
  readonly disk: string;
  readonly state?: string;
}

Deno.test("add_disk gives a server of two shards more disks under load", async () => {
  await inTerminal(async (terminal) => {
    const { dir } = terminal;
    const [metaPort, ...ports] = [0, 1, 2].map(reservePort);
    const start = async (first: string) => {
      const flags = `--data-dir ${dir}/meta --listen 127.0.0.1:${metaPort}`;
      const meta = await terminal.serve(`pegasus meta ${flags} --replica-assign-delay 1s`);
      for (const [i, port] of ports.entries()) {
        const dirs = i === 0 ? first : `${dir}/r${i}`;
        const own = `--data-dir '${dirs}' --listen 127.0.0.1:${port} --shards 2`;
        await terminal.serve(`pegasus replica --meta ${meta} ${own} --config-sync-interval 1s`);
      }
      return meta;
    };
    let meta = await start(`${dir}/r0`);
    const node = `127.0.0.1:${ports[0]}`;
    const shell = (line: string) => terminal.paste(`pegasus shell --meta ${meta} -e "${line}"`);
    const rows = async (line: string): Promise<Row[]> => JSON.parse(await shell(`${line} --json`));
    const disksOf = async (table: string) => {
      const found = await rows(`disk_replica -n ${node} --table ${table}`);
      return new Set(found.map(({ disk }) => disk));
    };
    await shell("create old -p 4 -r 2");
    const writer = await Writer.open([meta], "old");
    writer.start();
    await writer.more(100);

    const refused = await terminal.paste(
      `pegasus shell --meta ${meta} -e "add_disk ${node} ssd2:${dir}/ssd2,other:${dir}/r1" || true`,
    );
    assertNames(refused, '/r1"', '"node"');
    assert.equal(existsSync(`${dir}/ssd2`), false, "half applied");
    const said = await shell(`add_disk -n ${node} -d ssd2:${dir}/ssd2,ssd3:${dir}/ssd3`);
    assert.match(said, ANSWER);
    await writer.more(100);

    await shell("create new -p 4 -r 2");
    assert.deepEqual([...await disksOf("new")].sort(), ["ssd2", "ssd3"], "the empty ones first");
    await shell(`disk_balance ${node}`);
    assert.ok((await disksOf("old")).size > 1, "nothing was moved");
    await waitFor("meta does not hear of the disks", async () => {
      const disks = await rows(`disk_capacity -n ${node}`);
      return disks.length === 3 && disks.every(({ state }) => state === "good");
    });
    await writer.more(100);
    await writer.stop();
    await writer.verify();

    await terminal.endServers();
    meta = await start(`${dir}/r0`);
    await writer.verify();
    await writer.close();
    assert.ok((await disksOf("new")).has("ssd2"));
  });
});
