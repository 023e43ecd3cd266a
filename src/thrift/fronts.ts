// How connections of clients of Apache Pegasus begin: each framing has first bytes of its own, and the messages are the
// same. docs/develop/pegasus-clients.md.

import type { Front } from "../rpc/serving/door.ts";
import { ThriftConnection } from "./connection.ts";
import type { Framing } from "./framing.ts";
import type { Answerer } from "./message.ts";
import { RdsnFraming } from "./rdsn_frames.ts";
import { ThftFraming } from "./thft_frames.ts";

/** See the file comment. @param by Who answers. */
export function thriftFronts(by: Answerer): Front[] {
  const front = (magic: string, framing: (bytesMax: number) => Framing): Front => ({
    magic,
    open: (wire, server, context) => {
      const { frameBytesMax } = context.settings;
      return new ThriftConnection(wire, server, context, by, framing(frameBytesMax));
    },
  });
  return [
    front("THFT", (bytesMax) => new ThftFraming(bytesMax)),
    front("RDSN", (bytesMax) => new RdsnFraming(bytesMax, () => by.packed(by.server))),
  ];
}
