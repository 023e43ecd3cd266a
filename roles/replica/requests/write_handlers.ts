// Client writes at the border of a replica server: decoded requests become WriteOps, and what breaks a
// documented limit is refused here, before anything happened. Deciding and executing is the core's business.
// Semantics and limits: docs/reference/data-operations.md.

import type { OctalOption } from "../../../src/schema/int64_text.ts";
import { ByteSlab } from "../../../src/base/byte_slab.ts";
import { EMPTY } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import type { WriteRequest } from "../../../src/replication/io.ts";
import type { PutRow, WriteOp } from "../../../storage/rows/write_op.ts";
import type { RpcServer } from "../../../src/rpc/contract.ts";
import { OR_GUEST } from "../../../src/schema/access.ts";
import {
  BatchPut,
  CHECK_TYPES,
  CheckAndMutate,
  CheckAndSet,
  CloseSession,
  Expire,
  Incr,
  MultiPut,
  MultiRemove,
  OpenSession,
  Put,
  Remove,
} from "../../../src/schema/messages/client_rpc.ts";
import { encodeKey, HASH_KEY_BYTES_MAX, isUserKey } from "../../../src/schema/key_format.ts";
import type { RequestOf, Rpc } from "../../../src/schema/messages/rpc.ts";
import {
  checkAndMutateBytes,
  checkAndSetBytes,
  multiPutBytes,
  multiRemoveBytes,
  rawKeyBytes,
  sizeProblem,
  TRANSACTION_BYTES_MAX,
  WRITE_BYTES_MAX,
} from "../../../src/schema/messages/write_size.ts";
import type { WriteCall } from "../driver/write_calls.ts";
import { type Admission, userOf } from "./admission.ts";

/** Estimated bytes that a write costs beyond its keys and values. */
const WRITE_OVERHEAD_BYTES = 64;

interface WriteHead {
  readonly partition: number;
  readonly session: number;
  readonly sequence: number;
  readonly answeredBelow: number;
  readonly follows: number;
  readonly revision: number | undefined;
}

type WriteRpc<Q> = Rpc<Q, { readonly decree: number; readonly result: Uint8Array | undefined }>;

/** Takes a checked write for a partition, or answers it. */
export type SubmitWrite = (
  partition: number,
  request: WriteRequest<WriteOp>,
  call: WriteCall,
  rights: number,
) => void;

/** What a request asks for, or why it is refused. */
export type Decoded =
  | { readonly op: WriteOp; readonly bytes: number }
  | { readonly error: number; readonly detail: string };

/** Keys of many rows; they go when the write has become a mutation. */
const slab = new ByteSlab();

/** Builds what the replication core takes for a client write. @param bytes The size of its keys and values. */
export function writeRequestOf(
  head: WriteHead,
  call: WriteCall,
  op: WriteOp,
  bytes: number,
): WriteRequest<WriteOp> {
  return {
    token: call,
    op,
    session: head.session,
    sequence: head.sequence,
    answeredBelow: head.answeredBelow,
    user: userOf(call),
    follows: head.follows,
    revision: head.revision,
    bytes: bytes + WRITE_OVERHEAD_BYTES,
    times: undefined,
  };
}

/** Registers the handlers of all client writes. */
export function registerWrites(server: RpcServer, submit: SubmitWrite): void {
  function write<Q extends WriteHead>(rpc: WriteRpc<Q>, decode: (request: Q) => Decoded): void {
    server.handle(rpc, (request, call) => {
      const decoded = decode(request);
      if ("error" in decoded) return call.fail(decoded.error, decoded.detail);
      submit(
        request.partition,
        writeRequestOf(request, call, decoded.op, decoded.bytes),
        call,
        rpc.rights,
      );
    });
  }
  server.handle(OpenSession, (request, call) => {
    const op: WriteOp = { kind: "openSession" };
    const head = { session: 0, sequence: 0, answeredBelow: 0, user: userOf(call) };
    const write = { token: call, op, ...head, bytes: WRITE_OVERHEAD_BYTES };
    // A guest needs a session to publish exactly once.
    submit(request.partition, write, call, OpenSession.rights | OR_GUEST);
  });
  write(Put, decodePut);
  write(Remove, decodeRemove);
  write(MultiPut, decodeMultiPut);
  write(BatchPut, decodeBatchPut);
  write(MultiRemove, decodeMultiRemove);
  write(Incr, decodeIncr);
  write(Expire, decodeExpire);
  write(CheckAndSet, decodeCheckAndSet);
  write(CheckAndMutate, decodeCheckAndMutate);
}

/** Registers the handler of `close_session`, which writes nothing itself. */
export function registerCloseSession(server: RpcServer, admission: Admission): void {
  server.handle(CloseSession, ({ partition, session }, call) => {
    const driver = admission.find(partition, call, CloseSession.rights | OR_GUEST);
    if (driver === undefined) return;
    driver.deliver({ kind: "sessionClosed", session, user: userOf(call) });
    call.reply({});
  });
}

function invalid(detail: string): Decoded {
  return { error: Err.INVALID_DATA, detail };
}

const BAD_KEY = invalid(
  `Row key is malformed: expected a 2-byte hash key length of at most ${HASH_KEY_BYTES_MAX}, ` +
    "the hash key and the sort key",
);
const BAD_HASH_KEY = invalid(`Hash key is longer than ${HASH_KEY_BYTES_MAX} bytes`);

function checked(op: WriteOp, bytes: number): Decoded {
  const problem = sizeProblem(bytes);
  return problem === undefined ? { op, bytes } : invalid(problem);
}

/** A put is the most frequent request: no intermediate lists. */
export function decodePut(request: RequestOf<typeof Put>): Decoded {
  const { key, value, expireTs } = request;
  if (!isUserKey(key)) return BAD_KEY;
  return checked(
    { kind: "put", rows: [{ key, value, expireTs }] },
    rawKeyBytes(key) + value.length,
  );
}

export function decodeRemove(request: RequestOf<typeof Remove>): Decoded {
  const { key } = request;
  if (!isUserKey(key)) return BAD_KEY;
  return checked({ kind: "remove", keys: [key], returnCount: false }, rawKeyBytes(key));
}

export function decodeMultiPut(request: RequestOf<typeof MultiPut>): Decoded {
  const { hashKey, expireTs } = request;
  if (hashKey.length > HASH_KEY_BYTES_MAX) return BAD_HASH_KEY;
  const bytes = multiPutBytes(request);
  // Sizes first: nothing is copied for a request that is refused.
  if (bytes > WRITE_BYTES_MAX) return checked({ kind: "empty" }, bytes);
  const rows = request.rows.map((row): PutRow => {
    return { key: encodeKey(hashKey, row.sortKey, slab), value: row.value, expireTs };
  });
  return checked({ kind: "put", rows }, bytes);
}

function decodeBatchPut({ rows }: RequestOf<typeof BatchPut>): Decoded {
  const bytes = rows.dataBytes;
  // A restore sends a large Redis value alone.
  const bytesMax = rows.count === 1 ? TRANSACTION_BYTES_MAX : WRITE_BYTES_MAX;
  if (bytes > bytesMax) return checked({ kind: "empty" }, bytes);
  const puts: PutRow[] = [];
  for (const { key, value = EMPTY, expireTs = 0 } of rows.toArray()) {
    if (!isUserKey(key)) return BAD_KEY;
    puts.push({ key, value, expireTs });
  }
  return { op: { kind: "put", rows: puts, isMixed: true }, bytes };
}

export function decodeMultiRemove(request: RequestOf<typeof MultiRemove>): Decoded {
  const { hashKey, sortKeys } = request;
  if (hashKey.length > HASH_KEY_BYTES_MAX) return BAD_HASH_KEY;
  const bytes = multiRemoveBytes(request);
  if (bytes > WRITE_BYTES_MAX) return checked({ kind: "empty" }, bytes);
  const keys = sortKeys.map((sortKey) => encodeKey(hashKey, sortKey));
  return checked({ kind: "remove", keys, returnCount: true }, bytes);
}

export function decodeIncr(request: RequestOf<typeof Incr> & OctalOption): Decoded {
  const { key, increment, expireTs, readsOctal } = request;
  if (!isUserKey(key)) return BAD_KEY;
  return checked({ kind: "incr", key, increment, expireTs, readsOctal }, rawKeyBytes(key));
}

function decodeExpire({ key, expireTs }: RequestOf<typeof Expire>): Decoded {
  if (!isUserKey(key)) return BAD_KEY;
  return checked({ kind: "expire", key, expireTs }, rawKeyBytes(key));
}

interface CheckHead extends OctalOption {
  readonly hashKey: Uint8Array;
  readonly checkSortKey: Uint8Array;
  readonly checkType: number;
  readonly checkOperand: Uint8Array;
  readonly returnCheckValue: boolean;
}

function decodeCheck(request: CheckHead) {
  const checkType = CHECK_TYPES[request.checkType];
  if (checkType === undefined) return undefined;
  const { checkOperand, returnCheckValue, readsOctal } = request;
  const checkKey = encodeKey(request.hashKey, request.checkSortKey);
  return { checkKey, checkType, checkOperand, returnCheckValue, readsOctal };
}

function badCheckType(checkType: number): Decoded {
  const detail = `Check type is ${checkType}: expected 0 to ${CHECK_TYPES.length - 1}`;
  return { error: Err.INVALID_ARGUMENT, detail };
}

export function decodeCheckAndSet(request: RequestOf<typeof CheckAndSet>): Decoded {
  const { hashKey, setValue: value, expireTs, checkSortKey } = request;
  if (hashKey.length > HASH_KEY_BYTES_MAX) return BAD_HASH_KEY;
  const check = decodeCheck(request);
  if (check === undefined) return badCheckType(request.checkType);
  const key = encodeKey(hashKey, request.setSortKey ?? checkSortKey);
  const op: WriteOp = { kind: "checkAndSet", row: { key, value, expireTs }, ...check };
  return checked(op, checkAndSetBytes(request));
}

export function decodeCheckAndMutate(request: RequestOf<typeof CheckAndMutate>): Decoded {
  const { hashKey } = request;
  if (hashKey.length > HASH_KEY_BYTES_MAX) return BAD_HASH_KEY;
  const check = decodeCheck(request);
  if (check === undefined) return badCheckType(request.checkType);
  const bytes = checkAndMutateBytes(request);
  if (bytes > WRITE_BYTES_MAX) return checked({ kind: "empty" }, bytes);
  const mutations = request.mutations.map(({ kind, sortKey, value, expireTs }) => {
    const key = encodeKey(hashKey, sortKey);
    return kind === "put" ? { key, value, expireTs } : { key, remove: true } as const;
  });
  return checked({ kind: "checkAndMutate", mutations, ...check }, bytes);
}
