// What clients of Apache Pegasus are told when something goes wrong.

import assert from "node:assert/strict";
import { adviceOf, Err, TABLE_LIMIT_REACHED } from "../../../src/base/errors.ts";
import { errorTable } from "../../support/error_table.ts";
import {
  CopyRefusals,
  frameError,
  metaError,
  Status,
  storageStatus,
} from "../../../src/thrift/errors.ts";

/** Error names that the Java, Go, Python, Node.js and C++ clients have all had since their first releases. */
const COMMON: ReadonlySet<string> = new Set(
  `OK UNKNOWN SERVICE_NOT_FOUND SERVICE_ALREADY_RUNNING IO_PENDING TIMEOUT SERVICE_NOT_ACTIVE BUSY
  NETWORK_INIT_FAILED FORWARD_TO_OTHERS OBJECT_NOT_FOUND HANDLER_NOT_FOUND LEARN_FILE_FAILED
  GET_LEARN_STATE_FAILED INVALID_VERSION INVALID_PARAMETERS CAPACITY_EXCEEDED INVALID_STATE
  INACTIVE_STATE NOT_ENOUGH_MEMBER FILE_OPERATION_FAILED HANDLE_EOF WRONG_CHECKSUM INVALID_DATA
  INVALID_HANDLE INCOMPLETE_DATA VERSION_OUTDATED PATH_NOT_FOUND PATH_ALREADY_EXIST
  ADDRESS_ALREADY_USED STATE_FREEZED LOCAL_APP_FAILURE BIND_IOCP_FAILED NETWORK_START_FAILED
  NOT_IMPLEMENTED CHECKPOINT_FAILED WRONG_TIMING NO_NEED_OPERATE CORRUPTION TRY_AGAIN
  CLUSTER_NOT_FOUND CLUSTER_ALREADY_EXIST SERVICE_ALREADY_EXIST INJECTED REPLICATION_FAILURE
  APP_EXIST APP_NOT_EXIST BUSY_CREATING BUSY_DROPPING NETWORK_FAILURE UNDER_RECOVERY
  OPERATION_DISABLED EXPIRED LOCK_ALREADY_EXIST HOLD_BY_OTHERS RECURSIVE_LOCK NO_OWNER
  NODE_ALREADY_EXIST INCONSISTENT_STATE ARRAY_INDEX_OUT_OF_RANGE APP_DROPPED ZOOKEEPER_OPERATION
  CHILD_REGISTERED INGESTION_FAILED UNAUTHENTICATED KRB5_INTERNAL SASL_INTERNAL SASL_INCOMPLETE
  ACL_DENY SPLITTING PARENT_PARTITION_MISUSED CHILD_NOT_READY DISK_INSUFFICIENT`
    .split(/\s+/).map((name) => `ERR_${name}`),
);

/** Names after which a client repeats a write by itself, or may. */
const REPEATED: ReadonlySet<string> = new Set([
  "ERR_INVALID_STATE",
  "ERR_OBJECT_NOT_FOUND",
  "ERR_PARENT_PARTITION_MISUSED",
  "ERR_NOT_ENOUGH_MEMBER",
  "ERR_CAPACITY_EXCEEDED",
  "ERR_TIMEOUT",
]);

const CODES: readonly number[] = [...errorTable().map(({ code }) => code), 999];

Deno.test("Thrift errors: only names that every client knows leave, also for codes of newer servers", () => {
  for (const code of CODES) {
    for (const isWrite of [true, false]) {
      const name = frameError(code, isWrite);
      assert.ok(name === undefined || COMMON.has(name), `${code}: ${name}`);
    }
    for (const isRoute of [true, false]) {
      assert.ok(COMMON.has(metaError(code, isRoute)), `${code}: ${metaError(code, isRoute)}`);
    }
    if (code !== Err.OK) assert.notEqual(metaError(code), "ERR_OK");
  }
});

Deno.test("Thrift errors: a write whose outcome is open stays without an answer, a read is repeated", () => {
  for (const code of CODES) {
    const isOpen = adviceOf(code) === "unknownOutcome";
    const isUntold = isOpen || code === Err.FRAME_TOO_LARGE;
    assert.equal(frameError(code, true) === undefined, isUntold, String(code));
    if (isOpen) assert.ok(REPEATED.has(frameError(code, false)!), String(code));
  }
});

Deno.test("Thrift errors: refusals lead clients to the server that serves", () => {
  for (const code of [Err.INVALID_STATE, Err.OBJECT_NOT_FOUND, Err.INACTIVE_STATE]) {
    assert.equal(frameError(code, true), "ERR_INVALID_STATE");
  }
  assert.equal(frameError(Err.CONNECT_FAILED, true), "ERR_INVALID_STATE");
  assert.equal(frameError(Err.DISK_IO_ERROR, true), "ERR_INVALID_STATE");
});

Deno.test("Thrift errors: a table's limit ends the call, a full queue does not", () => {
  assert.equal(frameError(Err.BUSY, false, TABLE_LIMIT_REACHED), "ERR_BUSY");
  assert.equal(frameError(Err.BUSY, false, "Too many"), "ERR_CAPACITY_EXCEEDED");
});

Deno.test("Thrift errors: what clients read in the body", () => {
  assert.equal(storageStatus(Err.INVALID_ARGUMENT), Status.INVALID_ARGUMENT);
  assert.equal(storageStatus(Err.SCAN_CONTEXT_LOST, true), Status.NOT_FOUND);
  assert.equal(storageStatus(Err.DISK_IO_ERROR, true), Status.IO_ERROR);
  assert.equal(storageStatus(Err.DISK_IO_ERROR), undefined);
  assert.equal(storageStatus(Err.INVALID_STATE, true), undefined);
});

Deno.test("Thrift errors: a table that does not exist has another name in routes", () => {
  assert.equal(metaError(Err.APP_NOT_EXIST, true), "ERR_OBJECT_NOT_FOUND");
  assert.equal(metaError(Err.APP_NOT_EXIST), "ERR_APP_NOT_EXIST");
  assert.equal(metaError(Err.TIMEOUT), "ERR_TIMEOUT");
});

Deno.test("Thrift errors: who writes to a copy is sent for new routes first, and refused if these lead there again", () => {
  const copies = new CopyRefusals();
  const names = (times: readonly number[]) => times.map((ms) => REPEATED.has(copies.next(1, ms)));
  assert.deepEqual(names([100, 101, 1500]), [true, true, true], "a proxy may not have heard yet");
  assert.deepEqual(names([1700, 1701, 11_000]), [false, false, false]);
  assert.equal(REPEATED.has(copies.next(2, 11_000)), true, "another table");
  assert.deepEqual(names([30_000]), [true], "it may have been elsewhere meanwhile");
  assert.deepEqual(names([32_000]), [false]);
  copies.forget(1);
  assert.deepEqual(names([32_001]), [true], "it is on its way to another cluster");
});
