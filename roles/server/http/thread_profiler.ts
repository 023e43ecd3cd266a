// Takes V8's CPU profiles and heap snapshots of the thread in which it runs. Each thread has its own heap and profiler.

import { Session } from "node:inspector";
import { promisify } from "node:util";
import { getHeapSnapshot } from "node:v8";
import { sleep } from "../../../src/base/async.ts";
import type { CallContext } from "../../process/thread.ts";

/** The parts of a `.cpuprofile` file that merging changes. Times are in microseconds. */
export interface CpuProfile {
  /** The first one is the root. */
  readonly nodes: readonly {
    readonly id: number;
    readonly callFrame: object;
    readonly children?: readonly number[] | undefined;
  }[];
  readonly startTime: number;
  readonly endTime: number;
  readonly samples: readonly number[];
  readonly timeDeltas: readonly number[];
}

/** Profiles one thread. The calls fail on older runtimes, which have the names but not the functions. */
export interface Profiler {
  cpuProfile(seconds: number, context?: CallContext<never>): Promise<CpuProfile>;
  /** Reports the snapshot in chunks, as its progress. */
  heapSnapshot(context: CallContext<Uint8Array>): Promise<void>;
}

/** The profiler of the current thread. */
export const ownProfiler: Profiler = {
  async cpuProfile(seconds, context) {
    const session = new Session();
    session.connect();
    const post = promisify<string, unknown>(session.post).bind(session);
    try {
      await post("Profiler.enable");
      await post("Profiler.start");
      await sleep(seconds * 1000, context?.signal);
      return (await post("Profiler.stop") as { profile: CpuProfile }).profile;
    } finally {
      session.disconnect();
    }
  },

  async heapSnapshot({ progress }) {
    for await (const chunk of getHeapSnapshot()) progress(new Uint8Array(chunk));
  },
};
