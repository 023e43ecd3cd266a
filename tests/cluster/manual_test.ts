// The getting-started page and the scripts of docs/examples, run as they stand: what people paste works.

import assert from "node:assert/strict";
import { blocksOf, inTerminal, ROOT } from "../support/terminal.ts";

Deno.test("the commands of the getting-started page work", async () => {
  const [start, data, failure, bench, look, end] = [
    "Start a cluster",
    "Write and read rows",
    "Kill a server",
    "Measure your machine",
    "Look at the cluster",
    "Stop the cluster",
  ].map((section) => blocksOf("docs/start/getting-started.md", section).join(""));
  await inTerminal(async (terminal) => {
    const started = await terminal.paste(start!);
    const [, dashboard] = /The cluster is ready .*Dashboard: (http:[^ ]*)\/\n/s.exec(started) ?? [];
    assert.ok(dashboard, started);
    assert.match(await terminal.paste(data!), /"Ada".*10000 rows stored.*10002 rows.*"row 7"/s);
    assert.match(await terminal.paste(failure!), /Killed r2.*"Grace".*Started r2/s);
    const short = bench!.replace(/--operations \d+/g, "--operations 500");
    assert.match(await terminal.paste(short), /0 errors.*0 errors/s);
    const here = look!.replace("http://127.0.0.1:34901", dashboard);
    assert.match(await terminal.paste(here), /meta_servers.*127\.0\.0\.1.*temp.*Grace/s);
    assert.match(await terminal.paste(end!), /Stopped m1, r1, r2, r3.*Removed/s);
  });
});

Deno.test("the commands of the backup page work on a onebox", async () => {
  const blocks = (section: string) => blocksOf("docs/operate/backup-restore.md", section);
  await inTerminal(async (terminal) => {
    await terminal.paste("deno task onebox start --detach --replicas 1");
    const paste = (block: string) => terminal.paste(block.replaceAll(".onebox", "box"));
    await paste('pegasus shell -e "use temp; set h s v"');
    assert.match(
      await paste(blocks("Making a backup").join("").replace("-b default", "-b local")),
      /done .* temp.*nightly/s,
    );
    assert.match(await paste(blocks("Backup repositories")[0]!), /can read "second".*local/s);
    await paste(blocks("Restoring")[0]!);
    assert.match(await paste('pegasus shell -e "use temp_restored; get h s"'), /"v"/);
    await paste('pegasus shell -e "use temp; set h s damaged; set h later kept; set other s kept"');
    await paste(blocks("Repairing some rows")[0]!);
    const repaired = await paste('pegasus shell -e "use temp; get h s; get h later; get other s"');
    assert.match(repaired, /"v"\s+"kept"\s+"kept"/);
    await paste(blocks("Without a cluster")[0]!);
  });
});

Deno.test("the scripts export, import and restart a cluster", async () => {
  const scripts = `${ROOT}/docs/examples/scripts`;
  await inTerminal(async (terminal) => {
    await terminal.paste("deno task onebox start --detach");
    const env = { PEGASUS: "deno task", META: terminal.meta };
    const shell = (commands: string) => terminal.paste(`deno task shell -e "${commands}"`);
    await shell("create orders -p 3; use orders; set o1 a 'x y'; set o2 b z");
    const rights = "replica_access_controller.read_users ann,bob";
    await shell(`use orders; set_app_envs business.info '\\"a\\", b=c' default_ttl 60 ${rights}`);
    await shell("use orders; set_app_envs replica.deny_client_request reconfig*write");
    await shell("create carts -p 2 -e redis.types=all,redis.slots=true");
    await shell("create jobs -p 1 -e redis.types=all,redis.colocate=bull:*:,rq:");
    await terminal.paste(`printf '{"hash_key":"page","value":"%02000000d"}' 0 > page.jsonl`);
    await shell("use carts; import page.jsonl");
    assert.match(await terminal.paste(`${scripts}/export_all.sh out`, env), /Exported 4 tables/);
    await shell("drop orders --yes; drop carts --yes; drop jobs --yes; use temp; set h s v");
    const imported = await terminal.paste(`${scripts}/import_all.sh out`, env);
    assert.match(imported, /Imported 4 tables/);
    assert(imported.includes(`To apply them: use orders; set_app_envs ${rights}\n`), imported);
    assert.doesNotMatch(await shell("use orders; get_app_envs"), /read_users/);
    await shell("drop orders --yes");
    await terminal.paste("grep ^orders out/tables.txt > only; mv only out/tables.txt");
    await terminal.paste(`${scripts}/import_all.sh --permissions out`, env);
    assert.match(await shell("use jobs; get_app_envs"), /redis.colocate +: bull:\*:,rq:\n/);
    assert.match(
      await shell("use carts; get_app_envs; top_rows largest"),
      /redis.slots +: true.*"page", 2000010 bytes/s,
    );
    assert.match(await shell("use orders; get o1 a; ls"), /"x y".*orders +3 +3/s);
    assert.equal(
      await shell("use orders; get_app_envs; ttl o1 a"),
      'OK, using "orders"\n' +
        'business.info                        : "a", b=c\n' +
        "default_ttl                          : 60\n" +
        "replica_access_controller.read_users : ann,bob\n" +
        "Infinite\n",
    );
    const restart = "'deno task onebox stop-one @ && deno task onebox start-one @'";
    const said = await terminal.paste(`${scripts}/rolling_restart.sh ${restart} r1 r2 r3`, env);
    assert.match(said, /Started r1.*Started r2.*Started r3.*Restarted 3 servers/s);
    assert.match(await shell("use temp; get h s"), /"v"/);
  });
});
