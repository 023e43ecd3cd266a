// What lists, sets and sorted sets have in common when they pop from one of several keys, or move an element between two.

import { type Args, onlyOption, SYNTAX_ERROR, wordOf } from "../values/arguments.ts";
import type { Command, Declare, Events } from "./command.ts";
import { array, bytes, NIL_ARRAY, Refusal, type Reply } from "../values/reply.ts";
import type { CommandContext } from "../view/context.ts";
import { countArg } from "../values/numbers.ts";
import { equalBytes, utf8 } from "../../../base/bytes.ts";
import { type EditForm, hasType } from "./large_forms.ts";
import { foundKeys } from "./key_specs.ts";
import type { EditName } from "../formats/stored_edit.ts";
import type { EventName } from "../formats/event_format.ts";

/** Takes up to `count` elements; `undefined`: there is no such key. */
type Take<End> = (
  context: CommandContext,
  name: Uint8Array,
  end: End,
  count: number,
) => Reply | undefined;

/** Keys behind their number. @throws {Refusal} */
function numberedKeys(args: Args): Args {
  const count = countArg(args[0]!, 1, "ERR numkeys should be greater than 0");
  if (count >= args.length) throw new Refusal(SYNTAX_ERROR);
  return args.slice(1, 1 + count);
}

/** Parses the arguments of LMPOP or ZMPOP. @throws {Refusal} */
function multiPopOf<End extends string>(
  args: Args,
  ends: readonly End[],
): { names: Args; end: End; count: number } {
  const names = numberedKeys(args);
  const [side, ...options] = args.slice(1 + names.length);
  const end = ends.find((one) => one === wordOf(side));
  if (end === undefined) throw new Refusal(SYNTAX_ERROR);
  const number = onlyOption(options, "COUNT");
  const count = number ? countArg(number, 1, "ERR count should be greater than 0") : 1;
  return { names, end, count };
}

/** Declares LMPOP or ZMPOP. @param pops The command that pops from each end */
export function popsFirst<End extends string>(
  command: Declare,
  name: string,
  type: "list" | "zset",
  pops: Readonly<Record<End, EditName>>,
  take: Take<End>,
): Command {
  const ends = Object.keys(pops) as End[];
  const evaluate = (context: CommandContext, args: Args): Reply => {
    const { names, end, count } = multiPopOf(args, ends);
    for (const name of names) {
      const taken = take(context, name, end, count);
      if (taken !== undefined) return array([bytes(name), taken]);
    }
    return NIL_ARRAY;
  };
  const start: EditForm["start"] = (context, args) => {
    const { names, end, count } = multiPopOf(args, ends);
    const key = names.find((name) => hasType(context, name, type));
    return key && { key, name: pops[end], args: [utf8(String(Math.min(count, 2 ** 52)))] };
  };
  return command(name, -4, "write", evaluate, {
    keys: foundKeys(numberedKeys, "RW access delete"),
    events: (args) => [pops[multiPopOf(args, ends).end]],
    space: "removes",
    reads: true,
    replays: false,
    large: {
      route: "edit",
      start,
      pops: { kind: "array", namesKey: true, nestsPairs: type === "zset" },
    },
  });
}

/** The events of a move from the first key to the second, which may be the same. */
export function moveEvents(pop: EventName, push: EventName): Events {
  return (
    [from, to],
    { key },
  ) => [...equalBytes(key, to!) ? [push] : [], ...equalBytes(key, from!) ? [pop] : []];
}
