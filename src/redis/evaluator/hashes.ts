// Commands on hashes: a row per field.

import { EMPTY, utf8 } from "../../base/bytes.ts";
import {
  type Command,
  command,
  Refusal,
  type Row,
  type Scene,
  SYNTAX_ERROR,
  wordOf,
} from "./command.ts";
import { type CollectionHead, restOf } from "./heads.ts";
import { randomMembers, scanMembers } from "./members.ts";
import { decimalSum, int64Arg, isInt64, readDouble, readInt64 } from "./numbers.ts";
import { array, bytes, integer, NIL, OK, type Reply } from "./reply.ts";
import { held, StructureKey } from "./structure_key.ts";

type Args = readonly Uint8Array[];

/** A hash as it is now, and how many fields it will have. */
class Hash {
  readonly key: StructureKey;
  readonly head: CollectionHead | undefined;

  constructor(scene: Scene, name: Uint8Array) {
    this.key = new StructureKey(scene, name);
    this.head = this.key.collection("hash");
  }

  get(field: Uint8Array): Uint8Array | undefined {
    const { head, key } = this;
    return head && key.getMember(head.generation, "field", field);
  }

  rows(): readonly Row[] {
    return this.head === undefined ? [] : this.key.allMembers(this.head, "field");
  }
}

/** @returns How many of the fields are new */
function put(scene: Scene, name: Uint8Array, pairs: Args): number {
  const key = new StructureKey(scene, name);
  const head = key.collectionToFill("hash");
  let added = 0;
  for (let i = 0; i < pairs.length; i += 2) {
    const [field, value] = [pairs[i]!, pairs[i + 1]!];
    if (key.getMember(head.generation, "field", field) === undefined) added++;
    key.putMember(head.generation, "field", field, value);
  }
  key.put({ ...head, members: head.members + added });
  return added;
}

function set(name: string, answer: (added: number) => Reply): Command["evaluate"] {
  return (scene, [target, ...pairs]) => {
    if (pairs.length % 2 !== 0) {
      throw new Refusal(`ERR wrong number of arguments for '${name}' command`);
    }
    return answer(put(scene, target!, pairs));
  };
}

function setNew(scene: Scene, [name, field, value]: Args): Reply {
  if (new Hash(scene, name!).get(field!) !== undefined) return integer(0);
  return integer(put(scene, name!, [field!, value!]));
}

function remove(scene: Scene, [name, ...fields]: Args): Reply {
  const { key, head } = new Hash(scene, name!);
  if (head === undefined) return integer(0);
  let removed = 0;
  for (const field of fields) {
    if (key.getMember(head.generation, "field", field) === undefined) continue;
    key.removeMember(head.generation, "field", field);
    removed++;
  }
  if (removed > 0) key.put({ ...head, members: head.members - removed });
  return integer(removed);
}

function incrementBy(scene: Scene, [name, field, increment]: Args): Reply {
  const amount = int64Arg(increment!);
  const value = new Hash(scene, name!).get(field!);
  const old = value === undefined ? 0n : readInt64(value);
  if (old === undefined) throw new Refusal("ERR hash value is not an integer");
  if (!isInt64(old + amount)) throw new Refusal("ERR increment or decrement would overflow");
  put(scene, name!, [field!, utf8(String(old + amount))]);
  return integer(old + amount);
}

function incrementByDecimal(scene: Scene, [name, field, increment]: Args): Reply {
  const amount = readDouble(increment!);
  if (amount !== undefined && !Number.isFinite(amount)) {
    throw new Refusal("ERR value is NaN or Infinity");
  }
  // The increment is looked at first: what is wrong with it is another error.
  decimalSum(utf8("0"), increment!);
  const old = new Hash(scene, name!).get(field!) ?? utf8("0");
  const sum = utf8(decimalSum(old, increment!, "ERR hash value is not a float"));
  put(scene, name!, [field!, sum]);
  return bytes(sum);
}

const fieldOf = ({ sortKey }: Row) => bytes(restOf(sortKey));
const valueOf = ({ value }: Row) => bytes(value);
const pairOf = (row: Row) => [fieldOf(row), valueOf(row)];

function random(scene: Scene, [name, count, option, ...rest]: Args): Reply {
  const withValues = option !== undefined;
  if ((withValues && wordOf(option) !== "WITHVALUES") || rest.length > 0) {
    throw new Refusal(SYNTAX_ERROR);
  }
  const { key, head } = new Hash(scene, name!);
  const itemsOf = withValues ? pairOf : (row: Row) => [fieldOf(row)];
  const items = randomMembers(scene, key, head, count, itemsOf);
  if (count === undefined) return items[0] ?? NIL;
  return withValues ? { kind: "pairs", items } : array(items);
}

function scan(scene: Scene, [name, ...place]: Args): Reply {
  const { key, head } = new Hash(scene, name!);
  return scanMembers(key, head, place, pairOf);
}

/** A reading command on one hash. */
function read(
  name: string,
  arity: number,
  kind: "read" | "read fast",
  answer: (hash: Hash, args: Args) => Reply,
): Command {
  return command("hash", name, arity, kind, (scene, [target, ...args]) => {
    return answer(new Hash(scene, target!), args);
  });
}

export const HASH_COMMANDS: readonly Command[] = [
  command("hash", "hset", -4, "write denyoom fast", set("hset", integer)),
  command("hash", "hmset", -4, "write denyoom fast", set("hmset", () => OK)),
  command("hash", "hsetnx", 4, "write denyoom fast", setNew),
  command("hash", "hdel", -3, "write fast", remove),
  command("hash", "hincrby", 4, "write denyoom fast", incrementBy),
  command("hash", "hincrbyfloat", 4, "write denyoom fast", incrementByDecimal),
  command("hash", "hrandfield", -2, "read", random),
  command("hash", "hscan", -3, "read", scan),
  // The most frequent one does not copy its arguments, as `read` does.
  command("hash", "hget", 3, "read fast", (scene, args) => {
    return bytes(new Hash(scene, args[0]!).get(args[1]!));
  }),
  command("hash", "hmget", -3, "read fast", (scene, [name, ...fields]) => {
    const hash = new Hash(scene, name!);
    return array(fields.map((field) => bytes(held(scene, hash.get(field)))));
  }),
  read("hgetall", 2, "read", (hash) => {
    const items: Reply[] = [];
    for (const row of hash.rows()) items.push(fieldOf(row), valueOf(row));
    return { kind: "map", items };
  }),
  read("hkeys", 2, "read", (hash) => array(hash.rows().map(fieldOf))),
  read("hvals", 2, "read", (hash) => array(hash.rows().map(valueOf))),
  read("hlen", 2, "read fast", ({ head }) => integer(head?.members ?? 0)),
  read("hexists", 3, "read fast", (hash, [field]) => integer(hash.get(field!) ? 1 : 0)),
  read("hstrlen", 3, "read fast", (hash, [field]) => integer((hash.get(field!) ?? EMPTY).length)),
];
