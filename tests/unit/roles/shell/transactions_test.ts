// What is typed for a transaction: a wrong line is refused before anything is sent, and says what was expected.

import assert from "node:assert/strict";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { runOn } from "./fake_shell.ts";

Deno.test("A change that is none of the known ones is refused, and names them", async () => {
  const wrong = {
    'transact "put t h s v"': /none of these forms:\s+set TABLE HASH_KEY SORT_KEY VALUE/,
    'transact "set t h s"': /none of these/,
    'transact "del t h s more"': /none of these/,
    'transact "incr t h s much"': /"much" is not a whole number/,
    'transact "check t h s equal 1"': /none of these/,
    'transact "set t h s v; del t h s"': /one change in each pair of quotes/,
    'get_together "t h"': /not TABLE HASH_KEY SORT_KEY/,
  };
  for (const [line, problem] of Object.entries(wrong)) {
    const fake = new FakeCluster();
    fake.addTable("t", 4);
    const [status, out, err] = await runOn(fake, "-e", line);
    assert.notEqual(status, 0, line);
    assert.match(out + err, problem, line);
    assert.deepEqual(fake.calls, [], line);
  }
});
