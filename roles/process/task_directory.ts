// `deno task` runs a program in the root of the project, wherever the user typed the command.

import { fileURLToPath } from "node:url";
import { realPath } from "./paths.ts";

/** A warning if relative paths do not start where the user typed `deno task`. */
export function taskDirectoryWarning(): string | undefined {
  if (Deno.permissions.querySync({ name: "env", variable: "INIT_CWD" }).state !== "granted") {
    return undefined;
  }
  const typedIn = Deno.env.get("INIT_CWD");
  if (typedIn === undefined || !import.meta.url.startsWith("file:")) return undefined;
  const root = realPath(fileURLToPath(new URL("../..", import.meta.url)));
  if (realPath(".") !== root || realPath(typedIn) === root) return undefined;
  return `under "deno task", relative paths start at ${root}, not at ${typedIn}`;
}
