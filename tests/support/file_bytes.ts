// Measures the files of a running server, which can delete any file or directory during the walk.

import { readdirSync, statSync } from "node:fs";

/** The total size of the files below `root` whose relative paths match `pattern`. */
export function fileBytes(root: string, pattern: RegExp): number {
  const sum = (prefix: string): number =>
    readdirSync(`${root}/${prefix}`).reduce((bytes, name) => bytes + measure(prefix + name), 0);
  const measure = (path: string): number => {
    try {
      const stats = statSync(`${root}/${path}`);
      if (stats.isDirectory()) return sum(`${path}/`);
      // An SST file in use has two names.
      if (path.endsWith(".link") && stats.nlink > 1) return 0;
      return pattern.test(path) ? stats.size : 0;
    } catch (error) {
      if (error.code === "ENOENT") return 0;
      throw error;
    }
  };
  return sum("");
}
