// A real Prometheus with docs/deploy/prometheus.yml reads a cluster that has authentication and TLS, and answers what the
// panels of docs/deploy/grafana.json ask. Only places of the file are replaced.

import assert from "node:assert/strict";
import { makeAuthority, makeCertificate } from "../../roles/tools/onebox/certificates.ts";
import { openCluster } from "../../src/client/mod.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { withCluster } from "../support/harness.ts";
import { MAIN } from "../support/program.ts";
import { Front } from "../support/redis_front.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";
import { reservePort } from "../support/ports.ts";

const SECRET = "5a0c9e1b7d3f48e2a6b1";
const WORD = "a word for prometheus";
const SERVERS = ["m1", "r1", "r2", "r3"];
const DEPLOY = new URL("../../docs/deploy/", import.meta.url);

const read = (name: string) => Deno.readTextFileSync(new URL(name, DEPLOY));

/** What Prometheus answers. */
async function ask(port: number, path: string) {
  const response = await fetch(`http://127.0.0.1:${port}/api/v1/${path}`);
  const { status, data, error } = await response.json();
  assert.equal(status, "success", `${path}: ${error}`);
  return data;
}

/** The file of the page, with the files and servers of this cluster. */
function settingsFor(dir: string, https: readonly string[]): string {
  const [proxy, gateway, meta, ...replicas] = https.map((address) => `"${address}"`);
  return read("prometheus.yml").replaceAll("/etc/prometheus", dir)
    .replace("scrape_interval: 15s", "scrape_interval: 1s")
    .replace(/targets: .*34901.*/, `targets: [${meta}]`)
    .replace(/targets: .*34911.*/, `targets: [${replicas}]`)
    .replace(/# (- targets:| {2}labels:)/g, "$1")
    .replace(/targets: .*34921.*/, `targets: [${proxy}]`)
    .replace(/targets: .*34931.*/, `targets: [${gateway}]`);
}

async function checkPanels(port: number): Promise<void> {
  const { panels } = JSON.parse(read("grafana.json"));
  for (const { title, targets } of panels) {
    for (const { expr } of targets ?? []) {
      const query = expr.replaceAll("$__rate_interval", "30s").replaceAll("$job", "orders")
        .replaceAll("$table", ".*");
      const { result } = await ask(port, `query?query=${encodeURIComponent(query)}`);
      if (title === "Servers") assert.ok(result.length > 0, title);
    }
  }
}

/** A gateway knows no users, and asks the cluster. */
async function checkGatewayLogins({ admin: { users } }, address: string, ca: string) {
  using client = Deno.createHttpClient({ caCerts: [ca] });
  const statusOf = async (path: string, login: string) => {
    const headers = { authorization: `Basic ${btoa(login)}` };
    const response = await fetch(`https://${address}${path}`, { client, headers });
    await response.body?.cancel();
    return response.status;
  };
  await users.create("boss", { password: WORD, admin: true });
  assert.equal(await statusOf("/metrics", "prometheus:wrong"), 401);
  assert.equal(await statusOf("/configs", `prometheus:${WORD}`), 403);
  assert.equal(await statusOf("/configs", `boss:${WORD}`), 200);
  await users.drop("boss");
  await waitFor("the refusal", async () => await statusOf("/metrics", `boss:${WORD}`) === 401);
}

Deno.test(
  "Prometheus reads a cluster with authentication and TLS",
  needs("prometheus"),
  async () => {
    const dir = Deno.makeTempDirSync({ prefix: "prometheus-" });
    const authority = await makeAuthority(dir);
    const { cert, key } = await makeCertificate(dir, "pegasus-server", true);
    const ca = Deno.readTextFileSync(authority);
    Deno.writeTextFileSync(`${dir}/secret`, SECRET, { mode: 0o600 });
    const settings = {
      "auth": "required",
      "cluster-secret-file": `${dir}/secret`,
      "tls-cert": cert,
      "tls-key": key,
      "tls-ca": authority,
    };
    const auth = { user: CLUSTER_USER, password: SECRET };
    const dial = clientDialSecurity(auth, { ca, cert: "", key: "" });
    await withCluster({ settings, dial }, async (cluster) => {
      await using root = openCluster({ meta: cluster.metas, tls: { ca }, auth });
      await root.admin.users.create("prometheus", { password: WORD });
      const flags = Object.entries(settings).map(([name, value]) => `--${name}=${value}`);
      const [proxyHttp, gatewayHttp] = [0, 1].map(() => `127.0.0.1:${reservePort()}`);
      await using _gateway = await new Front(cluster, [...flags, `--http=${gatewayHttp}`]).start();
      await using stack = new globalThis.AsyncDisposableStack();
      const proxy = new Deno.Command(Deno.execPath(), {
        args: [
          ...["run", "--quiet", "-A", MAIN, "proxy", "--listen=127.0.0.1:0", "--log-level=warn"],
          ...[`--clusters=test=${cluster.metas}`, `--http=${proxyHttp}`, ...flags],
        ],
        stdout: "null",
      }).spawn();
      stack.defer(async () => {
        proxy.kill("SIGTERM");
        await proxy.status;
      });
      const https = [proxyHttp, gatewayHttp, ...SERVERS.map((name) => cluster.httpOf(name))];
      Deno.writeTextFileSync(`${dir}/prometheus.yml`, settingsFor(dir, https));
      Deno.writeTextFileSync(`${dir}/alerts.yaml`, read("alerts.yaml"));
      Deno.writeTextFileSync(`${dir}/pegasus-ca.pem`, ca);
      Deno.writeTextFileSync(`${dir}/pegasus.password`, WORD);
      const port = reservePort();
      const args = [`--config.file=${dir}/prometheus.yml`, `--storage.tsdb.path=${dir}/data`];
      const prometheus = new Deno.Command("prometheus", {
        args: [...args, `--web.listen-address=127.0.0.1:${port}`],
        stderr: "null",
      }).spawn();
      try {
        let said: unknown;
        await waitFor(() => JSON.stringify(said), async () => {
          const found = await ask(port, "targets").catch(() => ({ activeTargets: [] }));
          const states = found.activeTargets.map((target: { health: string; lastError: string }) =>
            `${target.health} ${target.lastError}`.trim()
          );
          said = states;
          return states.length === https.length &&
            states.every((state: string) => state === "up");
        });
        await checkPanels(port);
        await checkGatewayLogins(root, gatewayHttp, ca);
      } finally {
        prometheus.kill("SIGTERM");
        await prometheus.status;
      }
    });
    Deno.removeSync(dir, { recursive: true });
  },
);
