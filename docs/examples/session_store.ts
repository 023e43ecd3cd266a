// Sliding web sessions: each session is one row, and every use resets its TTL. The session id is the
// hash key, so sessions spread over all partitions, and the sort key is empty.
//
//   deno run -NE docs/examples/session_store.ts [META,...]   # default: $PEGASUS_META, or 127.0.0.1:34601

import process from "node:process";
import { openCluster, type TypedTable } from "../../src/client/mod.ts";

/** A session expires this many seconds after its last use. */
const SESSION_TTL = 1800;

interface Session {
  readonly user: string;
  readonly cart: readonly string[];
}

/** Returns a session and extends it, or returns `undefined` if it has expired. */
async function resume(sessions: TypedTable<Session>, id: string): Promise<Session | undefined> {
  // expire() keeps the value, so it cannot undo a concurrent update or logout.
  const [session] = await Promise.all([sessions.get(id, ""), sessions.expire(id, "", SESSION_TTL)]);
  return session;
}

const meta = process.argv[2] ?? process.env.PEGASUS_META ?? "127.0.0.1:34601";
const cluster = openCluster({ meta: meta.split(",") });
try {
  await cluster.admin.createTable("example_sessions", { partitionCount: 4 });
  const sessions = cluster.table<Session>("example_sessions", { codec: "json" });
  const id = crypto.randomUUID();
  await sessions.set(id, "", { user: "ada", cart: ["engine", "punched cards"] }, { ttl: 300 });
  const session = await resume(sessions, id);
  console.log(`${session?.user} has ${session?.cart.length} things in the cart`);
  console.log(`the session was extended: ${(await sessions.ttl(id, "") ?? 0) > 300}`);
  await sessions.del(id, "");
  console.log(await resume(sessions, id) === undefined ? "logged out" : "still logged in");
} finally {
  await cluster.close();
}
