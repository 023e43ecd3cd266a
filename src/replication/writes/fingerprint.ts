// What a write asks for, as a number of 32 bits. The exactly-once window keeps it beside the outcome, so that a
// request gets only the answer to its own operation. Invariant: the numbers are part of the format of logs and
// images: servers of different versions compare them. Rules: docs/internals/replication.md, "Exactly once" (§16).

import { utf8 } from "../../base/bytes.ts";
import { crc32 } from "../../base/crc.ts";
import { CHECK_TYPES } from "../../schema/messages/client_rpc.ts";
import type { PutRow, WriteOp } from "./write_op.ts";

/** In place of an expiry: the row is removed. */
const REMOVED = 0xffff_ffff;

/** The fingerprint of an operation; never 0, which stands for "not known". 0.1 us for a row of 100 bytes. */
export function fingerprintOf(op: WriteOp): number {
  return rawFingerprint(op) || 1;
}

function rawFingerprint(op: WriteOp): number {
  switch (op.kind) {
    case "put":
      return op.rows.reduce(withRow, 1);
    case "remove":
      return op.keys.reduce(withBytes, 2);
    case "incr": {
      const halves = [BigInt.asUintN(32, op.increment), BigInt.asUintN(32, op.increment >> 32n)];
      return [...halves.map(Number), op.expireTs].reduce(withNumber, withBytes(3, op.key));
    }
    case "expire":
      return withNumber(withBytes(7, op.key), op.expireTs);
    case "checkAndSet":
      return withRow(withCheck(4, op), op.row);
    case "checkAndMutate":
      return op.mutations.reduce(
        (fingerprint, row) =>
          "remove" in row
            ? withNumber(withBytes(fingerprint, row.key), REMOVED)
            : withRow(fingerprint, row),
        withCheck(5, op),
      );
    case "structure": {
      const watched = op.watched.reduce(
        (fingerprint, { key, version }) =>
          withNumber(withNumber(withBytes(fingerprint, key), version), version / 0x1_0000_0000),
        6,
      );
      return op.commands.reduce(
        (fingerprint, { name, args }) =>
          args.reduce(withBytes, withNumber(withBytes(fingerprint, utf8(name)), args.length)),
        watched,
      );
    }
    case "transaction":
      // The commit and what gives it up are one operation: the later one gets the answer of the first.
      return "name" in op.step ? op.step.name.mark : 0;
    case "openSession":
    case "empty":
    case "sweep":
    case "amend":
    case "merge":
    case "take":
    case "forget":
    case "role":
    case "renew":
    case "adopt":
      return 0;
  }
}

function withRow(fingerprint: number, { key, value, expireTs }: PutRow): number {
  const bytes = withBytes(withBytes(fingerprint, key), value);
  return expireTs === 0 ? bytes : withNumber(bytes, expireTs);
}

function withCheck(
  fingerprint: number,
  op: Extract<WriteOp, { kind: "checkAndSet" | "checkAndMutate" }>,
): number {
  const how = CHECK_TYPES.indexOf(op.checkType) * 2 + (op.returnCheckValue ? 1 : 0);
  return withNumber(withBytes(withBytes(fingerprint, op.checkKey), op.checkOperand), how);
}

/** The length is a part: where one text ends and the next one begins must not be open. */
function withBytes(fingerprint: number, bytes: Uint8Array): number {
  return crc32(bytes, (fingerprint ^ bytes.length) >>> 0);
}

function withNumber(fingerprint: number, value: number): number {
  return Math.imul(fingerprint ^ value, 0x0100_0193) >>> 0;
}
