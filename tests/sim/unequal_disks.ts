// Placement on servers whose disks differ in size, in the replication world at production timings. The world's own rules
// and its linearizability check apply as in any run. docs/internals/meta.md, "Balancer".

import assert from "node:assert/strict";
import { membersOf } from "../../src/meta/state/config_change.ts";
import { Balance, ControlMeta, Drain } from "../../src/schema/messages/meta_rpc.ts";
import { integerBetween } from "./chance.ts";
import { calm } from "./degraded.ts";
import type { SimMetas } from "./sim_meta.ts";
import { runSeed } from "./world.ts";

const MIB = 1024 * 1024;
const REPLICA_BYTES = 50 * MIB;
const PARTITIONS = 8;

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
    async scenario({ chance, scheduler, watch }, machines, runFor, _history, side) {
      const metas = side as SimMetas;
      const draw = chance.stream("unequal disks");
      const small = machines.slice(3);
      const run = async (seconds: number) => {
        for (let step = 0; step < 4 * seconds; step++) {
          await runFor(250);
          for (const { id, space } of machines.filter(({ sizes }) => sizes !== undefined)) {
            assert.ok(space.freeBytes >= 0, `The disk of ${id} has overflowed`);
          }
        }
      };
      const until = async (what: string, holds: () => boolean | Promise<boolean>) => {
        for (const deadline = scheduler.now + 180_000; !await holds();) {
          assert.ok(scheduler.now < deadline, `Timed out waiting until ${what}`);
          await run(1);
        }
      };
      const ask = async (rpc, request) => {
        let response;
        await until(`${rpc.name} succeeds`, async () => {
          metas.ask(rpc, request, (given) => response ??= given);
          await run(0.5);
          return response !== undefined;
        });
        return response;
      };
      const drain = (node: string, drained: boolean) => ask(Drain, { node, drained });

      await run(3);
      for (const { id } of small) await drain(id, true);
      await until(
        "the small servers are empty",
        () => small.every((one) => one.disk.partitions.length === 0),
      );
      for (const machine of machines) {
        const mebibytes = small.includes(machine) ? integerBetween(draw, 130, 190) : 500;
        machine.sizes = { diskBytes: mebibytes * MIB, replicaBytes: REPLICA_BYTES };
        // A server measures its replicas when it starts.
        machine.crash("process");
        machine.start();
        await run(2);
      }
      for (const { id } of small) await drain(id, false);
      await ask(ControlMeta, { level: "lively" });

      for (let step = 0; step < 4; step++) {
        await run(integerBetween(draw, 0, 6));
        const machine = draw.pick(machines);
        const seconds = integerBetween(draw, 1, 20);
        const event = draw.pick(["drain", "crash", "leader"]);
        if (event === "leader") metas.crashLeader(500);
        else if (event === "crash") machine.crash("process");
        else await drain(machine.id, true);
        await run(seconds);
        machine.start();
        await drain(machine.id, false);
        // A new leader starts at the configured level.
        await ask(ControlMeta, { level: "lively" });
      }

      const members = () =>
        [...watch.ghosts.values()].flatMap((one) => membersOf(one.newestConfig!));
      let started = -1;
      await until("balancing has ended with replicas on the small servers", async () => {
        await run(12);
        const before = started;
        ({ started } = await ask(Balance, { action: "status" }));
        return started === before && members().length === 3 * PARTITIONS &&
          small.every(({ id }) => members().includes(id));
      });
    },
  });
  assert.equal(failure?.stack, undefined, `Seed ${seed}: ${failure?.stack}`);
}
