// The procedure of docs/operate/upgrade.md from the previous release: three meta servers, three replica servers, a proxy and
// a Redis gateway, all with TLS, are replaced by rolling_restart.sh while clients write through each entrance.

import assert from "node:assert/strict";
import { makeAuthority, makeCertificate } from "../../roles/tools/onebox/certificates.ts";
import { COMMIT } from "../../roles/process/commit.ts";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { releasesMissing, ROOT, withPrevious } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";
import { TestZooKeeper } from "../support/zookeeper.ts";

const METAS = ["m1", "m2", "m3"];
const REPLICAS = ["r1", "r2", "r3"];
const ALL = [...METAS, ...REPLICAS, "proxy", "redis"];
const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Servers that keep their addresses when another version takes over. */
class Servers {
  readonly addresses = new Map<string, string>();
  readonly #children = new Map<string, Deno.ChildProcess>();

  constructor(readonly dir: string) {}

  get metas() {
    return METAS.map((name) => this.addresses.get(name)!);
  }

  #argsOf(name: string): string[] {
    if (name === "proxy") return ["proxy", `--clusters=upgrade=${this.metas}`];
    if (name === "redis") return ["redis", `--meta=${this.metas}`, "--redis-timeout=60s"];
    const data = `--data-dir=${this.dir}/${name}`;
    return METAS.includes(name) ? ["meta", data] : ["replica", data, `--meta=${this.metas}`];
  }

  async start(name: string, program: string) {
    const args = [
      ...["run", "--quiet", "-A", `${program}/roles/main.ts`, ...this.#argsOf(name)],
      ...[`--config=${this.dir}/pegasus.toml`, `--log-file=${this.dir}/${name}.log`],
      `--listen=${this.addresses.get(name) ?? "127.0.0.1:0"}`,
    ];
    const child = new Deno.Command(Deno.execPath(), { args, cwd: program, stdout: "piped" })
      .spawn();
    this.#children.set(name, child);
    let line = "";
    for await (line of child.stdout.pipeThrough(new TextDecoderStream())) break;
    assert.match(line, /ready at/, name);
    this.addresses.set(name, /ready at (\S+)/.exec(line)![1]!);
  }

  async stop(name: string, signal: Deno.Signal) {
    const child = this.#children.get(name);
    this.#children.delete(name);
    try {
      child?.kill(signal);
    } catch {
      // It has exited by itself, which its status shows.
    }
    return await child?.status;
  }
}

/** A Redis client that reconnects, as every library does. An error reply fails the write. */
async function redisSet(address: string, ca: string, value: number): Promise<void> {
  const port = Number(address.split(":")[1]);
  const reply = await waitFor("the gateway", async () => {
    try {
      using socket = await Deno.connectTls({ hostname: "127.0.0.1", port, caCerts: [ca] });
      await socket.write(utf8(`SET counter ${value}\r\n`));
      const buffer = new Uint8Array(200);
      return fromUtf8(buffer.subarray(0, await socket.read(buffer) ?? 0)) || undefined;
    } catch {
      return undefined;
    }
  });
  assert.equal(reply, "+OK\r\n");
}

async function runScript(servers: Servers, caFile: string): Promise<void> {
  await using hook = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    async ({ url }) => {
      const name = new URL(url).pathname.slice(1);
      assert.equal((await servers.stop(name, "SIGTERM"))?.code, 0, name);
      await servers.start(name, ROOT);
      return new Response("");
    },
  );
  const { success, stderr } = await new Deno.Command(
    `${ROOT}/docs/examples/scripts/rolling_restart.sh`,
    {
      args: [`curl -fsS --noproxy '*' http://127.0.0.1:${hook.addr.port}/@`, ...ALL],
      cwd: ROOT,
      env: {
        PEGASUS: `${Deno.execPath()} run --quiet -A roles/main.ts`,
        PEGASUS_META: servers.metas.join(),
        PEGASUS_TLS_CA: caFile,
        WAIT_SECONDS: "120",
      },
    },
  ).output();
  assert.ok(success, fromUtf8(stderr));
}

async function upgrade(servers: Servers, old: string, caFile: string): Promise<void> {
  const ca = Deno.readTextFileSync(caFile);
  const open = (meta: string[]) => openCluster({ meta, tls: { ca }, timeoutMs: 60_000 });
  for (const names of [METAS, REPLICAS]) {
    await Promise.all(names.map((name) => servers.start(name, old)));
  }
  await using direct = open(servers.metas);
  const { admin } = direct;
  await waitFor(
    "the servers",
    async () =>
      (await admin.listNodes()).length === 3 &&
      (await admin.clusterInfo()).metaServers.length === 3,
  );
  await admin.createTable("temp", { partitionCount: 4, replicaCount: 3 });
  await Promise.all(["proxy", "redis"].map((name) => servers.start(name, old)));
  await using proxied = open([servers.addresses.get("proxy")!]);
  const writers: ((n: number) => Promise<void>)[] = [
    ...[direct, proxied].map((cluster, i) => async (n: number) => {
      assert.equal(
        await cluster.table("temp").incr(`${i}:${n % 16}`, "", 1n),
        BigInt(Math.floor(n / 16) + 1),
      );
    }),
    (n) => redisSet(servers.addresses.get("redis")!, ca, n),
  ];
  let isOver = false;
  const results = Promise.allSettled(writers.map(async (write) => {
    let count = 0;
    for (; !isOver; await pause(20)) await write(count++);
    assert.ok(count > 0);
  }));
  await runScript(servers, caFile).finally(() => isOver = true);
  assert.deepEqual((await results).filter(({ status }) => status === "rejected"), []);
  for (const name of [...METAS, ...REPLICAS]) {
    assert.equal((await admin.serverInfo(servers.addresses.get(name)!)).commit, COMMIT, name);
  }
}

Deno.test(
  "A rolling upgrade of every role, with TLS and under load, fails no write",
  needs("zookeeper", releasesMissing),
  () =>
    withPrevious(async (dir, old) => {
      const zooKeeper = await TestZooKeeper.start();
      const servers = new Servers(dir);
      try {
        const ca = await makeAuthority(dir);
        const { cert, key } = await makeCertificate(dir, "pegasus-server", true);
        const coordinator = `zookeeper://${zooKeeper.address}/upgrade`;
        const settings = {
          cluster: "upgrade",
          coordinator,
          "tls-ca": ca,
          "tls-cert": cert,
          "tls-key": key,
        };
        const lines = Object.entries(settings).map(([name, value]) => `${name} = "${value}"\n`);
        Deno.writeTextFileSync(`${dir}/pegasus.toml`, lines.join(""));
        await upgrade(servers, old, ca);
      } finally {
        await Promise.all(ALL.map((name) => servers.stop(name, "SIGKILL")));
        await zooKeeper.destroy();
      }
    }),
);
