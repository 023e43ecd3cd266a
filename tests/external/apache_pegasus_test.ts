// The whole migration against real Apache Pegasus servers of version 2.4 or later, which three variables name.
// docs/internals/duplication.md, "Tests", describes their configuration.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { migrateAndReturn } from "../support/apache_pegasus/story.ts";
import { withCluster } from "../support/harness.ts";
import { needs } from "../support/requirements.ts";
import { UNAVOIDABLE_SKIPS } from "../support/unavoidable_skips.ts";

const VARIABLES = ["APACHE_PEGASUS_META", "APACHE_PEGASUS_TARGET", "APACHE_PEGASUS_CRASH"];
const [META = "", TARGET = "", CRASH = ""] = VARIABLES.map((name) => Deno.env.get(name));

function realServers(): string | undefined {
  if (META !== "" && TARGET !== "" && CRASH !== "") return undefined;
  return UNAVOIDABLE_SKIPS.apachePegasus;
}

function endpoint(address: string): { host: string; port: number } {
  const [host, port] = address.split(":");
  return { host: host!, port: Number(port) };
}

async function crashServer(): Promise<void> {
  const { success } = await new Deno.Command("sh", { args: ["-c", CRASH] }).spawn().status;
  assert.ok(success, CRASH);
}

Deno.test(
  "a table moves here from real Apache Pegasus servers, and moves back",
  needs(realServers),
  () =>
    withCluster({ replicas: 3, settings: { thrift: true } }, async (here) => {
      // The old cluster's configuration has a fixed address for the meta server of this one.
      const open = new Set<{ destroy(): void }>();
      const forwarder = createServer((socket) => {
        const meta = connect(endpoint(here.metas[0]!));
        socket.pipe(meta).pipe(socket);
        open.add(socket.on("error", () => meta.destroy())).add(
          meta.on("error", () => socket.destroy()),
        );
      });
      await once(forwarder.listen(endpoint(TARGET)), "listening");
      try {
        const table = `migration_${Date.now()}`;
        await migrateAndReturn({ meta: META, crashServer }, here, { table, rows: 10_000 });
      } finally {
        for (const socket of open) socket.destroy();
        await once(forwarder.close(), "close");
      }
    }),
);
