// Commands on sets: a row per member, without a value.

import { EMPTY, equalBytes } from "../../../base/bytes.ts";
import { type Args, SYNTAX_ERROR } from "../values/arguments.ts";
import { BOUNDED, type Command, commandsOf, METADATA, PAGED } from "./command.ts";
import { integer, NIL, Refusal, type Reply, setReply } from "../values/reply.ts";
import type { CommandContext } from "../view/context.ts";
import { restOf } from "../formats/heads.ts";
import {
  Collection,
  countMembers,
  memberReply,
  removeMembers,
  saveSet,
  scanMembers,
} from "../types/members.ts";
import { popCountArg } from "../values/numbers.ts";
import { StructureKey } from "../types/structure_key.ts";
import { lookupReply } from "../view/paging.ts";
import { moveEvents } from "./first_pops.ts";
import { edit, elements } from "./large_forms.ts";
import { firstKey, twoKeys } from "./key_specs.ts";
import { draw, randomMembers } from "../types/random_members.ts";
import type { Row } from "../formats/rows.ts";

/** @returns How many are new */
function addMembers(context: CommandContext, name: Uint8Array, members: Args): number {
  const key = new StructureKey(context, name);
  const head = key.collectionToFill("set");
  const added = members.filter((member) => {
    if (key.getMember(head.generation, "member", member) !== undefined) return false;
    key.putMember(head.generation, "member", member, EMPTY);
    return true;
  });
  saveSet(key, head, added, 1);
  return added.length;
}

function add(context: CommandContext, [name, ...members]: Args): Reply {
  return integer(addMembers(context, name!, members));
}

function pop(context: CommandContext, [name, count, ...rest]: Args): Reply {
  if (rest.length > 0) throw new Refusal(SYNTAX_ERROR);
  const wanted = popCountArg(count);
  const set = new Collection(context, name!, "set");
  const items = popMembers(set, draw(set, wanted));
  return count === undefined ? items[0] ?? NIL : setReply(items);
}

/** Removes members that were drawn, and returns them as replies. */
export function popMembers({ key, head }: Collection, rows: readonly Row[]): readonly Reply[] {
  const items = rows.map(memberReply);
  if (rows.length === head?.members) key.remove();
  else if (head !== undefined) {
    const names = rows.map(({ sortKey }) => restOf(sortKey));
    // The members are known to exist, and looking them up might have to wait for the disk.
    for (const name of names) key.removeMember(head.generation, "member", name);
    saveSet(key, head, names, -1);
  }
  return items;
}

function move(context: CommandContext, [from, to, member]: Args): Reply {
  const source = new Collection(context, from!, "set");
  if (source.head === undefined) return integer(0);
  new StructureKey(context, to!).of("set");
  if (equalBytes(from!, to!)) return integer(source.get(member!) === undefined ? 0 : 1);
  if (source.remove([member!]) === 0) return integer(0);
  addMembers(context, to!, [member!]);
  return integer(1);
}

function membershipIn(context: CommandContext, name: Uint8Array): (member: Uint8Array) => Reply {
  const set = new Collection(context, name, "set");
  return (member) => integer(set.get(member) === undefined ? 0 : 1);
}

function allMembers(context: CommandContext, [name]: Args): Reply {
  return new Collection(context, name!, "set").reply("set", "name");
}

const POPS = { pops: { kind: "set" } } as const;

const command = commandsOf("set");

// deno-fmt-ignore
export const SET_COMMANDS: readonly Command[] = [
  command("sadd", -3, "write denyoom fast", add, { keys: firstKey("RW insert"), events: "sadd", space: "stores", reads: false, replays: true, large: elements(1) }),
  command("srem", -3, "write fast", removeMembers("set"), { keys: firstKey("RW delete"), events: "srem", space: "removes", reads: false, replays: true, large: elements(1) }),
  command("spop", -2, "write fast", pop, { keys: firstKey("RW access delete"), events: "spop", space: "removes", reads: true, replays: false, large: edit("set", "spop", POPS) }),
  command("smove", 4, "write fast", move, { keys: twoKeys("RW access delete", "RW insert"), events: moveEvents("srem", "sadd"), space: "stores", reads: true, replays: false, large: "none" }),
  command("srandmember", -2, "read", randomMembers("set"), PAGED),
  command("smembers", 2, "read", allMembers, PAGED),
  command("scard", 2, "read fast", countMembers("set"), METADATA),
  command("sscan", -3, "read", scanMembers("set", (row) => [memberReply(row)]), BOUNDED),
  command("sismember", 3, "read fast", (context, args) => membershipIn(context, args[0]!)(args[1]!), METADATA),
  command("smismember", -3, "read fast", (context, [name, ...members]) => {
    return lookupReply(context, members, membershipIn(context, name!));
  }, PAGED),
];
