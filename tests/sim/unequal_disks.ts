// Placement on servers whose disks differ in size, in the replication world at production timings. The world's own rules
// and its linearizability check apply as in any run. docs/internals/meta.md, "Balancer".

import assert from "node:assert/strict";
import { membersOf } from "../../src/meta/state/config_change.ts";
import { Balance, ControlMeta, Drain } from "../../src/schema/messages/meta_rpc.ts";
import { integerBetween } from "./chance.ts";
import { calm } from "./degraded.ts";
import type { Env } from "./env.ts";
import type { Machine } from "./machine.ts";
import type { SimMetas } from "./sim_meta.ts";
import { runSeed } from "./world.ts";

const MIB = 1024 * 1024;
const REPLICA_BYTES = 50 * MIB;
const PARTITIONS = 8;

/** Lets time pass and sends requests, and fails as soon as a disk overflows. */
export class Operator {
  constructor(
    readonly env: Env,
    readonly machines: readonly Machine[],
    readonly runFor: (ms: number) => Promise<void>,
    readonly metas: SimMetas,
  ) {}

  async run(seconds: number): Promise<void> {
    for (let step = 0; step < 4 * seconds; step++) {
      await this.runFor(250);
      for (const { id, space } of this.machines.filter(({ sizes }) => sizes !== undefined)) {
        assert.ok(space.freeBytes >= 0, `The disk of ${id} has overflowed`);
      }
    }
  }

  async until(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    const { scheduler } = this.env;
    for (const deadline = scheduler.now + 180_000; !await holds(); await this.run(1)) {
      assert.ok(scheduler.now < deadline, `Timed out waiting until ${what}`);
    }
  }

  async ask(rpc, request) {
    let response;
    await this.until(`${rpc.name} succeeds`, async () => {
      this.metas.ask(rpc, request, (given) => response ??= given);
      await this.run(0.5);
      return response !== undefined;
    });
    return response;
  }

  drain({ id: node }: Machine, drained: boolean): Promise<unknown> {
    return this.ask(Drain, { node, drained });
  }
}

async function scenario(operator: Operator): Promise<void> {
  const { env: { chance, watch }, machines, metas } = operator;
  const draw = chance.stream("unequal disks");
  const small = machines.slice(3);
  await operator.run(3);
  for (const machine of small) await operator.drain(machine, true);
  const areEmpty = () => small.every(({ disk }) => disk.partitions.length === 0);
  await operator.until("the small servers are empty", areEmpty);
  for (const machine of machines) {
    const mebibytes = small.includes(machine) ? integerBetween(draw, 130, 190) : 500;
    machine.sizes = { diskBytes: mebibytes * MIB, replicaBytes: REPLICA_BYTES };
    // A server measures its replicas when it starts.
    machine.crash("process");
    machine.start();
    await operator.run(2);
  }
  for (const machine of small) await operator.drain(machine, false);
  await operator.ask(ControlMeta, { level: "lively" });

  for (let step = 0; step < 4; step++) {
    await operator.run(integerBetween(draw, 0, 6));
    const machine = draw.pick(machines);
    const seconds = integerBetween(draw, 1, 20);
    const event = draw.pick(["drain", "crash", "leader"]);
    if (event === "leader") metas.crashLeader(500);
    else if (event === "crash") machine.crash("process");
    else await operator.drain(machine, true);
    await operator.run(seconds);
    machine.start();
    await operator.drain(machine, false);
    // A new leader starts at the configured level.
    await operator.ask(ControlMeta, { level: "lively" });
  }

  let started = -1;
  await operator.until("balancing has ended with replicas on the small servers", async () => {
    await operator.run(12);
    const before = started;
    ({ started } = await operator.ask(Balance, { action: "status" }));
    const members = [...watch.ghosts.values()].flatMap((one) => membersOf(one.newestConfig!));
    return started === before && members.length === 3 * PARTITIONS &&
      small.every(({ id }) => members.includes(id));
  });
}

/**
 * Two servers join three large ones, and each has space for fewer replicas than an equal share. Then servers are
 * drained and crash, and so does the meta leader. No disk may overflow, and balancing must end.
 */
export async function checkUnequalDisks(seed: string): Promise<void> {
  const { failure } = await runSeed({
    seed,
    adjust(drawn) {
      const swarm = calm(5)(drawn);
      const meta = { ...swarm.meta, garbageDelayMs: 3000 };
      return { ...swarm, meta, partitions: PARTITIONS, load: { ...swarm.load, clients: 1 } };
    },
    scenario: (env, machines, runFor, _history, metas) =>
      scenario(new Operator(env, machines, runFor, metas as SimMetas)),
  });
  assert.equal(failure?.stack, undefined, `Seed ${seed}: ${failure?.stack}`);
}
