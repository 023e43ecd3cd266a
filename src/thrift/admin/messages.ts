// All messages that tools send to meta, those about restores among them: tools are told in the response that these work
// otherwise here, because the Go client takes an error in the frame for a lost server and asks until its deadline.
// docs/develop/pegasus-clients.md, "Administration".

import { Err } from "../../base/errors.ts";
import { ListTables } from "../../schema/messages/meta_rpc.ts";
import { errorName, i32, list, struct, type StructKind } from "../fields.ts";
import { type Message, Refused } from "../message.ts";
import { BACKUP_MESSAGES } from "./backups.ts";
import { CLUSTER_MESSAGES } from "./cluster.ts";
import { DUPLICATION_MESSAGES } from "./duplications.ts";
import { LOAD_MESSAGES } from "./loads.ts";
import { TABLE_MESSAGES } from "./tables.ts";

/** Their responses have no room for a reason. */
function absentMessage<R extends { readonly err: string }>(
  name: string,
  response: StructKind<R>,
): Message {
  return {
    name,
    rpc: ListTables,
    read() {
      throw new Refused(Err.HANDLER_NOT_FOUND, "restore_app of the shell restores tables");
    },
    write() {},
    writeError(to) {
      response.writeFields(to, { ...response.absent(), err: "ERR_NOT_IMPLEMENTED" });
      return true;
    },
  };
}

const ABSENT = [
  absentMessage("RPC_CM_START_RESTORE", struct({ err: [1, errorName], tableId: [2, i32] })),
  absentMessage(
    "RPC_CM_QUERY_RESTORE_STATUS",
    struct({ err: [1, errorName], states: [2, list(errorName)], progress: [3, list(i32)] }),
  ),
];

/** What meta servers are asked, beside routes. */
export const META_MESSAGES: readonly Message[] = [
  ...[...TABLE_MESSAGES, ...CLUSTER_MESSAGES, ...DUPLICATION_MESSAGES],
  ...[...BACKUP_MESSAGES, ...LOAD_MESSAGES, ...ABSENT],
];
