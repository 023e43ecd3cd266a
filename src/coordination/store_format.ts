// The bytes of the embedded store: sealed blocks, of which a log holds many and a snapshot is one. Invariant: a
// block names the checksum of the one before it, so that blocks of different histories never make one. Versions
// are told by fields that are missing: docs/internals/storage.md, "Meta's embedded store".

import { crc32 } from "../base/crc.ts";
import { decode, encode } from "../schema/codec/codec.ts";
import {
  bytes,
  choice,
  i53,
  list,
  type Of,
  optional,
  str,
  struct,
  u32,
  u53,
} from "../schema/codec/field.ts";

/** "PGMS": starts every block. */
const MAGIC = 0x50474d53;
const HEADER_BYTES = 12;

const block = struct({
  /** 1, 2, 3, ... */
  sequence: u53,
  /** The newest reign as of this block. */
  epoch: u53,
  ops: list(struct({ op: choice("create", "set", "delete"), path: str, value: bytes })),
  /** Checksum of the block before, 0 for the first one; absent: written by a version that kept one copy. */
  previous: optional(u32),
});

const snapshot = struct({
  /** Of the last block that it contains. */
  sequence: u53,
  epoch: u53,
  nodes: list(struct({ path: str, value: bytes, version: i53 })),
  /** Checksum of that block; absent as above. */
  checksum: optional(u32),
});

/** A group of changes. */
export type Block = Of<typeof block>;

/** The whole tree at one moment. */
export type Snapshot = Of<typeof snapshot>;

/** A block as it stands in a log. */
export interface StoredBlock extends Block {
  /** Of its payload. */
  readonly checksum: number;
}

/** What a log holds. */
export interface StoredLog {
  readonly blocks: readonly StoredBlock[];
  /** Where bytes begin that are no block: the first place with a block behind it, and the end; -1 = nowhere. */
  readonly holeAt: number;
  readonly tornAt: number;
}

/** Bytes of a block, and the checksum that the next one names. */
export function encodeBlock(content: Block): { sealed: Uint8Array; checksum: number } {
  return seal(encode(block, content));
}

export function encodeSnapshot(content: Snapshot): Uint8Array {
  return seal(encode(snapshot, content)).sealed;
}

/** Every whole block of a log. */
export function readLog(file: Uint8Array): StoredLog {
  const blocks: StoredBlock[] = [];
  let holeAt = -1;
  for (let at = 0; at < file.length;) {
    const next = findBlock(file, at);
    if (next === undefined) return { blocks, holeAt, tornAt: at };
    if (next.at > at && holeAt < 0) holeAt = at;
    blocks.push({ ...decode(block, next.payload, "block"), checksum: next.checksum });
    at = next.end;
  }
  return { blocks, holeAt, tornAt: -1 };
}

/** @returns `undefined` if the file is damaged. */
export function readSnapshot(file: Uint8Array): Snapshot | undefined {
  const content = unseal(file, 0);
  if (content === undefined || content.end !== file.length) return undefined;
  return decode(snapshot, content.payload, "snapshot");
}

/** u32 magic, u32 length, u32 CRC-32 of the payload, payload. Big-endian. */
function seal(payload: Uint8Array): { sealed: Uint8Array; checksum: number } {
  const sealed = new Uint8Array(HEADER_BYTES + payload.length);
  const checksum = crc32(payload);
  const view = new DataView(sealed.buffer);
  view.setUint32(0, MAGIC);
  view.setUint32(4, payload.length);
  view.setUint32(8, checksum);
  sealed.set(payload, HEADER_BYTES);
  return { sealed, checksum };
}

interface Sealed {
  readonly at: number;
  readonly end: number;
  readonly payload: Uint8Array;
  readonly checksum: number;
}

function unseal(file: Uint8Array, at: number): Sealed | undefined {
  if (file.length - at < HEADER_BYTES) return undefined;
  const view = new DataView(file.buffer, file.byteOffset + at, HEADER_BYTES);
  if (view.getUint32(0) !== MAGIC) return undefined;
  const end = at + HEADER_BYTES + view.getUint32(4);
  if (end > file.length) return undefined;
  const payload = file.subarray(at + HEADER_BYTES, end);
  const checksum = view.getUint32(8);
  return crc32(payload) === checksum ? { at, end, payload, checksum } : undefined;
}

/** The first whole block at or behind `start`. */
function findBlock(file: Uint8Array, start: number): Sealed | undefined {
  const first = MAGIC >>> 24;
  for (let at = file.indexOf(first, start); at >= 0; at = file.indexOf(first, at + 1)) {
    const found = unseal(file, at);
    if (found !== undefined) return found;
  }
  return undefined;
}
