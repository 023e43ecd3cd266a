// Moves function libraries. Those of the target are shared by all its tables, so only the ones that this migration has loaded
// are changed or deleted.

import { equalBytes, latin } from "../../../src/base/bytes.ts";
import { RETRYABLE } from "./connection.ts";
import { librariesIn } from "./rdb_file.ts";
import type { Report } from "./report.ts";
import { ErrorReply, type Request } from "./resp.ts";
import type { Target } from "./target.ts";

const SUBJECT = "function libraries";
const CONFLICT = "the target has a different library with this name. Use --replace to overwrite it";

type Libraries = ReadonlyMap<string, Uint8Array>;

/** Libraries by the names in their first lines. */
export function byName(codes: readonly Uint8Array[]): Libraries {
  return new Map(
    codes.map((code) => [/name=["']?(\w+)/i.exec(latin(code.subarray(0, 1024)))?.[1] ?? "", code]),
  );
}

/** @returns The target's libraries that are to be deleted first, those that are in the way, and those that are already right */
async function compare(
  target: Target,
  wanted: Libraries,
): Promise<Record<"outdated" | "conflicts" | "same", string[]>> {
  const own = target.checkpoint?.libraries ?? [];
  const found = { outdated: [] as string[], conflicts: [] as string[], same: [] as string[] };
  if (wanted.size + own.length === 0) return found;
  const payload = await target.must(0, ["FUNCTION", "DUMP"]) as Uint8Array;
  for (const [name, code] of byName(librariesIn(payload))) {
    const other = wanted.get(name);
    if (other !== undefined && equalBytes(code, other)) found.same.push(name);
    else if (own.includes(name)) found.outdated.push(name);
    else if (other !== undefined) {
      found[target.existing === "refuse" ? "conflicts" : "outdated"].push(name);
    }
  }
  return found;
}

/** @throws {Error} If {@link moveLibraries} would have to overwrite a library of the target without permission */
export async function checkLibraries(target: Target, codes: readonly Uint8Array[]): Promise<void> {
  const [name] = (await compare(target, byName(codes))).conflicts;
  if (name !== undefined) throw new Error(`Cannot move the function library ${name}: ${CONFLICT}`);
}

/** It can be repeated. @param codes All libraries of the source */
export async function moveLibraries(
  target: Target,
  codes: readonly Uint8Array[],
  report: Report,
): Promise<void> {
  const send = async (name: string, request: Request): Promise<void> => {
    for (;;) {
      const [response] = await target.ask(0, [request]);
      if (!(response instanceof ErrorReply) || response.text === "ERR Library not found") return;
      if (!RETRYABLE.test(response.text)) {
        return report.failOther(`${SUBJECT} (${name})`, response.text);
      }
      await report.waitFor(response.text);
    }
  };
  const wanted = byName(codes);
  const { outdated, conflicts, same } = await compare(target, wanted);
  for (const what of report.others.keys()) if (what.startsWith(SUBJECT)) report.others.delete(what);
  for (const name of conflicts) report.failOther(`${SUBJECT} (${name})`, CONFLICT);
  // A function may have moved to another library, and its name must be free before that one is loaded.
  for (const name of outdated) await send(name, ["FUNCTION", "DELETE", name]);
  const libraries = [...wanted.keys()].filter((name) => !conflicts.includes(name));
  await target.save({ ...target.checkpoint!, libraries });
  for (const name of libraries) {
    if (!same.includes(name)) await send(name, ["FUNCTION", "LOAD", "REPLACE", wanted.get(name)!]);
  }
}
