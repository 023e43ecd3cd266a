// Evaluates a read page by page over the rows of another context, as the gateway does over a snapshot.

import { OutBuffer } from "../../../../src/base/out_buffer.ts";
import { orRefusal } from "../../../../src/redis/evaluator/values/reply.ts";
import { evaluate } from "../../../../src/redis/evaluator/commands/command_table.ts";
import { computedReply, loaded } from "../../../../src/redis/evaluator/view/paging.ts";
import { SnapshotPager } from "../../../../src/redis/evaluator/evaluation/snapshot_pager.ts";
import { PagedWriter } from "../../../../src/redis/gateway/paged_writer.ts";
import { writeReply } from "../../../../src/redis/gateway/reply_writer.ts";

/** @param loadRows A load returns at most this many rows, as it does when they are large. @returns The RESP of the reply. */
export function pagedResp(
  source,
  call,
  { version = 2, pageRows = 3, loadRows = 2, bytes = 60, run = evaluate, out = new OutBuffer() } =
    {},
): Uint8Array {
  const pager = new SnapshotPager({ ...source, seed: "1", pageRows, sortBytes: () => bytes });
  const { context } = pager;
  const reply = computedReply(context, loaded(context, () => run(context, call)));
  const refused = orRefusal(() => {
    for (const _ of new PagedWriter(version, bytes).write(out, reply)) {
      const { rows, range } = pager.takeMissing();
      const get = ({ hashKey, sortKey }) => source.view(hashKey).get(sortKey);
      pager.takeRows(rows, rows.slice(0, loadRows).map(get));
      if (range === undefined) continue;
      const count = Math.min(loadRows, range.count);
      const found = source.view(range.hashKey).range(range.from, range.to, range.reverse, count);
      pager.takeRange(range, found, found.length < count);
    }
  });
  if (refused !== undefined) writeReply(out, refused, version);
  return out.take();
}

export function plainResp(reply, version = 2): Uint8Array {
  const out = new OutBuffer();
  writeReply(out, reply, version);
  return out.take();
}
