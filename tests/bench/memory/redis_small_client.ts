// A thread with a Redis client that alternates small writes and reads. The load generator's event loop cannot delay it.
// It receives an address to start, and `null` to stop; then it sends its latencies in ms and its number of errors.

import { pause } from "./load.ts";
import { command, OutcomeClient } from "./redis_client.ts";

const INTERVAL_MS = 20;
const port = self as unknown as Worker;
let isRunning = false;

port.onmessage = async ({ data: address }: MessageEvent<string | null>) => {
  isRunning = address !== null;
  if (address === null) return;
  const client = await OutcomeClient.connect(address);
  const latencies: number[] = [];
  let errors = 0;
  port.postMessage("connected");
  for (let i = 0; isRunning; i++) {
    const key = `small${(i >> 1) % 16}`;
    const startedAt = performance.now();
    const [outcome] = await client.send(i % 2 ? command("GET", key) : command("SET", key, "v"));
    latencies.push(performance.now() - startedAt);
    if (outcome !== "ok") errors++;
    await pause(INTERVAL_MS);
  }
  client.socket.destroy();
  port.postMessage({ latencies, errors });
};
