// Reads a range of a key's members page by page (paging.ts).

import { behind, type MemberKind, restOf } from "../formats/heads.ts";
import type { Row } from "../formats/rows.ts";
import type { CommandContext } from "../view/context.ts";
import { countOf, loaded, type Pages, type Work } from "../view/paging.ts";
import type { StructureKey } from "./structure_key.ts";

/** Members between two names, from either end. `from` is inclusive and `to` is exclusive. */
export interface PagedRange {
  readonly from?: Uint8Array | undefined;
  readonly to?: Uint8Array | undefined;
  readonly reverse?: boolean;
  /** Members that are skipped before `count` applies. */
  readonly offset?: number;
  readonly count?: number;
}

export function* memberPages(
  context: CommandContext,
  key: StructureKey,
  generation: bigint,
  kind: MemberKind,
  { from, to, reverse = false, offset = 0, count = Infinity }: PagedRange = {},
): Pages<Row> {
  for (let left = count > 0 ? offset + count : 0; left > 0;) {
    let size = 0;
    const [length, rows, last] = yield* loaded(context, (pageRows) => {
      const range = { from, to, reverse, count: size = Math.min(left, pageRows) };
      const all = offset > 0
        ? key.rankedMembers(generation, kind, range)
        : key.members(generation, kind, range);
      // Long names are completed on first use, which may need further rows.
      const names = context.mode.kind === "paged"
        ? all.slice(0).map(({ sortKey }) => sortKey)
        : undefined;
      return [all.length, all.slice(offset), names?.at(-1)] as const;
    });
    yield rows;
    if (length < size || last === undefined) return;
    left -= length;
    offset = Math.max(0, offset - length);
    if (reverse) to = restOf(last);
    else from = behind(restOf(last));
  }
}

/** The number of members in a range. An ordinary evaluation counts cached rows without decoding them. */
export function* memberCount(
  context: CommandContext,
  key: StructureKey,
  generation: bigint,
  kind: MemberKind,
  range: Omit<PagedRange, "offset">,
): Work<number> {
  if (context.mode.kind !== "paged") return key.rankedMembers(generation, kind, range).length;
  return yield* countOf(memberPages(context, key, generation, kind, range));
}
