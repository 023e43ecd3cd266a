// What a server does for clients of Apache Pegasus beyond what it does for ours: requests decoded and answers encoded,
// by src/thrift and by our own codec. tests/bench/README.md.
// Run: deno bench --allow-read --allow-env --allow-ffi tests/bench/thrift_bench.ts

import { OutBuffer } from "../../src/base/out_buffer.ts";
import { ThriftReader, ThriftWriter } from "../../src/thrift/binary.ts";
import type { Message } from "../../src/thrift/message.ts";
import { decode, encodeShared } from "../../src/schema/codec/codec.ts";
import { RowBlock } from "../../src/schema/codec/row_block.ts";
import type { AnyRpc } from "../../src/schema/messages/rpc.ts";
import { DATA_MESSAGES } from "../../src/thrift/served_messages.ts";
import { type MessageName, requestKind, written } from "../support/original_client.ts";

const key = new Uint8Array(24).fill(1, 2);
key[1] = 10;
const value = new Uint8Array(100).fill(7);
const BY = { server: "127.0.0.1:34801", packed: () => 0n };

function messageOf(name: MessageName): Message {
  return DATA_MESSAGES.find((message) => message.name === `RPC_RRDB_RRDB_${name}`)!;
}

/** Measures what a server does with one request and its answer, both ways. */
function both(name: MessageName, theirs: unknown, answer: () => unknown): void {
  const message = messageOf(name);
  const rpc: AnyRpc = message.rpc;
  const theirBytes = written((to) => requestKind(name).write(to, theirs));
  const out = new OutBuffer();
  const to = new ThriftWriter(out);
  const from = new ThriftReader(theirBytes);
  const askedOf = () => ({ tableId: 2, partitionIndex: 3, isBackup: false, memo: undefined });
  const read = (asked = askedOf()) => {
    from.at = 0;
    return message.read(from, asked);
  };
  const ourBytes = new Uint8Array(encodeShared(rpc.request, read()));
  const asked = askedOf();
  read(asked);

  Deno.bench(`${name} request: theirs`, { group: `${name} request` }, () => void read());
  Deno.bench(
    `${name} request: ours`,
    { group: `${name} request`, baseline: true },
    () => void decode(rpc.request, ourBytes, name),
  );
  Deno.bench(`${name} answer: theirs`, { group: `${name} answer` }, () => {
    out.end = 0;
    message.write(to, answer(), asked, BY);
    to.stop();
  });
  // Ours is copied into the frame behind its header.
  Deno.bench(`${name} answer: ours`, { group: `${name} answer`, baseline: true }, () => {
    const bytes = encodeShared(rpc.response, answer());
    out.end = 0;
    out.reserve(bytes.length);
    out.bytes.set(bytes, 0);
  });
}

const found = { value };
both("GET", key, () => found);
const done = { decree: 123_456, result: undefined };
both("PUT", { key, value, expire_ts_seconds: 0 }, () => done);
const rows = Array.from({ length: 100 }, () => ({ key, value, expireTs: undefined }));
const range = { hash_key: key, max_kv_count: 100, start_inclusive: true };
both("MULTI_GET", range, () => {
  return { rows: RowBlock.of(rows), complete: true, stoppedAt: undefined };
});
