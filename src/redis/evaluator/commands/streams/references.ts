// Deleting stream entries with regard to the consumer groups that refer to them (Redis 8.2): XDELEX and XACKDEL, and the options
// KEEPREF, DELREF and ACKED, which XADD and XTRIM have too.

import { equalBytes } from "../../../../base/bytes.ts";
import { type Args, SYNTAX_ERROR, wordOf } from "../../values/arguments.ts";
import { checkRows } from "../../values/limits.ts";
import { type Command, commandsOf } from "../command.ts";
import { array, integer, Refusal, type Reply } from "../../values/reply.ts";
import { type CommandContext, limitsOf } from "../../view/context.ts";
import { entryNameBytes, type StreamHead } from "../../formats/heads.ts";
import { countArg } from "../../values/numbers.ts";
import { StructureKey } from "../../types/structure_key.ts";
import { NAME_MAX, nameArg, rowName } from "../../types/stream_entries.ts";
import { Group } from "../../types/stream_groups.ts";
import { elements } from "../large_forms.ts";
import { ifShortened } from "./events.ts";
import { firstKey } from "../key_specs.ts";

/** The entry stays pending, is removed from all groups, or is deleted only if all groups have acknowledged it. */
export type ReferencePolicy = "KEEPREF" | "DELREF" | "ACKED";

export function policyOf(arg: Uint8Array | undefined): ReferencePolicy | undefined {
  const word = wordOf(arg);
  return word === "KEEPREF" || word === "DELREF" || word === "ACKED" ? word : undefined;
}

/** The replies for one ID. */
const NOT_FOUND = integer(-1);
const DELETED = integer(1);
const REFERENCED = integer(2);

/** Applies a policy to an entry that is about to be deleted. @returns False if the entry has to stay */
function release(groups: readonly Group[], id: bigint, policy: ReferencePolicy): boolean {
  if (policy === "DELREF") { for (const group of groups) group.acknowledge(id); }
  return policy !== "ACKED" ||
    groups.every((group) => id <= group.state.last && group.delivery(id) === undefined);
}

/**
 * Trims a stream entry by entry.
 *
 * @param most The number of entries that may be removed.
 * @param limit The lowest ID that stays.
 */
export function trimReferenced(
  context: CommandContext,
  key: StructureKey,
  head: StreamHead,
  policy: ReferencePolicy,
  most: number,
  limit = NAME_MAX,
): StreamHead {
  let [removed, examined] = [0, 0];
  for (let from: bigint | undefined = 0n; from !== undefined;) {
    checkRows(examined, limitsOf(context));
    const count = Math.max(most - removed, examined);
    const page = trimPage(context, key, head, policy, { from, limit, count, most: most - removed });
    [from, removed, examined] = [page.next, removed + page.removed, examined + count];
  }
  return { ...head, length: head.length - removed };
}

/** Examines `count` entries from an ID on, and removes `most` of them at most. The caller updates the head. */
export function trimPage(
  context: CommandContext,
  key: StructureKey,
  head: StreamHead,
  policy: ReferencePolicy,
  page: { from: bigint; limit: bigint | undefined; count: number; most: number },
): { readonly removed: number; readonly next: bigint | undefined } {
  const { from, count, most } = page;
  let { limit = NAME_MAX } = page;
  const groups = policy === "KEEPREF" ? [] : Group.all(context, key, head);
  // Entries that a group has not read yet are referenced, so they need not be examined.
  for (const { state } of policy === "ACKED" ? groups : []) {
    if (state.last < limit) limit = state.last + 1n;
  }
  const range = { from: entryNameBytes(from), to: entryNameBytes(limit), count };
  const ids = key.members(head.generation, "entry", range).map(rowName);
  let removed = 0;
  for (const id of ids) {
    if (removed === most || !release(groups, id, policy)) continue;
    key.removeMember(head.generation, "entry", entryNameBytes(id));
    removed++;
  }
  for (const group of groups) group.save();
  return { removed, next: removed === most || ids.length < count ? undefined : ids.at(-1)! + 1n };
}

/** @throws {Refusal} */
function parse(args: Args): { readonly policy: ReferencePolicy; readonly ids: readonly bigint[] } {
  let policy: ReferencePolicy | undefined;
  let ids: Args | undefined;
  for (let i = 0; i < args.length; i++) {
    if (policy === undefined && (policy = policyOf(args[i])) !== undefined) continue;
    if (wordOf(args[i]) !== "IDS" || ++i === args.length) throw new Refusal(SYNTAX_ERROR);
    const count = countArg(args[i]!, 1, "ERR Number of IDs must be a positive integer");
    ids = args.slice(i + 1, (i += count) + 1);
    if (ids.length < count) {
      throw new Refusal("ERR The `numids` parameter must match the number of arguments");
    }
  }
  if (ids === undefined) throw new Refusal(SYNTAX_ERROR);
  return { policy: policy ?? "KEEPREF", ids: ids.map((id) => nameArg(id)) };
}

/** @param groupName For XACKDEL: only entries that are pending in this group are deleted, after it has acknowledged them. */
function remove(
  context: CommandContext,
  name: Uint8Array,
  args: Args,
  groupName?: Uint8Array,
): Reply {
  const key = new StructureKey(context, name);
  const head = key.of("stream");
  const { policy, ids } = parse(args);
  if (head === undefined) return array(ids.map(() => NOT_FOUND));
  const groups = Group.all(context, key, head);
  const own = groupName && groups.find((group) => equalBytes(group.name, groupName));
  let { length, deleted } = head;
  const replies = ids.map((id) => {
    if (groupName !== undefined && own?.acknowledge(id) !== true) return NOT_FOUND;
    if (!release(groups, id, policy)) return REFERENCED;
    const place = entryNameBytes(id);
    if (key.getMember(head.generation, "entry", place) === undefined) {
      return groupName === undefined ? NOT_FOUND : DELETED;
    }
    key.removeMember(head.generation, "entry", place);
    length--;
    if (id > deleted) deleted = id;
    return DELETED;
  });
  for (const group of groups) group.save();
  if (length < head.length) key.put({ ...head, length, deleted });
  return array(replies);
}

const command = commandsOf("stream");

// deno-fmt-ignore
export const REFERENCE_COMMANDS: readonly Command[] = [
  command("xdelex", -5, "write fast", (context, [name, ...args]) => remove(context, name!, args), { keys: firstKey("RW delete"), events: ifShortened("xdel"), space: "removes", reads: true, replays: true, large: elements(1, { keyword: "IDS" }) }),
  command("xackdel", -6, "write fast", (context, [name, group, ...args]) => {
    return remove(context, name!, args, group);
  }, { keys: firstKey("RW update delete"), events: ifShortened("xdel"), space: "removes", reads: true, replays: true, large: elements(1, { fixed: 1, keyword: "IDS" }) }),
];
