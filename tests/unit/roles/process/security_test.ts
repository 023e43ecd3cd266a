// Secrets and certificates from settings, warnings about open doors, and what the audit keeps.

import assert from "node:assert/strict";
import { type AuditEntry, callAudit, openAudit } from "../../../../roles/server/audit.ts";
import { readClientSecurity } from "../../../../roles/process/client_security.ts";
import { NO_SECURITY_FLAGS } from "../../../../roles/process/client_security.ts";
import {
  exposure,
  isLoopback,
  loadSecurity,
  looseMode,
} from "../../../../roles/process/security.ts";
import { certificateEnds, endingSoon, readTls } from "../../../../roles/process/tls_files.ts";
import { makeAuthority, makeCertificate } from "../../../../roles/tools/onebox/certificates.ts";
import { tlsProblem } from "../../../../src/rpc/identity/certificates.ts";
import { Err } from "../../../../src/base/errors.ts";
import { loadSettings } from "../../../../src/config/load.ts";
import { defaultSettings } from "../../../support/default_settings.ts";
import { openLog } from "../../../../src/observe/log.ts";
import { loggerOf, SILENT } from "../../../../src/observe/logger.ts";
import { Rank } from "../../../../src/schema/access.ts";
import { PutUser } from "../../../../src/schema/messages/access_rpc.ts";
import { Balance, DropTable, RemoteCommand } from "../../../../src/schema/messages/meta_rpc.ts";

async function withDir(story: (dir: string) => void | Promise<void>): Promise<void> {
  const dir = Deno.makeTempDirSync({ prefix: "security-unit-" });
  try {
    await story(dir);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

function problems(...flags: string[]): string {
  const loaded = loadSettings("meta", flags, () => "");
  return loaded.kind === "invalid" ? loaded.problems.join("\n") : loaded.kind;
}

Deno.test("settings of security that do not go together are refused with what to do", () => {
  assert.match(
    problems("--auth=required"),
    /cannot authenticate each other: set "cluster-secret-file"/,
  );
  assert.match(problems("--cluster-secret-file=/x"), /has no effect without "auth"/);
  assert.match(problems("--tls-cert=/x"), /"tls-cert" and "tls-key" must be set together/);
  assert.match(problems("--tls-ca=/x"), /requires "tls-cert"/);
  assert.equal(problems("--auth=required", "--cluster-secret-file=/x"), "settings");
  assert.equal(
    problems("--auth=optional", "--tls-cert=/x", "--tls-key=/x", "--tls-ca=/x"),
    "settings",
  );
});

Deno.test("loadSecurity refuses files that hold no secret or certificate, and names them", async () => {
  await withDir(async (dir) => {
    const load = async (given: Record<string, string>) => {
      const settings = defaultSettings();
      const security = { ...settings.security, ...given };
      return loadSecurity({ ...settings, security } as never, await readTls(security));
    };
    const file = (name: string, text: string) => {
      Deno.writeTextFileSync(`${dir}/${name}`, text);
      return `${dir}/${name}`;
    };
    const clusterSecretFile = file("short", "123\n");
    await assert.rejects(load({ clusterSecretFile }), /short".*3 characters: expected 16/s);
    await assert.rejects(
      load({ clusterSecretFile: `${dir}/none` }),
      /Cannot read the file ".*none"/,
    );
    const [tlsCert, tlsKey] = [file("cert", "no pem"), file("key", "no pem")];
    await assert.rejects(load({ tlsCert, tlsKey }), /cert" of --tls-cert: it holds no certificate/);
    const broken = file("broken", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
    await assert.rejects(load({ tlsCert: broken, tlsKey: broken }), /Cannot use the certificates/);
    const ca = await makeAuthority(dir);
    const [one, two] = [
      await makeCertificate(dir, "one", true),
      await makeCertificate(dir, "two", true),
    ];
    assert.ok((await load({ tlsCert: one.cert, tlsKey: one.key, tlsCa: ca })).tls !== undefined);
    await assert.rejects(
      load({ tlsCert: one.cert, tlsKey: two.key }),
      /not match the certificate/,
    );
    const late = tlsProblem({ cert: "", key: "", ca: Deno.readTextFileSync(ca) }, Date.UTC(2100));
    assert.match(late!, /pegasus test authority expired/);
    const good = await load({ clusterSecretFile: file("good", "0123456789abcdef\n") });
    assert.equal(good.clusterSecret, "0123456789abcdef");
    Deno.chmodSync(`${dir}/good`, 0o644);
    assert.match(looseMode(`${dir}/good`), /chmod 600/);
    Deno.chmodSync(`${dir}/good`, 0o440);
    if (Deno.uid() === 0) {
      assert.equal(looseMode(`${dir}/good`), "");
      Deno.chownSync(`${dir}/good`, 10001, null);
    }
    assert.match(looseMode(`${dir}/good`), /chmod 600/);
    Deno.chmodSync(`${dir}/good`, 0o600);
    assert.equal(looseMode(`${dir}/good`), "");
  });
});

Deno.test("certificates tell when they end, and are warned about in the last 30 days", async () => {
  await withDir(async (dir) => {
    const ca = Deno.readTextFileSync(await makeAuthority(dir));
    const ends = certificateEnds({ cert: "", key: "", ca });
    const [setting, end] = ends[0]!;
    const day = 86_400_000;
    assert.deepEqual([ends.length, setting], [1, "tls-ca"]);
    assert.ok(Math.abs(end - Date.now() - 3650 * day) < day);
    assert.deepEqual(endingSoon(ends, end - 31 * day), []);
    assert.match(endingSoon(ends, end - 29 * day).join(), /--tls-ca expires on \d{4}-\d\d-\d\d/);
    assert.deepEqual(certificateEnds({ cert: "", key: "", ca: "" }), []);
  });
});

Deno.test("an exposure is an address beyond loopback without required authentication and TLS", () => {
  const of = (settings) => exposure((key) => settings[key]);
  const secured = { "auth": "required", "tls-cert": "c", "tls-mode": "required" };
  assert.equal(of({ "listen": "127.0.0.1:1", "http": "none", "redis-listen": "" }), "");
  for (const key of ["listen", "http", "redis-listen"]) {
    const far = { listen: "127.0.0.1:1", [key]: "0.0.0.0:2" };
    assert.match(of(far), /reach 0\.0\.0\.0:2 without authentication or TLS$/);
    assert.equal(of({ ...far, ...secured }), "");
    assert.match(of({ ...far, ...secured, auth: "optional" }), /without authentication$/);
    assert.match(of({ ...far, ...secured, "tls-cert": "" }), /without TLS$/);
    assert.match(of({ ...far, ...secured, "tls-mode": "optional" }), /without TLS$/);
  }
  for (const near of ["localhost:1", "127.8.8.8:1", "[::1]:1"]) assert.ok(isLoopback(near), near);
  for (const far of ["0.0.0.0:1", "[::]:1", "128.0.0.1:1", "db:1", "127.0.0.1.evil:1"]) {
    assert.ok(!isLoopback(far), far);
  }
});

Deno.test("the audit keeps changes with their outcome, no questions, no bytes, and not every refusal", () => {
  const kept: AuditEntry[] = [];
  const audit = callAudit((entry) => kept.push(entry));
  const who = { name: "ada", rank: 2 };
  const call = { who, peer: "ada@1.2.3.4:5", error: Err.OK as number, detail: "" };
  const drop = { name: "t", reserveSeconds: 0, successIfNotExists: false };
  audit.ended({ ...call, rpc: DropTable, request: drop });
  audit.ended({ ...call, rpc: Balance, request: { action: "start" } });
  const compact = { command: "compact", args: ["1"] };
  audit.ended({ ...call, rpc: RemoteCommand, request: compact });
  audit.ended({ ...call, rpc: RemoteCommand, request: { command: "compaction", args: [] } });
  const key = new TextEncoder().encode("verysecretkeyofada");
  const verifier = { salt: key, iterations: 15000, storedKey: key, serverKey: key };
  const request = { name: "eve", action: "create", admin: false, verifier };
  audit.ended({ ...call, rpc: PutUser, request, error: Err.BUSY, detail: "busy" });
  assert.deepEqual(kept.map(({ who, action, outcome }) => [who, action, outcome]), [
    ["ada", "drop_table", "OK"],
    ["ada", "balance", "OK"],
    ["ada", "remote_command", "OK"],
    ["ada", "put_user", "BUSY"],
  ]);
  assert.match(kept[0]!.request, /"name":"t"/);
  assert.ok(!/verysecret|118,101|dmVyeXNl/.test(JSON.stringify(kept)));
  for (let i = 0; i < 1000; i++) audit.refused("6.6.6.6:6", "Wrong user or password");
  assert.equal(kept.length, 4 + 20);
});

Deno.test("the audit keeps all failures of administrators, and not every one of a user", () => {
  const kept: AuditEntry[] = [];
  const audit = callAudit((entry) => kept.push(entry), () => 0);
  const drop = { name: "none", reserveSeconds: 0, successIfNotExists: false };
  const call = { rpc: DropTable, request: drop, peer: "x", detail: "" };
  const ask = (name: string, rank: number, error: number) => {
    const before = kept.length;
    for (let i = 0; i < 100; i++) audit.ended({ ...call, who: { name, rank }, error });
    return kept.length - before;
  };
  assert.equal(ask("eve", Rank.USER, Err.APP_NOT_EXIST), 20);
  assert.equal(ask("eve", Rank.USER, Err.OK), 100);
  assert.equal(ask("ada", Rank.ADMIN, Err.APP_NOT_EXIST), 100);
  assert.equal(ask("ada", Rank.ADMIN, Err.ACL_DENY), 20);
});

Deno.test("the audit file gets a line per entry; one that cannot be written is told to the log", async () => {
  await withDir((dir) => {
    const entry = { who: "ada", from: "x", action: "a", request: "", outcome: "OK", detail: "" };
    const sink = openAudit(`${dir}/audit`, SILENT);
    sink(entry);
    sink({ ...entry, action: "b" });
    const lines = Deno.readTextFileSync(`${dir}/audit`).trim().split("\n").map((l) =>
      JSON.parse(l)
    );
    assert.deepEqual(lines.map(({ action }) => action), ["a", "b"]);
    assert.match(lines[0].at, /^\d{4}-.*Z$/);
    assert.equal(Deno.statSync(`${dir}/audit`).mode! & 0o777, 0o600);
    assert.throws(() => openAudit(`${dir}/none/audit`, SILENT));
    const said: string[] = [];
    openAudit("", loggerOf((level, message) => said.push(`${level} ${message}`)))(entry);
    assert.deepEqual(said, ["info Change"]);
  });
});

Deno.test("the audit in the log is complete, whatever the level and however many changes", () => {
  const lines: string[] = [];
  const write = (line: string) => lines.push(line);
  const log = openLog({ level: "error", format: "text", write, monotonicMs: () => 0 });
  const sink = openAudit("", log.logger("audit"));
  const entry = { who: "ada", from: "x", action: "drop_table", request: "", detail: "" };
  for (let i = 0; i < 30; i++) sink({ ...entry, outcome: "OK" });
  sink({ ...entry, outcome: "BUSY" });
  log.close();
  assert.equal(lines.length, 31);
  assert.match(lines[29]!, / INFO {2}audit: Change who=ada from=x action=drop_table .*outcome=OK/);
  assert.match(lines[30]!, / WARN {2}audit: Rejected or failed .*outcome=BUSY/);
});

Deno.test("readClientSecurity takes secrets from files, the environment or the terminal", async () => {
  await withDir(async (dir) => {
    const passwordFile = `${dir}/pw`;
    Deno.writeTextFileSync(passwordFile, "of the file\n");
    const read = (flags: Partial<typeof NO_SECURITY_FLAGS>, ask?: (q: string) => Promise<string>) =>
      readClientSecurity({ ...NO_SECURITY_FLAGS, ...flags }, ask);
    assert.deepEqual(await read({}), {});
    const ada = { user: "ada", password: "of the file" };
    assert.deepEqual(await read({ user: "ada", passwordFile }), { auth: ada });
    const typed = await read({ user: "ada" }, () => Promise.resolve("typed"));
    assert.equal(typed.auth!.password, "typed");
    await assert.rejects(read({ user: "ada" }), /use --password-file or set/);
    await assert.rejects(read({ passwordFile }), /requires --user/);
    await assert.rejects(
      read({ user: "ada", passwordFile: `${dir}/none` }),
      /Cannot read the password/,
    );
    await assert.rejects(read({ user: "a", clusterSecretFile: "/x" }), /mutually exclusive/);
    await assert.rejects(read({ tlsCert: "/x" }), /must be given together/);
    Deno.env.set("PEGASUS_PASSWORD", "of the environment");
    try {
      assert.equal((await read({ user: "ada" })).auth!.password, "of the environment");
    } finally {
      Deno.env.delete("PEGASUS_PASSWORD");
    }
  });
});

Deno.test("a role gives back the permissions it does not need, and keeps those it does", async () => {
  const program = new URL("../../../../roles/process/permissions.ts", import.meta.url).href;
  const stateOf = async (role: string) => {
    const { stdout } = await new Deno.Command(Deno.execPath(), {
      args: [
        "eval",
        `import { narrowPermissions } from "${program}"; narrowPermissions("${role}");` +
        `const names = ["run", "ffi", "sys", "net", "read"];` +
        `console.log(names.filter((name) => Deno.permissions.querySync({ name }).state === "granted").join());`,
      ],
    }).output();
    return new TextDecoder().decode(stdout).trim();
  };
  assert.equal(await stateOf("meta"), "ffi,sys,net,read");
  assert.equal(await stateOf("replica"), "ffi,sys,net,read");
  assert.equal(await stateOf("onebox"), "run,net,read");
});

Deno.test("A host that keeps being refused for the same reason hides no other refusal", () => {
  const entries: AuditEntry[] = [];
  let now = 0;
  const audit = callAudit((entry) => entries.push(entry), () => now);
  for (; now <= 600_000; now += 100) audit.refused(`10.0.0.1:${now % 60_000}`, "wrong password");
  audit.refused("10.0.0.2:1", "wrong password");
  assert.equal(entries.length, 20 + 60 + 1);
  assert.match(entries.at(-2)!.detail, /and 99 more like it/);
});
