// The lines between simulated clusters: how long they are, and how much they carry. What does not fit waits; what would wait for
// longer than any connection lives is lost with it.

import type { NodeId } from "../../src/base/ids.ts";
import { encode } from "../../src/schema/codec/codec.ts";
import type { Envelope } from "./network.ts";
import type { LineRates } from "./regions_plan.ts";
import type { Scheduler } from "./scheduler.ts";

/** Of a frame, without its body. */
const FRAME_BYTES = 30;
const WAIT_MS_MAX = 5000;
/** Who waits so long has met others. */
const LATE_MS = 200;
/** A line that carries less than clients write never drains, so like every fault its limit has to end. */
const LIMITED_MS = 180_000;

/** See the file comment. */
export class Lines {
  readonly #rates: LineRates;
  readonly #scheduler: Scheduler;
  readonly #count: (name: string) => void;
  /** When a line is free again, by its ends. */
  readonly #freeAt = new Map<string, number>();

  constructor(rates: LineRates, scheduler: Scheduler, count: (name: string) => void) {
    this.#rates = rates;
    this.#scheduler = scheduler;
    this.#count = count;
  }

  /** What a message takes longer than within a cluster, ms; `Infinity` = it is lost. */
  takeMs(from: NodeId, to: NodeId, envelope: Envelope): number {
    const [here, there] = [clusterOf(from), clusterOf(to)];
    if (here === there || here === "" || there === "") return 0;
    const { distanceMs, bytesPerMs } = this.#rates;
    const { now } = this.#scheduler;
    if (bytesPerMs === undefined || now > LIMITED_MS) return distanceMs;
    const line = `${here} ${there}`;
    const waitMs = Math.max(0, (this.#freeAt.get(line) ?? 0) - now);
    if (waitMs > WAIT_MS_MAX) {
      this.#count("regions.full");
      return Infinity;
    }
    if (waitMs > LATE_MS) this.#count("regions.late");
    const sentMs = waitMs + sizeOf(envelope) / bytesPerMs;
    this.#freeAt.set(line, now + sentMs);
    return sentMs + distanceMs;
  }
}

/** Clients and others without a cluster in their names are everywhere near. */
function clusterOf(node: NodeId): string {
  return node.slice(0, Math.max(0, node.indexOf("-")));
}

function sizeOf({ kind, rpc, body, detail }: Envelope): number {
  if (body === undefined) return FRAME_BYTES + detail.length;
  const field = kind === "response" ? rpc.response : rpc.request;
  return FRAME_BYTES + encode(field, body).length;
}
