// TTLs count from the cluster time, which a client learns with the routes of a table. A write that is made before the client has
// current routes takes its expiry times from the best guess, and they are corrected before the write is first sent. Retries then
// carry the same request. docs/internals/time.md, "Clients".

import { inMicrotask } from "../../base/real_time.ts";
import { CLOCK_TOLERANCE_MS } from "../../base/cluster_time.ts";
import { EXPIRE_TS_MAX, nextSecondSince2016 } from "../../schema/value_format.ts";
import type { AnyCall } from "./call.ts";
import type { Executor } from "./execute.ts";

/** A request or a part of one. */
interface Expiring {
  expireTs?: number;
  readonly mutations?: readonly Expiring[];
}

/** Prepares a write whose expiry times have just been computed from TTLs. */
export function correctTtls(executor: Executor, call: AnyCall): void {
  const request: Expiring = call.request;
  const { resolver } = call.table;
  if (!(hasTtl(request) || request.mutations?.some(hasTtl)) || resolver.knowsTime()) return;
  const guess = resolver.now();
  call.gate = () => {
    const { mono, wall } = resolver.now();
    const calledAt = wall - (mono - guess.mono);
    if (Math.abs(calledAt - guess.wall) > CLOCK_TOLERANCE_MS) {
      const seconds = nextSecondSince2016(calledAt) - nextSecondSince2016(guess.wall);
      for (const part of [request, ...request.mutations ?? []].filter(hasTtl)) {
        part.expireTs = Math.min(Math.max(1, part.expireTs! + seconds), EXPIRE_TS_MAX);
      }
    }
    inMicrotask(() => executor.goOn(call));
  };
}

function hasTtl({ expireTs = 0 }: Expiring): boolean {
  return expireTs > 0 && expireTs < EXPIRE_TS_MAX;
}
