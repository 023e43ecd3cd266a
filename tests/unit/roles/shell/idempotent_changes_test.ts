// Commands that request a state from the meta leader, when the leader fails before it responds.

import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { runOn } from "./fake_shell.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

const BALANCED = {
  ...{ running: false, waitsFor: "", moving: 0, started: 0, next: [] },
  ...{ remaining: 0, isMore: false, spaceLimits: [] },
};

/** A cluster whose changes fail with the given codes in turn, and then succeed. */
function clusterFailingWith(codes) {
  const fake = new FakeCluster();
  fake.addTable("t", 2);
  const changes = [];
  fake.fault = ({ name, request }) => {
    if (name === "list_nodes") return { answer: { nodes: [] } };
    if (!["balance", "drain", "exclude_node", "black_list"].includes(name)) return undefined;
    const answer = name === "balance" ? BALANCED : { drained: [], nodes: [] };
    if (request.action === "status" || request.action === "plan") return { answer };
    const code = codes(changes.push(request) - 1);
    return code === undefined ? { answer } : { before: code };
  };
  return { fake, changes };
}

virtualTest("an idempotent change is retried after a meta failover", async () => {
  const commands = [
    ...["balance", "balance --stop", "drain n1:1", "undrain n1:1"],
    ...["exclude n1:1", "readmit n1:1", "black_list add n1:1", "black_list remove n1:1"],
  ];
  for (const command of commands) {
    for (const code of [Err.CONNECTION_LOST, Err.TIMEOUT, Err.OUTCOME_UNKNOWN]) {
      const { fake, changes } = clusterFailingWith((attempt) => attempt < 2 ? code : undefined);
      const [status, , err] = await runOn(fake, "-e", command);
      assert.equal(status, 0, `${command}: ${err}`);
      assert.deepEqual(changes, [changes[0], changes[0], changes[0]], command);
    }
  }
});

virtualTest("the outcome stays unknown if the retries are refused or never succeed", async () => {
  for (const code of [Err.INVALID_ARGUMENT, Err.CONNECT_FAILED]) {
    const { fake } = clusterFailingWith((attempt) => attempt === 0 ? Err.CONNECTION_LOST : code);
    const [status, out, err] = await runOn(fake, "--json", "-e", "drain n1:1");
    assert.equal(status, 1);
    assert.match(out + err, /"code":"CONNECTION_LOST","outcome":"unknown"/);
    assert.match(err, /The retry failed too/);
  }
});

virtualTest("a change that the leader refuses is not retried", async () => {
  const { fake, changes } = clusterFailingWith(() => Err.INVALID_ARGUMENT);
  const [status, out, err] = await runOn(fake, "--json", "-e", "drain n1:1");
  assert.equal(status, 1);
  assert.match(out + err, /"code":"INVALID_ARGUMENT","outcome":"not done"/);
  assert.equal(changes.length, 1);
});
