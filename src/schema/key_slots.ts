// Redis' 16384 slots: CRC-16 of a key, or of the text between the first "{" and the next "}" if there is some. Where keys are
// placed by them, partitions are ranges of slots: docs/internals/data-encoding.md, "Partition".

export const SLOTS = 16_384;

const POLYNOMIAL = 0x1021;
const OPEN = 0x7b;
const CLOSE = 0x7d;

const TABLE = Uint16Array.from({ length: 256 }, (_, byte) => {
  let crc = byte << 8;
  for (let bit = 0; bit < 8; bit++) crc = (crc & 0x8000) === 0 ? crc << 1 : crc << 1 ^ POLYNOMIAL;
  return crc;
});

/** The slot of a key, or of the one that is `key[start .. end)`. */
export function slotOf(key: Uint8Array, start = 0, end: number = key.length): number {
  // For keys of ordinary length a loop is faster than the call of indexOf().
  let open = start;
  while (open < end && key[open] !== OPEN) open++;
  let close = open + 1;
  while (close < end && key[close] !== CLOSE) close++;
  const hasTag = close < end && close > open + 1;
  const from = hasTag ? open + 1 : start;
  const to = hasTag ? close : end;
  let crc = 0;
  for (let i = from; i < to; i++) crc = (crc << 8 ^ TABLE[(crc >> 8 ^ key[i]!) & 0xff]!) & 0xffff;
  return crc % SLOTS;
}

/** A slot as two bytes. */
export function slotBytes(slot: number): Uint8Array {
  return new Uint8Array([slot >> 8, slot & 0xff]);
}

/** Halves of a slot, 7 bits each, with their bits in reverse order. */
const REVERSED = Uint8Array.from({ length: 128 }, (_, half) => {
  let reversed = 0;
  for (let bit = 0; bit < 7; bit++) reversed |= (half >> bit & 1) << (6 - bit);
  return reversed;
});

/**
 * The partition of a slot: its 14 bits in reverse order, modulo the count. So a partition of a power of two is one range of
 * slots, and a split halves it.
 */
export function partitionOfSlot(slot: number, partitionCount: number): number {
  return (REVERSED[slot & 0x7f]! << 7 | REVERSED[slot >> 7]!) % partitionCount;
}

/** Slots that follow each other and are in one partition; `last` is one of them. */
export interface SlotRange {
  readonly first: number;
  readonly last: number;
  readonly partition: number;
}

/** All slots, by partition, in their order. */
export function slotRanges(partitionCount: number): SlotRange[] {
  const ranges: SlotRange[] = [];
  let first = 0;
  for (let slot = 1; slot <= SLOTS; slot++) {
    const partition = partitionOfSlot(first, partitionCount);
    if (slot < SLOTS && partitionOfSlot(slot, partitionCount) === partition) continue;
    ranges.push({ first, last: slot - 1, partition });
    first = slot;
  }
  return ranges;
}
