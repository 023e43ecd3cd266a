// Writes that a cluster of Apache Pegasus ships here, as its duplication does. Invariants: the storage status "invalid
// argument" never leaves, because the sender's process ends at it; every other failure makes it send the same again.
// docs/internals/duplication.md, "Apache Pegasus clusters".

import { EMPTY, fromUtf8, latin } from "../../base/bytes.ts";
import { Err } from "../../base/errors.ts";
import { CLUSTER_ID_MAX } from "../../schema/dup_records.ts";
import { encodeKey, HASH_KEY_BYTES_MAX, isUserKey } from "../../schema/key_format.ts";
import { TakeWrites, type UnreadWrite } from "../../schema/messages/dup_rpc.ts";
import type { RequestOf, ResponseOf } from "../../schema/messages/rpc.ts";
import { type BodyOp, encodeBody } from "../../schema/mutation_body.ts";
import { encodeTombstone, encodeValue, timestampUsOf } from "../../schema/value_format.ts";
import { ThriftError, ThriftReader, type ThriftWriter, Type } from "../binary.ts";
import { blobOf, listOf, nextField, partitionOf } from "../data_message.ts";
import { readRow } from "../data_writes.ts";
import { Status } from "../errors.ts";
import { type Message, Refused } from "../message.ts";

const { BOOL, I8, I32, I64, LIST, STRUCT } = Type;

/** One write of a client there. */
interface Entry {
  timestampUs: number;
  /** Name of the message that the client sent. */
  task: string;
  /** The arguments of that message. */
  raw: Uint8Array;
  cluster: number;
}

/** Fields of an entry. Before 2.3 they stood in the request itself, which had one write. */
const ENTRY = [0, I64, STRUCT, STRUCT, I8, BOOL];

function noEntry(): Entry {
  return { timestampUs: 0, task: "", raw: EMPTY, cluster: 0 };
}

function readEntryField(from: ThriftReader, id: number, entry: Entry): void {
  if (id === 1) entry.timestampUs = from.i53();
  else if (id === 2) entry.task = fromUtf8(from.blob());
  else if (id === 3) entry.raw = from.blob();
  else if (id === 4) entry.cluster = from.u8();
  // Whether to compare versions: here they always are.
  else from.bool();
}

function readEntry(from: ThriftReader): Entry {
  const entry = noEntry();
  for (let id = nextField(from, ENTRY); id >= 0; id = nextField(from, ENTRY)) {
    readEntryField(from, id, entry);
  }
  return entry;
}

function readEntries(from: ThriftReader): Entry[] {
  const single = noEntry();
  let isSingle = false;
  let entries: Entry[] = [];
  for (let id = from.field(); id >= 0; id = from.field()) {
    if (id === 1 && from.type === LIST) entries = listOf(from, readEntry);
    else if (from.type === ENTRY[id]) {
      readEntryField(from, id, single);
      isSingle = true;
    } else from.skip(from.type);
  }
  return isSingle ? [single] : dated(entries);
}

/**
 * A write that was in flight while the sender's replicas changed has lost its timestamp. The sender
 * puts such writes first, so they are dated just before the others of their request. If there are no
 * others, they stay at 0, and the partition chooses a version (write_taker.ts).
 */
function dated(entries: Entry[]): Entry[] {
  const firstUs = entries.reduce(
    (us, { timestampUs }) => Math.min(us, timestampUs || us),
    Infinity,
  );
  if (firstUs === Infinity) return entries;
  return entries.map((entry) =>
    entry.timestampUs === 0 ? { ...entry, timestampUs: firstUs - 1 } : entry
  );
}

const UPDATE = [0, STRUCT, STRUCT, I32, I32];
const MULTI_PUT = [0, STRUCT, LIST, I32];
const MULTI_REMOVE = [0, STRUCT, LIST];
/** A part of a check_and_mutate that deletes its row travels as a put of this type. */
const REMOVES = 4;

/** What writes leave of rows, with their versions. */
class Rows {
  readonly #ops: BodyOp[];
  readonly #us: number;
  readonly #cluster: number;

  constructor({ timestampUs, cluster }: Entry, ops: BodyOp[]) {
    if (timestampUs < 0 || cluster < 1 || cluster > CLUSTER_ID_MAX) {
      const text = `A write of cluster ${cluster} at ${timestampUs} is not a valid row version`;
      throw new Refused(Err.INVALID_DATA, text);
    }
    this.#us = timestampUs;
    this.#cluster = cluster;
    this.#ops = ops;
  }

  put(key: Uint8Array, value: Uint8Array, expireTs: number): void {
    this.#push(key, encodeValue(value, expireTs, this.#us, this.#cluster));
  }

  remove(key: Uint8Array): void {
    this.#push(key, encodeTombstone(this.#us, this.#cluster));
  }

  #push(key: Uint8Array, value: Uint8Array): void {
    if (!isUserKey(key)) throw new Refused(Err.INVALID_DATA, "The key is not a valid row key");
    this.#ops.push({ key, value });
  }
}

function readPut(from: ThriftReader, rows: Rows): void {
  let [key, value] = [EMPTY, EMPTY];
  let [expireTs, kind] = [0, 0];
  // Behind them stand fields for the answer to a conditional write, the last one a blob.
  for (let id = from.field(); id >= 0 && id < UPDATE.length; id = from.field()) {
    if (from.type !== UPDATE[id]) from.skip(from.type);
    else if (id === 1) key = from.blob();
    else if (id === 2) value = from.blob();
    else if (id === 3) expireTs = from.i32() >>> 0;
    else kind = from.i32();
  }
  if (kind === REMOVES) rows.remove(key);
  else rows.put(key, value, expireTs);
}

function readMultiPut(from: ThriftReader, rows: Rows): void {
  let hashKey = EMPTY;
  let kvs: { sortKey: Uint8Array; value: Uint8Array }[] = [];
  let expireTs = 0;
  for (let id = nextField(from, MULTI_PUT); id >= 0; id = nextField(from, MULTI_PUT)) {
    if (id === 1) hashKey = from.blob();
    else if (id === 2) kvs = listOf(from, readRow);
    else expireTs = from.i32() >>> 0;
  }
  for (const { sortKey, value } of kvs) rows.put(keyOf(hashKey, sortKey), value, expireTs);
}

function readMultiRemove(from: ThriftReader, rows: Rows): void {
  let hashKey = EMPTY;
  let sortKeys: Uint8Array[] = [];
  for (let id = nextField(from, MULTI_REMOVE); id >= 0; id = nextField(from, MULTI_REMOVE)) {
    if (id === 1) hashKey = from.blob();
    else sortKeys = listOf(from, blobOf);
  }
  for (const sortKey of sortKeys) rows.remove(keyOf(hashKey, sortKey));
}

function keyOf(hashKey: Uint8Array, sortKey: Uint8Array): Uint8Array {
  if (hashKey.length <= HASH_KEY_BYTES_MAX) return encodeKey(hashKey, sortKey);
  throw new Refused(Err.INVALID_DATA, `A hash key of ${hashKey.length} bytes`);
}

/** The writes that can be repeated: the others are turned into these, or refused at the source. */
const WRITES: Readonly<Record<string, (from: ThriftReader, rows: Rows) => void>> = {
  RPC_RRDB_RRDB_PUT: readPut,
  RPC_RRDB_RRDB_MULTI_PUT: readMultiPut,
  RPC_RRDB_RRDB_REMOVE: (from, rows) => rows.remove(from.blob()),
  RPC_RRDB_RRDB_MULTI_REMOVE: readMultiRemove,
};

/** The rows of an entry, as they are stored. @throws {Refused | ThriftError} */
function readWrite(entry: Entry, ops: BodyOp[]): void {
  const read = WRITES[entry.task];
  if (read === undefined) {
    throw new Refused(Err.INVALID_DATA, `"${entry.task}" is not an idempotent write`);
  }
  const from = new ThriftReader(entry.raw);
  // Clients in C++ name it 0, others 1: there is one argument.
  if (from.field() < 0 || from.type !== STRUCT) throw new ThriftError("The write has no arguments");
  read(from, new Rows(entry, ops));
}

/** Of the writes to one key with the same timestamp, keeps the last. Their values would decide otherwise. */
function lastOfEachVersion(ops: readonly BodyOp[]): readonly BodyOp[] {
  if (ops.length < 2) return ops;
  const nameOf = ({ key, value }: BodyOp) => `${timestampUsOf(value!)} ${latin(key)}`;
  return [...new Map(ops.map((op) => [nameOf(op), op])).values()];
}

/** @throws {unknown} What is no fault of the write */
function unreadOf({ task, raw: message, timestampUs }: Entry, error: unknown): UnreadWrite {
  if (!(error instanceof Refused) && !(error instanceof ThriftError)) throw error;
  // The bytes are gone when the next message comes.
  return { reason: error.message, task, message: message.slice(), us: Math.max(0, timestampUs) };
}

type Request = RequestOf<typeof TakeWrites>;

/** See the file comment. */
export const DUPLICATE: Message<Request, ResponseOf<typeof TakeWrites>> = {
  name: "RPC_RRDB_RRDB_DUPLICATE",
  rpc: TakeWrites,
  read(from, asked) {
    const partition = partitionOf(asked);
    const at = from.at;
    const ops: BodyOp[] = [];
    const unread: UnreadWrite[] = [];
    let entries: Entry[] = [];
    try {
      entries = readEntries(from);
    } catch (error) {
      const whole = { ...noEntry(), task: DUPLICATE.name, raw: from.bytes.slice(at, from.end) };
      unread.push(unreadOf(whole, error));
    }
    for (const entry of entries) {
      const count = ops.length;
      try {
        readWrite(entry, ops);
      } catch (error) {
        ops.length = count;
        unread.push(unreadOf(entry, error));
      }
    }
    const rest = { isExact: false, isChosen: false, problem: unread[0]?.reason ?? "", unread };
    const rows = encodeBody([], lastOfEachVersion(ops));
    return { partition, cluster: entries[0]?.cluster ?? 0, rows, ...rest };
  },
  write(to) {
    writeResponse(to, Status.OK, "");
  },
  writeError(to, code, detail) {
    if (!FAULTS.has(code)) return false;
    writeResponse(to, Status.ABORTED, detail);
    return true;
  },
};

/** Failures that no other route and no other server mend: the sender logs them, and comes again after a second. */
const FAULTS: ReadonlySet<number> = new Set([
  ...[Err.INVALID_ARGUMENT, Err.INVALID_DATA, Err.TRY_AGAIN],
]);

function writeResponse(to: ThriftWriter, status: number, hint: string): void {
  to.i32Field(1, status);
  if (hint !== "") to.textField(2, hint);
}
