// `pegasus migrate --dry-run`: checks both sides and reports what would be copied. It writes nothing, takes no lock, and does not
// make the source fork.

import { counted } from "../../../src/base/format.ts";
import { NoDatabase } from "./connection.ts";
import { checkLibraries } from "./libraries.ts";
import type { Report } from "./report.ts";
import type { Dataset } from "./snapshot.ts";
import type { Target } from "./target.ts";

/** The number of keys in each database of a file. */
export async function countKeys(data: Dataset, report: Report): Promise<Map<number, number>> {
  const sizes = new Map<number, number>();
  for await (const { db, parts } of data.entries(() => {})) {
    sizes.set(db, (sizes.get(db) ?? 0) + 1);
    for (const _ of parts) await report.pause();
  }
  return sizes;
}

/** @param sizes The number of keys in each database of the source. @throws {Error} If the migration would be refused */
export async function reportPlan(
  target: Target,
  sizes: ReadonlyMap<number, number>,
  libraries: readonly Uint8Array[],
  report: Report,
): Promise<void> {
  for (const [db, size] of sizes) {
    const keys = counted(size, "key");
    try {
      const isResumed = target.checkpoint?.databases.includes(db) === true;
      const fate = isResumed
        ? ", which has keys of an unfinished migration"
        : !await target.checkKeys(db)
        ? ""
        : target.existing === "replace"
        ? ", after deleting its keys"
        : ", overwriting its keys with the same names";
      report.note(`Would copy ${keys} to database ${db}${fate}`);
    } catch (error) {
      if (!(error instanceof NoDatabase)) throw error;
      report.failOther(`the ${keys} of database ${db}`, error.message);
    }
  }
  await checkLibraries(target, libraries);
  if (libraries.length > 0) report.note(`Function libraries to load: ${libraries.length}`);
  report.note("This was a dry run; nothing was changed");
}
