// The requests that the guests of a table may send: those with which a gateway publishes, follows messages and reads libraries.
// Invariant: both the declared keys and the arguments are checked, because a command may use any key that is colocated with a
// declared one. docs/internals/redis-gateway.md, "Guests".

import { EMPTY, equalBytes, latin } from "../../../../src/base/bytes.ts";
import type { CommandCall } from "../../../../src/redis/evaluator/values/arguments.ts";
import { hashKeyFor } from "../../../../src/redis/evaluator/formats/heads.ts";
import {
  FUNCTIONS,
  MESSAGES,
  publishCall,
  SHARD_MESSAGES,
} from "../../../../src/redis/gateway/kept/hidden_keys.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";

/** The fields of a read, a wait or a write that decide what it can reveal or change. */
interface GuestRequest {
  readonly keys: readonly Uint8Array[];
  readonly commands: readonly CommandCall[];
  readonly watched?: readonly unknown[];
  readonly scripts?: readonly unknown[];
  readonly holdMs?: number | undefined;
}

const STREAMS = [MESSAGES, SHARD_MESSAGES];
const [PLAIN_HEADS, SLOTTED_HEADS] = [false, true].map((isSlotted) =>
  [...STREAMS, FUNCTIONS].map((key) => encodeKey(hashKeyFor(key, { isSlotted }), EMPTY))
);

function isAmong(keys: readonly Uint8Array[], key: Uint8Array): boolean {
  return keys.some((one) => equalBytes(one, key));
}

function isWord(arg: Uint8Array, word: string): boolean {
  return arg.length === word.length && latin(arg) === word;
}

function isGuestCall({ name, args }: CommandCall): boolean {
  switch (name) {
    case "hgetall":
      return args.length === 1 && equalBytes(args[0]!, FUNCTIONS);
    case "persist":
      return args.length === 1 && isAmong(STREAMS, args[0]!);
    case "xinfo":
      return args.length === 2 && isWord(args[0]!, "stream") && isAmong(STREAMS, args[1]!);
    case "xread":
      return args.length === 5 && isWord(args[0]!, "count") && isWord(args[2]!, "streams") &&
        isAmong(STREAMS, args[3]!);
    case "xadd": {
      if (args.length < 3 || !isAmong(STREAMS, args[0]!)) return false;
      // Other options could delete the messages of other users, or exhaust the stream's IDs.
      const allowed = publishCall(args[0]!, args.at(-2)!, args.at(-1)!).args;
      return args.length === allowed.length && args.every((arg, i) => equalBytes(arg, allowed[i]!));
    }
    default:
      return false;
  }
}

/** Whether a guest who has the request's permission on another table may send it. */
export function isGuestRequest(request: GuestRequest, isSlotted: boolean): boolean {
  const { keys, commands, watched = [], scripts = [], holdMs } = request;
  const heads = isSlotted ? SLOTTED_HEADS! : PLAIN_HEADS!;
  return keys.every((key) => isAmong(heads, key)) && commands.every(isGuestCall) &&
    watched.length + scripts.length === 0 && holdMs === undefined;
}
