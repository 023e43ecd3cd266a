// Frames of the C++ client of Apache Pegasus, against headers that are made from the description of the protocol alone.

import assert from "node:assert/strict";
import { concatBytes, fromHex, fromUtf8, toHex, utf8 } from "../../../src/base/bytes.ts";
import { OutBuffer } from "../../../src/base/out_buffer.ts";
import { ThriftWriter } from "../../../src/thrift/binary.ts";
import { RdsnFraming } from "../../../src/thrift/rdsn_frames.ts";
import {
  rdsnFrame,
  type RdsnHeader,
  rdsnHeader,
  REQUEST_CONTEXT,
} from "../../support/rdsn_bytes.ts";

const BYTES_MAX = 1000;
const SERVER = 0x7f000001_87f1_0001n;
/** The argument of a get, of the row `hkey1`, `skey1`. */
const BODY = fromHex("0c00000000000c0005686b657931736b65793100")!;
/** Every field with a value of its own. */
const FIELDS = {
  headerCrc: 0x01020304,
  bodyCrc: 0x05060708,
  id: 0xfedcba98_76543210n,
  trace: 0x11223344_55667788n,
  name: "RPC_RRDB_RRDB_GET",
  code: 0x0a0b0c0d_01020304n,
  tableId: 2,
  partitionIndex: 3,
  context: REQUEST_CONTEXT | 0x802n,
  from: 0x0a000009_0000_0001n,
  timeoutMs: 2000,
  threadHash: 0x3de1,
  partitionHash: 0x03f86f9a_bab28f63n,
  error: "",
  errorCode: 0n,
} satisfies Partial<RdsnHeader>;

function framing(): RdsnFraming {
  return new RdsnFraming(BYTES_MAX, () => SERVER);
}

/** The only request in `bytes`. */
function taken(bytes: Uint8Array): RdsnFraming {
  const requests = framing();
  requests.push(bytes);
  assert.equal(requests.next(), "frame", requests.fault);
  return requests;
}

/** What is written to a client. */
function sent(write: (to: ThriftWriter) => void): Uint8Array {
  const out = new OutBuffer();
  write(new ThriftWriter(out));
  return out.take();
}

/** Fields of the answer to {@link FIELDS}. */
const ANSWER = {
  ...FIELDS,
  headerCrc: 0,
  bodyCrc: 0,
  name: "RPC_RRDB_RRDB_GET_ACK",
  code: 0n,
  context: FIELDS.context - 1n,
  from: SERVER,
} satisfies Partial<RdsnHeader>;

Deno.test("RDSN: every field of a header means what the protocol says, and comes back", () => {
  const request = taken(rdsnFrame(FIELDS, BODY));
  assert.equal(fromUtf8(request.name), FIELDS.name);
  const { tableId, partitionIndex, timeoutMs, isBackup, size } = request;
  assert.deepEqual([tableId, partitionIndex, timeoutMs, isBackup, size], [2, 3, 2000, true, 212]);
  assert.equal(request.arguments.field(), 0);
  assert.equal(fromUtf8(request.arguments.blob().subarray(2)), "hkey1skey1");

  const { mark } = request;
  assert.equal(request.traceIdOf(mark), "0000000000000000" + "1122334455667788");
  const response = fromHex("0c0000" + "08000100000000" + "0000")!;
  const answer = sent((to) => {
    const at = request.beginAnswer(to, new Uint8Array(0), mark);
    to.raw(response);
    assert.equal(request.endAnswer(to, at), 192 + response.length);
  });
  assert.deepEqual(answer, rdsnFrame({ ...ANSWER, error: "ERR_OK" }, response));
});

Deno.test("RDSN: an answer is these bytes", () => {
  const request = taken(rdsnFrame({ id: 5n, name: "RPC_RRDB_RRDB_GET", tableId: 2 }, BODY));
  const answer = sent((to) => request.refuse(to, "", "ERR_BUSY", request.mark));
  const zeros = (bytes: number) => "00".repeat(bytes);
  const expected = [
    "5244534e" + "00000000" + "c0000000" + "00000000", // RDSN, version 0, 192 bytes, no checksum
    "00000000" + "00000000", // no body, no checksum
    "0500000000000000" + "8877665544332211", // id, trace
    toHex(utf8("RPC_RRDB_RRDB_GET_ACK")) + zeros(27),
    zeros(8) + "02000000" + "00000000", // no code, table 2, partition 0
    "4004000000000000" + "0100f1870100007f", // an answer in Thrift's protocol, from 127.0.0.1:34801
    zeros(16), // timeout, thread hash, partition hash
    toHex(utf8("ERR_BUSY")) + zeros(40) + zeros(8),
  ];
  assert.equal(toHex(answer), expected.join(""));
});

Deno.test("RDSN: a standby names its leader, unless the client cannot be sent elsewhere", () => {
  const leader = 0x0a000001_8765_0001n;
  const request = taken(rdsnFrame(FIELDS, BODY));
  const answer = sent((to) => assert.ok(request.forward(to, leader, request.mark)));
  const body = fromHex("0c0000" + "0a00000187650001" + "00")!;
  assert.deepEqual(answer, rdsnFrame({ ...ANSWER, error: "ERR_FORWARD_TO_OTHERS" }, body));
  const unable = taken(rdsnFrame({ ...FIELDS, context: 0x41n }, BODY));
  sent((to) => {
    assert.equal(unable.forward(to, leader, unable.mark), false);
    assert.equal(request.forward(to, 0n, request.mark), false, "No primary");
    assert.equal(to.out.end, 0);
  });
});

Deno.test("RDSN: the longest names fit, and leave a zero behind them", () => {
  const request = taken(rdsnFrame({ name: "N".repeat(47) }, BODY));
  const refuse = (to: ThriftWriter) =>
    request.refuse(to, "", "ERR_HANDLER_NOT_FOUND", request.mark);
  assert.equal(rdsnHeader(sent(refuse)).name, "N".repeat(47));
  const shorter = taken(rdsnFrame({ name: "N".repeat(45) }, BODY));
  const answer = sent((to) => shorter.refuse(to, "", "ERR_OK", shorter.mark));
  assert.equal(rdsnHeader(answer).name, `${"N".repeat(45)}_A`);
});

Deno.test("RDSN: the same requests come out however the network cuts them", () => {
  const frames = ["a", "b", "c"].map((name) => rdsnFrame({ name }, BODY));
  const bytes = concatBytes(frames);
  for (const size of [1, 19, 20, 191, 192, 193, 212, 500]) {
    const requests = framing();
    const names: string[] = [];
    for (let at = 0; at < bytes.length; at += size) {
      requests.push(bytes.slice(at, at + size));
      while (requests.next() === "frame") names.push(fromUtf8(requests.name));
    }
    assert.deepEqual(names, ["a", "b", "c"], `pieces of ${size}`);
  }
});

Deno.test("RDSN: what is no request says why", () => {
  const wrong: readonly [Uint8Array, RegExp][] = [
    [utf8("RDSM".repeat(5)), /does not begin with "RDSN"/],
    [rdsnFrame({ version: 1 }, BODY), /Unknown header version 1/],
    [rdsnFrame({ headerBytes: 48 }, BODY), /A header of 48 bytes, expected 192/],
    [rdsnFrame({ bodyBytes: BYTES_MAX - 191 }, BODY), /1001 bytes, at most 1000/],
    [rdsnFrame({ bodyBytes: 0xffffffff }, BODY), /4294967487 bytes, at most 1000/],
    [rdsnFrame({ context: 0x440n }, BODY), /It is a response/],
    [rdsnFrame({ context: 0x481n }, BODY), /not in Thrift's binary protocol/],
    [rdsnFrame({ name: "N".repeat(48) }, BODY), /name is too long/],
  ];
  for (const [bytes, reason] of wrong) {
    const requests = framing();
    requests.push(bytes);
    assert.equal(requests.next(), "broken");
    assert.match(requests.fault, reason);
  }
});
