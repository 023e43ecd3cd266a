// Importing this file loads the client's Redis code. Applications do so on first use (loader.ts). The Redis gateway
// imports it up front, so that no command waits for it.

import { SentTexts } from "../../redis/evaluator/commands/scripts/texts.ts";
import * as structures from "./structures.ts";
import { redisSupport } from "./support.ts";
import { ApartCommands } from "./cross_partition.ts";

/** Exported so that bundlers keep this module. */
export const REDIS_MODULES = { structures, SentTexts, ApartCommands };

redisSupport.loaded = REDIS_MODULES;
