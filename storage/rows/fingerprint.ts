// What a write asks for, as a number of 32 bits. The exactly-once window keeps it beside the outcome, so that a
// request gets only the answer to its own operation. Invariant: the numbers are part of the format of logs and
// images: servers of different versions compare them. Rules: docs/internals/replication.md, "Exactly once" (§16).

import { utf8 } from "../../src/base/bytes.ts";
import { crc32 } from "../../src/base/crc.ts";
import { CHECK_TYPES } from "../../src/schema/messages/client_rpc.ts";
import type { OpOf, PutRow } from "./write_op.ts";

/** In place of an expiry: the row is removed. */
const REMOVED = 0xffff_ffff;

/** The name of the last Redis command. The native checksum of a new array costs an allocation outside of the heap. */
let lastName = { text: "", bytes: utf8("") };

export function ofIncr(op: OpOf<"incr">): number {
  const halves = [BigInt.asUintN(32, op.increment), BigInt.asUintN(32, op.increment >> 32n)];
  return [...halves.map(Number), op.expireTs].reduce(withNumber, withBytes(3, op.key));
}

export function ofCheckAndMutate(op: OpOf<"checkAndMutate">): number {
  return op.mutations.reduce(
    (fingerprint, row) =>
      "remove" in row
        ? withNumber(withBytes(fingerprint, row.key), REMOVED)
        : withRow(fingerprint, row),
    withCheck(5, op),
  );
}

export function ofStructure(op: OpOf<"structure">): number {
  const watched = op.watched.reduce(
    (fingerprint, { key, version }) =>
      withNumber(withNumber(withBytes(fingerprint, key), version), version / 0x1_0000_0000),
    6,
  );
  let fingerprint = watched;
  for (const { name, args } of op.commands) {
    if (name !== lastName.text) lastName = { text: name, bytes: utf8(name) };
    fingerprint = withNumber(withBytes(fingerprint, lastName.bytes), args.length);
    for (const arg of args) fingerprint = withBytes(fingerprint, arg);
  }
  return fingerprint;
}

export function withRow(fingerprint: number, { key, value, expireTs }: PutRow): number {
  const bytes = withBytes(withBytes(fingerprint, key), value);
  return expireTs === 0 ? bytes : withNumber(bytes, expireTs);
}

export function withCheck(
  fingerprint: number,
  op: OpOf<"checkAndSet" | "checkAndMutate">,
): number {
  const how = CHECK_TYPES.indexOf(op.checkType) * 2 + (op.returnCheckValue ? 1 : 0);
  return withNumber(withBytes(withBytes(fingerprint, op.checkKey), op.checkOperand), how);
}

/** The length is a part: where one text ends and the next one begins must not be open. */
export function withBytes(fingerprint: number, bytes: Uint8Array): number {
  return crc32(bytes, (fingerprint ^ bytes.length) >>> 0);
}

export function withNumber(fingerprint: number, value: number): number {
  return Math.imul(fingerprint ^ value, 0x0100_0193) >>> 0;
}
