// Arguments and options that several commands declare, and the functions that read them.

import { parsePartition, type PartitionId } from "../../../src/base/ids.ts";
import { argument, type Flag, option, type Positional, type ValueType } from "../declare.ts";
import { UsageProblem } from "../words.ts";

export const TABLE: Positional = argument("<table>", "table", "Name of the table");
export const OPTIONAL_TABLE: Positional = { ...TABLE, optional: true };
export const NODE: Positional = argument("<node>", "node", "Server address (host:port)");
export const OPTIONAL_NODE: Positional = { ...NODE, optional: true };
export const NO_WAIT: Flag = option("--no_wait", "bool", "Return without waiting for completion");

/** The first argument of a command that has several actions. */
export function actionOf(choices: readonly string[]): Positional {
  return argument("<action>", "text", "Action to perform", { choices });
}

/** The option with which Apache Pegasus passes what is an argument here. `eitherText` reads both. */
export function alternative(spelling: string, type: ValueType, what: string): Flag {
  return option(spelling, type, `The ${what}, as an alternative to the argument`);
}

/** Parses a partition ID that is an argument. @throws {UsageProblem} */
export function partitionOf(gpid: string): PartitionId {
  const partition = parsePartition(gpid);
  if (partition !== undefined) return partition;
  throw new UsageProblem(`"${gpid}" is not a partition ID, expected e.g. 1.3`);
}

/** Parses a partition ID that is a value of --partition. @throws {UsageProblem} */
export function partitionFlag(gpid: string): PartitionId {
  const partition = parsePartition(gpid);
  if (partition !== undefined) return partition;
  throw new UsageProblem(`--partition is "${gpid}", expected e.g. 1.3`);
}

/** Whether a table name matches a pattern in the way that --match_type selects. The default is "anywhere". */
export function matchesName(name: string, pattern: string | undefined, how?: string): boolean {
  if (pattern === undefined) return true;
  if (how === "prefix") return name.startsWith(pattern);
  if (how === "postfix") return name.endsWith(pattern);
  return how === "exact" ? name === pattern : name.includes(pattern);
}
