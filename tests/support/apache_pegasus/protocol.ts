// The Thrift protocol of Apache Pegasus for tests. It imports nothing from the product, so that a mistake in the product's
// codec cannot cancel itself out. Keys and values are latin1 strings, with one character per byte.

// deno-lint-ignore-file no-explicit-any

import { Buffer } from "node:buffer";

/** "blob", "address", "gpid" and "hostPort" are declared as structs, but have encodings of their own. */
type Scalar = "bool" | "i8" | "i32" | "i64" | "string" | "blob" | "address" | "gpid" | "hostPort";
/** A struct is written as `{ "1 name": type }`, a list as `[type]`, and a map as `[key, value]`. */
export type Schema = Scalar | readonly Schema[] | { readonly [field: string]: Schema };

const TAGS: Record<string, number> = { bool: 2, i8: 3, i32: 8, i64: 10, string: 11 };
const [STRUCT, MAP, LIST] = [12, 13, 15];

function tagOf(schema: Schema): number {
  if (Array.isArray(schema)) return schema.length === 1 ? LIST : MAP;
  return typeof schema === "string" && TAGS[schema] || STRUCT;
}

function fieldsOf(schema: Schema): [id: number, name: string, type: Schema][] {
  return Object.entries(schema).map(([key, type]) => [parseInt(key), key.split(" ")[1]!, type]);
}

/** A big-endian integer of the given number of bytes. */
export function int(bytes: number, value: number | bigint): Buffer {
  const hex = BigInt.asUintN(8 * bytes, BigInt(value)).toString(16);
  return Buffer.from(hex.padStart(2 * bytes, "0"), "hex");
}

export function encode(schema: Schema, value: any): Buffer {
  switch (schema) {
    case "bool":
    case "i8":
      return int(1, Number(value));
    case "i32":
      return int(4, value);
    case "i64":
      return int(8, value);
    case "string":
    case "blob":
      return Buffer.concat([int(4, value.length), Buffer.from(value, "latin1")]);
    case "address": {
      const [a, b, c, d, port] = value.split(/[.:]/).map(Number);
      return Buffer.concat([Buffer.from([a, b, c, d]), int(2, port), int(2, 1)]);
    }
    case "gpid":
      return Buffer.concat([int(4, value.index), int(4, value.table)]);
    case "hostPort": {
      const [host, port] = value.split(":");
      return Buffer.concat([encode("string", host), int(2, Number(port)), int(1, 1)]);
    }
  }
  if (Array.isArray(schema)) {
    const items: any[][] = schema.length === 1 ? value.map((one: any) => [one]) : [...value];
    const parts = items.flatMap((item) => schema.map((type, i) => encode(type, item[i])));
    return Buffer.concat([Buffer.from(schema.map(tagOf)), int(4, items.length), ...parts]);
  }
  const parts = fieldsOf(schema).flatMap(([id, name, type]) =>
    value[name] === undefined ? [] : [int(1, tagOf(type)), int(2, id), encode(type, value[name])]
  );
  return Buffer.concat([...parts, int(1, 0)]);
}

export class Reader {
  constructor(readonly bytes: Buffer, public at = 0) {}

  take(count: number): Buffer {
    if (count < 0 || this.at + count > this.bytes.length) throw new Error("Truncated message");
    return this.bytes.subarray(this.at, this.at += count);
  }

  read(schema: Schema): any {
    switch (schema) {
      case "bool":
        return this.take(1)[0] !== 0;
      case "i8":
        return this.take(1)[0];
      case "i32":
        return this.take(4).readInt32BE();
      case "i64":
        return this.take(8).readBigInt64BE();
      case "string":
      case "blob":
        return this.take(this.read("i32")).toString("latin1");
      case "address": {
        const packed = this.take(8);
        return `${packed.subarray(0, 4).join(".")}:${packed.readUInt16BE(4)}`;
      }
      case "gpid":
        return { index: this.read("i32"), table: this.read("i32") };
      case "hostPort":
        return `${this.read("string")}:${this.take(3).readUInt16BE()}`;
    }
    if (Array.isArray(schema)) {
      this.take(schema.length);
      const readItem = () => schema.map((type) => this.read(type));
      const items = Array.from({ length: this.read("i32") }, readItem);
      return schema.length === 1 ? items.map(([one]) => one) : new Map(items as any);
    }
    const value: any = {};
    for (let tag = this.read("i8"); tag !== 0; tag = this.read("i8")) {
      const id = this.take(2).readInt16BE();
      const [, name, type] = fieldsOf(schema).find((field) => field[0] === id) ?? [];
      const scalar = Object.keys(TAGS).find((one) => TAGS[one] === tag) as Scalar | undefined;
      if (type !== undefined && tagOf(type) === tag) value[name!] = this.read(type);
      else if (scalar !== undefined) this.read(scalar);
      else throw new Error(`Field ${id} of type ${tag} cannot be skipped`);
    }
    return value;
  }

  /** Reads the only argument or the result of a call, whatever its field ID is. */
  readOnly(schema: Schema): any {
    this.take(3);
    return this.read(schema);
  }
}

/** Encodes the only argument or the result of a call. */
export function encodeOnly(id: number, schema: Schema, value: any): Buffer {
  return encode({ [`${id} only`]: schema }, { only: value });
}

/** The partition of a key: CRC-64/NVME of the hash key, or of the sort key if that is empty. */
export function hashOf(key: string): bigint {
  const length = 256 * key.charCodeAt(0) + key.charCodeAt(1);
  let crc = 0xffff_ffff_ffff_ffffn;
  for (
    const byte of Buffer.from(length === 0 ? key.slice(2) : key.slice(2, 2 + length), "latin1")
  ) {
    crc ^= BigInt(byte);
    for (let bit = 0; bit < 8; bit++) crc = crc >> 1n ^ (crc & 1n) * 0x9a6c_9329_ac4b_c9b5n;
  }
  return crc ^ 0xffff_ffff_ffff_ffffn;
}

export function keyOf(hashKey: string, sortKey: string): string {
  return String.fromCharCode(hashKey.length >> 8, hashKey.length & 255) + hashKey + sortKey;
}

/** The current time as expiry times count it, in seconds since 2016. */
export function nowSeconds(): number {
  return Math.floor(Date.now() / 1000) - 1_451_606_400;
}

export const REQUEST_HEADER = {
  "1 table": "i32",
  "2 index": "i32",
  "3 timeoutMs": "i32",
  "4 hash": "i64",
} as const;

/** A shipped write. Before 2.4, it is the whole request. */
export const ENTRY = {
  "1 us": "i64",
  "2 task": "blob",
  "3 raw": "blob",
  "4 cluster": "i8",
  "5 verify": "bool",
} as const;

const ERR = { "1 err": "blob" } as const;
const STATUS = { "1 error": "i32" } as const;
const ENVS = ["string", "string"] as const;
const BATCH = {
  ...STATUS,
  "2 rows": [{ "1 key": "blob", "2 value": "blob", "3 expiry": "i32" }],
  "3 context": "i64",
} as const;

/** The request and the response of each call. */
export const CALLS = {
  RPC_CLI_CLI_CALL: [{ "1 command": "string", "2 args": ["string"] }, "string"],
  RPC_NEGOTIATION: [{ "1 status": "i32", "2 data": "blob" }, {
    "1 status": "i32",
    "2 data": "blob",
  }],
  RPC_CM_LIST_APPS: [{ "1 status": "i32" }, {
    ...ERR,
    "2 tables": [{
      "1 status": "i32",
      "3 name": "string",
      "4 id": "i32",
      "5 count": "i32",
      "6 envs": ENVS,
      "8 replicas": "i32",
    }],
  }],
  RPC_CM_CREATE_APP: [{
    "1 name": "string",
    "2 options": {
      "1 count": "i32",
      "2 replicas": "i32",
      "3 mayExist": "bool",
      "4 type": "string",
      "5 isStateful": "bool",
      "6 envs": ENVS,
    },
  }, ERR],
  RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX: [{ "1 name": "string", "2 indexes": ["i32"] }, {
    ...ERR,
    "2 id": "i32",
    "3 count": "i32",
    "5 partitions": [{
      "1 gpid": "gpid",
      "2 ballot": "i64",
      "4 primary": "address",
      "5 secondaries": ["address"],
      "6 dropped": ["address"],
      "9 hostPrimary": "hostPort",
      "10 hostSecondaries": ["hostPort"],
      "11 hostDropped": ["hostPort"],
    }],
  }],
  RPC_CM_UPDATE_APP_ENV: [
    { "1 name": "string", "2 op": "i32", "3 keys": ["string"], "4 values": ["string"] },
    ERR,
  ],
  RPC_CM_ADD_DUPLICATION: [
    { "1 name": "string", "2 cluster": "string", "3 checkpoint": "bool" },
    { ...ERR, "3 id": "i32", "4 hint": "string" },
  ],
  RPC_CM_MODIFY_DUPLICATION: [{ "1 name": "string", "2 id": "i32", "3 status": "i32" }, ERR],
  // Field 5, the progress, is declared in every version and sent by none.
  RPC_CM_QUERY_DUPLICATION: [{ "1 name": "string" }, {
    ...ERR,
    "4 entries": [{
      "1 id": "i32",
      "2 status": "i32",
      "3 cluster": "string",
      "11 states": ["i32", { "1 confirmed": "i64", "2 committed": "i64" }],
    }],
  }],
  RPC_RRDB_RRDB_PUT: [{ "1 key": "blob", "2 value": "blob", "3 expiry": "i32" }, STATUS],
  RPC_RRDB_RRDB_REMOVE: ["blob", STATUS],
  RPC_RRDB_RRDB_DUPLICATE: [{ "1 entries": [ENTRY] }, { ...STATUS, "2 hint": "string" }],
  RPC_RRDB_RRDB_GET_SCANNER: [{
    "1 start": "blob",
    "2 stop": "blob",
    "3 hasStart": "bool",
    "4 hasStop": "bool",
    "5 size": "i32",
    "8 hashPattern": "blob",
    "10 sortPattern": "blob",
    "12 withExpiry": "bool",
    "13 isFull": "bool",
  }, BATCH],
  RPC_RRDB_RRDB_SCAN: [{ "1 context": "i64" }, BATCH],
} as const satisfies Record<string, readonly [Schema, Schema]>;

export type CallName = keyof typeof CALLS;

/** Returns a handler for the chunks of a connection that calls `onFrame` with each whole frame. */
export function splitFrames(
  lengthOf: (start: Buffer) => number,
  onFrame: (frame: Buffer) => void,
): (chunk: Buffer) => void {
  let held = Buffer.alloc(0);
  return (chunk) => {
    held = Buffer.concat([held, chunk]);
    // No frame is shorter than 16 bytes.
    while (held.length >= 16 && held.length >= lengthOf(held)) {
      const frame = held.subarray(0, lengthOf(held));
      held = held.subarray(frame.length);
      onFrame(frame);
    }
  };
}
