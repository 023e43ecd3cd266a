// Everything the client needs for Redis data structures, which includes the command table and the Lua interpreter.
// Applications load it on first use (redis_loader.ts). The Redis gateway imports it, so that no command waits for it.

import { SentTexts } from "../structures/scripts/texts.ts";
import * as structures from "./calls/structures.ts";
import { provideRedis } from "./redis_loader.ts";
import { ApartCommands } from "./transactions/apart_commands.ts";

/** The modules behind `Table.structure` and its relatives. */
export interface RedisSupport {
  readonly structures: typeof structures;
  readonly SentTexts: typeof SentTexts;
  readonly ApartCommands: typeof ApartCommands;
}

/** See {@link RedisSupport}. */
export const REDIS_SUPPORT: RedisSupport = { structures, SentTexts, ApartCommands };

provideRedis(REDIS_SUPPORT);
