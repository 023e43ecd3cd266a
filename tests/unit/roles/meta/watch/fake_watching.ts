// A watch that saw nothing yet, for pages that show what is watched.

import type { WatchedLoad } from "../../../../../roles/meta/watch/watching.ts";

/** See the file comment. */
export const NOTHING_WATCHED: WatchedLoad = {
  availability: { minute: null, hour: null, day: null },
  points: [],
  pointsSince: () => [],
  watch: () => {},
  hotspots: () => Promise.resolve([]),
  load: () => Promise.resolve({}),
  numbersOf: () => undefined,
  latestOf: () => undefined,
  serverPoints: () => [],
  bytesOf: () => 0,
  rateOf: () => undefined,
  slowRequests: () => Promise.resolve({ requests: [] }),
};
