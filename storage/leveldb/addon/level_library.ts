// The only importer of classic-level, whose published build is used unmodified.

import { ClassicLevel } from "classic-level";
import { libraryLoaded } from "./mapping.ts";

/** Why LevelDB's memory mapping cannot be turned off; `undefined` if it can. */
export const mappingError: string | undefined = libraryLoaded();

export { ClassicLevel };
