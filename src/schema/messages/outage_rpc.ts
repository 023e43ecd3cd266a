// The messages by which replica servers agree that no meta leader is reachable.
// Rules: docs/internals/replication.md, "Meta outages" (§21).

import { utf8 } from "../../base/bytes.ts";
import { crc32 } from "../../base/crc.ts";
import type { NodeId } from "../../base/ids.ts";
import { f64, type Of, str, u53 } from "../codec/field.ts";
import { defineMessage, defineRpc } from "./rpc.ts";

/** Every server polls every voter, so their number is limited. */
const VOTERS_MAX = 15;

/** The voters among all replica servers. Checksums spread them over racks, which consecutive addresses would not. */
export function votersOf(servers: readonly NodeId[]): readonly NodeId[] {
  if (servers.length <= VOTERS_MAX) return servers;
  return servers.map((node) => ({ node, rank: crc32(utf8(node)) }))
    .sort((a, b) => a.rank - b.rank || (a.node < b.node ? -1 : 1))
    .slice(0, VOTERS_MAX).map(({ node }) => node);
}

/**
 * A server that misses the meta leader asks whether a voter does too. The vote is a separate message. This one is a call
 * only because a server of an earlier build refuses unknown calls without logging them.
 */
export const OutagePoll = defineRpc({
  code: 232,
  name: "outage_poll",
  access: "server",
  request: {
    from: str,
    incarnation: u53,
    round: u53,
    /** How long the sender will rely on the vote. */
    leaseMs: u53,
  },
  response: {},
});

/** A voter misses the meta leader too. One that does not sends nothing. */
export const OutageVote = defineMessage({
  code: 233,
  name: "outage_vote",
  access: "server",
  body: {
    from: str,
    incarnation: u53,
    /** The incarnation and round of the poll. */
    asker: u53,
    round: u53,
    /** Identifies the voter's last contact: its time on the voter's monotonic clock. */
    contactAt: f64,
    /** The age of that contact. */
    silentMs: u53,
  },
});

export type OutagePollMessage = Of<typeof OutagePoll.request>;
export type OutageVoteMessage = Of<typeof OutageVote.request>;
