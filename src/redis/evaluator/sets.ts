// Commands on sets: a row per member, without a value.

import { EMPTY } from "../../base/bytes.ts";
import {
  type Command,
  command,
  Refusal,
  type Row,
  type Scene,
  SYNTAX_ERROR,
  TWO_KEYS,
} from "./command.ts";
import { type CollectionHead, restOf } from "./heads.ts";
import { drawDifferent, randomMembers, scanMembers } from "./members.ts";
import { countArg } from "./numbers.ts";
import { array, bytes, integer, NIL, type Reply } from "./reply.ts";
import { StructureKey } from "./structure_key.ts";

type Args = readonly Uint8Array[];

const memberOf = ({ sortKey }: Row) => bytes(restOf(sortKey));

function has(key: StructureKey, head: CollectionHead, member: Uint8Array): boolean {
  return key.getMember(head.generation, "member", member) !== undefined;
}

/** @returns How many are new */
export function addMembers(scene: Scene, name: Uint8Array, members: Args): number {
  const key = new StructureKey(scene, name);
  const head = key.collectionToFill("set");
  let added = 0;
  for (const member of members) {
    if (has(key, head, member)) continue;
    key.putMember(head.generation, "member", member, EMPTY);
    added++;
  }
  if (added > 0) key.put({ ...head, members: head.members + added });
  return added;
}

function removeMembers(key: StructureKey, head: CollectionHead, members: Args): number {
  let removed = 0;
  for (const member of members) {
    if (!has(key, head, member)) continue;
    key.removeMember(head.generation, "member", member);
    removed++;
  }
  if (removed > 0) key.put({ ...head, members: head.members - removed });
  return removed;
}

function remove(scene: Scene, [name, ...members]: Args): Reply {
  const key = new StructureKey(scene, name!);
  const head = key.collection("set");
  return integer(head === undefined ? 0 : removeMembers(key, head, members));
}

function pop(scene: Scene, [name, count, ...rest]: Args): Reply {
  if (rest.length > 0) throw new Refusal(SYNTAX_ERROR);
  const problem = "ERR value is out of range, must be positive";
  const wanted = count === undefined ? 1 : countArg(count, 0, problem);
  const key = new StructureKey(scene, name!);
  const head = key.collection("set");
  if (head === undefined || wanted === 0) {
    return count === undefined ? NIL : { kind: "set", items: [] };
  }
  const rows = drawDifferent(scene, key, head, wanted);
  // All of them: the key ends with one row.
  if (rows.length === head.members) key.remove();
  else removeMembers(key, head, rows.map(({ sortKey }) => restOf(sortKey)));
  const items = rows.map(memberOf);
  return count === undefined ? items[0]! : { kind: "set", items };
}

function random(scene: Scene, [name, count, ...rest]: Args): Reply {
  if (rest.length > 0) throw new Refusal(SYNTAX_ERROR);
  const key = new StructureKey(scene, name!);
  const head = key.collection("set");
  const items = randomMembers(scene, key, head, count, (row) => [memberOf(row)]);
  return count === undefined ? items[0] ?? NIL : array(items);
}

function move(scene: Scene, [from, to, member]: Args): Reply {
  const source = new StructureKey(scene, from!);
  const head = source.collection("set");
  if (head === undefined) return integer(0);
  new StructureKey(scene, to!).collection("set");
  if (removeMembers(source, head, [member!]) === 0) return integer(0);
  addMembers(scene, to!, [member!]);
  return integer(1);
}

/** A reading command on one set. */
function read(
  name: string,
  arity: number,
  kind: "read" | "read fast",
  answer: (has: (member: Uint8Array) => number, args: Args) => Reply,
): Command {
  return command("set", name, arity, kind, (scene, [target, ...args]) => {
    const key = new StructureKey(scene, target!);
    const head = key.collection("set");
    return answer((member) => head !== undefined && has(key, head, member) ? 1 : 0, args);
  });
}

function allMembers(scene: Scene, [name]: Args): Reply {
  const key = new StructureKey(scene, name!);
  const head = key.collection("set");
  const rows = head === undefined ? [] : key.allMembers(head, "member");
  return { kind: "set", items: rows.map(memberOf) };
}

export const SET_COMMANDS: readonly Command[] = [
  command(
    "set",
    "sadd",
    -3,
    "write denyoom fast",
    (scene, [name, ...members]) => integer(addMembers(scene, name!, members)),
  ),
  command("set", "srem", -3, "write fast", remove),
  command("set", "spop", -2, "write fast", pop),
  command("set", "smove", 4, "write fast", move, TWO_KEYS),
  command("set", "srandmember", -2, "read", random),
  command("set", "smembers", 2, "read", allMembers),
  command(
    "set",
    "scard",
    2,
    "read fast",
    (scene, [name]) => integer(new StructureKey(scene, name!).collection("set")?.members ?? 0),
  ),
  command("set", "sscan", -3, "read", (scene, [name, ...place]) => {
    const key = new StructureKey(scene, name!);
    return scanMembers(key, key.collection("set"), place, (row) => [memberOf(row)]);
  }),
  read("sismember", 3, "read fast", (has, [member]) => integer(has(member!))),
  read("smismember", -3, "read fast", (has, all) => array(all.map((one) => integer(has(one))))),
];
