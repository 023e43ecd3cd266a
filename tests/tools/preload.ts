// Runs before the test files of every job. Without it, fast-check would take its seed from the clock.

import fc from "fast-check";
import { SEED } from "../support/seed.ts";

fc.configureGlobal({ seed: SEED });
