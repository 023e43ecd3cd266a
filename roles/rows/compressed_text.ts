// Files of rows that were compressed as a whole: "rows.csv.gz", "rows.jsonl.zst". Invariant: a file that is cut off is not
// taken for a shorter one.

import { pipeline, Readable } from "node:stream";
import * as zlib from "node:zlib";
import { messageOf } from "../../src/base/errors.ts";
import { hasZstd } from "./parquet_codecs.ts";

type Chunks = AsyncIterable<Uint8Array>;

interface Format {
  readonly magic: readonly number[];
  readonly name: string;
  /** Program that everybody has; its output can be piped. */
  readonly program: string;
  readonly open?: (chunks: Chunks) => Chunks;
}

const GZIP: Format = {
  magic: [0x1f, 0x8b],
  name: "gzip",
  program: "zcat",
  open: (chunks) => through(chunks, zlib.createGunzip()),
};
const ZSTD: Format = {
  magic: [0x28, 0xb5, 0x2f, 0xfd],
  name: "zstd",
  program: "zstdcat",
  ...hasZstd(zlib)
    ? { open: (chunks) => through(byBlock(chunks), zlib.createZstdDecompress()) }
    : {},
};
const FORMATS: readonly Format[] = [
  GZIP,
  ZSTD,
  {
    magic: [0x78, 0x9c],
    name: "deflate",
    program: "pigz -dc",
    open: (chunks) => through(chunks, zlib.createInflate()),
  },
  { magic: [0xfd, 0x37, 0x7a, 0x58, 0x5a], name: "xz", program: "xzcat" },
  { magic: [0x42, 0x5a, 0x68, 0x39, 0x31, 0x41, 0x59], name: "bzip2", program: "bzcat" },
  { magic: [0x04, 0x22, 0x4d, 0x18], name: "lz4", program: "lz4cat" },
];

/** What undoes the compression of a text that begins so; `undefined` = it has none. @throws {Error} If nothing here can */
export function opener(begin: Uint8Array): ((chunks: Chunks) => Chunks) | undefined {
  const format = FORMATS.find(({ magic }) => magic.every((byte, i) => begin[i] === byte));
  if (format === undefined || format.open !== undefined) return format?.open;
  const { name, program } = format;
  throw new Error(
    `The file is compressed with ${name}, which Deno ${Deno.version.deno} cannot read: ` +
      `${program} FILE | pegasus shell ... -e "import -"`,
  );
}

async function* through(
  chunks: Chunks,
  change: zlib.Gunzip | zlib.ZstdDecompress,
): AsyncGenerator<Uint8Array, void> {
  // What fails is thrown by the loop below.
  pipeline(Readable.from(chunks), change, () => {});
  try {
    for await (const chunk of change) yield chunk;
  } catch (error) {
    throw new Error(`The compressed data is corrupt or truncated: ${messageOf(error)}`, {
      cause: error,
    });
  }
}

/**
 * The same bytes, cut after every block. Of a piece with two frames the runtime reads only the first, and if it meets corruption
 * after a piece has filled its output buffer, it throws an error that cannot be caught.
 */
async function* byBlock(chunks: Chunks): AsyncGenerator<Uint8Array, void> {
  let frame: ReturnType<typeof frameParts> | undefined;
  let [left, isTaken] = [0, false];
  let held: number[] = [];
  for await (const chunk of chunks) {
    let from = 0;
    for (let at = 0; at < chunk.length;) {
      frame ??= frameParts();
      const count = Math.min(left, chunk.length - at);
      if (isTaken) held.push(...chunk.subarray(at, at + count));
      at += count;
      left -= count;
      while (left === 0 && frame !== undefined) {
        if (!isTaken && at > from) yield chunk.subarray(from, from = at);
        const next = frame.next(new DataView(Uint8Array.from(held).buffer));
        held = [];
        if (next.done === true) frame = undefined;
        else [left, isTaken] = [Math.abs(next.value), next.value > 0];
      }
    }
    if (from < chunk.length) yield chunk.subarray(from);
  }
  // The runtime does not notice.
  if (frame !== undefined) throw new Error("unexpected end of file");
}

const [FRAME, SKIPPED] = [0xfd2fb528, 0x184d2a50];

/** The parts of a frame (RFC 8878, 3.1): asks for the next bytes, or with a count below 0 to pass them over. */
function* frameParts(): Generator<number, void, DataView> {
  const magic = (yield 4).getUint32(0, true);
  if ((magic & ~15) === SKIPPED) {
    yield -(yield 4).getUint32(0, true);
    return;
  }
  if (magic !== FRAME) throw new Error("unexpected data follows it");
  const flags = (yield 1).getUint8(0);
  const isSingle = (flags & 32) !== 0;
  const sizes = [isSingle ? 1 : 0, 2, 4, 8];
  yield -((isSingle ? 0 : 1) + [0, 1, 2, 4][flags & 3]! + sizes[flags >> 6]!);
  for (let isLast = false; !isLast;) {
    const bytes = yield 3;
    const block = bytes.getUint16(0, true) | bytes.getUint8(2) << 16;
    isLast = (block & 1) === 1;
    const isOneByte = ((block >> 1) & 3) === 1;
    yield -(isOneByte ? 1 : block >> 3);
  }
  if ((flags & 4) !== 0) yield -4;
}
