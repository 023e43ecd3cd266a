// Logs and exports whether the LevelDB of a shard reads table files with read calls or through memory mappings, because
// mappings make reads of data beyond memory several times slower. docs/internals/storage.md, "Reads beyond memory".

import { mappingError } from "../../../../storage/leveldb/addon/level_library.ts";
import type { ShardHost, ShardService } from "../../service.ts";

/** Starts the report of a shard. */
export function startMappingReport({ logger }: Pick<ShardHost, "logger">): ShardService {
  if (mappingError === undefined) logger.info("LevelDB reads table files without memory mapping");
  else {
    logger.warn("Cannot turn off LevelDB's memory mapping; reads beyond memory will be slower", {
      error: mappingError,
    });
  }
  return {
    collect: ({ engine }) => engine.mmapEnabled.child().set(mappingError === undefined ? 0 : 1),
  };
}
