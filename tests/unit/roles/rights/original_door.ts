// Clients and tools of Apache Pegasus, with tickets: every message that is understood, on a closed and on a shared table.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../src/base/bytes.ts";
import { indexOf, tableOf } from "../../../../src/base/ids.ts";
import { META_MESSAGES } from "../../../../src/thrift/admin/messages.ts";
import { SERVER_MESSAGES } from "../../../../src/thrift/admin/servers.ts";
import { ThriftReader } from "../../../../src/thrift/binary.ts";
import { DUPLICATE } from "../../../../src/thrift/clusters/duplicate.ts";
import { i32, type Kind, list, struct, text } from "../../../../src/thrift/fields.ts";
import { type Message, Refused } from "../../../../src/thrift/message.ts";
import { ROUTING_MESSAGES } from "../../../../src/thrift/routing.ts";
import { openContext } from "../../../../src/rpc/identity/gssapi.ts";
import { NegotiationStatus as Status } from "../../../../src/rpc/identity/negotiation.ts";
import { DATA_MESSAGES } from "../../../../src/thrift/served_messages.ts";
import {
  blob,
  type MessageName,
  OriginalClient,
  requestKind,
  responseKind,
  written,
} from "../../../support/original_client.ts";
import { DUPLICATE_REQUEST, DUPLICATE_RESPONSE } from "../../../support/original_sender.ts";
import { SHAPES } from "../../thrift/admin_shapes.ts";
import { key } from "../replica/reads_fixture.ts";
import { PARTITIONS } from "../secured_cluster.ts";
import type { Table } from "./rule.ts";

/** The principal of the servers. */
export const SERVICE = "pegasus/db.test";
const NEGOTIATION = struct({ status: [1, i32], msg: [2, blob] });
const DATA = "RPC_RRDB_RRDB_";
/** Its whole answer is what the command prints. */
const COMMAND = [struct({ cmd: [1, text], arguments: [2, list(text)] }), text] as const;

/** Logs in as the Java client does. */
export async function openOriginal(
  address: string,
  keytab: string,
  principal: string,
): Promise<OriginalClient> {
  const client = await OriginalClient.connect(address);
  const say = async (status: number, msg: Uint8Array = EMPTY) => {
    const { response } = await client.ask("RPC_NEGOTIATION", {}, NEGOTIATION, {
      status,
      msg,
    }, NEGOTIATION);
    return response.msg.slice();
  };
  await say(Status.LIST_MECHANISMS);
  await say(Status.SELECT_MECHANISMS, utf8("GSSAPI"));
  const context = await openContext({ service: SERVICE, keytab, principal });
  try {
    await context.unseal(await say(Status.INITIATE, context.token));
    await say(Status.CHALLENGE_RESP, await context.seal(""));
  } finally {
    context.close();
  }
  return client;
}

/** Values for the fields of a request: names are those of the table, or "newName". */
function filled(value: unknown, name: string, table: Table): unknown {
  if (value === "") return name.startsWith("new") ? "newName" : table;
  if (value instanceof Uint8Array) return name === "key" ? key("h", "s") : utf8("h");
  if (value === null || typeof value !== "object" || value.constructor !== Object) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, one]) => [name, filled(one, name, table)]),
  );
}

function shapeOf({ name }: Message): readonly [Kind<unknown>, Kind<unknown>] | undefined {
  if (name === DUPLICATE.name) {
    return [DUPLICATE_REQUEST, DUPLICATE_RESPONSE] as unknown as [Kind<unknown>, Kind<unknown>];
  }
  if (name.startsWith(DATA)) {
    const known = name.slice(DATA.length) as MessageName;
    return [requestKind(known), responseKind(known)];
  }
  const shape = name === "RPC_CLI_CLI_CALL" ? COMMAND : SHAPES[name as keyof typeof SHAPES];
  return shape as readonly [Kind<unknown>, Kind<unknown>] | undefined;
}

/** A message as it was answered, and what it is as a request of ours. */
export interface Said {
  readonly message: Message;
  readonly request: unknown;
  readonly isRefused: boolean;
}

/** Sends all messages that a kind of server understands. */
export async function* say(
  client: OriginalClient,
  server: "meta" | "replica",
  table: Table,
): AsyncIterable<Said> {
  const messages = server === "meta"
    ? [...ROUTING_MESSAGES, ...META_MESSAGES]
    : [...DATA_MESSAGES, DUPLICATE, ...SERVER_MESSAGES];
  const partition = PARTITIONS[table];
  const about = { tableId: tableOf(partition), partitionIndex: indexOf(partition) };
  for (const message of messages) {
    // Neither an answer nor a refusal is told.
    if (message.isSilent === true) continue;
    const shape = shapeOf(message);
    const kind = shape?.[0] ?? struct({});
    // Its name says nothing of a value that is the whole request.
    const isKey = ["GET", "TTL", "REMOVE"].includes(message.name.slice(DATA.length));
    const asked = filled(kind.absent(), isKey ? "key" : "", table);
    const bytes = written((to) => kind.write(to, asked));
    let request: unknown;
    try {
      request = message.read(new ThriftReader(bytes), {
        ...about,
        isBackup: false,
        memo: undefined,
      });
    } catch (error) {
      // It is answered by its name, or with what is wrong in it.
      assert.ok(error instanceof Refused, `${message.name}: ${error}`);
      continue;
    }
    assert.ok(shape !== undefined, `${message.name}: write down its fields`);
    const { frame, response } = await client.ask(message.name, about, kind, asked, shape[1]);
    const { err } = (response ?? {}) as { readonly err?: string };
    const isRefused = [frame, err].includes("ERR_ACL_DENY") ||
      (typeof response === "string" && response.includes("may not send"));
    yield { message, request, isRefused };
  }
}
