// What a table may be called, and why one of its variables cannot be set, with the one that was perhaps meant.

import { suggestion } from "../../config/suggest.ts";
import { envProblem, isEnvName, knownTableEnvs } from "../../schema/table_envs.ts";

const NAME_PATTERN = /^[0-9A-Za-z._:-]{1,128}$/;

/** Why a name may not be given to a table; `undefined` if it may. */
export function nameProblem(name: string): string | undefined {
  if (NAME_PATTERN.test(name)) return undefined;
  return `Table name ${JSON.stringify(name)}: expected 1 to 128 characters of 0-9 A-Z a-z . _ : -`;
}

/** `undefined` if it can be set. */
export function checkEnv(key: string, value: string): string | undefined {
  const problem = envProblem(key, value);
  if (problem === undefined || isEnvName(key)) return problem;
  const hint = suggestion(key, knownTableEnvs().map(([name]) => name));
  return hint === "" ? problem : `Unknown table setting "${key}"${hint}`;
}
