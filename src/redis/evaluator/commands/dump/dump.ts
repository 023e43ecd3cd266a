// DUMP and RESTORE: values go from a Redis to a table, and back, as programs that move keys do it.

import { EMPTY } from "../../../../base/bytes.ts";
import { type Args, SYNTAX_ERROR, wordOf } from "../../values/arguments.ts";
import { type Command, commandsOf, PAGED } from "../command.ts";
import { NIL, OK, Refusal, type Reply } from "../../values/reply.ts";
import type { CommandContext } from "../../view/context.ts";
import { entryNameBytes, scoreBytes, scoreIndex } from "../../formats/heads.ts";
import { makeList } from "../lists.ts";
import { HashWriter } from "../../types/hash_writer.ts";
import { intArg } from "../../values/numbers.ts";
import { StructureKey } from "../../types/structure_key.ts";
import { type Content, decodePayload, payloadPieces } from "./payload.ts";
import type { StreamContent } from "./stream_payload.ts";
import { encodeFields } from "../../types/stream_entries.ts";
import { Group } from "../../types/stream_groups.ts";
import { computedReply, unsizedBulkReply, type Work } from "../../view/paging.ts";
import { payloadPages } from "./dump_pages.ts";
import { StringBuilder } from "../../types/string_value.ts";
import { firstKey } from "../key_specs.ts";

function dump(context: CommandContext, [name]: Args): Reply {
  const key = new StructureKey(context, name!);
  const head = key.head();
  return head === undefined
    ? NIL
    : unsizedBulkReply(context, () => payloadPages(context, name!, key, head));
}

function boundedArg(arg: Uint8Array, max: number, problem: string): number {
  const value = intArg(arg);
  if (value < 0 || value > max) throw new Refusal(problem);
  return value;
}

/** What a Redis remembers of the use of a key means nothing here, but may be said. */
function optionsOf(args: Args): ReadonlySet<string> {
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
  return words;
}

/** Checks the arguments of RESTORE and whether the key may be written. @returns Its expiry time @throws {Refusal} */
export function beginRestore(
  context: CommandContext,
  key: StructureKey,
  time: Uint8Array,
  options: Args,
): number {
  const words = optionsOf(options);
  if (!words.has("REPLACE") && key.head() !== undefined) {
    throw new Refusal("BUSYKEY Target key name already exists.");
  }
  const ms = boundedArg(time, Infinity, "ERR Invalid TTL value, must be >= 0");
  return ms === 0 ? key.newExpiry() : words.has("ABSTTL") ? ms : context.nowMs + ms;
}

function restore(context: CommandContext, [name, time, payload, ...options]: Args): Reply {
  const key = new StructureKey(context, name!);
  const expireMs = beginRestore(context, key, time!, options);
  const pieces = context.mode.kind !== "paged"
    ? [decodePayload(payload!)]
    : payloadPieces(payload!);
  const store = function* (): Work<Reply> {
    key.remove();
    let string: StringBuilder | undefined;
    for (const content of pieces) {
      if (content.type === "substring") {
        (string ??= new StringBuilder(key, content.length, false)).add(content);
      } else if (content.type === "string") key.put({ ...content, expireMs });
      else if (expireMs === 0 || expireMs > context.nowMs) fill(context, key, content, expireMs);
      yield [];
    }
    string?.save(expireMs);
    return OK;
  };
  return computedReply(context, store());
}

/** Adds content to a new collection. */
export function fill(
  context: CommandContext,
  key: StructureKey,
  content: Exclude<Content, { type: "string" }>,
  expireMs: number,
): void {
  if (content.type === "stream") return fillStream(context, key, content, expireMs);
  if (content.type === "list") return makeList(key, content.items, expireMs);
  if (content.type === "hash") return fillHash(context, key, content, expireMs);
  const head = key.collectionToFill(content.type);
  const { generation } = head;
  let { members } = head;
  const put = (member: Uint8Array, value: Uint8Array) => {
    if (key.getMember(generation, "member", member) !== undefined) {
      throw new Refusal("ERR Bad data format");
    }
    key.putMember(generation, "member", member, value);
    members++;
  };
  if (content.type === "zset") {
    for (const { member, score } of content.items) {
      put(member, scoreBytes(score));
      key.putMember(generation, "score", scoreIndex(score, member), EMPTY);
    }
  } else for (const member of content.items) put(member, EMPTY);
  key.put({ ...head, members, expireMs });
}

function fillHash(
  context: CommandContext,
  key: StructureKey,
  { items, expiries }: Extract<Content, { type: "hash" }>,
  expireMs: number,
): void {
  const hash = new HashWriter(context, key);
  for (let i = 0; i < items.length; i += 2) {
    const fieldMs = expiries?.[i / 2] ?? 0;
    if (fieldMs !== 0 && fieldMs <= context.nowMs) continue;
    if (!hash.set(items[i]!, items[i + 1]!, fieldMs)) throw new Refusal("ERR Bad data format");
  }
  hash.save(expireMs);
}

/** Adds entries and groups to a new stream. */
function fillStream(
  context: CommandContext,
  key: StructureKey,
  { entries, last, deleted, added, groups }: StreamContent,
  expireMs: number,
): void {
  const before = key.streamToFill();
  let head = { ...before, length: before.length + entries.length, last, deleted, added, expireMs };
  for (const { name, fields } of entries) {
    key.putMember(head.generation, "entry", entryNameBytes(name), encodeFields(fields));
  }
  for (const { name, last, read } of groups) {
    head = Group.make(context, key, head, name, { last, read });
  }
  // The head lists the groups in the order of their names, and so does the content.
  for (const [i, group] of Group.all(context, key, head).entries()) {
    for (const consumer of groups[i]!.consumers) group.add(consumer);
    for (const [id, delivery] of groups[i]!.pending) group.deliver(id, delivery);
    group.save();
  }
  key.put(head);
}

const command = commandsOf("generic");

// deno-fmt-ignore
export const DUMP_COMMANDS: readonly Command[] = [
  command("dump", 2, "read", dump, PAGED),
  command("restore", -4, "write denyoom", restore, { keys: firstKey("OW update"), events: "restore", space: "stores", reads: true, replays: false, large: "restore", isDangerous: true }),
];
