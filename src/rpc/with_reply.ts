// Lets a handler see the response to a call before it is sent, or send the request through admission again instead.

import type { IncomingCall } from "./contract.ts";

/** The same call, with its deadline, caller and trace, whose response goes to other functions. */
export function withReply<A>(
  call: IncomingCall<A>,
  { reply, fail }: Pick<IncomingCall<A>, "reply" | "fail">,
): IncomingCall<A> {
  const { deadline, peer, remote, openedAt, who, keepsPartition, rpc, readAt, trace } = call;
  // A trace ID is computed when it is read.
  const traceId = trace === undefined ? undefined : call.traceId;
  // An optional fact that is undefined reads like one that is absent.
  return {
    deadline,
    peer,
    reply,
    fail,
    remote,
    openedAt,
    who,
    keepsPartition,
    rpc,
    readAt,
    trace,
    traceId,
    reservation: call.reservation,
  } as IncomingCall<A>;
}
