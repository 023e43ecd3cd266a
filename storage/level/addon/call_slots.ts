// A shared library of Linux calls its exported functions through slots, which the dynamic linker fills with addresses. This
// module finds the slot of a function in the library's file (ELF, 64 bits, little-endian). Invariant: a slot that the linker
// makes read-only is never returned.

import { equalBytes, utf8 } from "../../../src/base/bytes.ts";

/** The first bytes of such a file. */
const MAGIC = new Uint8Array([0x7f, 0x45, 0x4c, 0x46, 2, 1]);
const PT_GNU_RELRO = 0x6474e552;
const SHT_RELA = 4;
/** R_X86_64_JUMP_SLOT and R_AARCH64_JUMP_SLOT. */
const JUMP_SLOTS = [7, 1026];
const SEGMENT_BYTES = 56;
const SECTION_BYTES = 64;
const RELOCATION_BYTES = 24;
const SYMBOL_BYTES = 24;

/** Where the slot of a function is, in bytes from the function; `undefined`: the library has none that may be written. */
export function slotOf(library: Uint8Array, symbol: string): number | undefined {
  if (!equalBytes(library.subarray(0, MAGIC.length), MAGIC)) return undefined;
  const view = new DataView(library.buffer, library.byteOffset, library.length);
  const u16 = (at: number) => view.getUint16(at, true);
  const u32 = (at: number) => view.getUint32(at, true);
  const u64 = (at: number) => Number(view.getBigUint64(at, true));
  const entries = (start: number, count: number, bytes: number) =>
    Array.from({ length: count }, (_, i) => start + i * bytes);

  const readOnly = entries(u64(32), u16(56), SEGMENT_BYTES)
    .filter((at) => u32(at) === PT_GNU_RELRO)
    .map((at) => ({ start: u64(at + 16), end: u64(at + 16) + u64(at + 40) }));
  const sections = entries(u64(40), u16(60), SECTION_BYTES)
    .map((at) => ({
      type: u32(at + 4),
      at: u64(at + 24),
      bytes: u64(at + 32),
      link: u32(at + 40),
    }));
  const name = utf8(`${symbol}\0`);

  for (const { at, bytes, link } of sections.filter(({ type }) => type === SHT_RELA)) {
    const symbols = sections[link]!;
    const names = sections[symbols.link]!;
    for (const relocation of entries(at, bytes / RELOCATION_BYTES, RELOCATION_BYTES)) {
      if (!JUMP_SLOTS.includes(u32(relocation + 8))) continue;
      const entry = symbols.at + u32(relocation + 12) * SYMBOL_BYTES;
      const nameAt = names.at + u32(entry);
      if (!equalBytes(library.subarray(nameAt, nameAt + name.length), name)) continue;
      const [slot, address] = [u64(relocation), u64(entry + 8)];
      const isReadOnly = readOnly.some(({ start, end }) => slot >= start && slot < end);
      // A function of another library has no address here.
      return isReadOnly || address === 0 ? undefined : slot - address;
    }
  }
  return undefined;
}
