// Bytes from clients of Apache Pegasus.

import { concatBytes, fromHex, fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { crc32 } from "../../src/base/crc.ts";
import { OutBuffer } from "../../src/base/out_buffer.ts";
import { ThriftError, ThriftReader, ThriftWriter, Type } from "../../src/thrift/binary.ts";
import { META_MESSAGES } from "../../src/thrift/admin/messages.ts";
import { SERVER_MESSAGES } from "../../src/thrift/admin/servers.ts";
import { DUPLICATE } from "../../src/thrift/clusters/duplicate.ts";
import type { StructKind } from "../../src/thrift/fields.ts";
import type { Framing } from "../../src/thrift/framing.ts";
import { readNegotiation } from "../../src/thrift/login.ts";
import { Refused } from "../../src/thrift/message.ts";
import { RDSN_HEADER_BYTES, RdsnFraming } from "../../src/thrift/rdsn_frames.ts";
import { ROUTING_MESSAGES } from "../../src/thrift/routing.ts";
import { DATA_MESSAGES } from "../../src/thrift/served_messages.ts";
import { ThftFraming } from "../../src/thrift/thft_frames.ts";
import { decode, encode } from "../../src/schema/codec/codec.ts";
import { type Framed, requestBytes, requestKind, written } from "../support/original_client.ts";
import { SHAPES } from "../unit/thrift/admin_shapes.ts";
import { DUPLICATED } from "../unit/thrift/duplicated.ts";
import { VECTORS } from "../unit/thrift/vectors.ts";
import { cut, type FuzzTarget, must, refusing } from "./target.ts";

const DATA = [...DATA_MESSAGES, DUPLICATE];

const data: FuzzTarget = {
  name: "thrift_data",
  about: "data messages of Apache Pegasus: refused, or a request that our own client could send",
  corpus: () => [
    Uint8Array.of(DATA.length - 1, ...fromHex(DUPLICATED)!),
    ...VECTORS.map(({ name, theirs }) => {
      const at = DATA.findIndex((message) => message.name === `RPC_RRDB_RRDB_${name}`);
      const request = written((to) => requestKind(name).write(to, theirs));
      return concatBytes([Uint8Array.of(at), request]);
    }),
  ],
  run(input) {
    // The first byte chooses the message, so that what was found for one stays with it.
    const message = DATA[(input[0] ?? 0) % DATA.length]!;
    const { name, rpc } = message;
    return refusing([ThriftError, Refused], () => {
      const from = new ThriftReader(input, Math.min(1, input.length));
      const asked = { tableId: 2, partitionIndex: 3, isBackup: false, memo: undefined };
      const request = message.read(from, asked);
      must(from.at <= input.length, "nothing is read behind the end");
      const once = encode(rpc.request, request);
      const again = encode(rpc.request, decode(rpc.request, once, rpc.name));
      must(crc32(once) === crc32(again), `${name} is no request of ours`);
      return `${name} ok ${Math.min(once.length, 1000) >> 5}`;
    });
  },
};

const ADMIN = [...ROUTING_MESSAGES, ...META_MESSAGES, ...SERVER_MESSAGES];

const admin: FuzzTarget = {
  name: "thrift_admin",
  about: "administrative messages: refused, or a request that our own client could send",
  corpus: () =>
    Object.entries(SHAPES).flatMap(([name, [request]]) => {
      const at = ADMIN.findIndex((message) => message.name === name);
      const kind = request as unknown as StructKind<Record<string, unknown>>;
      return [kind.absent(), { ...kind.absent(), ...FILLED }].map((fields) =>
        concatBytes([Uint8Array.of(at), written((to) => kind.write(to, fields))])
      );
    }),
  run(input) {
    const message = ADMIN[(input[0] ?? 0) % ADMIN.length]!;
    const { name, rpc } = message;
    return refusing([ThriftError, Refused], () => {
      const from = new ThriftReader(input, Math.min(1, input.length));
      const asked = { tableId: 0, partitionIndex: 0, isBackup: false, memo: undefined };
      const request = message.read(from, asked);
      must(from.at <= input.length, "nothing is read behind the end");
      decode(rpc.request, encode(rpc.request, request), rpc.name);
      return `${name} ${JSON.stringify(request).length >> 5}`;
    });
  },
};

/** Values for fields of these names. */
const FILLED = {
  app_name: "temp",
  options: {
    partition_count: 4,
    replica_count: 3,
    success_if_exist: true,
    app_type: "pegasus",
    is_stateful: true,
    envs: new Map([["default_ttl", "5"]]),
    success_if_not_exist: true,
    reserve_seconds: 7,
  },
  op: 1,
  keys: ["a", "b"],
  values: ["1", "2"],
  level: 400,
  match_type: 4,
};

const login: FuzzTarget = {
  name: "thrift_login",
  about: "the negotiation: refused, or a status and bytes",
  corpus: () =>
    [[1, ""], [3, "GSSAPI"], [7, "\0\0"]].map(([status, msg]) =>
      written((to) => {
        to.field(Type.STRUCT, 1);
        to.i32Field(1, Number(status));
        to.blobField(2, utf8(String(msg)));
        to.stop();
      })
    ),
  run(input) {
    return refusing([ThriftError], () => {
      const from = new ThriftReader(input);
      const { status, msg } = readNegotiation(from);
      must(Number.isInteger(status) && msg.length <= input.length, "a message comes out");
      must(from.at <= input.length, "nothing is read behind the end");
      return `${Math.sign(status)} ${Math.min(msg.length, 100) >> 3}`;
    });
  },
};

const FRAME_BYTES_MAX = 65536;

/** What the requests in chunks of a stream are, and the fault that ends it. */
function requests(framing: Framing, chunks: readonly Uint8Array[]): string[] {
  const seen: string[] = [];
  for (const chunk of chunks) {
    framing.push(chunk);
    let state = framing.next();
    while (state === "frame") {
      const { tableId, partitionIndex, timeoutMs, isBackup, mark, name, size } = framing;
      const { at, end, bytes } = framing.arguments;
      must(at <= end && end <= bytes.length, "arguments end where their frame does");
      const said = [tableId, partitionIndex, timeoutMs, isBackup, mark, size].join(" ");
      seen.push(`${said} ${crc32(name)} ${crc32(bytes.subarray(at, end))}`);
      const out = new OutBuffer();
      framing.refuse(new ThriftWriter(out), fromUtf8(name), "ERR_BUSY", mark);
      must(out.end > 0 && out.end <= RDSN_HEADER_BYTES, "a refusal is a header");
      state = framing.next();
    }
    must(framing.heldBytes <= FRAME_BYTES_MAX, "at most one request is held");
    if (state === "broken") return [...seen, `broken: ${framing.fault}`];
  }
  return seen;
}

/** @param framed Those of the clients that the framing is for. */
function frames(name: string, framed: readonly Framed[], make: () => Framing): FuzzTarget {
  return {
    name,
    about: "frames around messages: the same requests and fault, wherever the stream is cut",
    corpus: () => {
      const found = framed.flatMap((one) =>
        VECTORS.map(({ name, head, id, theirs }) =>
          requestBytes(one, head, `RPC_RRDB_RRDB_${name}`, id, requestKind(name), theirs)
        )
      );
      return [...found, concatBytes(found.slice(0, 3))];
    },
    run(input, rng) {
      const whole = requests(make(), [input]);
      const pieces = requests(make(), cut(input, rng));
      must(
        whole.join("\n") === pieces.join("\n"),
        `the cut changes requests: ${whole} / ${pieces}`,
      );
      const last = whole.at(-1) ?? "";
      return `${Math.min(whole.length, 4)} ${
        last.startsWith("broken") ? last.replace(/\d+/g, "N") : ""
      }`;
    },
  };
}

const thft = frames("thrift_thft", [0, 1], () => new ThftFraming(FRAME_BYTES_MAX));
const rdsn = frames("thrift_rdsn", ["RDSN"], () => new RdsnFraming(FRAME_BYTES_MAX, () => 1n));

/** See the file comment. */
export const THRIFT_TARGETS: readonly FuzzTarget[] = [data, admin, login, thft, rdsn];
