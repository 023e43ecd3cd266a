// The `gets` request of clients that predate batches. Each of its keys is served as an ordinary get. If one fails or has to
// wait, the client sends it again on its own, and then learns the reason. docs/internals/wire-protocol.md, "The gets request".

import { EMPTY } from "../../../src/base/bytes.ts";
import { type Clock, monoOf } from "../../../src/base/clock.ts";
import { Err } from "../../../src/base/errors.ts";
import { PARTITION_INDEX_END } from "../../../src/base/ids.ts";
import { getU32LE, putU32LE } from "../../../src/base/integers.ts";
import { OutBuffer } from "../../../src/base/out_buffer.ts";
import type { Handler, IncomingCall, RpcServer } from "../../../src/rpc/contract.ts";
import type { CallObserver } from "../../../src/rpc/options.ts";
import { withReply } from "../../../src/rpc/with_reply.ts";
import {
  ANSWER_HEAD_BYTES,
  ASK_ALONE,
  GET_HEAD_BYTES,
  GETS_MAX,
  NO_ROW,
} from "../../../src/schema/codec/point_gets.ts";
import { Get, type GetRequest, Gets } from "../../../src/schema/messages/client_rpc.ts";
import type { ResponseOf } from "../../../src/schema/messages/rpc.ts";

/** Once a response is this large, the client has to send the remaining gets on their own. */
const RESPONSE_BYTES_MAX = 1024 * 1024;

type GetResponse = ResponseOf<typeof Get>;

/** Registers the handler. @param get The handler of an ordinary get. */
export function registerGets(
  server: RpcServer,
  { clock, observer }: { readonly clock: Clock; readonly observer?: CallObserver | undefined },
  get: Handler<GetRequest, GetResponse>,
): void {
  const getNow = (request: GetRequest, call: IncomingCall<never>): GetResponse | undefined => {
    let response: GetResponse | undefined;
    get(request, withReply<GetResponse>(call, { reply: (own) => response = own, fail() {} }));
    if (response === undefined || observer === undefined) return response;
    const tag = observer.started(Get, request, request.key.length);
    observer.answered(tag, Err.OK, response.value?.length ?? 0);
    observer.took(tag, monoOf(clock) - (call.readAt ?? 0));
    return response;
  };
  server.handle(Gets, ({ gets }, call) => {
    const requests = requestsIn(gets);
    if (requests === undefined) {
      return call.fail(Err.INVALID_ARGUMENT, "The batch of gets is truncated");
    }
    const out = new OutBuffer();
    for (const request of requests) {
      const response = out.end > RESPONSE_BYTES_MAX ? undefined : getNow(request, call);
      const value = response?.value ?? EMPTY;
      out.reserve(ANSWER_HEAD_BYTES + value.length);
      putU32LE(out.bytes, out.end, response ? response.value?.length ?? NO_ROW : ASK_ALONE);
      out.bytes.set(value, out.end + ANSWER_HEAD_BYTES);
      out.end += ANSWER_HEAD_BYTES + value.length;
    }
    call.reply({ answers: out.take() });
  });
}

/** @returns `undefined` if the bytes are truncated, or contain too many gets. */
function requestsIn(gets: Uint8Array): GetRequest[] | undefined {
  const requests: GetRequest[] = [];
  let at = 0;
  while (at + GET_HEAD_BYTES <= gets.length && requests.length < GETS_MAX) {
    const index = gets[at + 4]! | (gets[at + 5]! << 8);
    const partition = getU32LE(gets, at) * PARTITION_INDEX_END + index;
    const start = at + GET_HEAD_BYTES;
    at = start + getU32LE(gets, at + 6);
    requests.push({ partition, stale: false, key: gets.subarray(start, at), stalenessMaxMs: 0 });
  }
  return at === gets.length ? requests : undefined;
}
