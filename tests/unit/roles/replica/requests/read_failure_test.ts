// The errors that clients get when the storage engine cannot read.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../src/base/bytes.ts";
import { Err } from "../../../../../src/base/errors.ts";
import { Get } from "../../../../../src/schema/messages/client_rpc.ts";
import { StructureRead } from "../../../../../src/schema/messages/structure_rpc.ts";
import { EngineError } from "../../../../../storage/engine/engine.ts";
import { MemoryEngine } from "../../../../sim/memory_engine.ts";
import { key } from "../reads_fixture.ts";
import { LeadShard } from "../shard_fixture.ts";

const READS = [
  [Get, { key: key("h", "s") }],
  [StructureRead, { keys: [key("k", "")], commands: [{ name: "get", args: [utf8("k")] }] }],
];
const CAUSES = { noFile: /too many open files/, noSpace: /disk is full/, io: /I\/O error/ };

Deno.test("A failed read names its cause without the server's paths", async () => {
  for (const [kind, cause] of Object.entries(CAUSES)) {
    for (const [rpc, request] of READS) {
      const engine = new MemoryEngine();
      const shard = await LeadShard.start({ engine });
      engine.get = () => {
        throw new EngineError(kind, "Cannot read a row: /data/000005.ldb");
      };
      const { error, detail } = await shard.ask(rpc, {
        stale: false,
        stalenessMaxMs: 0,
        ...request,
      });
      assert.equal(error, Err.INVALID_STATE);
      assert.match(detail, cause);
      assert.doesNotMatch(detail, /ldb/);
      await shard.close();
    }
  }
});
