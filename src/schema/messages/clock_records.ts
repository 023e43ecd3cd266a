// What heartbeats and their responses say about time. All times are Unix ms. docs/internals/time.md.

import { bool, type Of, optional, struct, u53 } from "../codec/field.ts";

/** After a large step of the cluster time: the earlier time that deletions still use, and how long ago the step was. */
const deletionDelay = struct({ time: u53, ageMs: u53 });

/** From a replica server. */
export const clockReport = struct({
  system: u53,
  /** The cluster time as the sender keeps it; absent until a leader has told it one that a majority backs. */
  time: optional(u53),
  /** As a leader told it last, so that the next leader continues the delay. */
  delay: optional(deletionDelay),
});
export type ClockReport = Of<typeof clockReport>;

/** From the meta leader. */
export const clockVerdict = struct({
  /** The cluster time; absent while the leader has not heard enough clocks. */
  time: optional(u53),
  /** Its time is 0 while too few servers are up to back the cluster time. */
  delay: optional(deletionDelay),
  /** The clocks disagree without a majority, so a tentative time is withdrawn. */
  isDisputed: optional(bool),
});
export type ClockVerdict = Of<typeof clockVerdict>;
