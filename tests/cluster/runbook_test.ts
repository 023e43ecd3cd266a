// The commands of docs/operate/troubleshooting.md, typed as they stand while servers, disks and tables of a real cluster are lost.
// Addresses and directories of the page are replaced by those of the test.

import assert from "node:assert/strict";
import { blocksOf, inTerminal, type Terminal } from "../support/terminal.ts";
import { waitFor } from "../support/wait.ts";

const WAIT_MS = 90_000;
const HEALTHY = /available +orders +8 +3 .* 8$/m;

/** The sections that are not on the troubleshooting page. */
const PAGES: Readonly<Record<string, string>> = {
  "A disk is lost": "docs/operate/disks.md",
  "A table was dropped by mistake": "docs/operate/tables.md",
  "A disk is full": "docs/operate/disks.md",
  "Upgrading one host by hand": "docs/operate/upgrade.md",
};

/** The lines in a section that begin with a program, with the places of this cluster. */
function linesOf(
  section: string,
  places: Readonly<Record<string, string>>,
  program = "pegasus",
): string[] {
  const lines = blocksOf(PAGES[section] ?? "docs/operate/troubleshooting.md", section).join("")
    .split("\n");
  return lines.filter((line) => line.startsWith(`${program} `)).map((line) =>
    Object.entries(places).reduce((now, [from, to]) => now.replaceAll(from, to), line)
  );
}

async function until(terminal: Terminal, line: string, expected: RegExp): Promise<void> {
  let said = "";
  await waitFor(
    () => `${line}\n${said}`,
    async () => expected.test(said = await terminal.paste(`${line} || true`)),
    { timeoutMs: WAIT_MS },
  );
}

Deno.test("runbook: a server, a disk and a table are lost, and come back", async () => {
  await inTerminal(async (terminal) => {
    const onebox = (words: string) => terminal.paste(`deno task onebox ${words}`);
    await onebox("start --detach --replicas 3");
    await terminal.paste('deno task shell -e "create orders -p 8; use orders; set h s v"');
    const nodeOf = async (name: string) =>
      new RegExp(`^${name} .*?(127\\.0\\.0\\.1:\\d+)`, "m").exec(await onebox("list"))![1]!;
    const [first, lost] = [await nodeOf("r1"), await nodeOf("r3")];
    const meta = terminal.meta;
    const places = {
      "10.0.0.1:34601": meta,
      "10.0.0.1:34801": first,
      "10.0.0.3:34801": lost,
      "/mnt/ssd3": `${terminal.dir}/ssd3`,
      "/var/lib/pegasus/replica": `${terminal.dir}/box/r1/data`,
      "-b east": "-b local",
    };
    const health = 'deno task shell -e "ls -d"';
    await until(terminal, health, HEALTHY);

    // The machine is gone, and an empty server takes its place: first under the old address, then under a new one.
    const [look, forget] = linesOf("A server is lost", places);
    await onebox("kill r3");
    Deno.removeSync(`${terminal.dir}/box/r3/data`, { recursive: true });
    await until(terminal, look!, /UNALIVE/);
    await onebox("start-one r3");
    await until(terminal, look!, HEALTHY);
    await onebox("kill r3");
    await until(terminal, look!, /UNALIVE/);
    const replica = await terminal.serve(
      `pegasus replica --meta ${meta} --listen 127.0.0.1:0 --data-dir new --backup-stores box/stores.toml`,
    );
    await until(terminal, forget!, /^OK/m);
    await until(terminal, health, HEALTHY);
    assert.match(await terminal.paste('deno task shell -e "use orders; get h s"'), /"v"/);

    const [disks, add] = linesOf("A disk is lost", { ...places, [lost]: replica });
    assert.match(await terminal.paste(disks!), new RegExp(replica));
    Deno.mkdirSync(`${terminal.dir}/ssd3`);
    assert.match(await terminal.paste(add!.replace(lost, replica)), /ssd3/);
    await until(terminal, disks!, /ssd3/);

    const full = "A disk is full";
    await terminal.paste('deno task shell -e "create old_logs -p 1"');
    await until(terminal, health, /old_logs +1 +3 .* 1$/m);
    assert.match(await terminal.paste(linesOf(full, places)[1]!), /^OK/m);
    const asides = `ls ${places["/var/lib/pegasus/replica"]}/replicas`;
    await until(terminal, asides, /\.gar\./);

    const [backup, mayStop] = linesOf("Upgrading one host by hand", places);
    await terminal.paste(backup!);
    await until(terminal, mayStop!, /^Yes/m);

    await terminal.paste('deno task shell -e "use orders; set h s later"');
    await terminal.paste('deno task shell -e "drop orders --yes"');
    const [dropped, recall, restore] = linesOf("A table was dropped by mistake", places);
    const [, id] = /^ *(\d+) +dropped +orders/m.exec(await terminal.paste(dropped!))!;
    assert.match(await terminal.paste(recall!.replace("recall 2", `recall ${id}`)), /^OK/m);
    await until(terminal, health, HEALTHY);
    assert.match(await terminal.paste('deno task shell -e "use orders; get h s"'), /"later"/);
    // Without an archive the moments of backups can be restored.
    const [time] = /\d{4}-\S+ \S+Z/.exec(await terminal.paste('deno task shell -e "ls_backup"'))!;
    await terminal.paste(restore!.replace("2026-01-31 14:05", time));
    assert.match(await terminal.paste('deno task shell -e "use orders_before; get h s"'), /"v"/);
  });
});
