// `pegasus engine`: builds the storage engine's addon, which servers load from their next start on.

import { bool } from "../../../src/config/field.ts";
import { refuseWords, runCommand } from "../../process/command_line.ts";
import { buildAddon } from "./build.ts";

const USAGE = `Usage: pegasus engine [flags]

Builds the storage engine from LevelDB's sources and a patch, unless it is up to date.
It needs a C++17 compiler: c++, g++, clang++, or the command in CXX.`;

const FLAGS = { json: bool({ default: false, doc: "Print the result as JSON" }) } as const;

/** Runs the command. @returns The exit code, which is 130 after an interruption. */
export async function runEngine(args: string[]): Promise<number> {
  const interruption = new AbortController();
  for (const name of ["SIGINT", "SIGTERM"] as const) {
    Deno.addSignalListener(name, () => interruption.abort(new Error("The build was interrupted")));
  }
  const { signal } = interruption;
  const code = await runCommand(USAGE, FLAGS, args, async ({ json }, words) => {
    refuseWords(words);
    const path = await buildAddon({ report: console.error, signal });
    console.log(json ? JSON.stringify({ path }) : `The storage engine is built: ${path}`);
  });
  return signal.aborted ? 130 : code;
}
