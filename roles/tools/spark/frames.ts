// The pipes between the Python adapter and a task process. A frame is a 32-bit little-endian length followed by that many
// bytes, and an empty frame ends the batches. A pipe that closes before it means that the other process died, so partial
// input is never taken for all of it. docs/internals/spark.md, "Task protocol".

/** A source of bytes, such as standard input. */
export interface Reader {
  read(into: Uint8Array): Promise<number | null>;
}

/** A destination for bytes, such as standard output. */
export interface Writer {
  write(bytes: Uint8Array): Promise<number>;
}

const HEADER_BYTES = 4;

async function readExactly(reader: Reader, length: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(length);
  for (let at = 0; at < length;) {
    const count = await reader.read(bytes.subarray(at));
    if (count === null) throw new Error("The Spark task stopped before it had sent all its input");
    at += count;
  }
  return bytes;
}

/** @throws {Error} If the pipe closes first */
export async function readFrame(reader: Reader): Promise<Uint8Array> {
  const header = await readExactly(reader, HEADER_BYTES);
  return await readExactly(reader, new DataView(header.buffer).getUint32(0, true));
}

/** Yields the frames before the next empty one. @throws {Error} If the pipe closes first */
export async function* readFrames(reader: Reader): AsyncGenerator<Uint8Array, void> {
  for (;;) {
    const frame = await readFrame(reader);
    if (frame.length === 0) return;
    yield frame;
  }
}

/** Resolves when the pipe has taken the whole frame, which applies backpressure. */
export async function writeFrame(writer: Writer, frame: Uint8Array): Promise<void> {
  const header = new Uint8Array(HEADER_BYTES);
  new DataView(header.buffer).setUint32(0, frame.length, true);
  for (const bytes of [header, frame]) {
    for (let at = 0; at < bytes.length;) at += await writer.write(bytes.subarray(at));
  }
}
