// `deno task` runs a program in the root of the project, wherever the user typed the command.

import { fileURLToPath } from "node:url";
import { realPath } from "./paths.ts";

/** Returns to that directory, so that relative paths mean what the user expects. */
export function enterTaskDirectory(): void {
  if (Deno.permissions.querySync({ name: "env", variable: "INIT_CWD" }).state !== "granted") return;
  const typedIn = Deno.env.get("INIT_CWD");
  if (typedIn === undefined || !import.meta.url.startsWith("file:")) return;
  const root = realPath(fileURLToPath(new URL("../..", import.meta.url)));
  if (realPath(".") === root) Deno.chdir(typedIn);
}
