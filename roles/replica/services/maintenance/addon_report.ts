// Logs and exports which LevelDB addon a shard uses, and whether it maps table files into memory. The published addon and
// mappings both make reads of data beyond memory several times slower. docs/internals/storage.md, "The two addons".

import { addonRemedy, PUBLISHED_ADDON } from "../../../../storage/leveldb/addon/built_addon.ts";
import { fallbackReason, mappingError } from "../../../../storage/leveldb/addon/level_library.ts";
import type { ShardHost, ShardService } from "../../service.ts";

/** Starts the report of a shard. */
export function startAddonReport({ logger }: Pick<ShardHost, "logger">): ShardService {
  if (fallbackReason === undefined) logger.info("Using the built storage engine");
  else logger.warn(`Using ${PUBLISHED_ADDON}`, { reason: fallbackReason, remedy: addonRemedy() });
  if (mappingError !== undefined) {
    logger.warn("Cannot turn off LevelDB's memory mapping; reads beyond memory will be slower", {
      error: mappingError,
    });
  }
  return {
    collect({ engine }): void {
      engine.publishedAddon.child().set(fallbackReason === undefined ? 0 : 1);
      engine.mmapEnabled.child().set(mappingError === undefined ? 0 : 1);
    },
  };
}
