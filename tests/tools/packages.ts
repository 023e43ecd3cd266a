// Prints the packages that provide the programs which tests need and this machine lacks. The argument is "apt", "conda",
// or "prefixes" for the conda-forge packages that have their own directories, which precede them on each line. The programs of nightly tests are
// included in a scheduled workflow, or with TEST_NIGHTLY=1.

import { type Program, type ProgramName, PROGRAMS, unmet } from "../support/requirements.ts";

const [kind] = Deno.args;
const isNight = Deno.env.get("GITHUB_EVENT_NAME") === "schedule" ||
  Deno.env.get("TEST_NIGHTLY") === "1";
for (const [name, { apt, conda, prefix, isNightly }] of Object.entries<Program>(PROGRAMS)) {
  if (isNightly && !isNight) continue;
  const shared = kind === "conda" ? conda : kind === "apt" ? apt : undefined;
  const line = prefix === undefined
    ? shared
    : kind === "prefixes"
    ? `${prefix} ${conda}`
    : undefined;
  if (line !== undefined && unmet(name as ProgramName) !== undefined) console.log(line);
}
