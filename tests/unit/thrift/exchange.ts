// One message of the original and its answer, with a core of meta in memory in between: what a connection does, without
// a socket.

import assert from "node:assert/strict";
import { fromHex } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import { OutBuffer } from "../../../src/base/out_buffer.ts";
import { AddressBook } from "../../../src/thrift/addresses.ts";
import { ThriftReader, ThriftWriter, Type } from "../../../src/thrift/binary.ts";
import type { Of, StructKind } from "../../../src/thrift/fields.ts";
import type { Answerer, Asked, Message, Step } from "../../../src/thrift/message.ts";
import { Refused } from "../../../src/thrift/message.ts";
import { META_REQUESTS, type MetaRequestName } from "../../../src/meta/state/io.ts";
import { SILENT } from "../../../src/observe/logger.ts";
import type { World } from "../meta/world.ts";
import { SHAPES } from "./admin_shapes.ts";

const numbers = new AddressBook({ resolve: () => Promise.resolve([]), logger: SILENT });

/** Servers "n1", "n2" and so on are at 10.0.0.1, 10.0.0.2. */
const BY: Answerer = {
  server: "127.0.0.1:34601",
  packed: (address) => numbers.packed(address.replace(/^n(\d+):/, "10.0.0.$1:")),
};

/** Address of a server of {@link BY}. */
export function packedOf(server: number, port: number): bigint {
  return (BigInt(0x0a000000 + server) << 32n) | (BigInt(port) << 16n) | 1n;
}

/** How one of our requests ended. */
export interface Reply {
  readonly error: number;
  readonly response: unknown;
  readonly detail: string;
}

/** Who answers our requests. */
export type Ask = (step: Step) => Reply;

/** The core of a world as who answers. */
export function askWorld(world: World): Ask {
  return ({ rpc, request }) => {
    const names = Object.keys(META_REQUESTS) as MetaRequestName[];
    const name = names.find((one) => META_REQUESTS[one].code === rpc.code);
    assert.ok(name !== undefined, `Meta's core does not answer ${rpc.name}`);
    const answer = world.ask(name, request as never);
    assert.ok(answer !== undefined, `${name} was not answered`);
    return answer;
  };
}

/** Bytes that `write` makes. */
export function written(write: (to: ThriftWriter) => void): Uint8Array {
  const out = new OutBuffer();
  write(new ThriftWriter(out));
  return out.take();
}

/** The bytes of a response, its stop byte included, to the bytes of a request. */
export function exchange(
  ask: Ask,
  message: Message,
  request: Uint8Array | string,
  isCpp = false,
): Uint8Array {
  const bytes = typeof request === "string" ? fromHex(request)! : request;
  const asked: Asked = { tableId: 0, partitionIndex: 0, isBackup: false, isCpp, memo: undefined };
  return written((to) => {
    const fail = (code: number, detail: string) =>
      assert.ok(message.writeError(to, code, detail, asked, BY), `${message.name}: in the frame`);
    const from = new ThriftReader(bytes);
    let step: Step | undefined;
    try {
      step = { rpc: message.rpc, request: message.read(from, asked) };
      assert.equal(from.at, bytes.length, "Not all of the request was read");
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      fail(error.code, error.message);
    }
    while (step !== undefined) {
      const { error, response, detail } = ask(step);
      if (error !== Err.OK) {
        fail(error, detail);
        break;
      }
      step = message.next?.(response, asked, BY);
      if (step === undefined) message.write(to, response, asked, BY);
    }
    if ((message.responseType ?? Type.STRUCT) === Type.STRUCT) to.stop();
  });
}

type Shapes = typeof SHAPES;

/** A call as a tool makes it: `what` are the fields of the request, absent ones are left empty. */
export function call<Name extends keyof Shapes>(
  ask: Ask,
  messages: readonly Message[],
  name: Name,
  what: Partial<Of<Shapes[Name][0]>>,
): Of<Shapes[Name][1]> {
  const [request, response] = SHAPES[name] as unknown as [StructKind<unknown>, StructKind<unknown>];
  const message = messages.find((one) => one.name === name);
  assert.ok(message !== undefined, `${name} is not served`);
  const fields = { ...request.absent() as Record<string, unknown>, ...what };
  const from = new ThriftReader(exchange(ask, message, written((to) => request.write(to, fields))));
  const answer = response.read(from);
  assert.equal(from.at, from.bytes.length, `${name}: bytes behind the response`);
  return answer as Of<Shapes[Name][1]>;
}
