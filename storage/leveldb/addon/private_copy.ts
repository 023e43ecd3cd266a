// A temporary copy of an addon, from which the dynamic linker loads a new instance.

/** Calls `load` with the path of a copy in a private directory, which is deleted afterwards. */
export function withPrivateCopy<T>(original: string, load: (copy: string) => T): T {
  const directory = Deno.makeTempDirSync({ prefix: "pegasus-addons-" });
  try {
    const copy = `${Deno.realPathSync(directory)}/classic-level.node`;
    // A compiled executable can read its embedded files, but not copy them.
    Deno.writeFileSync(copy, Deno.readFileSync(original), { createNew: true });
    return load(copy);
  } finally {
    Deno.removeSync(directory, { recursive: true });
  }
}
