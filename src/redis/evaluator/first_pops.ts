// LMPOP and ZMPOP: elements from one end of the first key that has some.

import {
  type Command,
  command,
  type CommandGroup,
  Refusal,
  type Scene,
  SYNTAX_ERROR,
  wordOf,
} from "./command.ts";
import { countArg } from "./numbers.ts";
import { array, bytes, NIL_ARRAY, type Reply } from "./reply.ts";

type Args = readonly Uint8Array[];

/** Takes up to `count` elements; `undefined`: there is no such key. */
type Take<End> = (scene: Scene, name: Uint8Array, end: End, count: number) => Reply | undefined;

/** Keys behind their number. @throws {Refusal} */
function numberedKeys(args: Args): Args {
  const count = countArg(args[0]!, 1, "ERR numkeys should be greater than 0");
  if (count >= args.length) throw new Refusal(SYNTAX_ERROR);
  return args.slice(1, 1 + count);
}

/** @param ends What the ends are called. */
export function popsFirst<End extends string>(
  group: CommandGroup,
  name: string,
  ends: readonly End[],
  take: Take<End>,
): Command {
  const evaluate = (scene: Scene, args: Args): Reply => {
    const names = numberedKeys(args);
    const [side, word, number, ...rest] = args.slice(1 + names.length);
    const end = ends.find((one) => one === wordOf(side));
    const isCounted = word !== undefined;
    const isWhole = !isCounted || (wordOf(word) === "COUNT" && number !== undefined);
    if (end === undefined || !isWhole || rest.length > 0) throw new Refusal(SYNTAX_ERROR);
    const count = isCounted ? countArg(number!, 1, "ERR count should be greater than 0") : 1;
    for (const name of names) {
      const taken = take(scene, name, end, count);
      if (taken !== undefined) return array([bytes(name), taken]);
    }
    return NIL_ARRAY;
  };
  const keys = { first: 0, last: 0, step: 0 };
  return command(group, name, -4, "write", evaluate, { keys, findKeys: numberedKeys });
}
