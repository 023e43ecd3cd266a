// Compares rows of partitions led here with those of another cluster on request, and writes again what differs.
// Invariants: looking changes nothing; a look, and a write, is small, whatever is asked for. docs/internals/duplication.md, "Verifying consistency".

import { equalBytes } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import type { PartitionId } from "../../../../src/base/ids.ts";
import type { RpcServer } from "../../../../src/rpc/contract.ts";
import { CompareRows, type DifferingRow } from "../../../../src/schema/messages/dup_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import type { ShardHost } from "../../service.ts";
import { answerWith } from "./dup_receiver.ts";
import type { StreamLink } from "./stream_link.ts";
import type { Replica } from "../../replica.ts";

/** What it needs of its shard. */
export interface CompareHost extends Pick<ShardHost, "clock" | "drivers"> {
  /** The streams of a partition for a duplication; none while nothing is shipped. */
  readonly linksOf: (partition: PartitionId, dup: number) => readonly StreamLink[];
}

type Request = RequestOf<typeof CompareRows>;
type Answer = ResponseOf<typeof CompareRows>;

/** A look answers after so long, ms, or with so many rows. */
const SLICE_MS = 1000;
const FOUND_MAX = 1000;
/** Of rows that are written again in one mutation. */
const WRITE_BYTES = 1024 * 1024;
const ROW_BYTES = 64;

/** Registers the handler of a shard. */
export function registerComparer(server: RpcServer, host: CompareHost): void {
  server.handle(CompareRows, (request, call) => {
    const driver = host.drivers.get(request.partition);
    if (driver === undefined || !driver.isPrimary) return call.fail(Err.INVALID_STATE);
    answerWith(call, request.renew.length > 0 ? rewrite(driver, request) : compare(host, request));
  });
}

async function compare(
  { clock, linksOf }: CompareHost,
  { partition, dup, after, until: end }: Request,
): Promise<Answer> {
  const { mono } = clock.now();
  const differing: DifferingRow[] = [];
  for (let rows = 0, until = after, count = 0;;) {
    const [first, ...others] = linksOf(partition, dup);
    if (first === undefined) {
      throw new StoreError(Err.INVALID_STATE, "The duplication is not running; see query_dup");
    }
    // What has been looked at was of another number of keys.
    if (count !== 0 && first.ownCount !== count) return { until, rows, differing, count };
    count = first.ownCount;
    const piece = await first.look(until, end);
    const pieces = [piece];
    for (const link of others) {
      // Another one may need several steps for the same keys.
      let at = until;
      do {
        const next = await link.look(at, piece.until);
        pieces.push(next);
        at = next.until;
      } while (!equalBytes(at, piece.until));
    }
    until = piece.until;
    for (const one of pieces) {
      rows += one.rows;
      differing.push(...one.differing);
    }
    const isOver = equalBytes(until, end) || differing.length >= FOUND_MAX;
    if (isOver || clock.now().mono - mono > SLICE_MS) return { until, rows, differing, count };
  }
}

async function rewrite(driver: Replica, { after, renew }: Request): Promise<Answer> {
  let rows: Request["renew"] = [];
  let bytes = 0;
  // What was given away since it was looked at is another partition's, which is compared anew.
  for (const row of renew.filter(({ key }) => driver.guard.ownsKey(key))) {
    const size = row.key.length + (driver.engine?.get(row.key)?.length ?? 0) + ROW_BYTES;
    if (rows.length > 0 && bytes + size > WRITE_BYTES) {
      await driver.propose({ kind: "renew", rows }, bytes);
      rows = [];
      bytes = 0;
    }
    rows.push(row);
    bytes += size;
  }
  if (rows.length > 0) await driver.propose({ kind: "renew", rows }, bytes);
  return { until: after, rows: renew.length, differing: [], count: driver.guard.count };
}
