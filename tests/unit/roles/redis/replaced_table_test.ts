// A read of several partitions must not combine the keys of two tables that had the same name one after the other.

import assert from "node:assert/strict";
import { ClusterKeyspace } from "../../../../roles/redis/cluster_keyspace.ts";
import { utf8 } from "../../../../src/base/bytes.ts";
import { array, bytes } from "../../../../src/redis/evaluator/values/reply.ts";
import { virtualTest } from "../../../support/virtual_time.ts";
import { Talk } from "../../redis/gateway/talk.ts";

const CHANGES = {
  "another table takes the name": { tableId: 2 },
  "the table moves to another cluster": { moves: 1 },
};

const TIMINGS = {
  "during a request": { staysPending: false, losesLease: false },
  "between two rounds": { staysPending: true, losesLease: false },
  "during a request that outlasts the name lease": { staysPending: false, losesLease: true },
};

for (const [what, change] of Object.entries(CHANGES)) {
  for (const [when, { staysPending, losesLease }] of Object.entries(TIMINGS)) {
    virtualTest(`MGET reads one table if ${what} ${when}`, async () => {
      const talk = new Talk();
      const before = {
        tableId: 1,
        moves: 0,
        partitionCount: 64,
        isSlotted: false,
        redisPolicy: talk.host.tables[0].policy,
      };
      const after = { ...before, ...change };
      let requests = 0;
      const table = {
        routes: before,
        loadRoutes: () => Promise.resolve(table.routes = after),
        async structurePart() {
          const request = ++requests;
          if (request === 2) {
            await new Promise((resolve) => setTimeout(resolve, 4000));
            table.routes = losesLease ? undefined : after;
            if (staysPending) return [];
          }
          const reply = array([bytes(utf8(request === 1 ? "old" : "new"))]);
          return Object.assign([reply], { agesUs: [Infinity] });
        },
      };
      const keyspace = new ClusterKeyspace({}, table);
      talk.host.tables[0].parts = () => keyspace.parts();
      assert.equal(await talk.say("MGET a b"), "*2 $3 new $3 new");
    });
  }
}
