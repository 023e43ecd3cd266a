// HyperLogLog: about how many different elements a key has seen, within 1 %, in 12 KiB at most. The value is a string in Redis'
// own format, so that it can be copied from there and back: "HYLL", the encoding, and 16384 registers. Each keeps the longest
// run of zeros among the hashes that belong to it.

import { compareBytes, concatBytes, utf8 } from "../../../../base/bytes.ts";
import { type Command, commandsOf } from "../command.ts";
import type { Args } from "../../values/arguments.ts";
import { integer, OK, Refusal, type Reply } from "../../values/reply.ts";
import type { CommandContext } from "../../view/context.ts";
import { StructureKey } from "../../types/structure_key.ts";
import { stringValue } from "../../types/string_value.ts";
import type { Work } from "../../view/paging.ts";
import { allKeys, firstKey } from "../key_specs.ts";

const INDEX_BITS = 14;
const REGISTERS = 2 ** INDEX_BITS;
/** Bits of a hash that are left. */
const RUN_MAX = 64 - INDEX_BITS;

const MAGIC = utf8("HYLL");
const HEADER_BYTES = 16;
const DENSE = 0;
const SPARSE = 1;
const REGISTER_BITS = 6;
const DENSE_BYTES = HEADER_BYTES + REGISTERS * REGISTER_BITS / 8;
/** Longer ones are stored densely. */
const SPARSE_BYTES_MAX = 3000;
/** In the last byte of the count that Redis keeps in the header: it is out of date. */
const NO_COUNT = 0x80;

/** First bits of what a sparse value is made of: some zeros, many zeros, some registers with the same small value. */
const MANY_ZEROS = 0x40;
const VALUES = 0x80;
const SOME_MAX = 64;
const VALUE_MAX = 32;
const VALUE_RUN_MAX = 4;

const CORRUPT = "INVALIDOBJ Corrupted HLL object detected";

/** @throws {Refusal} If the value is not a HyperLogLog. */
function isDense(stored: Uint8Array): boolean {
  const isOurs = stored.length >= HEADER_BYTES && stored[4]! <= SPARSE &&
    compareBytes(stored.subarray(0, 4), MAGIC) === 0 &&
    (stored[4] === SPARSE || stored.length === DENSE_BYTES);
  if (!isOurs) throw new Refusal("WRONGTYPE Key is not a valid HyperLogLog string value.");
  return stored[4] === DENSE;
}

function getRegister(dense: Uint8Array, index: number): number {
  const bit = index * REGISTER_BITS;
  const at = HEADER_BYTES + (bit >> 3);
  return ((dense[at]! | ((dense[at + 1] ?? 0) << 8)) >> (bit & 7)) & 63;
}

function setRegister(dense: Uint8Array, index: number, value: number): void {
  const bit = index * REGISTER_BITS;
  const at = HEADER_BYTES + (bit >> 3);
  const flipped = (getRegister(dense, index) ^ value) << (bit & 7);
  dense[at]! ^= flipped & 0xff;
  if (flipped > 0xff) dense[at + 1]! ^= flipped >> 8;
}

/** Registers of a stored value. @throws {Refusal} If it is none */
function decode(stored: Uint8Array): Uint8Array {
  const registers = new Uint8Array(REGISTERS);
  if (isDense(stored)) {
    for (let i = 0; i < REGISTERS; i++) registers[i] = getRegister(stored, i);
    return registers;
  }
  let next = 0;
  for (let at = HEADER_BYTES; at < stored.length; at++) {
    const byte = stored[at]!;
    let run = (byte & 63) + 1;
    if (byte >= VALUES) {
      run = (byte & 3) + 1;
      registers.fill(((byte >> 2) & 31) + 1, next, next + run);
    } else if (byte >= MANY_ZEROS) run = (((byte & 63) << 8) | (stored[++at] ?? 0)) + 1;
    next += run;
  }
  if (next !== REGISTERS) throw new Refusal(CORRUPT);
  return registers;
}

function encode(registers: Uint8Array): Uint8Array {
  const header = new Uint8Array(HEADER_BYTES);
  header.set(MAGIC);
  header[HEADER_BYTES - 1] = NO_COUNT;
  const sparse = sparseBytes(registers);
  if (sparse !== undefined) {
    header[4] = SPARSE;
    return concatBytes([header, new Uint8Array(sparse)]);
  }
  const stored = new Uint8Array(DENSE_BYTES);
  stored.set(header);
  for (let i = 0; i < REGISTERS; i++) setRegister(stored, i, registers[i]!);
  return stored;
}

/** Runs of equal registers; `undefined` if they do not fit. */
function sparseBytes(registers: Uint8Array): number[] | undefined {
  const bytes: number[] = [];
  for (let i = 0; i < REGISTERS;) {
    const value = registers[i]!;
    if (value > VALUE_MAX) return undefined;
    const most = value === 0 ? REGISTERS : VALUE_RUN_MAX;
    let run = 1;
    while (run < most && registers[i + run] === value) run++;
    if (value > 0) bytes.push(VALUES | ((value - 1) << 2) | (run - 1));
    else if (run <= SOME_MAX) bytes.push(run - 1);
    else bytes.push(MANY_ZEROS | ((run - 1) >> 8), (run - 1) & 0xff);
    if (bytes.length > SPARSE_BYTES_MAX - HEADER_BYTES) return undefined;
    i += run;
  }
  return bytes;
}

const FACTOR = 0xc6a4a7935bd1e995n;
const SEED = 0xadc83b19n;
const WORD = 8;
const u64 = (value: bigint) => BigInt.asUintN(64, value);

/** MurmurHash64A, as Redis hashes elements. */
function hashOf(element: Uint8Array): bigint {
  const view = new DataView(element.buffer, element.byteOffset, element.length);
  let hash = SEED ^ u64(BigInt(element.length) * FACTOR);
  const whole = element.length - element.length % WORD;
  for (let at = 0; at < whole; at += WORD) {
    const mixed = u64(view.getBigUint64(at, true) * FACTOR);
    hash = u64((hash ^ u64((mixed ^ (mixed >> 47n)) * FACTOR)) * FACTOR);
  }
  if (whole < element.length) {
    let rest = 0n;
    for (let at = element.length - 1; at >= whole; at--) rest = (rest << 8n) | BigInt(element[at]!);
    hash = u64((hash ^ rest) * FACTOR);
  }
  hash = u64((hash ^ (hash >> 47n)) * FACTOR);
  return hash ^ (hash >> 47n);
}

/** The register of an element, and the least value that it has once the element is added. */
function registerOf(element: Uint8Array): { readonly index: number; readonly run: number } {
  const hash = hashOf(element);
  const index = Number(hash & BigInt(REGISTERS - 1));
  let rest = hash >> BigInt(INDEX_BITS);
  let run = 1;
  while (run <= RUN_MAX && (rest & 1n) === 0n) {
    rest >>= 1n;
    run++;
  }
  return { index, run };
}

/** At most one element for each register. PFADD has the same effect and reply with them as with all elements. */
function* decisiveElements(elements: Args): Work<Args> {
  const runs = new Uint8Array(REGISTERS);
  const best = new Map<number, Uint8Array>();
  for (const [i, element] of elements.entries()) {
    if (i % 256 === 0) yield [];
    const { index, run } = registerOf(element);
    if (runs[index]! >= run) continue;
    runs[index] = run;
    best.set(index, element);
  }
  return [...best.values()];
}

/** Adds elements without decoding the other registers. @returns `undefined` if nothing changes. */
function addDense(stored: Uint8Array, elements: Args): Uint8Array | undefined {
  let changed: Uint8Array | undefined;
  for (const element of elements) {
    const { index, run } = registerOf(element);
    if (getRegister(changed ?? stored, index) >= run) continue;
    setRegister(changed ??= new Uint8Array(stored), index, run);
    changed[HEADER_BYTES - 1]! |= NO_COUNT;
  }
  return changed;
}

/** Adds elements to a sparse or new value. @returns `undefined` if nothing changes. */
function addSparse(stored: Uint8Array | undefined, elements: Args): Uint8Array | undefined {
  const registers = stored === undefined ? new Uint8Array(REGISTERS) : decode(stored);
  let isChanged = stored === undefined;
  for (const element of elements) {
    const { index, run } = registerOf(element);
    if (registers[index]! >= run) continue;
    registers[index] = run;
    isChanged = true;
  }
  return isChanged ? encode(registers) : undefined;
}

/** The estimate of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017), which needs no corrections. */
function countOf(registers: Uint8Array): number {
  const counts = Array<number>(64).fill(0);
  for (const value of registers) counts[value]!++;
  let sum = REGISTERS * tau((REGISTERS - counts[RUN_MAX + 1]!) / REGISTERS);
  for (let run = RUN_MAX; run >= 1; run--) sum = (sum + counts[run]!) / 2;
  sum += REGISTERS * sigma(counts[0]! / REGISTERS);
  return Math.round(REGISTERS * REGISTERS / (2 * Math.LN2) / sum);
}

function sigma(share: number): number {
  if (share === 1) return Infinity;
  let [power, weight, sum, before] = [share, 1, share, NaN];
  while (sum !== before) {
    power *= power;
    before = sum;
    sum += power * weight;
    weight *= 2;
  }
  return sum;
}

function tau(share: number): number {
  if (share === 0 || share === 1) return 0;
  let [root, weight, sum, before] = [share, 1, 1 - share, NaN];
  while (sum !== before) {
    root = Math.sqrt(root);
    before = sum;
    weight /= 2;
    sum -= (1 - root) ** 2 * weight;
  }
  return sum / 3;
}

function add(context: CommandContext, [name, ...elements]: Args): Reply {
  const key = new StructureKey(context, name!);
  const head = key.of("string");
  const old = head && stringValue(key, head);
  const value = old !== undefined && isDense(old)
    ? addDense(old, elements)
    : addSparse(old, elements);
  if (value === undefined) return integer(0);
  key.put({ type: "string", expireMs: head?.expireMs ?? key.newExpiry(), value });
  return integer(1);
}

/** To read the registers of a key and compare them. */
const STEPS_PER_KEY = 2000;

/** What several keys have seen together. */
function merged(context: CommandContext, names: Args): Uint8Array {
  const all = new Uint8Array(REGISTERS);
  for (const name of names) {
    const value = stringValue(new StructureKey(context, name));
    if (value === undefined) continue;
    context.pay(STEPS_PER_KEY);
    const registers = decode(value);
    for (let i = 0; i < REGISTERS; i++) if (registers[i]! > all[i]!) all[i] = registers[i]!;
  }
  return all;
}

function merge(context: CommandContext, names: Args): Reply {
  const registers = merged(context, names);
  const key = new StructureKey(context, names[0]!);
  const expireMs = key.of("string")?.expireMs ?? key.newExpiry();
  key.put({ type: "string", expireMs, value: encode(registers) });
  return OK;
}

const command = commandsOf("hyperloglog");

// deno-fmt-ignore
export const HYPERLOGLOG_COMMANDS: readonly Command[] = [
  command("pfadd", -2, "write denyoom fast", add, { keys: firstKey("RW insert"), events: "pfadd", space: "stores", reads: false, replays: false, large: { route: "reduce", reduce: decisiveElements } }),
  command("pfcount", -2, "read", (context, names) => integer(countOf(merged(context, names))), { keys: allKeys("RW access"), large: "none" }),
  command("pfmerge", -2, "write denyoom", merge, { keys: allKeys("RW access insert", "RO access"), events: "pfadd", space: "stores", reads: true, replays: false, large: "none" }),
];
