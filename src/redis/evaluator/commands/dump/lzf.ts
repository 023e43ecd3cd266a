// LZF, the compression of strings in Redis's dump format. It works piece by piece, because a bitmap may have 512 MiB.

import { concatBytes } from "../../../../base/bytes.ts";

/** A lower control byte precedes that many literal bytes plus one. The others start a copy of earlier output. */
const COPY = 0x20;
/** The length of a copy continues in the next byte. */
const LONG = 7;
const LONG_COPY_MIN = LONG + 2;
const COPY_MAX = LONG_COPY_MIN + 0xff;
const DISTANCE_MAX = 8192;

/** Compressed bytes. */
interface Input {
  byte(): number;
  bytes(count: number): Uint8Array;
  fail(): never;
}

/** Reads `packed` bytes and yields the `length` bytes that they encode. Only the last piece is shorter than `pieceBytes`. */
export function* expandLzf(
  input: Input,
  packed: number,
  length: number,
  pieceBytes: number,
): Generator<Uint8Array, void> {
  // The output has the history that a copy may need, the current piece from `start` on, and what overlaps the next one.
  let out = new Uint8Array(0);
  let [start, at] = [0, 0];
  for (let left = length; left > 0; left -= pieceBytes) {
    const kept = out.subarray(Math.max(0, start - DISTANCE_MAX), at);
    [start, at] = [Math.min(start, DISTANCE_MAX), kept.length];
    const end = start + Math.min(left, pieceBytes);
    out = new Uint8Array(start + Math.min(left, pieceBytes + COPY_MAX));
    out.set(kept);
    while (at < end) {
      const control = input.byte();
      let count = control < COPY ? control + 1 : (control >> 5) + 2;
      packed -= control < COPY ? 1 + count : count === LONG_COPY_MIN ? 3 : 2;
      if (control >> 5 === LONG) count += input.byte();
      if (packed < 0 || at + count > out.length) input.fail();
      if (control < COPY) out.set(input.bytes(count), at);
      else {
        const from = at - ((control & 0x1f) << 8) - input.byte() - 1;
        if (from < 0) input.fail();
        // A copy may overlap its own output.
        if (from === at - 1) out.fill(out[from]!, at, at + count);
        else for (let i = 0; i < count; i++) out[at + i] = out[from + i]!;
      }
      at += count;
    }
    yield out.subarray(start, start = end);
  }
  if (packed !== 0) input.fail();
}

/** Compresses only runs of one byte, which is enough for a bitmap. Results can be concatenated. */
export function compressRuns(bytes: Uint8Array): Uint8Array {
  const parts: Uint8Array[] = [];
  let done = 0;
  for (let at = 0, end = 0; at < bytes.length; at = end) {
    while (end < bytes.length && bytes[end] === bytes[at]) end++;
    if (end - at <= LONG_COPY_MIN) continue;
    parts.push(literals(bytes.subarray(done, at)), compressRun(bytes[at]!, end - at));
    done = end;
  }
  parts.push(literals(bytes.subarray(done)));
  return concatBytes(parts);
}

/** Compresses `length` equal bytes, at least one, as a few literals followed by copies of the preceding byte. */
export function compressRun(byte: number, length: number): Uint8Array {
  const rest = (length - 1) % COPY_MAX;
  const first = rest < LONG_COPY_MIN ? 1 + rest : 1;
  const out = new Uint8Array(1 + first + 3 * Math.ceil((length - first) / COPY_MAX));
  out.fill(byte, 1, 1 + first)[0] = first - 1;
  for (let at = 1 + first, left = length - first; left > 0; at += 3, left -= COPY_MAX) {
    out[at] = LONG << 5;
    out[at + 1] = Math.min(left, COPY_MAX) - LONG_COPY_MIN;
  }
  return out;
}

function literals(bytes: Uint8Array): Uint8Array {
  const out = new Uint8Array(bytes.length + Math.ceil(bytes.length / COPY));
  for (let i = 0, at = 0; i < bytes.length; i++) {
    if (i % COPY === 0) out[at++] = Math.min(COPY, bytes.length - i) - 1;
    out[at++] = bytes[i]!;
  }
  return out;
}
