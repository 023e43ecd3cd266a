// Notices a range whose bounds are plain text although the sort keys of its hash key are ordered keys.

import { isUtf8 } from "node:buffer";
import { Err, hasCode } from "../../src/base/errors.ts";
import { looksOrdered } from "../rows/ordered_json.ts";
import type { Context } from "./context.ts";
import type { Args } from "./declare.ts";
import { UsageProblem } from "./words.ts";

/** The first sort key of the hash key, if the command has only text bounds and that key looks ordered. */
async function orderedSample({ table }: Context, args: Args): Promise<Uint8Array | undefined> {
  const hashKey = args.bytes("hash_key");
  const bounds = ["start", "stop"].flatMap((name) => args.all(name))
    .filter(({ bytes }) => bytes.length > 0);
  const isText = bounds.every(({ bytes }) => bytes[0]! >= 0x20 && isUtf8(bytes));
  if (args.has("ordered") || hashKey === undefined || bounds.length === 0 || !isText) {
    return undefined;
  }
  const { sortKeys: [first] } = await table.multiGetSortKeys(hashKey, { countMax: 1 })
    .catch((error: unknown) => {
      if (hasCode(error, Err.ACL_DENY)) return { sortKeys: [] };
      throw error;
    });
  return first !== undefined && looksOrdered(first) ? first : undefined;
}

/** Suggests --ordered for a range that returned no rows. */
export async function explainEmptyRange(context: Context, args: Args): Promise<void> {
  const sample = await orderedSample(context, args);
  if (sample !== undefined) context.noticeSortKey(sample);
}

/** All ordered keys sort before any text, so a text bound would select every row or none. @throws {UsageProblem} */
export async function refuseTextBounds(context: Context, args: Args): Promise<void> {
  if (await orderedSample(context, args) === undefined) return;
  throw new UsageProblem(
    "The sort keys are ordered keys, but the bounds are text: add --ordered and give the bounds " +
      'as JSON, or as {"raw": "text"} if the text is meant',
  );
}
