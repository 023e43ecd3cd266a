// LevelDB's addon, and the two things that it has no options for; the only importer of classic-level. By itself LevelDB maps
// the first 1000 tables of a process, and the system reads up to 512 KB around each row that is looked up in a mapping. Read
// by calls, a row costs the block that it is in, and what is read in order (scans, compactions) is still read ahead. The
// library aborts the process if it is told after it has opened a database, so each copy of it is told once, before this module
// gives out the class that opens one. The other thing is a switch for seek compactions.
// docs/internals/storage_layout.md, "Reads beyond memory".

import { ClassicLevel } from "classic-level";
import { createRequire } from "node:module";
import { slotOf } from "./call_slots.ts";
import type { SeekSwitch } from "./seek_compactions.ts";

/** `leveldb::EnvPosixTestHelper::SetReadOnlyMMapLimit(int)`. */
const SET_MAPS_MAX = "_ZN7leveldb18EnvPosixTestHelper20SetReadOnlyMMapLimitEi";
/** `bool leveldb::Version::UpdateStats(const GetStats&)` counts a seek, and says whether a compaction is due for it. */
const COUNT_SEEK = "_ZN7leveldb7Version11UpdateStatsERKNS0_8GetStatsE";

const SYMBOLS = {
  setMapsMax: { name: SET_MAPS_MAX, parameters: ["i32"], result: "void" },
  countSeek: { name: COUNT_SEEK, type: "pointer", optional: true },
  /** This function of the C library reads no argument, changes nothing and returns 0. */
  sayNo: { name: "pthread_getconcurrency", type: "pointer", optional: true },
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

/** The switch is the slot through which LevelDB calls its counter. One aligned store changes it for all threads at once. */
function seekSwitchOf(file: string, { countSeek, sayNo }: Symbols): SeekSwitch | undefined {
  const distance = slotOf(Deno.readFileSync(file), COUNT_SEEK);
  if (distance === undefined || countSeek === null || sayNo === null) return undefined;
  const on = Deno.UnsafePointer.value(countSeek);
  const off = Deno.UnsafePointer.value(sayNo);
  const slot = new BigUint64Array(
    Deno.UnsafePointerView.getArrayBuffer(countSeek, 8, distance),
  );
  return (isOn) => void (slot[0] = isOn ? on : off);
}

/** Where the addon lacks a function, or it may not be called, LevelDB stays as it is: slower with data beyond memory. */
function adapt(): SeekSwitch | undefined {
  const entry = import.meta.resolve("classic-level");
  const builds = createRequire(entry)("node-gyp-build") as { path(folder: string): string };
  try {
    const file = builds.path(new URL(".", entry).pathname);
    const { symbols } = Deno.dlopen(file, SYMBOLS);
    readWithoutMaps(file, symbols);
    return seekSwitchOf(file, symbols);
  } catch {
    return undefined;
  }
}

/** The switch of this thread's library; `undefined`: reads always count. */
export const countSeeks: SeekSwitch | undefined = adapt();

export { ClassicLevel };
