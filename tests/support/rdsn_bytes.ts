// Frames of the C++ client of Apache Pegasus as it writes and reads them, made from the description of its header and of
// nothing in src/: field by field, little-endian. docs/internals/clients.md, "Thrift frames".

import { concatBytes, fromUtf8, utf8 } from "../../src/base/bytes.ts";

export const HEADER_BYTES = 192;

/** Every field of a header. */
export interface RdsnHeader {
  readonly headerBytes: number;
  readonly version: number;
  readonly headerCrc: number;
  readonly bodyBytes: number;
  readonly bodyCrc: number;
  readonly id: bigint;
  readonly trace: bigint;
  readonly name: string;
  readonly code: bigint;
  readonly tableId: number;
  readonly partitionIndex: number;
  readonly context: bigint;
  readonly from: bigint;
  readonly timeoutMs: number;
  readonly threadHash: number;
  readonly partitionHash: bigint;
  readonly error: string;
  readonly errorCode: bigint;
}

/** A request; Thrift's binary protocol; may be sent elsewhere. */
export const REQUEST_CONTEXT = 0x441n;
const BACKUP = 0x800n;

/** What a client writes for a request, unless told otherwise. */
const REQUEST: RdsnHeader = {
  version: 0,
  headerBytes: HEADER_BYTES,
  headerCrc: 0,
  bodyBytes: 0,
  bodyCrc: 0,
  id: 0n,
  trace: 0x1122334455667788n,
  name: "",
  code: 0x0000_0000_0000_0123n,
  tableId: 0,
  partitionIndex: 0,
  context: REQUEST_CONTEXT,
  // 10.0.0.9 without a port of its own.
  from: 0x0a000009_0000_0001n,
  timeoutMs: 0,
  threadHash: 0,
  partitionHash: 0n,
  error: "",
  errorCode: 0n,
};

/** Name, place and kind of each field behind the first four bytes. */
const FIELDS: Readonly<Record<keyof RdsnHeader, readonly [at: number, "u32" | "u64" | "text"]>> = {
  version: [4, "u32"],
  headerBytes: [8, "u32"],
  headerCrc: [12, "u32"],
  bodyBytes: [16, "u32"],
  bodyCrc: [20, "u32"],
  id: [24, "u64"],
  trace: [32, "u64"],
  name: [40, "text"],
  code: [88, "u64"],
  tableId: [96, "u32"],
  partitionIndex: [100, "u32"],
  context: [104, "u64"],
  from: [112, "u64"],
  timeoutMs: [120, "u32"],
  threadHash: [124, "u32"],
  partitionHash: [128, "u64"],
  error: [136, "text"],
  errorCode: [184, "u64"],
};

/** A whole frame; fields that are left out are those of a request. */
export function rdsnFrame(fields: Partial<RdsnHeader>, body: Uint8Array): Uint8Array {
  const header = new Uint8Array(HEADER_BYTES);
  const view = new DataView(header.buffer);
  header.set(utf8("RDSN"));
  const all = { ...REQUEST, bodyBytes: body.length, ...fields };
  for (const [name, [at, kind]] of Object.entries(FIELDS)) {
    const value = all[name as keyof RdsnHeader];
    if (kind === "u32") view.setUint32(at, value as number, true);
    else if (kind === "u64") view.setBigUint64(at, value as bigint, true);
    else header.set(utf8(value as string), at);
  }
  return concatBytes([header, body]);
}

/** The fields of the header that begins `bytes`. */
export function rdsnHeader(bytes: Uint8Array): RdsnHeader {
  const view = new DataView(bytes.buffer, bytes.byteOffset, HEADER_BYTES);
  const read = ([at, kind]: (typeof FIELDS)["id"]) => {
    if (kind === "u32") return view.getUint32(at, true);
    if (kind === "u64") return view.getBigUint64(at, true);
    return fromUtf8(bytes.subarray(at, bytes.indexOf(0, at)));
  };
  const fields = Object.entries(FIELDS).map(([name, field]) => [name, read(field)]);
  return Object.fromEntries(fields) as RdsnHeader;
}

/** The context of a request. */
export function requestContext(isBackup: boolean): bigint {
  return isBackup ? REQUEST_CONTEXT | BACKUP : REQUEST_CONTEXT;
}
