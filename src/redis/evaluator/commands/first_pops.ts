// LMPOP and ZMPOP: elements from one end of the first key that has some.

import { type Args, onlyOption, SYNTAX_ERROR, wordOf } from "../values/arguments.ts";
import { type Command, type Declare, NO_KEYS } from "./command.ts";
import { array, bytes, NIL_ARRAY, Refusal, type Reply } from "../values/reply.ts";
import type { CommandContext } from "../view/context.ts";
import { countArg } from "../values/numbers.ts";
import { PAGED } from "../view/paging.ts";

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
export function multiPopOf<End extends string>(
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

/** @param ends What the ends are called. */
export function popsFirst<End extends string>(
  command: Declare,
  name: string,
  ends: readonly End[],
  take: Take<End>,
): Command {
  const evaluate = (context: CommandContext, args: Args): Reply => {
    const { names, end, count } = multiPopOf(args, ends);
    for (const name of names) {
      const taken = take(context, name, end, count);
      if (taken !== undefined) return array([bytes(name), taken]);
    }
    return NIL_ARRAY;
  };
  return command(name, -4, "write", evaluate, { ...PAGED, keys: NO_KEYS, findKeys: numberedKeys });
}
