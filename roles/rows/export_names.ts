// What the name of an export's file says about its format and compression. docs/develop/import-export.md.

import * as zlib from "node:zlib";
import { hasZstd } from "./parquet_codecs.ts";
import type { Format } from "./read_rows.ts";

/** How a file is written. */
export interface ExportForm {
  readonly format: Format;
  /** The field separator of CSV. */
  readonly separator: string;
  readonly compression: "gzip" | "zstd" | undefined;
  /** The option contradicts the name, and takes precedence. */
  readonly warning: string | undefined;
}

const FORMATS: ReadonlyMap<string, Format> = new Map([
  ["jsonl", "jsonl"],
  ["ndjson", "jsonl"],
  ["json", "jsonl"],
  ["csv", "csv"],
  ["tsv", "csv"],
  ["parquet", "parquet"],
]);
const COMPRESSIONS: ReadonlyMap<string, "gzip" | "zstd"> = new Map([
  ["gz", "gzip"],
  ["gzip", "gzip"],
  ["zst", "zstd"],
  ["zstd", "zstd"],
]);
const OTHER_FORMATS = /^(xlsx?|ods|xml|avro|orc|arrow|feather)$/;
const OTHER_COMPRESSIONS = /^(xz|lzma|bz2|lz4|lzo|br|snappy|deflate|zip|7z|rar|tar|tgz)$/;

/** @param chosen The value of --format @returns The form, or the reason why such a file cannot be written. */
export function exportFormOf(path: string, chosen: Format | undefined): ExportForm | string {
  const extensions = path.slice(path.lastIndexOf("/") + 1).toLowerCase().split(".").slice(1);
  const compression = COMPRESSIONS.get(extensions.at(-1) ?? "");
  const extension = extensions.at(compression === undefined ? -1 : -2) ?? "";
  const named = FORMATS.get(extension);
  const format = chosen ?? named ?? "jsonl";
  if (OTHER_COMPRESSIONS.test(extension)) {
    return `Cannot write .${extension} files: use .gz or .zst, or pipe "export -" into another program`;
  }
  if (chosen === undefined && OTHER_FORMATS.test(extension)) {
    return `Cannot write .${extension} files: use .jsonl, .csv, .tsv or .parquet`;
  }
  if (compression !== undefined && format === "parquet") {
    return `Parquet is compressed internally, and readers cannot open it inside ${compression}: ` +
      `remove .${extensions.at(-1)} from the name`;
  }
  if (compression === "zstd" && !hasZstd(zlib)) {
    return `Deno ${Deno.version.deno} cannot write zstd: use .gz`;
  }
  const isMisnamed = (named ?? format) !== format || OTHER_FORMATS.test(extension);
  const warning = isMisnamed
    ? `Warning: "${path}" is written as ${format}, as --format says`
    : undefined;
  return { format, separator: extension === "tsv" ? "\t" : ",", compression, warning };
}
