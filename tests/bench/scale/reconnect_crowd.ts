// A process with many connections to one server, each made by the client library's own dialer. Each sends a request
// every few seconds and retries a failed one, as a client of a table does. It prints the number of connections whose last
// request succeeded. Usage: reconnect_crowd.ts ADDRESS COUNT CA_FILE USER PASSWORD

import { sleep } from "../../../src/base/async.ts";
import { clientDialSecurity } from "../../../src/rpc/identity/security.ts";
import { TcpRpcClient } from "../../../src/rpc/rpc_client.ts";
import { ServerInfo } from "../../../src/schema/messages/client_rpc.ts";

const REQUEST_INTERVAL_MS = 5000;
const RETRY_MS = 500;
const TIMEOUT_MS = 5000;

const [address, count, caFile, user, password] = Deno.args;
// The connections share the key derivation, which a client does once and not for each connection.
const dial = clientDialSecurity({ user, password }, {
  ca: Deno.readTextFileSync(caFile),
  cert: "",
  key: "",
});
/** The number of connections that each start of the server has responded to. */
const reached = new Map<number, number>();

async function keepAsking(): Promise<void> {
  const client = new TcpRpcClient({ identity: { cluster: "", node: "", role: "client" }, dial });
  for (let last = 0;;) {
    const info = await client.call(address, ServerInfo, {}, TIMEOUT_MS).catch(() => undefined);
    if (info !== undefined && info.startedAt !== last) {
      last = info.startedAt;
      reached.set(last, (reached.get(last) ?? 0) + 1);
    }
    await sleep((info === undefined ? RETRY_MS : REQUEST_INTERVAL_MS) * (0.5 + Math.random()));
  }
}

setInterval(() => console.log(JSON.stringify([...reached.values()])), 100);
// The first connections are made gradually, as an application's are.
for (let i = 0; i < Number(count); i++) {
  void keepAsking();
  while (i - ([...reached.values()][0] ?? 0) > 20) await sleep(10);
}
