// The Kerberos login of an Apache Pegasus client. docs/internals/clients.md, "Thrift authentication".

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { openContext } from "../../src/rpc/identity/gssapi.ts";
import { NegotiationStatus as Status } from "../../src/rpc/identity/negotiation.ts";
import { i32, struct } from "../../src/thrift/fields.ts";
import { blob, type OriginalClient } from "./original_client.ts";

const MESSAGE = struct({ status: [1, i32], msg: [2, blob] });

/** Sends one message of the negotiation, and returns the response. */
export async function say(
  client: OriginalClient,
  status: number,
  msg: Uint8Array = EMPTY,
): Promise<{ status: number; msg: Uint8Array<ArrayBuffer> }> {
  const answer = await client.ask("RPC_NEGOTIATION", {}, MESSAGE, { status, msg }, MESSAGE);
  assert.equal(answer.frame, "ERR_OK");
  return { status: answer.response.status, msg: answer.response.msg.slice() };
}

/** The steps before SASL. */
export async function begin(client: OriginalClient): Promise<void> {
  const list = await say(client, Status.LIST_MECHANISMS);
  assert.deepEqual(list, { status: Status.LIST_MECHANISMS_RESP, msg: utf8("GSSAPI") });
  const selected = await say(client, Status.SELECT_MECHANISMS, utf8("GSSAPI"));
  assert.deepEqual(selected, { status: Status.SELECT_MECHANISMS_RESP, msg: EMPTY });
}

/** Logs in with the steps of the Java client. */
export async function logIn(
  client: OriginalClient,
  credentials: Parameters<typeof openContext>[0],
): Promise<void> {
  await begin(client);
  const context = await openContext(credentials);
  try {
    const offer = await say(client, Status.INITIATE, context.token);
    await context.unseal(offer.msg);
    const { status } = await say(client, Status.CHALLENGE_RESP, await context.seal(""));
    assert.equal(status, Status.SUCC);
  } finally {
    context.close();
  }
}
