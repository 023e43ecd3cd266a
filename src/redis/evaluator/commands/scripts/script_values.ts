// Values of scripts and those of Redis: answers as a script sees them, and what it gives back as an answer. Texts of Lua are
// bytes, a character for each.

import { slab } from "../../../../base/byte_slab.ts";
import { latin, utf8 } from "../../../../base/bytes.ts";
import { array, bytes, doubleText, integer, NIL, Refusal, type Reply } from "../../values/reply.ts";
import { LuaTable, type LuaValue, type Run, wholeOf } from "../../lua/values.ts";

/** Bytes that become a text or were one. */
export const TEXT_PER_STEP = 32;
/** Arrays within arrays of an answer. */
const NESTED_MAX = 8;

export function bytesOf(text: string): Uint8Array {
  return writeText(text, new Uint8Array(text.length));
}

function writeText(text: string, found: Uint8Array): Uint8Array {
  for (let i = 0; i < text.length; i++) found[i] = text.charCodeAt(i);
  return found;
}

/** Answers as scripts see them: as with RESP2. @param run Pays for it */
export function valueOf(reply: Reply, run: Run): LuaValue {
  const all = (items: readonly Reply[]) => items.map((item) => valueOf(item, run));
  run.pay(1);
  switch (reply.kind) {
    case "nil":
    case "nilArray":
      return false;
    case "integer":
      return Number(reply.value);
    case "bytes":
      run.pay(reply.value.length / TEXT_PER_STEP);
      run.created(reply.value.length);
      return latin(reply.value);
    case "double":
      return doubleText(reply.value);
    case "simple":
      return LuaTable.of({ ok: latin(utf8(reply.text)) });
    case "error":
      return LuaTable.of({ err: latin(utf8(reply.text)) });
    case "entries": {
      const values = all(reply.items);
      const pairs = values.filter((_, i) => i % 2 === 0)
        .map((name, i) => LuaTable.from([name, values[2 * i + 1]]));
      return LuaTable.from(pairs);
    }
    default:
      return LuaTable.from(all(reply.items));
  }
}

/** Replies as scripts see them after `redis.setresp(3)`. @param run Pays for it */
export function resp3ValueOf(reply: Reply, run: Run): LuaValue {
  if (reply.kind === "nil" || reply.kind === "nilArray") return undefined;
  if (reply.kind === "double") return LuaTable.of({ double: reply.value });
  if (!("items" in reply)) return valueOf(reply, run);
  run.pay(1 + reply.items.length);
  const values = reply.items.map((item) => resp3ValueOf(item, run));
  if (reply.kind === "array" || reply.kind === "sending") return LuaTable.from(values);
  const table = new LuaTable();
  if (reply.kind === "set") {
    for (const member of values) table.set(member, true);
    return LuaTable.of({ set: table });
  }
  for (let i = 0; i < values.length; i += 2) {
    if (reply.kind === "pairs") table.set(i / 2 + 1, LuaTable.from(values.slice(i, i + 2)));
    else table.set(values[i], values[i + 1]);
  }
  return reply.kind === "pairs" ? table : LuaTable.of({ map: table });
}

/** What a script gives back, as an answer. @param run Pays for it: a table may be in many places */
export function replyOf(value: LuaValue, run: Run, depth = 0): Reply {
  run.pay(1);
  if (typeof value === "string") {
    run.pay(value.length / TEXT_PER_STEP);
    return bytes(bytesOf(value));
  }
  if (typeof value === "number") return integer(BigInt(wholeOf(value)));
  if (value === true) return integer(1);
  if (value === false && run.isResp3) return integer(0);
  if (!(value instanceof LuaTable)) return NIL;
  const word = (name: string) => {
    const found = value.get(name);
    if (typeof found !== "string") return undefined;
    run.pay(found.length / TEXT_PER_STEP);
    return oneLine(found);
  };
  const [problem, ok] = [word("err"), word("ok")];
  if (problem !== undefined) return { kind: "error", text: problem, isDone: true };
  if (ok !== undefined) return { kind: "simple", text: ok };
  if (depth === NESTED_MAX - 1) throw new Refusal("ERR reached lua stack limit");
  const typed = typedReply(value, run, depth);
  if (typed !== undefined) return typed;
  const items: Reply[] = [];
  for (const item of value.list) {
    if (item === undefined) break;
    items.push(replyOf(item, run, depth + 1));
  }
  return array(items);
}

/** What a table stands for that has one of the fields by which scripts name a type of RESP3. */
function typedReply(table: LuaTable, run: Run, depth: number): Reply | undefined {
  const [double, big, verbatim] = ["double", "big_number", "verbatim_string"]
    .map((name) => table.get(name));
  if (typeof double === "number") return { kind: "double", value: double };
  for (const kind of ["map", "set"] as const) {
    const entries = table.get(kind);
    if (!(entries instanceof LuaTable)) continue;
    const items: Reply[] = [];
    for (let one = entries.next(undefined, run); one; one = entries.next(one[0], run)) {
      items.push(replyOf(one[0], run, depth + 1));
      if (kind === "map") items.push(replyOf(one[1], run, depth + 1));
    }
    return { kind, items };
  }
  const text = verbatim instanceof LuaTable ? verbatim.get("string") : big;
  return typeof text === "string" ? replyOf(text, run) : undefined;
}

/** Words and errors of the protocol are one line. */
export function oneLine(text: string): string {
  return new TextDecoder().decode(bytesOf(text)).replace(/[\r\n]/g, " ");
}

/** An argument of a command; `undefined`: it can be none. */
export function commandArg(value: LuaValue): Uint8Array | undefined {
  const text = typeof value === "number" ? doubleText(value) : value;
  return typeof text === "string" ? writeText(text, slab.take(text.length)) : undefined;
}
