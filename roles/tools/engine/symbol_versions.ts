// Decides from an addon's symbol versions whether a distribution's libraries can load it.

/** The newest version that a distribution has of each family of symbols. */
export type Baseline = Readonly<Record<"GLIBC" | "GLIBCXX" | "CXXABI" | "GCC", string>>;

/** The libraries of RHEL 8, on which a release must load. */
export const RELEASE_BASELINE: Baseline = {
  GLIBC: "2.28",
  GLIBCXX: "3.4.25",
  CXXABI: "1.3.11",
  GCC: "7.0.0",
};

/** A whole entry of an ELF string table. Markers such as GLIBC_ABI_DT_RELR are newer than any baseline. */
const VERSION = /(?<=\0)(GLIBC|GLIBCXX|CXXABI|GCC)_([\d.]+|ABI_\w+)(?=\0)/g;

/** Returns the symbol versions that a shared library needs and the baseline lacks. */
export function missingVersions(library: Uint8Array, baseline: Baseline): string[] {
  const needed = [...new TextDecoder("latin1").decode(library).matchAll(VERSION)];
  const missing = needed.filter(([, family, version]) =>
    version!.localeCompare(baseline[family as keyof Baseline], "en", { numeric: true }) > 0
  );
  return [...new Set(missing.map(([name]) => name))].sort();
}
