// The only importer of classic-level, whose published build is used unmodified. By default LevelDB maps the first 1000 table
// files of a process, and the kernel reads up to 512 KB around each row that is looked up in a mapping. With read calls a row
// costs only its block, and sequential reads (scans, compactions) still get read-ahead. The addon has no option for this, but it
// exports LevelDB's function that sets the limit. That function aborts the process if a database has been opened before, so it
// is called once for each copy of the library, before this module exports the class that opens one.
// docs/internals/storage.md, "Reads beyond memory".

import { ClassicLevel } from "classic-level";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

const SYMBOLS = {
  /** `leveldb::EnvPosixTestHelper::SetReadOnlyMMapLimit(int)`. */
  setMapsMax: {
    name: "_ZN7leveldb18EnvPosixTestHelper20SetReadOnlyMMapLimitEi",
    parameters: ["i32"],
    result: "void",
  },
} as const;

type Symbols = Deno.DynamicLibrary<typeof SYMBOLS>["symbols"];

/** Files of the libraries that this process has told, behind its id: threads that load the same file share one library. */
const TOLD = "PEGASUS_UNMAPPED_LEVELDB";

function readWithoutMaps(file: string, { setMapsMax }: Symbols): void {
  // The compiled program writes a copy for each thread into a directory of its own (roles/process/extraction.ts).
  const folder = Deno.env.get("TMPDIR") ?? "";
  const copy = folder.includes("pegasus-addons-") ? `${folder}${file}` : file;
  const [pid, ...told] = (Deno.env.get(TOLD) ?? "").split("|");
  const known = pid === String(Deno.pid) ? told : [];
  if (known.includes(copy)) return;
  Deno.env.set(TOLD, [Deno.pid, ...known, copy].join("|"));
  setMapsMax(0);
}

/** @returns The reason if memory mapping stays on. LevelDB then works, but reads data beyond memory more slowly. */
function disableMapping(): string | undefined {
  try {
    const entry = import.meta.resolve("classic-level");
    const builds = createRequire(entry)("node-gyp-build") as { path(folder: string): string };
    const file = builds.path(fileURLToPath(new URL(".", entry)));
    readWithoutMaps(file, Deno.dlopen(file, SYMBOLS).symbols);
    return undefined;
  } catch (error) {
    return String(error);
  }
}

/** Why this thread's LevelDB still maps table files into memory; `undefined` if it uses read calls. */
export const mappingError: string | undefined = disableMapping();

export { ClassicLevel };
