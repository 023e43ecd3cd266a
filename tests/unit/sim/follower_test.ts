// What the liveness check expects of the simulator's change feed consumer.

import assert from "node:assert/strict";
import { partitionId } from "../../../src/base/ids.ts";
import { CHILD_DECREE_GAP, emptyConfig } from "../../../src/schema/partition_config.ts";
import { Follower } from "../../sim/follower.ts";
import { bareEnv } from "./bare_env.ts";

Deno.test("A consumer must reach the child of a split unless the parent is lost before that", () => {
  const env = bareEnv();
  const follower = new Follower(env, 1);
  const [parent, child] = [partitionId(1, 0), partitionId(1, 1)];
  const store = (partition: number, ballot: number, primary: string, count: number): void =>
    env.watch.configStored({ ...emptyConfig(partition, 1, ballot), primary, count });
  store(parent, 1, "r1:1", 0);
  store(parent, 2, "r1:1", 2);
  store(child, 2, "r1:1", 2);
  assert.deepEqual(follower.missing(), {
    follower: child,
    decree: -1,
    committedMax: CHILD_DECREE_GAP,
  });
  store(parent, 3, "", 2);
  assert.equal(follower.missing(), undefined);
});
