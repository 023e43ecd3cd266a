// What pages of Parquet files are compressed with, as far as the runtime has it: Deno before 2.7 has no zstd, and the compiled
// executable brings the Deno that it was made for. Invariant: whatever is written here can be read here.

import * as zlib from "node:zlib";

type Change = (bytes: Uint8Array) => Uint8Array;

/** Codecs by their names in a file. */
export interface ParquetCodecs {
  readonly written: "ZSTD" | "GZIP";
  readonly compressors: Readonly<Record<string, Change>>;
  /** Snappy is the library's own. */
  readonly decompressors: Readonly<Record<string, Change>>;
}

/** What is used of `node:zlib`. */
export type Library = Pick<
  typeof zlib,
  "gzipSync" | "gunzipSync" | "brotliDecompressSync" | "zstdCompressSync" | "zstdDecompressSync"
>;

/** Unlike gzip, zstd writes no checksum unless it is asked to. */
export const ZSTD_CHECKSUM: zlib.ZstdOptions = {
  params: { [zlib.constants.ZSTD_c_checksumFlag]: 1 },
};

const bytesOf = (change: (bytes: Uint8Array) => Uint8Array): Change => (bytes) =>
  new Uint8Array(change(bytes));

/** @param library For tests: as another runtime has it. */
export function parquetCodecs(library: Library = zlib): ParquetCodecs {
  const others = {
    GZIP: bytesOf(library.gunzipSync),
    BROTLI: bytesOf(library.brotliDecompressSync),
  };
  if (!hasZstd(library)) {
    const compressors = { GZIP: bytesOf(library.gzipSync) };
    return { written: "GZIP", compressors, decompressors: others };
  }
  return {
    written: "ZSTD",
    compressors: { ZSTD: bytesOf((bytes) => library.zstdCompressSync(bytes, ZSTD_CHECKSUM)) },
    decompressors: { ZSTD: bytesOf(library.zstdDecompressSync), ...others },
  };
}

/** Some versions have the functions, and nothing behind them. */
export function hasZstd({ zstdCompressSync }: Pick<Library, "zstdCompressSync">): boolean {
  try {
    return zstdCompressSync(new Uint8Array(1)).length > 0;
  } catch {
    return false;
  }
}
