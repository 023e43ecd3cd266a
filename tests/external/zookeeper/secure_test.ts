// Meta's link to Debian's ZooKeeper, with the configuration, the command and the certificates of `pegasus init`.

import assert from "node:assert/strict";
import { ClusterDirectory } from "../../../roles/tools/setup/cluster_directory.ts";
import { runInit } from "../../../roles/tools/setup/init.ts";
import { ZooKeeperCoordinator } from "../../../src/coordination/zookeeper.ts";
import { ZkClient } from "../../../src/coordination/zookeeper_client.ts";
import type { ZkSecurity } from "../../../src/coordination/zookeeper_connection.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";

const BUNDLE = "hosts/localhost";

/** Runs the bundle's ZooKeeper as an ensemble of one. */
function startZooKeeper(dir: ClusterDirectory, port: number): Deno.ChildProcess {
  const config = dir.read(`${BUNDLE}/zookeeper/zoo.cfg`).replace(/^server\..*$/gm, "")
    .replace(
      /^secureClientPort=.*$/m,
      `secureClientPort=${port}\nsecureClientPortAddress=127.0.0.1`,
    )
    .replace("/var/lib/pegasus-zookeeper", dir.path("data"))
    .replaceAll("/etc/pegasus-zookeeper", dir.path(`${BUNDLE}/zookeeper`));
  dir.write("zoo.cfg", config);
  const command = /^ExecStart=(.*) \S+$/m.exec(
    dir.read(`${BUNDLE}/systemd/pegasus-zookeeper.service`),
  )![1]!;
  const args = ["--pdeathsig", "KILL", ...command.split(" "), dir.path("zoo.cfg")];
  return new Deno.Command("setpriv", { args, stdout: "null", stderr: "null" }).spawn();
}

/** Reads a node in a session of its own. @returns The error code, or "unreachable" if the connection fails. */
async function read(
  port: number,
  security: ZkSecurity,
  path: string,
  host = "localhost",
): Promise<string> {
  const { promise, resolve } = Promise.withResolvers<string>();
  const client: ZkClient = new ZkClient({
    servers: [{ host, port }],
    resolve: async () => [{ host: "127.0.0.1", port }],
    sessionMs: 20_000,
    security,
    onConnected: () =>
      client.get(path).then((node) => resolve(node ? "ok" : "noNode"), ({ kind }) => resolve(kind)),
    onDialFailed: () => resolve("unreachable"),
    onDisconnected() {},
    onEnd: resolve,
  });
  return await promise.finally(() => client.end("done"));
}

Deno.test(
  "Meta's state in ZooKeeper is closed to other certificates, other users and plaintext",
  needs("zookeeper"),
  async () => {
    const dir = new ClusterDirectory(Deno.makeTempDirSync());
    assert.equal(
      await runInit(["localhost", "b", "c", `--dir=${dir.root}`, "--executable=/bin/sh"]),
      0,
    );
    const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    const { port } = listener.addr;
    listener.close();
    const file = (name: string) => dir.read(`${BUNDLE}/etc/${name}`);
    const tlsOf = (name: string, ca = "zookeeper-ca") => () => ({
      ca: file(`${ca}.pem`),
      cert: file(`${name}.pem`),
      key: file(`${name}.key`),
    });
    const security = { credentials: file("zookeeper.auth").trim(), tls: tlsOf("zookeeper") };
    const server = startZooKeeper(dir, port);
    const store = new ZooKeeperCoordinator({
      address: `zookeeper://127.0.0.1:${port}/pegasus/test`,
      sessionMs: 20_000,
      security,
    });
    try {
      let epoch = 0;
      store.campaign("m:1", (event) => epoch = event.kind === "elected" ? event.epoch : 0);
      await waitFor("the election", () => epoch > 0);
      await store.multi([{ op: "create", path: "/users", value: Uint8Array.of(1) }], epoch);
      const path = "/pegasus/test/state/users";
      assert.equal(await read(port, security, path), "ok");
      // The certificate names the address, but it is the configured name that counts.
      assert.equal(await read(port, security, path, "other.example"), "unreachable");
      await dir.issue(
        `${BUNDLE}/etc/other`,
        { commonName: "other", kind: "user", days: 1 },
        "zookeeper-ca",
      );
      assert.equal(
        await read(port, { credentials: "pegasus:wrong", tls: tlsOf("other") }, path),
        "refused",
      );
      for (const wrong of [{ tls: tlsOf("server") }, { tls: tlsOf("zookeeper", "ca") }, {}]) {
        assert.equal(
          await read(port, { credentials: security.credentials, ...wrong }, path),
          "unreachable",
        );
      }
    } finally {
      await store.close();
      server.kill("SIGKILL");
      await server.status;
      Deno.removeSync(dir.root, { recursive: true });
    }
  },
);
