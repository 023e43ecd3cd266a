// The probes, their handler and the leader's detector together, on servers whose shards are busy while their control threads
// are idle.

import assert from "node:assert/strict";
import { HealthProbes } from "../../../../../roles/replica/control/health_probes.ts";
import { answerProbes } from "../../../../../roles/replica/services/probe_handler.ts";
import { Prng } from "../../../../../src/base/prng.ts";
import { DegradationDetector } from "../../../../../src/meta/state/degradation.ts";
import { BEAT_MS } from "../../../../../src/runtime/beat.ts";

const ROUND_MS = 1000;
const SERVERS = Array.from({ length: 10 }, (_, i) => `r${i + 1}:1`);
/** The best round-trip time of each link is measured before this. */
const FAULT_AT = 5000;
const END_AT = 125_000;

/**
 * Runs the servers in steps of 1 ms.
 *
 * @param turnMsMax By server: the longest turn of its shard's event loop.
 * @param networkMs The delay that the network adds to a probe.
 * @returns The servers that were found degraded in any round.
 */
function degradedServers(seed, turnMsMax, networkMs = () => 0) {
  const chance = new Prng(seed);
  const detector = new DegradationDetector();
  const degraded = new Set();
  let mono = 0;
  const clock = { now: () => ({ mono }) };
  const timers = new Map();
  const after = (ms, run) => {
    const at = mono + Math.max(1, Math.ceil(ms));
    timers.set(at, [...timers.get(at) ?? [], run]);
  };
  const shards = new Map(SERVERS.map((node) => {
    const shard = { received: [], ready: [], busyUntil: 0, tickAt: 0 };
    const server = { handle: (_rpc, handler) => shard.handler = handler };
    shard.service = answerProbes({ server, storage: { incarnation: 1 }, clock });
    return [node, shard];
  }));
  const probes = SERVERS.map((from) => {
    const start = (to, _rpc, request, _timeoutMs, done) => {
      const shard = shards.get(to);
      const handle = () => shard.handler(request, { reply: (response) => done(0, response) });
      after(mono < FAULT_AT ? 0 : networkMs(from, to), () => shard.received.push(handle));
    };
    const options = { client: { start }, clock, after, cpuMs: () => 0, minMembers: () => 0 };
    return [from, new HealthProbes(options)];
  });
  for (; mono < END_AT; mono++) {
    for (const run of timers.get(mono) ?? []) run();
    timers.delete(mono);
    for (const [node, shard] of shards) {
      if (mono < shard.busyUntil) continue;
      if (mono >= shard.tickAt) {
        shard.tickAt = mono + BEAT_MS;
        shard.service?.tick();
      }
      // A request is read in one turn and handled in the next.
      for (const handle of shard.ready) handle();
      shard.ready = shard.received.splice(0);
      if (mono >= FAULT_AT) shard.busyUntil = mono + chance.float() * (turnMsMax[node] ?? 0);
    }
    if (mono % ROUND_MS !== 0) continue;
    for (const [node, own] of probes) {
      detector.hear(node, 1, { ...own.report(), uptimeMs: 3_600_000 }, ROUND_MS);
      const peers = detector.peersOf(node);
      own.follow({ roundMs: ROUND_MS, peers, isAlert: detector.isAlert(node) });
    }
    detector.endRound({
      servers: SERVERS,
      floorMs: 20,
      hasBulkWork: () => false,
      isExcluded: () => false,
      replicasOf: () => 10,
    });
    for (const node of SERVERS) {
      if (detector.findingOf(node).level === "degraded") degraded.add(node);
    }
  }
  return [...degraded];
}

for (const ms of [40, 100, 400]) {
  Deno.test(`two shards with turns of up to ${ms} ms do not make their link look slow`, () => {
    for (const seed of ["1", "2", "3"]) {
      assert.deepEqual(degradedServers(seed, { "r1:1": ms, "r2:1": ms }), [], `seed ${seed}`);
    }
  });
}

for (const [turnMs, delayMs] of [[0, 25], [10, 50], [100, 400]]) {
  Deno.test(`a network delay of ${delayMs} ms is found on a server with turns of up to ${turnMs} ms`, () => {
    const networkMs = (from, to) => from === "r1:1" || to === "r1:1" ? delayMs : 0;
    assert.deepEqual(degradedServers("1", { "r1:1": turnMs }, networkMs), ["r1:1"]);
  });
}
