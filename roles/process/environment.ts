// The environment variables of this process, for code that reads settings from them.

import { type Environment, unknownVariables } from "../../src/config/environment.ts";
import { declaredSettings } from "../../src/config/settings.ts";

/** All variables; none if the process may not read them. */
export function processEnvironment(): Environment {
  return Deno.permissions.querySync({ name: "env" }).state === "granted" ? Deno.env.toObject() : {};
}

/** One warning for each PEGASUS_* variable of this process that nothing reads. */
export function environmentWarnings(): string[] {
  return unknownVariables(processEnvironment(), declaredSettings().map(({ key }) => key));
}
