// On Node.js the client sends the TLS server name (SNI), by which load balancers route connections.

import assert from "node:assert/strict";
import { npmPackage } from "../../support/npm_package.ts";

/** Prints whether the first message of a handshake contains the host that was dialed. */
const PROGRAM = `
  import net from "node:net";
  import { once } from "node:events";
  import { openCluster } from "@pegasus/client";
  const server = net.createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const host = process.argv[2];
  const meta = [host + ":" + server.address().port];
  openCluster({ meta, tls: {} }).table("t").get("h", "s").catch((error) => {
    console.error(error);
    process.exit(1);
  });
  const [socket] = await once(server, "connection");
  const [hello] = await once(socket, "data");
  console.log(hello[0] === 22 ? hello.includes(host) : "not TLS");
  process.exit();`;

Deno.test("On Node.js, a host name is sent as the TLS server name, and an IP address is not", async () => {
  const cwd = Deno.makeTempDirSync({ prefix: "pegasus-sni-" });
  const run = async (command: string, ...args: string[]) => {
    const { code, stdout, stderr } = await new Deno.Command(command, { args, cwd }).output();
    assert.equal(code, 0, new TextDecoder().decode(stderr));
    return new TextDecoder().decode(stdout).trim();
  };
  Deno.writeTextFileSync(`${cwd}/package.json`, "{}");
  await run("npm", "install", "--no-audit", "--no-fund", await npmPackage());
  Deno.writeTextFileSync(`${cwd}/main.mjs`, PROGRAM);
  assert.equal(await run("node", "main.mjs", "localhost"), "true");
  assert.equal(await run("node", "main.mjs", "127.0.0.1"), "false");
  Deno.removeSync(cwd, { recursive: true });
});
