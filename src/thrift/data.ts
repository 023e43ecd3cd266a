// All data messages that clients of Apache Pegasus send to replica servers.

import { DATA_READS } from "./data_reads.ts";
import { DATA_WRITES } from "./data_writes.ts";
import type { Message } from "./message.ts";
import { SCANS } from "./scans.ts";

/** See the file comment. */
export const DATA_MESSAGES: readonly Message[] = [...DATA_READS, ...DATA_WRITES, ...SCANS];
