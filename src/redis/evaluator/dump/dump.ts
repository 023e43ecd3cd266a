// DUMP and RESTORE: values go from a Redis to a table, and back, as programs that move keys do it.

import { EMPTY } from "../../../base/bytes.ts";
import {
  checkRows,
  type Command,
  command,
  Refusal,
  type Scene,
  SYNTAX_ERROR,
  wordOf,
} from "../command.ts";
import { type Head, positionBytes, restOf, scoreBytes, scoreIndex } from "../heads.ts";
import { makeList } from "../lists.ts";
import { intArg } from "../numbers.ts";
import { bytes, NIL, OK, type Reply } from "../reply.ts";
import { ofMemberRow } from "../sorted_ranges.ts";
import { StructureKey } from "../structure_key.ts";
import { type Content, decodePayload, encodePayload } from "./payload.ts";
import { fillStream, streamContentOf } from "./stream_content.ts";

type Args = readonly Uint8Array[];

function contentOf(scene: Scene, key: StructureKey, head: Head): Content {
  switch (head.type) {
    case "string":
      return head;
    case "hash": {
      const rows = key.allMembers(head, "field");
      return { type: "hash", items: rows.flatMap((row) => [restOf(row.sortKey), row.value]) };
    }
    case "set": {
      const rows = key.allMembers(head, "member");
      return { type: "set", items: rows.map(({ sortKey }) => restOf(sortKey)) };
    }
    case "zset":
      return { type: "zset", items: key.allMembers(head, "member").map(ofMemberRow) };
    case "list": {
      checkRows(Number(head.next - head.first));
      const [from, to] = [positionBytes(head.first), positionBytes(head.next)];
      const rows = key.members(head.generation, "element", { from, to });
      return { type: "list", items: rows.map(({ value }) => value) };
    }
    case "stream":
      return streamContentOf(scene, key, head);
  }
}

function dump(scene: Scene, [name]: Args): Reply {
  const key = new StructureKey(scene, name!);
  const head = key.head();
  return head === undefined ? NIL : bytes(encodePayload(contentOf(scene, key, head)));
}

interface Options {
  readonly replaces: boolean;
  /** The time is that of the end, not what is left. */
  readonly isMoment: boolean;
}

function boundedArg(arg: Uint8Array, max: number, problem: string): number {
  const value = intArg(arg);
  if (value < 0 || value > max) throw new Refusal(problem);
  return value;
}

/** What a Redis remembers of the use of a key means nothing here, but may be said. */
function optionsOf(args: Args): Options {
  const words = new Set<string>();
  for (let i = 0; i < args.length; i++) {
    const word = wordOf(args[i]);
    const value = args[i + 1];
    if (word === "IDLETIME" && value !== undefined && !words.has("FREQ")) {
      boundedArg(value, Infinity, "ERR Invalid IDLETIME value, must be >= 0");
      i++;
    } else if (word === "FREQ" && value !== undefined && !words.has("IDLETIME")) {
      boundedArg(value, 255, "ERR Invalid FREQ value, must be >= 0 and <= 255");
      i++;
    } else if (word !== "REPLACE" && word !== "ABSTTL") throw new Refusal(SYNTAX_ERROR);
    words.add(word);
  }
  return { replaces: words.has("REPLACE"), isMoment: words.has("ABSTTL") };
}

/** Checks the arguments of RESTORE and whether the key may be written. @returns Its expiry time @throws {Refusal} */
export function beginRestore(
  scene: Scene,
  key: StructureKey,
  time: Uint8Array,
  options: Args,
): number {
  const { replaces, isMoment } = optionsOf(options);
  if (!replaces && key.head() !== undefined) {
    throw new Refusal("BUSYKEY Target key name already exists.");
  }
  const ms = boundedArg(time, Infinity, "ERR Invalid TTL value, must be >= 0");
  return ms === 0 ? key.newExpiry() : isMoment ? ms : scene.nowMs + ms;
}

function restore(scene: Scene, [name, time, payload, ...options]: Args): Reply {
  const key = new StructureKey(scene, name!);
  const expireMs = beginRestore(scene, key, time!, options);
  const content = decodePayload(payload!);
  key.remove();
  if (content.type === "string") key.put({ ...content, expireMs });
  else if (expireMs === 0 || expireMs > scene.nowMs) fill(scene, key, content, expireMs);
  return OK;
}

/** Makes a key that is not there a collection. */
export function fill(
  scene: Scene,
  key: StructureKey,
  content: Exclude<Content, { type: "string" }>,
  expireMs: number,
): void {
  if (content.type === "stream") return fillStream(scene, key, content, expireMs);
  if (content.type === "list") return makeList(key, content.items, expireMs);
  const head = key.collectionToFill(content.type);
  const { generation } = head;
  let members = 0;
  const put = (kind: "field" | "member", member: Uint8Array, value: Uint8Array) => {
    if (key.getMember(generation, kind, member) !== undefined) {
      throw new Refusal("ERR Bad data format");
    }
    key.putMember(generation, kind, member, value);
    members++;
  };
  if (content.type === "zset") {
    for (const { member, score } of content.items) {
      put("member", member, scoreBytes(score));
      key.putMember(generation, "score", scoreIndex(score, member), EMPTY);
    }
  } else if (content.type === "set") {
    for (const member of content.items) put("member", member, EMPTY);
  } else {
    for (let i = 0; i < content.items.length; i += 2) {
      put("field", content.items[i]!, content.items[i + 1]!);
    }
  }
  key.put({ ...head, members, expireMs });
}

export const DUMP_COMMANDS: readonly Command[] = [
  command("generic", "dump", 2, "read", dump),
  command("generic", "restore", -4, "write denyoom", restore),
];
