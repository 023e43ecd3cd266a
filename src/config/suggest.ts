// "Did you mean": the nearest of the known words, for flags, keys, roles and commands. Only a word that is
// plausibly a slip of the finger is suggested: up to a third of its letters may differ.

/** A longer word is no slip of the finger. */
const WORD_CHARACTERS_MAX = 100;

/** The known word nearest to `word`, or `undefined` if none is near. */
export function nearest(word: string, known: Iterable<string>): string | undefined {
  // No slip of the finger is so long, and the comparison takes time by length: strangers ask over HTTP.
  if (word.length > WORD_CHARACTERS_MAX) return undefined;
  let best: string | undefined;
  let bestDistance = Infinity;
  for (const candidate of known) {
    const distance = editDistance(word.toLowerCase(), candidate.toLowerCase());
    if (distance < bestDistance) [best, bestDistance] = [candidate, distance];
  }
  const allowed = Math.max(1, Math.floor(Math.max(word.length, best?.length ?? 0) / 3));
  return bestDistance <= allowed ? best : undefined;
}

/** `; did you mean "x"?` or nothing: the end of an error message. */
export function suggestion(word: string, known: Iterable<string>): string {
  const near = nearest(word, known);
  return near === undefined ? "" : `; did you mean "${near}"?`;
}

/** Like {@link suggestion}, but it also matches the first words of a flag, so that --partitons finds --partition_count. */
export function flagSuggestion(flag: string, known: readonly string[]): string {
  const plain = (name: string): string => name.replace(/^-+/, "").replaceAll("-", "_");
  const names = known.map((name) => [plain(name), name] as const).filter(([{ length }]) =>
    length > 1
  );
  const starts = names.flatMap(([text, name]) =>
    [...text.matchAll(/_/g)].map(({ index }) => [text.slice(0, index), name] as const)
  );
  for (const candidates of [names, starts]) {
    const near = nearest(plain(flag), candidates.map(([text]) => text));
    if (near !== undefined) {
      return `; did you mean "${candidates.find(([text]) => text === near)![1]}"?`;
    }
  }
  return "";
}

/** Swapping two adjacent letters is the most common typo, so it costs a little less than other edits. */
const SWAP_COST = 0.9;

/** The optimal string alignment distance, one row at a time. */
function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, i) => i);
  let previous = row;
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) {
      const substitute = row[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1);
      const swap = a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1]
        ? previous[j - 2]! + SWAP_COST
        : Infinity;
      next.push(Math.min(substitute, swap, row[j]! + 1, next[j - 1]! + 1));
    }
    [previous, row] = [row, next];
  }
  return row[b.length]!;
}
