// A client that sends a whole pipeline before it reads, over TLS, through a separate gateway and through one in a server's shards.

import assert from "node:assert/strict";
import { RUNTIME_ENV } from "../../roles/process/runtime_flags.ts";
import { makeAuthority, makeCertificate } from "../../roles/tools/onebox/certificates.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";
import { waitFor } from "../support/wait.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";

/** The 72 MB exceed the gateway's 16 MiB of commands plus the socket buffers, which Linux grows up to 32 MiB. */
const PAIRS = 120;
const PADDING = "p".repeat(600_000);
const REFUSAL = /^-ERR command not executed: .*redis-spool-bytes-max/;

function pipelineOf(key) {
  const echo = (text) => `*2\r\n$4\r\nECHO\r\n$${text.length}\r\n${text}\r\n`;
  return Array.from({ length: PAIRS }, (_, i) => `INCR ${key}\r\n${echo(i + PADDING)}`).join("");
}

/** Returns how many commands were executed. Their replies are checked, and so are the errors of the others. */
async function sendThenRead(address, ca, key) {
  const options = { hostname: "127.0.0.1", port: Number(address.split(":")[1]), caCerts: [ca] };
  using other = new RawClient(await Deno.connectTls(options));
  const connection = await Deno.connectTls(options);
  const bytes = utf8(`${pipelineOf(key)}QUIT\r\n`);
  for (let at = 0; at < bytes.length;) at += await connection.write(bytes.subarray(at));
  assert.equal(await other.say("PING"), "+PONG");
  const text = await new Response(connection.readable).text();
  const replies = text.split("\r\n").slice(0, -2).filter((line) => !line.startsWith("$"));
  assert.equal(replies.length, 2 * PAIRS);
  const executed = replies.findLastIndex((reply) => !REFUSAL.test(reply)) + 1;
  for (const [at, reply] of replies.slice(0, executed).entries()) {
    const i = at >> 1;
    assert.ok(
      reply === (at % 2 === 0 ? `:${i + 1}` : i + PADDING),
      `reply ${at}: ${reply.slice(0, 200)}`,
    );
  }
  assert.equal(await other.say(`INCRBY ${key} 0`), `:${Math.ceil(executed / 2)}`);
  return executed;
}

const TOKEN = "token-of-the-spool-test";

/** The profiles of a server with two shards show the code and the objects of their threads. */
async function checkProfiles(address, ca) {
  using client = Deno.createHttpClient({ caCerts: [ca] });
  const headers = { authorization: `Bearer ${TOKEN}` };
  const get = async (path) =>
    await (await fetch(`https://${address}/pprof/${path}`, { client, headers })).text();
  assert.match(await get("profile?seconds=1"), /\(shard-0\).*\(shard-1\).*\(main\)/);
  assert.ok((await get("heap?thread=shard-1")).includes("shard/shard_worker."));
}

Deno.test("Separate and embedded gateways spool the replies of a pipeline over TLS", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-spool-" });
  const caPath = await makeAuthority(dir);
  const { cert, key } = await makeCertificate(dir, "pegasus-server", true);
  const ca = Deno.readTextFileSync(caPath);
  const shared = {
    "redis-timeout": "60s",
    "tls-cert": cert,
    "tls-key": key,
    "tls-ca": caPath,
    "redis-tables": "t",
  };
  Deno.writeTextFileSync(`${dir}/token`, TOKEN, { mode: 0o600 });
  const own = { "redis-listen": "127.0.0.1:0", "shards": 2, "admin-token-file": `${dir}/token` };
  const settings = { ...shared, ...own };
  const dial = clientDialSecurity(undefined, { ca, cert: "", key: "" });
  await withCluster({ replicas: 1, settings, dial }, async (cluster) => {
    await cluster.probe.createTable("t", 2, 1, new Map([["redis.types", "all"]]));
    await cluster.waitForTable("t", 1);
    const [, embedded] = await waitFor(
      "the embedded gateway",
      () => /Redis clients .*address=(\S+)/.exec(cluster.outputOf("r1")) ?? undefined,
    );
    assert.equal(await sendThenRead(embedded, ca, "embedded"), 2 * PAIRS);
    await checkProfiles(cluster.httpOf("r1"), ca);

    const flags = Object.entries({ ...shared, "log-level": "warn" }).map(([name, value]) =>
      `--${name}=${value}`
    );
    await using separate = await new Front(cluster, flags, RUNTIME_ENV).start();
    assert.equal(await sendThenRead(separate.address, ca, "separate"), 2 * PAIRS);

    await using small = await new Front(
      cluster,
      [...flags, "--redis-spool-bytes-max=1MiB"],
      RUNTIME_ENV,
    )
      .start();
    const executed = await sendThenRead(small.address, ca, "small");
    assert.ok(executed > 0 && executed < 2 * PAIRS, `${executed} commands were executed`);
  });
  Deno.removeSync(dir, { recursive: true });
});
