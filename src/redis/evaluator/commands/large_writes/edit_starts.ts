// The commands that can run as an edit, and which key and which steps each of them needs.

import { utf8 } from "../../../../base/bytes.ts";
import { type Args, wordOf } from "../../values/arguments.ts";
import type { CommandContext } from "../../view/context.ts";
import { multiPopOf } from "../first_pops.ts";
import type { Head } from "../../formats/heads.ts";
import type { Reply } from "../../values/reply.ts";
import { Group } from "../../types/stream_groups.ts";
import { additionOf, isUnbounded, trimOf } from "../streams/streams.ts";
import { StructureKey } from "../../types/structure_key.ts";

/** An edit of a key that exists. */
interface Start {
  readonly key: Uint8Array;
  /** A key of `EDIT_STEPS`. */
  readonly name: string;
  readonly args: Args;
  /** The reply of the command, if it does not depend on the steps. */
  readonly reply?: Reply;
}

/**
 * @param run Evaluates the command in one write.
 * @returns `undefined` if the command needs no steps, for example because its key has been deleted meanwhile.
 */
type Starter = (
  context: CommandContext,
  args: Args,
  run: (args: Args) => Reply,
) => Start | undefined;

function exists(context: CommandContext, key: Uint8Array, type: Head["type"]): boolean {
  return new StructureKey(context, key).of(type) !== undefined;
}

/** Commands whose steps have their own name and arguments. A pop without a count has none. */
function direct(type: Head["type"], ...names: string[]): Record<string, Starter> {
  return Object.fromEntries(names.map((name): [string, Starter] => [
    name,
    (context, [key, ...args]) =>
      args.length > 0 && exists(context, key!, type) ? { key: key!, name, args } : undefined,
  ]));
}

/** @param pops The command that pops from each end. */
function multiPop(type: Head["type"], pops: Readonly<Record<string, string>>): Starter {
  return (context, args) => {
    const { names, end, count } = multiPopOf(args, Object.keys(pops));
    const key = names.find((name) => exists(context, name, type));
    return key && { key, name: pops[end]!, args: [utf8(String(Math.min(count, 2 ** 52)))] };
  };
}

export const EDIT_STARTS: Readonly<Record<string, Starter>> = {
  ...direct("zset", "zremrangebyrank", "zremrangebyscore", "zremrangebylex", "zpopmin", "zpopmax"),
  ...direct("list", "lpop", "rpop", "lrem", "linsert"),
  ...direct("set", "spop"),
  lmpop: multiPop("list", { LEFT: "lpop", RIGHT: "rpop" }),
  zmpop: multiPop("zset", { MIN: "zpopmin", MAX: "zpopmax" }),
  xtrim(context, [key, ...args]) {
    const needsSteps = isUnbounded(trimOf(args)) && exists(context, key!, "stream");
    return needsSteps ? { key: key!, name: "xtrim", args } : undefined;
  },
  xadd(context, [key, ...args], run) {
    const { trim, entry } = additionOf(args);
    if (trim === undefined || !isUnbounded(trim) || !exists(context, key!, "stream")) {
      return undefined;
    }
    const trimArgs = args.slice(0, args.length - entry.length).filter((arg) =>
      wordOf(arg) !== "NOMKSTREAM"
    );
    return { key: key!, name: "xtrim", args: trimArgs, reply: run([key!, ...entry]) };
  },
  xgroup(context, [word, key, ...args]) {
    if (wordOf(word) !== "DELCONSUMER" || args.length !== 2) return undefined;
    const pending = Group.find(context, key!, args[0]!)?.consumer(args[1]!)?.pending ?? 0;
    return pending > 0 ? { key: key!, name: "xgroup-delconsumer", args } : undefined;
  },
};
