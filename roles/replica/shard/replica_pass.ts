// Paces background passes that look at every replica of a shard. At ten passes a second they were most of the CPU time of
// a server with 1,000 idle partitions.

/** A pass looks at so many replicas per tick on average. */
const REPLICAS_PER_TICK = 100;
const TICKS_MAX = 10;

/** Makes a tick function that runs `pass` in every tick on a small shard, and at least once a second on a large one. */
export function pacedPass(replicas: { readonly size: number }, pass: () => void): () => void {
  let ticks = 0;
  return () => {
    if (++ticks < Math.min(TICKS_MAX, replicas.size / REPLICAS_PER_TICK)) return;
    ticks = 0;
    pass();
  };
}
