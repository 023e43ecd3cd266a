// Session expiry in simulated clusters.

import { checkSessionExpiry } from "../sim/session_expiry.ts";
import { SEED } from "../support/seed.ts";

Deno.test("No write is applied twice while sessions expire", () =>
  checkSessionExpiry(`${SEED}`, 200));
