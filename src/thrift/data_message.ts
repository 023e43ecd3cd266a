// What the data messages have in common: the partition they name, keys, filters, limits of lists, and how the fields of
// an answer end. Every field that is not optional is written in every answer, also when it is empty: clients read it
// whatever `error` says. docs/develop/pegasus-clients.md, "Data".

import { EMPTY, utf8 } from "../base/bytes.ts";
import { Err } from "../base/errors.ts";
import { PARTITION_INDEX_END, partitionId } from "../base/ids.ts";
import { LIST_MAX, Scan } from "../schema/messages/client_rpc.ts";
import type { Filter } from "../schema/types.ts";
import { type ThriftReader, type ThriftWriter, Type } from "./binary.ts";
import { storageStatus } from "./errors.ts";
import { type Answerer, type Asked, type Message, Refused } from "./message.ts";

/** Bytes between the begin of a response and the value of its first field, which is always `error`. */
const ERROR_AT = 3;

/** What one data message is. */
export interface DataMessage<Q, A>
  extends Pick<Message<Q, A>, "rpc" | "isWrite" | "read" | "next"> {
  /** Behind "RPC_RRDB_RRDB_". */
  readonly name: string;
  /** Writes all fields, `error` first. */
  readonly write: Message<Q, A>["write"];
  /** The answer whose fields stand beside an error. */
  readonly nothing: () => A;
}

/** The message of a declaration. */
export function dataMessage<Q, A>(declared: DataMessage<Q, A>): Message<Q, A> {
  const { rpc, nothing, write } = declared;
  const isScan = rpc === (Scan as unknown);
  return {
    ...declared,
    name: `RPC_RRDB_RRDB_${declared.name}`,
    writeError(to, code, _detail, asked, by) {
      const status = storageStatus(code, isScan);
      if (status === undefined) return false;
      const at = to.out.end + ERROR_AT;
      write(to, nothing(), asked, by);
      to.patch(at, status);
      return true;
    },
  };
}

/** @throws {Refused} If the frame's head names no partition. */
export function partitionOf({ tableId, partitionIndex }: Asked): number {
  if (tableId > 0 && partitionIndex >= 0 && partitionIndex < PARTITION_INDEX_END) {
    return partitionId(tableId, partitionIndex);
  }
  throw new Refused(Err.OBJECT_NOT_FOUND, `There is no partition ${tableId}.${partitionIndex}`);
}

/** Head of every linearizable read, and of one that a secondary may answer. */
export function readHead(asked: Asked) {
  return { partition: partitionOf(asked), stale: asked.isBackup, stalenessMaxMs: 0 };
}

/** The hash key of a request for rows of one. @throws {Refused} If it is empty: such rows are in all partitions */
export function groupKey(hashKey: Uint8Array): Uint8Array {
  if (hashKey.length > 0) return hashKey;
  throw new Refused(Err.INVALID_ARGUMENT, "The hash key is empty");
}

/**
 * Goes to the next field of a struct that is one of `types`, the types of its fields by their ids. Others are skipped, as
 * every reader of Thrift does.
 *
 * @returns Its id; -1 at the struct's end.
 */
export function nextField(from: ThriftReader, types: readonly number[]): number {
  for (let id = from.field(); id >= 0; id = from.field()) {
    if (types[id] === from.type) return id;
    from.skip(from.type);
  }
  return -1;
}

/** A list of structs or blobs, each read by `element`. @throws {Refused} If it is longer than one of ours may be */
export function listOf<T>(from: ThriftReader, element: (from: ThriftReader) => T): T[] {
  const count = from.list(Type.STRUCT);
  if (count > LIST_MAX) {
    throw new Refused(Err.INVALID_DATA, `A list of ${count} elements: ${LIST_MAX} are allowed`);
  }
  const list = new Array<T>(count);
  for (let i = 0; i < count; i++) list[i] = element(from);
  return list;
}

export function blobOf(from: ThriftReader): Uint8Array {
  return from.blob();
}

const FILTER_TYPES: readonly Filter["type"][] = ["none", "anywhere", "prefix", "postfix"];

/** Everything passes: most requests have no filter. */
export const NO_FILTER: Filter = { type: "none", pattern: EMPTY };

/** @throws {Refused} If there is no such filter */
export function filterOf(type: number, pattern: Uint8Array): Filter {
  if (type === 0) return NO_FILTER;
  const name = FILTER_TYPES[type];
  if (name !== undefined) return { type: name, pattern };
  throw new Refused(Err.INVALID_ARGUMENT, `Filter type is ${type}: expected 0 to 3`);
}

/** The last address that was written, and its bytes: a server has one. */
let server = "";
let serverBytes: Uint8Array = EMPTY;

/** Writes who answers for which partition: `app_id`, `partition_index` behind it. */
export function writePartition(to: ThriftWriter, id: number, asked: Asked): void {
  to.i32Field(id, asked.tableId);
  to.i32Field(id + 1, asked.partitionIndex);
}

export function writeServer(to: ThriftWriter, id: number, by: Answerer): void {
  if (by.server !== server) {
    server = by.server;
    serverBytes = utf8(server);
  }
  to.field(Type.STRING, id);
  to.blob(serverBytes);
}
