// Every message of Apache Pegasus that is understood, found by the bytes of its name without making a text of them. All
// servers know all of them: one without a handler for the request that a message becomes answers that it does not know
// it, as the original does.

import { equalBytes, hashBytes, utf8 } from "../base/bytes.ts";
import { META_MESSAGES } from "./admin/messages.ts";
import { SERVER_MESSAGES } from "./admin/servers.ts";
import { DUPLICATE } from "./clusters/duplicate.ts";
import { DATA_READS } from "./data_reads.ts";
import { DATA_WRITES } from "./data_writes.ts";
import type { Message } from "./message.ts";
import { ROUTING_MESSAGES } from "./routing.ts";
import { SCANS } from "./scans.ts";
import { answerHead } from "./thft_frames.ts";

/** What clients send to replica servers. */
export const DATA_MESSAGES: readonly Message[] = [...DATA_READS, ...DATA_WRITES, ...SCANS];

const MESSAGES: readonly Message[] = [
  ...[...ROUTING_MESSAGES, ...DATA_MESSAGES, DUPLICATE],
  ...[...META_MESSAGES, ...SERVER_MESSAGES],
];

/** A message, with what is the same in all its answers. */
export interface ServedMessage {
  readonly message: Message;
  readonly nameBytes: Uint8Array;
  /** Head of answers that are OK. */
  readonly okHead: Uint8Array;
}

const SEED = 0x811c9dc5;
const byHash = new Map<number, ServedMessage[]>();
for (const message of MESSAGES) {
  const nameBytes = utf8(message.name);
  const hash = hashBytes(nameBytes, 0, nameBytes.length, SEED);
  const served = { message, nameBytes, okHead: answerHead(message.name, "ERR_OK") };
  byHash.set(hash, [...byHash.get(hash) ?? [], served]);
}

/** The message of a name; `undefined` if it is not understood. */
export function findMessage(name: Uint8Array): ServedMessage | undefined {
  const found = byHash.get(hashBytes(name, 0, name.length, SEED));
  return found?.find(({ nameBytes }) => equalBytes(nameBytes, name));
}
