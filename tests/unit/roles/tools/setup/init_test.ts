// What `pegasus init` and `pegasus cert` write.

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { runCert } from "../../../../../roles/tools/setup/cert.ts";
import { ClusterDirectory } from "../../../../../roles/tools/setup/cluster_directory.ts";
import { runInit } from "../../../../../roles/tools/setup/init.ts";
import { loadSettings } from "../../../../../src/config/load.ts";
import { tlsProblem } from "../../../../../src/rpc/identity/certificates.ts";

Deno.test("init writes a complete bundle for each host, and can be repeated", async () => {
  const dir = new ClusterDirectory(Deno.makeTempDirSync({ prefix: "pegasus init " }));
  const init = (...words: string[]) =>
    runInit([...words, `--dir=${dir.root}`, "--executable=/bin/sh"]);
  const cert = (...words: string[]) => runCert([...words, `--dir=${dir.root}`]);
  for (const hosts of [["a", "b"], ["a", "b", "A"], ["a", "b", "../c"], ["a", "b", "c:22"]]) {
    assert.equal(await init(...hosts), 2, `${hosts}`);
  }
  assert.equal(await cert("list"), 2);
  assert.equal(await init("a.example", "10.0.0.2", "c"), 0);

  const file = (name: string) => dir.read(`hosts/a.example/etc/${name}`);
  const loaded = loadSettings("meta", ["--config=f"], () => file("pegasus.toml"));
  assert(loaded.kind === "settings" && loaded.settings.security.auth === "required");
  for (const [, name] of file("pegasus.toml").matchAll(/"\/etc\/pegasus\/(.*)"/g)) {
    assert(file(name!) !== "");
  }
  const material = () => ({
    cert: file("server.pem"),
    key: file("server.key"),
    ca: file("ca.pem"),
  });
  assert.equal(tlsProblem(material(), Date.now()), undefined);
  assert.match(new X509Certificate(material().cert).subjectAltName!, /DNS:a\.example/);
  assert.equal(Deno.statSync(dir.path("ca/ca.key")).mode! & 0o077, 0);
  assert(!dir.has("hosts/c/etc/ca.key"));

  const [before, secret] = [material(), file("cluster.secret")];
  assert.equal(await init("d"), 0);
  assert.equal(await init("--cluster=other"), 2);
  assert.deepEqual([material(), dir.read("hosts/d/etc/cluster.secret")], [before, secret]);
  assert(!dir.has("hosts/d/etc/zookeeper.auth"));

  assert.equal(await cert("renew", "a.example"), 0);
  assert.notEqual(material().cert, before.cert);
  assert.equal(tlsProblem(material(), Date.now()), undefined);
  assert.equal(await cert("user", "pegasus-server"), 2);
  assert.equal(await cert("user", "app"), 0);
  assert.equal(new X509Certificate(dir.read("users/app.pem")).subject, "CN=app");
  Deno.removeSync(dir.root, { recursive: true });
});
