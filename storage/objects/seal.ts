// The envelope of an object that is encrypted before it leaves. Invariants: sealing the same content under the same name
// gives the same bytes, so an object still has one content for ever; pieces cannot be exchanged, left out or moved, nor
// can whole objects; a part can be read without the rest. docs/internals/backup-format.md, "Objects".
//
//   "PGBO" | u8 version | u8[3] 0 | 8 bytes id of the key | 32 bytes salt | u64 length of the content | pieces
//   piece: 64 KiB of the content, the last one what is left; 16 bytes that prove it

import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from "node:crypto";
import { concatBytes, equalBytes, toHex, utf8 } from "../../src/base/bytes.ts";
import { StoreProblem } from "./object_store.ts";

/** Of the envelope before the pieces. */
export const HEAD_BYTES = 56;
const MAGIC = utf8("PGBO");
const VERSION = 1;
const ID_AT = 8;
const SALT_AT = 16;
const LENGTH_AT = 48;
const PIECE_BYTES = 64 * 1024;
const PROOF_BYTES = 16;
const CIPHER = "aes-256-gcm";

/** A key of the operator's. */
export class BackupKey {
  /** Tells keys apart, and nothing of them; hex. */
  readonly id: string;
  readonly #id: Uint8Array;
  readonly #secret: Uint8Array;

  /** @param secret 32 bytes */
  constructor(secret: Uint8Array) {
    this.#secret = secret;
    this.#id = this.derive("id", 8);
    this.id = toHex(this.#id);
  }

  /** Another secret, for one purpose. */
  derive(purpose: string, length = 32, salt: Uint8Array = new Uint8Array()): Uint8Array {
    return new Uint8Array(hkdfSync("sha256", this.#secret, salt, `pegasus ${purpose}`, length));
  }

  /** @param name Of the object: under another one it cannot be opened. @param sha256 Of the content, proven. */
  seal(name: string, content: Uint8Array, sha256: string): Uint8Array {
    const head = new Uint8Array(HEAD_BYTES);
    head.set(MAGIC);
    head[MAGIC.length] = VERSION;
    head.set(this.#id, ID_AT);
    const salt = createHmac("sha256", this.derive("salt")).update(`${name}\0${sha256}`);
    head.set(salt.digest(), SALT_AT);
    new DataView(head.buffer).setBigUint64(LENGTH_AT, BigInt(content.length));
    const { key, context } = this.#ofObject(name, head);
    const pieces: Uint8Array[] = [head];
    for (let i = 0; i < piecesOf(content.length); i++) {
      const cipher = createCipheriv(CIPHER, key, nonceOf(i), { authTagLength: PROOF_BYTES });
      cipher.setAAD(context, { plaintextLength: 0 });
      pieces.push(cipher.update(content.subarray(i * PIECE_BYTES, (i + 1) * PIECE_BYTES)));
      cipher.final();
      pieces.push(cipher.getAuthTag());
    }
    return concatBytes(pieces);
  }

  /**
   * Content of whole pieces.
   *
   * @param first Number of the first of them.
   * @throws {StoreProblem} `wrong`: they are not what was sealed.
   */
  open(name: string, head: Uint8Array, pieces: Uint8Array, first = 0): Uint8Array {
    const { key, context } = this.#ofObject(name, head);
    const opened: Uint8Array[] = [];
    for (let at = 0, i = first; at < pieces.length; at += PIECE_BYTES + PROOF_BYTES, i++) {
      const piece = pieces.subarray(at, at + PIECE_BYTES + PROOF_BYTES);
      const end = piece.length - PROOF_BYTES;
      if (end < 0) throw damaged(name);
      const cipher = createDecipheriv(CIPHER, key, nonceOf(i), { authTagLength: PROOF_BYTES });
      cipher.setAAD(context, { plaintextLength: 0 });
      cipher.setAuthTag(piece.subarray(end));
      opened.push(cipher.update(piece.subarray(0, end)));
      try {
        cipher.final();
      } catch {
        throw damaged(name);
      }
    }
    return concatBytes(opened);
  }

  #ofObject(name: string, head: Uint8Array): { key: Uint8Array; context: Uint8Array } {
    const key = this.derive("object", 32, head.subarray(SALT_AT, LENGTH_AT));
    return { key, context: concatBytes([head, utf8(name)]) };
  }
}

/** What the head of an envelope says. */
export interface SealedHead {
  readonly keyId: string;
  /** Bytes of the content. */
  readonly length: number;
}

/** @throws {StoreProblem} `wrong`: it is no envelope, or one of a newer program. */
export function readHead(name: string, head: Uint8Array): SealedHead {
  if (head.length < HEAD_BYTES || !equalBytes(head.subarray(0, MAGIC.length), MAGIC)) {
    throw new StoreProblem(
      "wrong",
      `"${name}" is not encrypted, but this repository accepts only encrypted objects`,
    );
  }
  const version = head[MAGIC.length]!;
  if (version !== VERSION) {
    throw new StoreProblem(
      "wrong",
      `"${name}" requires a newer version of this program (${version})`,
    );
  }
  const length = new DataView(head.buffer, head.byteOffset).getBigUint64(LENGTH_AT);
  return { keyId: toHex(head.subarray(ID_AT, SALT_AT)), length: Number(length) };
}

/** Bytes of the content of an envelope of so many. */
export function contentBytes(sealed: number): number {
  const rest = Math.max(0, sealed - HEAD_BYTES);
  return Math.max(0, rest - PROOF_BYTES * Math.ceil(rest / (PIECE_BYTES + PROOF_BYTES)));
}

/** Where in the envelope the pieces stand that hold some of the content. */
export function piecesWith(
  offset: number,
  length: number,
): { readonly first: number; readonly offset: number; readonly length: number } {
  const first = Math.floor(offset / PIECE_BYTES);
  const count = Math.ceil((offset + length) / PIECE_BYTES) - first;
  const size = PIECE_BYTES + PROOF_BYTES;
  return { first, offset: HEAD_BYTES + first * size, length: count * size };
}

/** Where a piece begins in the content. */
export function pieceStart(first: number): number {
  return first * PIECE_BYTES;
}

/** Pieces of an object; an empty one has one, which proves its head. */
function piecesOf(length: number): number {
  return Math.max(1, Math.ceil(length / PIECE_BYTES));
}

/** The key is of this object alone: counting is enough. */
function nonceOf(piece: number): Uint8Array {
  const nonce = new Uint8Array(12);
  new DataView(nonce.buffer).setUint32(8, piece);
  return nonce;
}

/** An object that does not have the content that was sealed. */
export function damaged(name: string): StoreProblem {
  return new StoreProblem(
    "wrong",
    `"${name}" is corrupt: it failed authentication during decryption`,
  );
}
