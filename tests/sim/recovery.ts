// The recovery checks of the chaos suite "production", for the logic that is in the meta core. They run in the replication
// world with the default settings, whose own rules apply as in any run. See tests/chaos/README.md.

import assert from "node:assert/strict";
import { membersOf } from "../../src/meta/state/config_change.ts";
import { META_DEFAULTS } from "../../src/meta/state/io.ts";
import { Balance, ListNodes } from "../../src/schema/messages/meta_rpc.ts";
import { calm, FAULTS } from "./degraded.ts";
import { Operator } from "./unequal_disks.ts";
import { runSeed } from "./world.ts";

/** Runs a scenario on four servers. */
async function run(seed: string, partitions: number, scenario: (on: Operator) => Promise<void>) {
  const { failure } = await runSeed({
    seed,
    adjust(drawn) {
      const swarm = calm(4)(drawn);
      return {
        ...swarm,
        partitions,
        meta: META_DEFAULTS,
        load: { ...swarm.load, clients: Math.ceil(partitions / 4) },
      };
    },
    async scenario(env, machines, runFor, _history, metas) {
      const operator = new Operator(env, machines, runFor, metas);
      await operator.run(5);
      await operator.ask(Balance, { action: "start" });
      await untilNormal(operator);
      await scenario(operator);
    },
  });
  assert.equal(failure?.stack, undefined, `Seed ${seed}: ${failure?.stack}`);
}

const groupsOf = ({ env }: Operator): string[][] =>
  [...env.watch.ghosts.values()].map((one) => membersOf(one.newestConfig!).toSorted());

/** No server is excluded, every partition is fully replicated, and the balancer has nothing left to do. */
function untilNormal(operator: Operator): Promise<void> {
  return operator.until("the cluster is back to normal", async () => {
    const { nodes } = await operator.ask(ListNodes, {});
    const { running, remaining, moving } = await operator.ask(Balance, { action: "status" });
    return nodes.every(({ alive, degradation }) => alive && degradation === undefined) &&
      groupsOf(operator).every(({ length }) => length === 3) && !running &&
      remaining + moving === 0;
  });
}

/**
 * A fault that lasts just long enough to exclude its server copies no replica. A server that the balancer has just relieved of
 * a replica still has it, and may stand in after it has caught up from the log.
 */
export function checkBriefFault(fault: string, seed: string): Promise<void> {
  return run(seed, 4, async (operator) => {
    const { env, machines } = operator;
    const before = groupsOf(operator);
    const holders = [...env.watch.ghosts.values()]
      .map(({ configs }) => [...configs.values()].flatMap(membersOf));
    const snapshots = env.coverage.get("learn.image");
    const end = FAULTS[fault]!(env, machines);
    await operator.until("a server is excluded", () => env.coverage.get("meta.nodeExcluded") > 0);
    await operator.run(2);
    end();
    await operator.until("it is readmitted", () => {
      for (const [i, members] of groupsOf(operator).entries()) {
        assert.deepEqual(
          members.filter((node) => !holders[i]!.includes(node)),
          [],
          "A new replica",
        );
      }
      return env.coverage.get("meta.nodeReadmitted") > 0;
    });
    await untilNormal(operator);
    assert.deepEqual(groupsOf(operator), before);
    assert.equal(env.coverage.get("learn.image"), snapshots, "A snapshot was copied");
  });
}

/** The replicas of a server whose fault lasts are rebuilt as soon as the short delay has passed. */
export function checkLastingFault(fault: string, seed: string): Promise<void> {
  return run(seed, 4, async (operator) => {
    const { env, machines } = operator;
    const end = FAULTS[fault]!(env, machines);
    await operator.until("a server is excluded", () => env.coverage.get("meta.nodeExcluded") > 0);
    await operator.run(45);
    const groups = groupsOf(operator);
    assert.ok(groups.every(({ length }) => length === 3) && new Set(groups.flat()).size === 3);
    end();
    await untilNormal(operator);
  });
}

/** A new meta leader finishes a drain, and a balance, that the previous one has begun. */
export function checkResumedRuns(seed: string): Promise<void> {
  return run(seed, 32, async (operator) => {
    const { env, machines, metas } = operator;
    const draw = env.chance.stream("resumed runs");
    const machine = draw.pick(machines);
    const replaceLeader = async () => {
      const { remaining } = await operator.ask(Balance, { action: "status" });
      assert.ok(remaining > 0, "The run has ended too early to prove anything");
      metas.crashLeader(draw.below(2000));
      await untilNormal(operator);
    };
    const held = () => groupsOf(operator).filter((members) => members.includes(machine.id)).length;
    await operator.drain(machine, true);
    await replaceLeader();
    assert.equal(held(), 0);
    await operator.drain(machine, false);
    await operator.ask(Balance, { action: "start" });
    await replaceLeader();
    assert.equal(held(), 24);
  });
}
