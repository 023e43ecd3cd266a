// Errors of HDFS are named whether they come from a NameNode, with the status 403, or from HttpFS, with 500.

import assert from "node:assert/strict";
import { WebHdfsStore } from "../../../../storage/objects/webhdfs_store.ts";

Deno.test("permission, quota and token errors are named, also through HttpFS", async () => {
  let [exception, status] = ["", 0];
  await using server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    () => Response.json({ RemoteException: { exception, message: "the cause" } }, { status }),
  );
  const endpoint = `http://127.0.0.1:${server.addr.port}`;
  const place = { endpoint, folder: "/b", datanodes: [], user: "", token: "secret" };
  const store = new WebHdfsStore(place, { silenceMs: 60_000, firstPauseMs: 1 });
  for (
    const [name, kind, message] of [
      ["AccessControlException", "denied", /the cause$/],
      ["DSQuotaExceededException", "full", /the cause$/],
      ["InvalidToken", "denied", /token has expired.*"token-file"/],
      ["SafeModeException", "busy", /Cannot read/],
    ] as const
  ) {
    for (const code of [403, 500]) {
      [exception, status] = [name, code];
      await assert.rejects(store.get("store.json"), { kind, message });
    }
  }
});
