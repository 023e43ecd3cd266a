// What the shell says of backups and their policies.

import assert from "node:assert/strict";
import type { BackupInfo, BackupPolicy } from "../../../../src/client/mod.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { runOn, type ShellRun } from "./fake_shell.ts";

const INFO: BackupInfo = {
  backup: 1797818400123,
  policy: "",
  store: "east",
  state: "done",
  cut: "all",
  startedAt: 1797818400123,
  cutAt: 1797818401000,
  tables: [{ id: 1, name: "users", partitionCount: 8, bytes: 2048 }],
  bytesAll: 2048,
  bytesNew: 1024,
  detail: "",
};

const POLICY: BackupPolicy = {
  name: "nightly",
  store: "east",
  tables: [],
  intervalSeconds: 86_400,
  startMinute: 135,
  keepCount: 14,
  keepDaily: 0,
  keepMonthly: 12,
  enabled: true,
  archiveSeconds: 0,
  verify: "no",
};

/** Runs a line; meta answers what is given, by the name of the request. */
async function shell(
  line: string,
  answers: Readonly<Record<string, unknown | unknown[]>> = {},
): Promise<ShellRun & { asked: Record<string, unknown>[] }> {
  const fake = new FakeCluster();
  fake.addTable("users", 8);
  const asked: Record<string, unknown>[] = [];
  const turns = new Map<string, number>();
  fake.fault = ({ name, request }) => {
    if (!(name in answers)) return undefined;
    asked.push(request as Record<string, unknown>);
    const all = answers[name];
    if (!Array.isArray(all)) return { answer: all };
    const turn = turns.get(name) ?? 0;
    turns.set(name, turn + 1);
    return { answer: all[Math.min(turn, all.length - 1)] };
  };
  return Object.assign(await runOn(fake, "--meta", "m1:1", "-e", line), { asked });
}

function status(info: Partial<BackupInfo>, phase: string, progress: number) {
  return { info: { ...INFO, ...info }, phase, progress, parts: [] };
}

Deno.test("backup_app waits, and prints the number alone", async () => {
  const answers = {
    start_backup: { backup: INFO.backup },
    backup_status: [status({ state: "running" }, "copying", 500), status({}, "over", 1000)],
  };
  const [code, out, err] = await shell("backup_app users -b east", answers);
  assert.deepEqual([code, out], [0, "1797818400123\n"]);
  assert.match(err, /1 table, 2\.0 KiB, of which 1\.0 KiB are new/);
  const begun = await shell("backup_app '*' -b east --no_wait --json", answers);
  assert.deepEqual(begun.slice(0, 2), [0, '{"backup":1797818400123}\n']);
  assert.deepEqual(begun.asked, [{
    tables: [],
    store: "east",
    consistent: true,
    allowInconsistent: false,
  }]);
  const failed = {
    ...answers,
    backup_status: status({ state: "failed", detail: "no room" }, "over", 0),
  };
  const [status1, , why] = await shell("backup_app users -b east", failed);
  assert.equal(status1, 1);
  assert.match(why, /failed: no room/);
});

Deno.test("Without a store the only one there is does", async () => {
  const answers = (stores: string[]) => ({
    list_backups: { backups: [], stores },
    start_backup: { backup: INFO.backup },
  });
  const { asked } = await shell("backup_app users --no_wait", answers(["east"]));
  assert.deepEqual(asked, [
    { store: "", table: "users", all: false },
    { tables: ["users"], store: "east", consistent: true, allowInconsistent: false },
  ]);
  const many = await shell("backup_app users", answers(["east", "west"]));
  assert.match(many[2], /-b, or --backup_provider_type, is missing: one of east, west/);
  assert.match(
    (await shell("ls_backup", answers([])))[2],
    /No backup repository is configured.*check the backup-stores/,
  );
  assert.equal((await shell("backup_stores", answers(["east", "west"])))[1], "east\nwest\n");
});

Deno.test("ls_backup shows what people look for", async () => {
  const backups = [{ ...INFO, cut: "partition" }];
  const [, out] = await shell("ls_backup -b east", { list_backups: { backups, stores: [] } });
  assert.match(out, /1797818400123 .* done +partition +users +2\.0 KiB +1\.0 KiB/);
});

Deno.test("Policies take the flags of the original, and tell when they do not work", async () => {
  const answers = { change_backup_policy: { policy: POLICY } };
  const line = "add_backup_policy -p nightly -b east -a users,2 -i 86400 -s 2:15 -c 14";
  const { asked, 1: out } = await shell(line, answers);
  const [{ tables, startMinute, intervalSeconds, keepCount }] = asked as [Record<string, unknown>];
  assert.deepEqual([tables, startMinute, intervalSeconds, keepCount], [
    ["users", "2"],
    135,
    86_400,
    14,
  ]);
  assert.match(out, /start_time : 02:15/);
  assert.match(out, /keeps +: the newest 14, one of 12 months/);
  const archived = await shell("modify_backup_policy -p nightly --archive 7d", answers);
  assert.equal(archived.asked[0]!.archiveSeconds, 604_800);
  const short = await shell("modify_backup_policy -p nightly --archive 5m", answers);
  assert.deepEqual([short[0] === 0, short.asked], [false, []]);
  const wrong = await shell("add_backup_policy -p a -b b -a c -s 25:00", answers);
  assert.deepEqual([wrong[0] === 0, wrong.asked], [false, []]);
  const moments = [{
    table: "users",
    spans: [{ from: 1_797_818_400_000, until: 1_797_822_000_000 }],
  }];
  const state = { nextAt: 0, newestAt: 0, healthy: false, backups: [INFO], moments };
  const verified = { backup: INFO.backup, problem: "tables/00/1 is missing" };
  const told = {
    ...state,
    policy: POLICY,
    unsaved: ["logs"],
    verified,
    retentionPaused: false,
    problem: "",
  };
  const [code, text] = await shell("query_backup_policy -p nightly", {
    list_backup_policies: { policies: [told] },
  });
  assert.equal(code, 1);
  assert.match(text, /restorable : users, 2026-12-21 \S+ to 2026-12-21 /);
  assert.match(text, /no backup +: logs\n/);
  assert.match(text, /verified +: \d+ CANNOT BE RESTORED: tables\/00\/1 is missing\n/);
});
