// Requirements for tests of one of the two LevelDB addons. `.ci/run` runs the engine's tests on both.

import { isBuiltAddon } from "../../storage/leveldb/addon/level_library.ts";
import { UNAVOIDABLE_SKIPS } from "./unavoidable_skips.ts";

export function builtAddon(): string | undefined {
  return isBuiltAddon ? undefined : 'The storage engine is not built. Run "deno task engine"';
}

export function publishedAddon(): string | undefined {
  return isBuiltAddon ? UNAVOIDABLE_SKIPS.publishedAddon : undefined;
}
