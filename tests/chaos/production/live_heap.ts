// Preloaded into a server, it writes the size of the main thread's heap after a full collection to the file that the variable
// LIVE_HEAP_FILE names. That shows a leak within minutes, long before the resident size does.

const INTERVAL_MS = 3000;

if (!("WorkerGlobalScope" in globalThis)) {
  // A server drops most of its permissions later.
  const file = Deno.openSync(Deno.env.get("LIVE_HEAP_FILE")!, { write: true, create: true });
  Deno.unrefTimer(setInterval(() => {
    globalThis.gc();
    file.seekSync(0, Deno.SeekMode.Start);
    file.writeSync(new TextEncoder().encode(`${Deno.memoryUsage().heapUsed}`.padEnd(16)));
  }, INTERVAL_MS));
}
