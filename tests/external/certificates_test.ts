// Certificates that change under a running cluster: every listener of every server and shard takes them, no client that
// writes notices, and who is revoked goes within seconds.

import assert from "node:assert/strict";
import tls from "node:tls";
import { makeAuthority, makeCertificate } from "../../roles/tools/onebox/certificates.ts";
import { type Cluster, Err, openCluster, type StoreError } from "../../src/client/mod.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { shardAddresses } from "../../src/schema/shard_address.ts";
import { revoke } from "../support/revocation_list.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";
import { needs } from "../support/requirements.ts";
import { pace } from "../support/pace.ts";

const SECRET = "8f1d0a4be20c47d1a97b";

/** The number of the certificate that a listener shows; "" if no client can connect. */
function shownAt(address: string, ca: string): Promise<string> {
  const { hostname: host, port } = new URL(`https://${address}`);
  return new Promise((resolve) => {
    const socket = tls.connect({ host, port: Number(port), ca: [ca] }, () => {
      resolve(socket.getPeerCertificate().serialNumber);
      socket.destroy();
    });
    socket.on("error", () => resolve(""));
  });
}

/** All listeners: RPC of meta and of every shard, and HTTP. */
async function listenersOf(cluster: TestCluster, root: Cluster): Promise<string[]> {
  const nodes = await root.admin.listNodes();
  const https = nodes.map(({ node, httpPort }) =>
    `${node.slice(0, node.lastIndexOf(":"))}:${httpPort}`
  );
  return [...cluster.metas, ...nodes.flatMap(shardAddresses), ...https];
}

/** Copies one certificate over another, as an operator who renews them does: one file after the other. */
function install(from: { cert: string; key: string }, to: { cert: string; key: string }): void {
  Deno.copyFileSync(from.cert, to.cert);
  Deno.copyFileSync(from.key, to.key);
}

type Files = Awaited<ReturnType<typeof makeCertificate>>;

interface Setting {
  readonly ca: string;
  /** Of all servers. */
  readonly own: Files;
  readonly settings: Record<string, string | number>;
  make(name: string): Promise<Files>;
  /** Gives the servers a list with these users. */
  revoke(...names: string[]): Promise<void>;
}

async function withFiles(story: (setting: Setting) => Promise<void>): Promise<void> {
  const dir = Deno.makeTempDirSync({ prefix: "certificates-files-" });
  try {
    const ca = await makeAuthority(dir);
    const own = await makeCertificate(dir, "pegasus-server", true);
    const [secret, list] = [`${dir}/secret`, `${dir}/lists.pem`];
    Deno.writeTextFileSync(secret, `${SECRET}\n`, { mode: 0o600 });
    Deno.writeTextFileSync(list, await revoke(dir, []));
    const settings = {
      "auth": "required",
      "cluster-secret-file": secret,
      "tls-cert": own.cert,
      "tls-key": own.key,
      "tls-ca": ca,
      "tls-crl": list,
      "shards": 2,
    };
    await story({
      ca: Deno.readTextFileSync(ca),
      own,
      settings,
      make: (name) => makeCertificate(dir, name, true),
      revoke: async (...names) => {
        const text = await revoke(dir, names.map((name) => `${dir}/${name}.pem`));
        Deno.writeTextFileSync(list, text);
      },
    });
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

/** Waits until every listener shows the same certificate, and another one than before. */
async function allRenewed(listeners: readonly string[], ca: string, before: string): Promise<void> {
  const isRenewed = async () => {
    const shown = await Promise.all(listeners.map((address) => shownAt(address, ca)));
    return shown[0] !== before && shown[0] !== "" && shown.every((one) => one === shown[0]);
  };
  await waitFor("every listener shows the new certificate", isRenewed, { intervalMs: 200 });
}

Deno.test(
  "a cluster of plain TCP gets TLS server by server while clients write",
  needs("openssl"),
  async () => {
    await withFiles(
      async ({ ca, settings: { "tls-cert": cert, "tls-key": key, "tls-ca": authority } }) => {
        const either = { ca, cert: "", key: "", isOptional: true };
        const dial = clientDialSecurity(undefined, either);
        await withCluster({ replicas: 3, dial }, async (cluster) => {
          const names = ["m1", "r1", "r2", "r3"];
          const file = `${cluster.dir}/pegasus.toml`;
          const before = Deno.readTextFileSync(file);
          const restartAll = async (settings: Record<string, unknown>) => {
            const lines = Object.entries(settings).map(([name, value]) => `${name} = "${value}"\n`);
            Deno.writeTextFileSync(file, before + lines.join(""));
            for (const name of names) {
              await cluster.stop(name);
              await cluster.start(name);
              await cluster.waitForTable("t", 3);
            }
          };
          await cluster.createTable("t", 4, 3);
          const write = async (tls: { ca: string } | undefined, during: () => Promise<void>) => {
            const options = { meta: cluster.metas, timeoutMs: 30_000 };
            await using client = openCluster(tls === undefined ? options : { ...options, tls });
            let [isOver, written] = [false, 0];
            const writing = (async () => {
              for (; !isOver; written++) {
                await client.table("t").set(`h${written % 100}`, "s", "v");
                await pace();
              }
            })();
            await during();
            isOver = true;
            await writing;
            assert.ok(written > 0);
          };
          const files = { "tls-cert": cert, "tls-key": key, "tls-ca": authority };
          await write(undefined, () => restartAll({ ...files, "tls-mode": "optional" }));
          await write({ ca }, () => restartAll(files));
          await using plain = openCluster({ meta: cluster.metas, timeoutMs: 1000 });
          await assert.rejects(plain.table("t").get("h1", "s"));
        });
      },
    );
  },
);

Deno.test(
  "a cluster takes renewed certificates and lists while clients write",
  needs("openssl"),
  async () => {
    await withFiles(async ({ ca, own, settings, make, revoke }) => {
      const auth = { user: CLUSTER_USER, password: SECRET };
      const dial = clientDialSecurity(auth, { ca, cert: "", key: "" });
      await withCluster({ replicas: 3, settings, dial }, async (cluster) => {
        await using root = openCluster({ meta: cluster.metas, tls: { ca }, auth });
        await root.admin.createTable("t", {
          partitionCount: 4,
          envs: { "replica_access_controller.allowed_users": "ada,eve" },
        });
        const open = async (name: string) => {
          const [cert, key] = Object.values(await make(name)).map((path) =>
            Deno.readTextFileSync(path)
          );
          const tls = { ca, cert: cert!, key: key! };
          return openCluster({ meta: cluster.metas, timeoutMs: 20_000, tls });
        };
        await using ada = await open("ada");
        await using eve = await open("eve");
        let [isOver, written] = [false, 0];
        const writing = (async () => {
          for (; !isOver; written++) {
            await ada.table("t").set(`h${written % 100}`, "s", "v");
            await pace();
          }
        })();
        await eve.table("t").set("eve", "s", "v");
        const listeners = await listenersOf(cluster, root);
        assert.equal(listeners.length, 1 + 3 * 2 + 3);
        const before = await shownAt(listeners[0]!, ca);
        install(await make("next"), own);
        await allRenewed(listeners, ca, before);
        await revoke("eve");
        const isOut = () =>
          eve.table("t").get("eve", "s", { timeoutMs: 2000 })
            .then(() => false, (error: StoreError) => error.code === Err.UNAUTHENTICATED);
        await waitFor("a revoked user is out", isOut, { intervalMs: 200 });
        const then = written;
        await waitFor("others go on", () => written > then);
        isOver = true;
        await writing;
        // One that starts now meets the others' new certificates.
        await cluster.stop("r1");
        await cluster.start("r1");
        await ada.table("t").set("after", "s", "v");
      });
    });
  },
);
