// Rule S11: what a learner must hold when its promotion is stored.

import { assertThrows } from "@std/assert";
import { partitionId } from "../../../src/base/ids.ts";
import { NEW_REPLICA, type ReplicaEffect } from "../../../src/replication/io.ts";
import { encodeMutation } from "../../../src/schema/mutation.ts";
import { emptyConfig } from "../../../src/schema/partition_config.ts";
import { RecordKind } from "../../../storage/wal/log.ts";
import { Violation } from "../../sim/env.ts";
import type { Watch } from "../../sim/watch.ts";
import { payloadId } from "../../sim/watch_log.ts";
import type { WatchedReplica, WatchedServer } from "../../sim/watched.ts";
import { bareEnv } from "./bare_env.ts";

const PARTITION = partitionId(1, 0);
const MUTATION = {
  ballot: 1,
  decree: 1,
  lastCommitted: 0,
  timestampUs: 1,
  body: new Uint8Array(0),
};
const LEARNER: WatchedServer = {
  id: "r2:1",
  incarnation: 2,
  isDamaged: true,
  rotten: "tail",
  holdsLease: true,
};

/** One mutation was committed, and the learner has restarted without it after the end of its log was corrupted. */
function afterTornTail(hadLogged: boolean): Watch {
  const { watch } = bareEnv();
  watch.configStored({ ...emptyConfig(PARTITION, 2, 1), primary: "r1:1" });
  const ghost = watch.ghost(PARTITION);
  ghost.commits.set(1, { payload: payloadId(MUTATION), ballot: 1 });
  ghost.committedMax = 1;
  const head = { partition: PARTITION, generation: 0, sequence: 1, decree: 1 };
  const record = { ...head, kind: RecordKind.MUTATION, payload: encodeMutation(MUTATION) };
  if (hadLogged) watch.logDurable(LEARNER.id, [record]);
  watch.opened(LEARNER, PARTITION, { ...NEW_REPLICA, existed: true, tornTail: true }, undefined, 0);
  return watch;
}

function promote(watch: Watch): void {
  watch.configStored({
    ...emptyConfig(PARTITION, 2, 2),
    primary: "r1:1",
    secondaries: [LEARNER.id],
  });
}

Deno.test("S11 accepts a learner whose log lost its end while the promotion was under way", () => {
  promote(afterTornTail(true));
});

Deno.test("S11 rejects a learner with a torn log that never held a committed mutation", () => {
  assertThrows(() => promote(afterTornTail(false)), Violation, "S11");
});

Deno.test("S11 rejects a learner that reports being complete after its log lost its end", () => {
  const watch = afterTornTail(true);
  const core = { status: "learner", committed: 0, applied: 0 };
  const replica = { partition: PARTITION, server: LEARNER, core, commitsChecked: 0 };
  const message = { kind: "learnCompletion", body: { incarnation: 2, signature: 1 } };
  const sent = { kind: "send", to: "r1:1", message } as ReplicaEffect;
  watch.stepped(replica as WatchedReplica, { kind: "tick" }, [sent]);
  assertThrows(() => promote(watch), Violation, "S11");
});
