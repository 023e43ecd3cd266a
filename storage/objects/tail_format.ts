// Mutations of one partition as an object: the tail of a part, or what an archive has of it. A frame for each, in the
// order of decrees without a gap: u32 length, u32 CRC-32 of the mutation, both little-endian, and the mutation.
// docs/internals/backup-format.md, "Objects".

import { concatBytes } from "../../src/base/bytes.ts";
import { crc32 } from "../../src/base/crc.ts";
import type { Decree } from "../../src/base/ids.ts";
import { getU32LE, putU32LE } from "../../src/base/integers.ts";
import { decodeMutation, encodeMutation, type Mutation } from "../../src/schema/mutation.ts";
import { StoreProblem } from "./object_store.ts";

const HEAD_BYTES = 8;

/** One mutation with its head. */
export function mutationFrame(mutation: Mutation): Uint8Array {
  const encoded = encodeMutation(mutation);
  const head = new Uint8Array(HEAD_BYTES);
  putU32LE(head, 0, encoded.length);
  putU32LE(head, 4, crc32(encoded));
  return concatBytes([head, encoded]);
}

/**
 * The mutations in a sequence of frames, each a view.
 *
 * @param object Its name, for errors.
 * @param first The decree of the first one; 0 = whatever it is.
 * @throws {StoreProblem} `wrong`: something is damaged, or a decree is missing.
 */
export function* mutationsIn(
  frames: Uint8Array,
  object: string,
  first: Decree,
): Generator<Mutation, void> {
  let expected = first;
  for (let at = 0; at < frames.length;) {
    const start = at + HEAD_BYTES;
    const end = start <= frames.length ? start + getU32LE(frames, at) : Infinity;
    const encoded = end <= frames.length ? frames.subarray(start, end) : undefined;
    const isWhole = encoded !== undefined && crc32(encoded) === getU32LE(frames, at + 4);
    const mutation = isWhole ? decodeMutation(encoded) : undefined;
    if (mutation === undefined) {
      throw new StoreProblem("wrong", `"${object}" is corrupt: no mutation at byte ${at}`);
    }
    if (expected !== 0 && mutation.decree !== expected) {
      const text = `"${object}" has mutation ${mutation.decree} where ${expected} was expected`;
      throw new StoreProblem("wrong", text);
    }
    expected = mutation.decree + 1;
    yield mutation;
    at = end;
  }
}
