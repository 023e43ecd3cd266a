// Prints the packages that provide the programs which tests need and this machine lacks. The argument is "apt", "conda",
// or "prefixes" for the conda-forge packages that have their own directories, which precede them on each line.

import { type Program, type ProgramName, PROGRAMS, unmet } from "../support/requirements.ts";

const [kind] = Deno.args;
for (const [name, { apt, conda, prefix }] of Object.entries<Program>(PROGRAMS)) {
  const shared = kind === "conda" ? conda : kind === "apt" ? apt : undefined;
  const line = prefix === undefined
    ? shared
    : kind === "prefixes"
    ? `${prefix} ${conda}`
    : undefined;
  if (line !== undefined && unmet(name as ProgramName) !== undefined) console.log(line);
}
