// What outlives the processes of a simulated replica server: its clocks and its disk. A crash drops the
// process and applies the crash to the disk; a start recovers from what is left.

import type { NodeId } from "../../src/base/ids.ts";
import type { DiskSpace } from "../../storage/fs/disk_space.ts";
import { integerBetween } from "./chance.ts";
import { NodeClock } from "./clocks.ts";
import { type Env, WALL_START } from "./env.ts";
import { WholeDisk } from "./whole_disk.ts";
import { WholeProcess } from "./whole_server.ts";
import type { CrashKind, SimDisk, SimProcess } from "./watched.ts";

/** What outlives a process. */
export class Machine {
  readonly id: NodeId;
  readonly clock: NodeClock;
  readonly disk: SimDisk;
  readonly #env: Env;
  readonly #start: () => SimProcess;
  process: SimProcess | undefined;
  /** The free space is below the level at which a server refuses writes. */
  isDiskFull = false;
  /** The size of the disk and of each replica on it, in a scenario about placement. Other runs report no sizes. */
  sizes: { readonly diskBytes: number; readonly replicaBytes: number } | undefined;

  constructor(env: Env, id: NodeId) {
    const draw = env.chance.stream(`machine ${id}`);
    this.id = id;
    this.#env = env;
    this.clock = new NodeClock(
      () => env.scheduler.now,
      integerBetween(draw, 0, 1_000_000),
      WALL_START + integerBetween(draw, -5000, 5000),
    );
    this.clock.setRate(1 + (draw.float() - 0.5) * 0.002);
    const disk = this.disk = new WholeDisk(env.chance.stream(`disk ${id}`));
    this.#start = () => new WholeProcess(env, this, disk);
  }

  /** The space of a disk with {@link sizes}. A replica occupies it from the creation of its directory until its removal. */
  get space(): DiskSpace {
    const { diskBytes, replicaBytes } = this.sizes!;
    const freeBytes = diskBytes - this.disk.partitions.length * replicaBytes;
    return { totalBytes: diskBytes, freeBytes };
  }

  /** Starts the process. */
  start(): void {
    this.process ??= this.#start();
  }

  /** The process ends by its own decision; a supervisor starts another one. */
  endsItself(): void {
    const { process } = this;
    const { scheduler } = this.#env;
    scheduler.after(0, "ends itself", this, () => {
      if (this.process !== process) return;
      this.crash("process");
      scheduler.after(100, "starts again", this, () => this.start());
    });
  }

  /** Ends the process, and with it everything that was only in memory. */
  crash(kind: CrashKind): void {
    const { process } = this;
    if (process === undefined) return;
    this.process = undefined;
    process.die();
    if (kind === "process" && this.#env.swarm.ends) {
      this.#env.network.ended(this.id, process.incarnation);
    }
    const isTorn = this.disk.crash(kind, this.#env.swarm.disk.fsync);
    if (isTorn) this.#env.coverage.hit("log.tornTail");
    this.#env.watch.crashed(this.id);
  }
}
