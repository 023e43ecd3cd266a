// What `Table.structure` and its relatives need: the Redis command table and the Lua interpreter. This file names only
// their types. The code arrives when modules.ts is evaluated.

import type { SentTexts } from "../../redis/evaluator/commands/scripts/texts.ts";
import type * as structures from "./structures.ts";
import type { ApartCommands } from "./cross_partition.ts";

/** The client's Redis code. */
export interface RedisSupport {
  readonly structures: typeof structures;
  readonly SentTexts: typeof SentTexts;
  readonly ApartCommands: typeof ApartCommands;
}

/** Holds the code once it is loaded. */
export const redisSupport: { loaded?: RedisSupport } = {};
