// A thread that runs seeds one after the other, as main.ts orders them.

import { loadWorld, type SeedOrder } from "./seed_report.ts";

// deno-lint-ignore no-explicit-any
const port = self as any;

port.onmessage = async ({ data }: { data: SeedOrder }) => {
  const world = await loadWorld(data.world);
  port.postMessage(await world.run(data));
};
