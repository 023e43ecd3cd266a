// The environment variables of this process, for code that reads settings from them.

import type { Environment } from "../../src/config/environment.ts";

/** All variables; none if the process may not read them. */
export function processEnvironment(): Environment {
  return Deno.permissions.querySync({ name: "env" }).state === "granted" ? Deno.env.toObject() : {};
}
