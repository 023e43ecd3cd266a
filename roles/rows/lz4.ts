// Decompresses the two LZ4 codecs of Parquet. hyparquet-compressors 1.1 is not used, because it fails on Hadoop blocks of several
// chunks, which Spark writes for large pages, and pads truncated data with zeros.

const MATCH_BYTES_MIN = 4;
/** A length of this value continues in the following bytes. */
const LENGTH_CONTINUES = 15;

function check(isValid: boolean): void {
  if (!isValid) throw new Error("The LZ4 data is corrupt or truncated");
}

/** Decodes one LZ4 block to the start of `output`. @returns The number of bytes written */
function decodeBlock(input: Uint8Array, output: Uint8Array): number {
  let [from, to] = [0, 0];
  const nextByte = (): number => {
    check(from < input.length);
    return input[from++]!;
  };
  const extended = (length: number): number => {
    if (length < LENGTH_CONTINUES) return length;
    for (;;) {
      const more = nextByte();
      length += more;
      if (more < 255) return length;
    }
  };
  for (;;) {
    const token = nextByte();
    const literals = extended(token >> 4);
    check(from + literals <= input.length && to + literals <= output.length);
    for (const end = to + literals; to < end;) output[to++] = input[from++]!;
    if (from === input.length) return to;
    const distance = nextByte() | nextByte() << 8;
    const end = to + extended(token & 15) + MATCH_BYTES_MIN;
    check(distance > 0 && distance <= to && end <= output.length);
    // A match may overlap its own output, so it is copied byte by byte.
    for (; to < end; to++) output[to] = output[to - distance]!;
  }
}

/** The codec LZ4_RAW, which is a single block. @throws {Error} Unless it has exactly `length` bytes */
export function decompressLz4Raw(input: Uint8Array, length: number): Uint8Array {
  const output = new Uint8Array(length);
  check(length === 0 || decodeBlock(input, output) === length);
  return output;
}

/** Each Hadoop block has its uncompressed length, and then one or more chunks, each with its compressed length. */
function decompressHadoop(input: Uint8Array, length: number): Uint8Array {
  const view = new DataView(input.buffer, input.byteOffset, input.length);
  const output = new Uint8Array(length);
  for (let from = 0, to = 0; to < length;) {
    const blockEnd = to + view.getUint32(from);
    from += 4;
    check(blockEnd <= length);
    while (to < blockEnd) {
      const chunkEnd = from + 4 + view.getUint32(from);
      check(chunkEnd <= input.length);
      to += decodeBlock(input.subarray(from + 4, chunkEnd), output.subarray(to, blockEnd));
      from = chunkEnd;
    }
  }
  return output;
}

/** The codec LZ4. Some writers omit Hadoop's framing, and nothing in the file says so. @throws {Error} If it is neither */
export function decompressLz4(input: Uint8Array, length: number): Uint8Array {
  try {
    return decompressHadoop(input, length);
  } catch {
    return decompressLz4Raw(input, length);
  }
}
