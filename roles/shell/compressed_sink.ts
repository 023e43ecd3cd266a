// Compresses an output file as one gzip or zstd stream.

import { finished } from "node:stream/promises";
import * as zlib from "node:zlib";
import { ZSTD_CHECKSUM } from "../rows/parquet_codecs.ts";
import type { TextSink } from "./io.ts";

/** Wraps a sink. It holds no more than the compressed form of one write. */
export function compressedSink(sink: TextSink, compression: "gzip" | "zstd"): TextSink {
  const stream = compression === "gzip"
    ? zlib.createGzip()
    : zlib.createZstdCompress(ZSTD_CHECKSUM);
  const chunks: Uint8Array[] = [];
  stream.on("data", (chunk) => chunks.push(chunk));
  const ended = finished(stream);
  // A failure also rejects the write or close that is under way.
  ended.catch(() => {});
  const drain = async (): Promise<void> => {
    for (const chunk of chunks.splice(0)) await sink.write(chunk);
  };
  return {
    async write(text) {
      await new Promise<void>((resolve, reject) =>
        stream.write(text, (error) => error ? reject(error) : resolve())
      );
      await drain();
    },
    async close() {
      stream.end();
      await ended;
      await drain();
      await sink.close();
    },
    discard() {
      stream.destroy();
      return sink.discard();
    },
  };
}
