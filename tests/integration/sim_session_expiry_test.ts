// Session expiry in simulated clusters.

import { checkSessionExpiry } from "../sim/session_expiry.ts";

Deno.test("No write is applied twice while sessions expire", () =>
  checkSessionExpiry("expiry", 10));
