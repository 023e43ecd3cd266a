// Session expiry in simulated clusters of two builds.

import { checkMixedSessions } from "../sim/mixed_sessions.ts";
import { releasesMissing } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";

Deno.test(
  "No write is applied twice while sessions expire and servers are upgraded and rolled back",
  needs("git", releasesMissing),
  () => checkMixedSessions("mixed", 10),
);
