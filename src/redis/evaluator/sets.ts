// Commands on sets: a row per member, without a value.

import { EMPTY, equalBytes } from "../../base/bytes.ts";
import {
  type Args,
  type Command,
  commandsOf,
  Refusal,
  type Scene,
  SYNTAX_ERROR,
  TWO_KEYS,
} from "./command.ts";
import { restOf } from "./heads.ts";
import {
  Collection,
  countMembers,
  drawDifferent,
  memberReply,
  randomMembers,
  removeMembers,
  scanMembers,
} from "./members.ts";
import { popCountArg } from "./numbers.ts";
import { integer, NIL, type Reply, setReply } from "./reply.ts";
import { StructureKey } from "./structure_key.ts";
import { lookupReply, PAGED } from "./paging.ts";

/** @returns How many are new */
function addMembers(scene: Scene, name: Uint8Array, members: Args): number {
  const key = new StructureKey(scene, name);
  const head = key.collectionToFill("set");
  let added = 0;
  for (const member of members) {
    if (key.getMember(head.generation, "member", member) !== undefined) continue;
    key.putMember(head.generation, "member", member, EMPTY);
    added++;
  }
  if (added > 0) key.put({ ...head, members: head.members + added });
  return added;
}

function add(scene: Scene, [name, ...members]: Args): Reply {
  return integer(addMembers(scene, name!, members));
}

function pop(scene: Scene, [name, count, ...rest]: Args): Reply {
  if (rest.length > 0) throw new Refusal(SYNTAX_ERROR);
  const items = popMembers(scene, name!, popCountArg(count));
  return count === undefined ? items[0] ?? NIL : setReply(items);
}

export function popMembers(scene: Scene, name: Uint8Array, wanted: number): readonly Reply[] {
  const set = new Collection(scene, name, "set");
  const rows = drawDifferent(scene, set, wanted);
  const items = rows.map(memberReply);
  const { key, head } = set;
  if (rows.length === head?.members) key.remove();
  else if (head !== undefined && rows.length > 0) {
    // The members are known to exist, and looking them up might have to wait for the disk.
    for (const { sortKey } of rows) key.removeMember(head.generation, "member", restOf(sortKey));
    key.put({ ...head, members: head.members - rows.length });
  }
  return items;
}

function move(scene: Scene, [from, to, member]: Args): Reply {
  const source = new Collection(scene, from!, "set");
  if (source.head === undefined) return integer(0);
  new StructureKey(scene, to!).of("set");
  if (equalBytes(from!, to!)) return integer(source.get(member!) === undefined ? 0 : 1);
  if (source.remove([member!]) === 0) return integer(0);
  addMembers(scene, to!, [member!]);
  return integer(1);
}

function membershipIn(scene: Scene, name: Uint8Array): (member: Uint8Array) => Reply {
  const set = new Collection(scene, name, "set");
  return (member) => integer(set.get(member) === undefined ? 0 : 1);
}

function allMembers(scene: Scene, [name]: Args): Reply {
  return new Collection(scene, name!, "set").reply("set", memberReply);
}

const command = commandsOf("set");

export const SET_COMMANDS: readonly Command[] = [
  command("sadd", -3, "write denyoom fast", add),
  command("srem", -3, "write fast", removeMembers("set")),
  command("spop", -2, "write fast", pop, PAGED),
  command("smove", 4, "write fast", move, TWO_KEYS),
  command("srandmember", -2, "read", randomMembers("set"), PAGED),
  command("smembers", 2, "read", allMembers, PAGED),
  command("scard", 2, "read fast", countMembers("set")),
  command("sscan", -3, "read", scanMembers("set", (row) => [memberReply(row)])),
  command("sismember", 3, "read fast", (scene, args) => membershipIn(scene, args[0]!)(args[1]!)),
  command("smismember", -3, "read fast", (scene, [name, ...members]) => {
    return lookupReply(scene, members, membershipIn(scene, name!));
  }, PAGED),
];
