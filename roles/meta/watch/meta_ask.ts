// Questions to the own core from inside the process, for HTTP pages and metrics: the same requests, with the
// same answers and refusals, as over the network.

import { withTimeout } from "../../../src/base/async.ts";
import { Err } from "../../../src/base/errors.ts";
import type {
  MetaAnswer,
  MetaBody,
  MetaRequest,
  MetaRequestName,
  OwnOrder,
} from "../../../src/meta/state/io.ts";
import type { IncomingCall } from "../../../src/rpc/contract.ts";
import type { Principal } from "../../../src/schema/access.ts";
import { forbidden } from "../authorize.ts";
import type { MetaDriver } from "../meta_driver.ts";

/** How a question ended. */
export interface Reply<A> {
  readonly error: number;
  /** With FORWARD_TO_OTHERS the leader, "" = unknown; otherwise for people. */
  readonly detail: string;
  /** Present without an error. */
  readonly answer: A | undefined;
}

/** The same of a question to the core, by its name. */
export type MetaReply<Name extends MetaRequestName> = Reply<MetaAnswer<Name>>;

/** Asks the core, in the name of a caller; absent: of this process. @param own Of an operation that has reserved the names */
export type MetaAsk = <Name extends MetaRequestName>(
  name: Name,
  body: MetaBody<Name>,
  who?: Principal,
  own?: OwnOrder,
) => Promise<MetaReply<Name>>;

/** A core that stops never answers. */
const ANSWER_MS_MAX = 2000;

/** Questions to the core behind `driver`. */
export function askOf(driver: Pick<MetaDriver, "core" | "request">): MetaAsk {
  return async (name, body, who, own) => {
    const request = { name, body, ...(own && { own }) } as MetaRequest;
    const reason = who === undefined ? undefined : forbidden(driver.core, request, who);
    if (reason !== undefined) return failure(Err.ACL_DENY, reason);
    const { promise, resolve } = Promise.withResolvers<MetaReply<typeof name>>();
    const call: IncomingCall<MetaAnswer<typeof name>> = {
      deadline: Infinity,
      peer: "this process",
      reply: (answer) => resolve({ error: Err.OK, detail: "", answer }),
      fail: (error, detail = "") => resolve(failure(error, detail)),
    };
    driver.request(request, call as IncomingCall<never>);
    const reply = await withTimeout(promise, ANSWER_MS_MAX);
    return reply ?? failure(Err.TIMEOUT, "The meta server is not responding");
  };
}

function failure(error: number, detail: string): Reply<never> {
  return { error, detail, answer: undefined };
}
