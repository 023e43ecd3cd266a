// `deno task package`: writes the program as one self-extracting file, dist/pegasus.

import { resolve } from "node:path";
import { runCommand } from "../../process/command_line.ts";
import { pack } from "./pack.ts";
import { ROOT, sizeOf } from "./steps.ts";

async function main(): Promise<void> {
  const output = resolve("dist/pegasus");
  await pack(ROOT, output);
  console.log(`${output}: ${sizeOf(output)}, self-extracting, for ${Deno.build.target}`);
}

Deno.exit(await runCommand("Usage: deno task package", {}, Deno.args, main));
