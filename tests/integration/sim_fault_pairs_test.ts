// Pairs of simulated faults in which a reaction to one could block the recovery from the other.
// tests/long/fault_pairs_test.ts runs all pairs.

import { checkPair, titleOf } from "../sim/fault_pairs.ts";

const META_HOST = "the loss of the meta leader's host";

for (
  const [first, second, servers, coordinator, gapMs, seed = "1"] of [
    ["a slow disk", META_HOST, 3, "zookeeper"],
    [META_HOST, "a server cut off from its peers", 3, "zookeeper", "random", "4.7.3"],
    ["a crash", META_HOST, 3, "embedded"],
    ["a slow disk", "a full disk", 3, "embedded"],
    ["a slow disk", "a stalled disk", 5, "embedded"],
    ["a slow disk", "a server cut off from its peers", 3, "zookeeper"],
    ["a lost host", "a server cut off from its peers", 3, "embedded"],
    ["a server cut off from its peers", "a server cut off from its peers", 5, "embedded"],
    ["a full disk", "a full disk", 5, "zookeeper"],
    ["a power loss on all hosts", "a lost host", 3, "embedded", 0],
    ["packet loss", "a power loss on all hosts", 5, "embedded"],
    ["a meta outage", "a network outage of 6 s", 3, "embedded", 0],
    ["a meta outage", "a clock that steps ahead", 3, "zookeeper", 0],
  ]
) {
  const pair = { first, second, servers, coordinator, gapMs, seed };
  Deno.test(titleOf(pair), () => checkPair(pair));
}
