// Stores the result of a command such as ZUNIONSTORE as a new set, sorted set or list.

import { EMPTY } from "../../../base/bytes.ts";
import type { CommandContext } from "../view/context.ts";
import { LIST_MIDDLE, positionBytes, scoreBytes, scoreIndex } from "../formats/heads.ts";
import { computedReply, type Pages, type Work } from "../view/paging.ts";
import { integer, type Reply } from "../values/reply.ts";
import type { Scored } from "./sorted_ranges.ts";
import { StructureKey } from "./structure_key.ts";

type ResultType = "set" | "zset" | "list";

/** Replaces a key, or deletes it if there are no members. Only those of a list may repeat. @returns Their number. */
export function storePages(
  context: CommandContext,
  name: Uint8Array,
  type: ResultType,
  pages: Pages<Scored>,
): Reply {
  return computedReply(context, store(new StructureKey(context, name), type, pages));
}

/** The head is written last, because the key may be a source too. */
function* store(key: StructureKey, type: ResultType, pages: Pages<Scored>): Work<Reply> {
  let created: ReturnType<StructureKey["newGeneration"]> | undefined;
  let members = 0;
  for (const page of pages) {
    for (const { member, score } of page) {
      const { generation } = created ??= key.newGeneration();
      if (type === "list") {
        key.putMember(generation, "element", positionBytes(LIST_MIDDLE + BigInt(members)), member);
      } else {key.putMember(
          generation,
          "member",
          member,
          type === "zset" ? scoreBytes(score) : EMPTY,
        );}
      if (type === "zset") key.putMember(generation, "score", scoreIndex(score, member), EMPTY);
      members++;
    }
    yield [];
  }
  if (created === undefined) key.remove();
  else if (type !== "list") key.put({ type, ...created, members });
  else key.put({ type, ...created, first: LIST_MIDDLE, next: LIST_MIDDLE + BigInt(members) });
  return integer(members);
}
