// The keyspace events that several stream commands share.

import type { EventName } from "../../formats/event_format.ts";
import type { Head } from "../../formats/heads.ts";
import type { Events } from "../command.ts";

export function lengthOf(head: Head | undefined): number {
  return head?.type === "stream" ? head.length : 0;
}

export function ifShortened(event: EventName): Events {
  return (_, { before, after }) => lengthOf(after) < lengthOf(before) ? [event] : [];
}

export const consumerEvents: Events = (_, change) =>
  change.hasNewConsumer ? ["xgroup-createconsumer"] : [];
