// Session expiry in simulated clusters of two builds.

import { checkMixedSessions } from "../sim/mixed_sessions.ts";
import { releasesMissing } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { SEED } from "../support/seed.ts";

Deno.test(
  "No write is applied twice while sessions expire and servers are upgraded and rolled back",
  needs("git", releasesMissing),
  () => checkMixedSessions(`${SEED}`, 200),
);
