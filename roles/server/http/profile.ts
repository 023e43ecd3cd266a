// Profiles of the running process on demand: what the processor does, what the heap holds. Both come from
// V8 itself and are opened with Chrome's developer tools. Invariant: at most one profile runs at a time,
// for it slows the server down.

import { messageOf } from "../../../src/base/errors.ts";
import { type Answer, type Ask, type Handler, problem } from "./route.ts";
import { type CpuProfile, ownProfiler, type Profiler } from "./thread_profiler.ts";

const SECONDS_DEFAULT = 10;
const SECONDS_MAX = 300;
const MAIN = "main";

/** A thread's name and profiler. */
type Named = readonly [string, Profiler];

/** Handlers of the two paths. @param shards The shards that have threads of their own */
export function profileHandlers(
  shards: () => readonly Profiler[],
): { readonly heap: Handler; readonly cpu: Handler } {
  let isBusy = false;
  const alone = async (
    { args }: Ask,
    work: (threads: readonly Named[]) => Promise<Answer>,
  ): Promise<Answer> => {
    const all = [
      ...shards().map((one, i): Named => [`shard-${i}`, one]),
      [MAIN, ownProfiler] as const,
    ];
    const wanted = args.get("thread");
    const threads = all.filter(([name]) => name === (wanted ?? name));
    if (threads.length === 0) {
      const names = all.map(([name]) => name).join(", ");
      return problem(400, `Argument "thread" is "${wanted}": expected one of ${names}`);
    }
    if (isBusy) return problem(409, "Another profile is being recorded: try again later");
    isBusy = true;
    try {
      return await work(threads).catch(unable);
    } finally {
      isBusy = false;
    }
  };
  return {
    heap: (ask) => alone(ask, ([first]) => heapSnapshot(first!)),
    cpu: (ask) => {
      const given = ask.args.get("seconds") ?? String(SECONDS_DEFAULT);
      const seconds = /^\d{1,3}$/.test(given) ? Number(given) : NaN;
      if (!(seconds >= 1 && seconds <= SECONDS_MAX)) {
        return problem(400, `Argument "seconds" is "${given}": expected 1 to ${SECONDS_MAX}`);
      }
      return alone(ask, (threads) => cpuProfile(threads, seconds));
    },
  };
}

/** Older runtimes have the names but not the functions. */
function unable(error: unknown): Answer {
  return problem(
    501,
    `This runtime cannot profile itself (${
      messageOf(error)
    }): start the server with "deno run --inspect" ` +
      "and connect Chrome's developer tools",
  );
}

async function heapSnapshot([name, profiler]: Named): Promise<Answer> {
  const chunks: Uint8Array[] = [];
  const { signal } = new AbortController();
  await profiler.heapSnapshot({ signal, progress: (chunk) => chunks.push(chunk) });
  const fileName = name === MAIN ? "heap.heapsnapshot" : `heap-${name}.heapsnapshot`;
  return file(ReadableStream.from(chunks), fileName);
}

async function cpuProfile(threads: readonly Named[], seconds: number): Promise<Answer> {
  const profiles = await Promise.all(threads.map(([, profiler]) => profiler.cpuProfile(seconds)));
  const names = threads.map(([name]) => name);
  const profile = profiles.length === 1 ? profiles[0] : mergeProfiles(profiles, names);
  return file(JSON.stringify(profile), "cpu.cpuprofile");
}

/** The file format has one timeline, so the threads follow each other in it, each below a frame with its name. */
function mergeProfiles(profiles: readonly CpuProfile[], names: readonly string[]): CpuProfile {
  const { startTime, nodes: [first] } = profiles[0]!;
  const root = { id: 1, callFrame: first!.callFrame, children: [] as number[] };
  const nodes: CpuProfile["nodes"][number][] = [root];
  let samples: number[] = [];
  let lastId = root.id;
  for (const [i, profile] of profiles.entries()) {
    const offset = lastId;
    const shifted = (id: number): number => id + offset;
    root.children.push(shifted(profile.nodes[0]!.id));
    for (const node of profile.nodes) {
      const callFrame = node === profile.nodes[0]
        ? { ...node.callFrame, functionName: `(${names[i]})` }
        : node.callFrame;
      nodes.push({
        ...node,
        id: shifted(node.id),
        callFrame,
        children: node.children?.map(shifted),
      });
      lastId = Math.max(lastId, shifted(node.id));
    }
    samples = samples.concat(profile.samples.map(shifted));
  }
  const timeDeltas = profiles.flatMap((profile) => profile.timeDeltas);
  const endTime = timeDeltas.reduce((sum, delta) => sum + delta, startTime);
  return { nodes, startTime, endTime, samples, timeDeltas };
}

function file(body: string | ReadableStream<Uint8Array>, name: string): Answer {
  return {
    body,
    contentType: "application/json",
    headers: { "content-disposition": `attachment; filename="${name}"` },
  };
}
