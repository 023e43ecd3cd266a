// Tables from outside for simulated partitions: parts reach the servers early, late or never, meta asks for them again
// and again, as meta does, and what a load writes stands in the history of every key as one more write of unknown end.
// docs/internals/replication.md, "§20 Bulk load" (§20).

import { type PartitionId, partitionId } from "../../src/base/ids.ts";
import type { Prng } from "../../src/base/prng.ts";
import { between } from "./chance.ts";
import type { Env } from "./env.ts";
import type { HistoryEntry } from "./history.ts";
import { contentOf, loadNumber } from "./load_rows.ts";
import type { Machine } from "./machine.ts";
import { TABLE_ID } from "./scripted_meta.ts";
import type { HotKeys } from "./sim_client.ts";
import { WholeProcess } from "./whole_server.ts";

/** See the file comment. */
export class SimLoads {
  readonly #env: Env;
  readonly #machines: readonly Machine[];
  readonly #keys: HotKeys;
  readonly #history: HistoryEntry[];
  readonly #chance: Prng;

  constructor(
    env: Env,
    machines: readonly Machine[],
    keys: HotKeys,
    history: HistoryEntry[],
  ) {
    this.#env = env;
    this.#machines = machines;
    this.#keys = keys;
    this.#history = history;
    this.#chance = env.chance.stream("loads");
    for (let index = 0; index < env.swarm.partitions; index++) this.#plan(index, 1);
  }

  #after(ms: number, run: () => void): void {
    this.#env.scheduler.after(ms, "load", this, run);
  }

  #plan(index: number, serial: number): void {
    if (serial > this.#env.swarm.loads) return;
    this.#after(between(this.#chance, 200, 6000), () => {
      const load = loadNumber(serial, this.#env.swarm.partitions, index, this.#keys.oldest);
      const partition = partitionId(TABLE_ID, index);
      const invoke = this.#env.scheduler.now;
      for (const { hashKey, rows } of contentOf(load)) {
        const op = { kind: "put", rows } as const;
        const fate = { return: Infinity, outcome: "unknown", result: undefined } as const;
        this.#history.push({ client: `load ${load}`, object: hashKey, op, invoke, ...fate });
      }
      for (const machine of this.#machines) this.#bring(machine, partition, load);
      this.#ask(partition, load, () => this.#plan(index, serial + 1));
    });
  }

  /** A server gets its part some time, if it needs one then; until faults end perhaps not. */
  #bring(machine: Machine, partition: PartitionId, load: number): void {
    const ms = this.#chance.chance(0.8) ? between(this.#chance, 1, 300) : 4000;
    this.#after(ms, () => {
      const core = machine.process?.replica(partition)?.core;
      if (core?.ingested.load === load) return;
      if (core !== undefined && core.part !== load && machine.process instanceof WholeProcess) {
        machine.process.bringPart(partition, load);
      }
      this.#bring(machine, partition, load);
    });
  }

  /** Asks every server, as it is not known which leads; also when it is done already. */
  #ask(partition: PartitionId, load: number, onDone: () => void): void {
    this.#after(between(this.#chance, 20, 400), () => {
      const replicas = this.#machines.flatMap(({ process }) => process?.replica(partition) ?? []);
      for (const replica of replicas) {
        replica.hear({ kind: "ingest", ingest: { load, replace: false } });
      }
      const isDone = replicas.some(({ core }) => core.readable && core.ingested.load === load);
      if (!isDone) return this.#ask(partition, load, onDone);
      this.#env.coverage.hit("load.done");
      onDone();
    });
  }
}
