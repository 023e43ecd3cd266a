// Turns off the published addon's memory mapping of table files, for which it has no option.

const SYMBOLS = {
  /** `leveldb::EnvPosixTestHelper::SetReadOnlyMMapLimit(int)` */
  setMapsMax: {
    name: "_ZN7leveldb18EnvPosixTestHelper20SetReadOnlyMMapLimitEi",
    parameters: ["i32"],
    result: "void",
  },
} as const;

/** @param copy A copy of the addon that this thread has just written. LevelDB aborts the process if it has opened a database. */
export function disableMapping(copy: string): void {
  Deno.dlopen(copy, SYMBOLS).symbols.setMapsMax(0);
}
