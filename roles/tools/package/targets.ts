// The platforms for which the program is packaged, and the files that a package leaves out.

/** What can be compiled for, with its ELF machine and the folder of the compiled addon in classic-level. */
export const TARGETS: Readonly<
  Record<string, { readonly machine: number; readonly prebuild: string }>
> = {
  "x86_64-unknown-linux-gnu": { machine: 0x3e, prebuild: "linux-x64" },
  "aarch64-unknown-linux-gnu": { machine: 0xb7, prebuild: "linux-arm64" },
};

/** Parts of packages that the program never loads: other machines, sources of addons, test data. */
export function unusedIn(root: string, target: string): string[] {
  const engine = Deno.realPathSync(`${root}/node_modules/classic-level`);
  const unused = [`${engine}/deps`];
  for (const { name } of Deno.readDirSync(`${engine}/prebuilds`)) {
    if (name !== TARGETS[target]?.prebuild) unused.push(`${engine}/prebuilds/${name}`);
  }
  // The compiler of Deno 2.9 overflows its stack on this test data.
  const packages = `${root}/node_modules/.deno`;
  for (const { name } of Deno.readDirSync(packages)) {
    if (name.startsWith("bintrees@")) unused.push(`${packages}/${name}/node_modules/bintrees/test`);
  }
  return unused;
}
