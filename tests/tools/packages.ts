// Prints the packages that provide the programs which tests need and this machine lacks. The argument is "apt" or "conda".

import { type Program, type ProgramName, PROGRAMS, unmet } from "../support/requirements.ts";

const source = Deno.args[0] === "conda" ? "conda" : "apt";
for (const [name, program] of Object.entries<Program>(PROGRAMS)) {
  const packages = program[source];
  if (packages !== undefined && unmet(name as ProgramName) !== undefined) console.log(packages);
}
