// The front of a shard for clients of Apache Pegasus, at the shard's own port. docs/develop/pegasus-clients.md.

import { ThriftSide } from "../../../server/thrift.ts";
import type { ShardHost, ShardService } from "../../service.ts";

/** See the file comment. */
export function startThrift(
  { settings, logger, httpPort, server, bound }: ShardHost,
): ShardService | undefined {
  if (!settings.process.thrift) return undefined;
  const side = new ThriftSide({ logger, httpPort });
  side.server = bound;
  server.fronts.push(...side.fronts);
  return side;
}
