// A digest of a key's value and expiry times that does not depend on the order or the grouping of its parts, so that two keys of
// any size can be compared in constant memory.

import { EMPTY, hashBytes, utf8 } from "../../../src/base/bytes.ts";
import { scoreBytes } from "../../../src/redis/evaluator/formats/heads.ts";
import type { Part } from "./rdb_file.ts";
import { fieldExpiry } from "./value_commands.ts";
import { trimZeros } from "../../../src/redis/evaluator/formats/chunks.ts";

const SEEDS = [0x811c9dc5 | 0, 0x2545f491] as const;

/** Spreads every bit of an FNV hash over all bits, so that sums of hashes do not cancel out. */
function mix(hash: number): number {
  hash = Math.imul(hash ^ hash >>> 16, 0x85ebca6b);
  hash = Math.imul(hash ^ hash >>> 13, 0xc2b2ae35);
  return hash ^ hash >>> 16;
}

export class Digest {
  /** "none" while there is no element. */
  type = "none";
  count = 0;
  bytes = 0;
  hasGroups = false;
  isLongString = false;
  readonly #sums = [0, 0];
  readonly #horizonMs: number;

  /** @param horizonMs Hash fields that expire before this time are left out, because one side may have expired them. */
  constructor(horizonMs: number) {
    this.#horizonMs = horizonMs;
  }

  add(part: Part): void {
    switch (part.type) {
      case "unmovable":
        return this.#element(part.type, [utf8(part.reason)]);
      case "string":
        return this.#element(part.type, [part.value]);
      case "substring": {
        const { at, bytes } = trimZeros(part);
        this.isLongString = true;
        this.bytes += part.bytes.length - bytes.length;
        return this.#element("string", [utf8(`${at} ${part.length}`), bytes]);
      }
      case "set":
        return part.items.forEach((item) => this.#element("set", [item]));
      case "list":
        return part.items.forEach((item) => this.#element("list", [utf8(`${this.count}`), item]));
      case "zset":
        return part.items.forEach((one) =>
          this.#element("zset", [one.member, scoreBytes(one.score)])
        );
      case "hash":
        for (let i = 0; i < part.items.length; i += 2) {
          const ms = fieldExpiry(part.expiries?.[i / 2] ?? 0);
          if (ms !== 0 && ms < this.#horizonMs) continue;
          this.#element("hash", [part.items[i]!, part.items[i + 1]!, ms ? utf8(`${ms}`) : EMPTY]);
        }
        return;
      case "entries":
        return part.entries.forEach((one) =>
          this.#element("stream", [utf8(`${one.name}`), ...one.fields])
        );
      case "stream":
        this.hasGroups = part.groups.length > 0;
        // Redis does not replicate every change of delivery counts, idle times and read counters, so they are left out.
        this.#element("stream", [utf8(`${part.last} ${part.added}`)]);
        for (const { name, last, pending } of part.groups) {
          this.#element("stream", [name, utf8(`${last}`)]);
          for (const [id, { consumer }] of pending) {
            this.#element("stream", [name, utf8(`${id}`), consumer]);
          }
        }
    }
  }

  #element(type: string, words: readonly Uint8Array[]): void {
    this.type = type;
    this.count++;
    for (const [i, seed] of SEEDS.entries()) {
      let hash = seed;
      for (const word of words) hash = mix(hashBytes(word, 0, word.length, hash ^ word.length));
      this.#sums[i] = (this.#sums[i]! + hash) | 0;
    }
    for (const word of words) this.bytes += word.length;
  }

  /** @returns How the target's digest differs from this one; `undefined` if it does not */
  differenceOf(other: Digest): string | undefined {
    if (this.type !== other.type) {
      return `its type is ${this.type} in the source and ${other.type} in the target`;
    }
    if (this.count !== other.count && this.type !== "string") {
      return `it has ${this.count} elements in the source and ${other.count} in the target`;
    }
    return this.#sums.every((sum, i) => sum === other.#sums[i]) ? undefined : "its values differ";
  }
}
