// A server in a process of its own, for life_watch_test.ts: prints its address, and a line whenever it has said what it is.

import { TcpRpcServer } from "../../../src/rpc/rpc_server.ts";
import { ServerInfo } from "../../../src/schema/messages/client_rpc.ts";

if (import.meta.main) {
  const identity = { cluster: "life", node: "", role: "replica" };
  const server = new TcpRpcServer({ identity });
  server.handle(ServerInfo, (_request, call) => {
    const about = {
      role: "replica",
      version: "",
      commit: "",
      residentBytes: 0,
      startedAt: 0,
      shardCount: 1,
    } as const;
    call.reply({ ...about, httpPort: 0, incarnation: 7, caller: call.remote! });
    // The answer leaves before the next turn of the event loop.
    setTimeout(() => console.log("asked"), 0);
  });
  console.log(await server.listen(Deno.args[0]!));
  Deno.addSignalListener("SIGTERM", async () => {
    await server.close(100);
    Deno.exit(0);
  });
}
