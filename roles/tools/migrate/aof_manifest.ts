// Finds the files that a path stands for: itself, or those that the manifest of an append-only directory lists.

import { basename, dirname, join } from "node:path";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import { fileProblem } from "../../process/file_problem.ts";
import { readNamed } from "../../process/saved_text.ts";
import { fromLatin } from "./memory_rows.ts";

/** The name that Redis gives to a file of an append-only directory. */
export const PART_NAME = /^(.*)\.\d+\.(base\.rdb|base\.aof|incr\.aof)$/;

export interface Found {
  /** In the order in which Redis loads them. */
  readonly paths: readonly string[];
  readonly manifest?: string;
}

/** Nothing if the directory cannot be listed. */
function pathsIn(directory: string): string[] {
  try {
    return [...Deno.readDirSync(directory)].map(({ name }) => join(directory, name)).sort();
  } catch {
    return [];
  }
}

const isManifest = (path: string): boolean => /^(?!temp-|\._).*\.manifest$/.test(basename(path));

/** Redis quotes a name that has spaces or bytes other than ASCII. */
function unquoted(word: string): string {
  if (!word.startsWith('"')) return word;
  const text = word.slice(1, -1).replace(
    /\\(?:x(\w\w)|(.))/g,
    (_, hex, other) => other ?? String.fromCharCode(parseInt(hex, 16)),
  );
  return fromUtf8(fromLatin(text));
}

function readManifest(manifest: string): Found {
  const files = readNamed(manifest, "the manifest").split("\n").flatMap((line, i) => {
    const words = line.match(/"(?:\\.|[^"\\])*"|\S+/g)?.map(unquoted);
    if (words === undefined || line.startsWith("#")) return [];
    const field = (name: string) =>
      words.find((_, at) => at % 2 === 1 && words[at - 1] === name) ?? "";
    const [name, type] = [field("file"), field("type")];
    if (name === "" || name !== basename(name) || !/^[bih]$/.test(type)) {
      throw new Error(
        `Cannot read the manifest "${manifest}": line ${
          i + 1
        } is not of the form "file NAME seq NUMBER type b|i|h"`,
      );
    }
    return [{ path: join(dirname(manifest), name), type }];
  });
  // The base comes first. Type h is history, which a rewrite has replaced.
  const paths = ["b", "i"].flatMap((wanted) => files.filter(({ type }) => type === wanted)).map((
    { path },
  ) => path);
  if (paths.length === 0) {
    throw new Error(`Cannot read the manifest "${manifest}": it lists no files`);
  }
  return { paths, manifest };
}

/** @throws {Error} If the path does not identify one set of files */
export function findFiles(path: string): Found {
  let isDirectory: boolean;
  try {
    isDirectory = Deno.statSync(path).isDirectory;
    if (isDirectory) Array.from(Deno.readDirSync(path));
  } catch (error) {
    throw fileProblem("read", `"${path}"`, error);
  }
  if (isDirectory) {
    const own = pathsIn(path);
    const candidates = [
      ...[...own, ...own.flatMap(pathsIn)].filter(isManifest),
      ...own.filter((one) =>
        /\.(rdb|aof)$/.test(one) && !PART_NAME.test(one) && !/^(temp-|\._)/.test(basename(one))
      ),
    ];
    if (candidates.length === 1) return findFiles(candidates[0]!);
    const why = candidates.length === 0
      ? "it has no manifest and no complete RDB or AOF file"
      : `choose one of ${candidates.join(", ")}`;
    throw new Error(`Cannot import the directory "${path}": ${why}`);
  }
  if (isManifest(path)) return readManifest(path);
  const [, prefix = basename(path), kind] = PART_NAME.exec(basename(path)) ?? [];
  const manifest = join(dirname(path), `${prefix}.manifest`);
  if (pathsIn(dirname(path)).includes(manifest)) return readManifest(manifest);
  if (kind !== "incr.aof") return { paths: [path] };
  throw new Error(
    `Cannot import "${path}": it is only a part of an append-only directory, whose manifest is missing`,
  );
}
