// Replays a log that does not fit in memory. The scan of the logs keeps only the headers of such mutations (replay.ts).
// Their bodies are read again from the private log, which holds everything by then, and are applied one batch at a time.

import { FilesError, isNoSpace } from "../../src/base/files.ts";
import type { RecoveredState } from "../../src/replication/io.ts";
import { SessionWindow } from "../../src/replication/window/session_window.ts";
import { ingestIn } from "../../src/schema/ingest_body.ts";
import { decodeMutation, type Mutation } from "../../src/schema/mutation.ts";
import { type Engine, EngineError } from "../engine/engine.ts";
import type { PrivateLog } from "../wal/log.ts";
import { applyOps } from "../rows/apply.ts";
import { lacksBody } from "./replay.ts";

const BATCH_MUTATIONS = 256;
const BATCH_BYTES = 512 * 1024;

/** The bounds of the exactly-once window, which must be those of the replication core. */
export interface WindowLimits {
  readonly sessionsMax: number;
  readonly sessionResultsMax: number;
}

/**
 * Yields the mutations in order and in batches, with their bodies.
 *
 * @throws {EngineError} `corruption` if the log no longer holds what the scan found in it, `io` if it cannot
 *   be read. Either concerns this replica only.
 */
export async function* withBodies(
  log: Pick<PrivateLog, "readMutations">,
  mutations: readonly Mutation[],
): AsyncIterable<Mutation[]> {
  for (let at = 0; at < mutations.length;) {
    const first = mutations[at]!;
    const continues = (next: Mutation | undefined, count: number) =>
      next?.decree === first.decree + count && lacksBody(next) === lacksBody(first);
    let count = 1;
    while (count < BATCH_MUTATIONS && continues(mutations[at + count], count)) count++;
    const run = mutations.slice(at, at + count);
    const batch = lacksBody(first) ? await readAgain(log, run) : run;
    at += batch.length;
    yield batch;
  }
}

/** Reads the first of some consecutive mutations, and as many more as fit in a batch. */
async function readAgain(
  log: Pick<PrivateLog, "readMutations">,
  headers: readonly Mutation[],
): Promise<Mutation[]> {
  const [from, to] = [headers[0]!.decree, headers.at(-1)!.decree];
  const payloads = await log.readMutations(from, to, BATCH_BYTES).catch((cause) => {
    if (!(cause instanceof FilesError) || isNoSpace(cause)) throw cause;
    const kind = cause.kind === "io" ? "io" : "corruption";
    throw new EngineError(kind, `The private log cannot be read: ${cause.message}`, { cause });
  });
  const read = (payloads ?? []).map((payload) => decodeMutation(payload));
  const isSame = (mutation: Mutation | undefined, i: number): mutation is Mutation =>
    mutation?.decree === headers[i]?.decree && mutation?.timestampUs === headers[i]?.timestampUs;
  if (read.length > 0 && read.every(isSame)) return read;
  throw new EngineError("corruption", `The private log does not hold mutations ${from} to ${to}`);
}

/**
 * Applies the committed part of a recovered tail whose bodies were not kept, and loads the rest. A bulk load and what
 * follows it are left to the replication core, because a load replaces the engine.
 *
 * @returns What the core starts from. A tail that is in memory is returned as it is.
 */
export async function applyCommitted(
  engine: Engine,
  log: Pick<PrivateLog, "readMutations">,
  recovered: RecoveredState,
  limits: WindowLimits,
): Promise<RecoveredState> {
  if (!recovered.tail.some(lacksBody)) return recovered;
  const window = new SessionWindow(limits.sessionsMax, limits.sessionResultsMax);
  window.load(recovered.sessions, recovered.applied);
  let { applied, appliedUs = 0 } = recovered;
  const tail: Mutation[] = [];
  const stays = ({ decree, body }: Mutation) =>
    decree > recovered.committed || ingestIn(body) !== undefined;
  for await (const batch of withBodies(log, recovered.tail)) {
    const end = tail.length > 0 ? 0 : batch.findIndex(stays);
    const ready = end < 0 ? batch : batch.slice(0, end);
    tail.push(...batch.slice(ready.length));
    if (ready.length === 0) continue;
    await engine.write(applyOps(ready, applied));
    for (const { decree, body } of ready) window.apply(decree, body);
    ({ decree: applied, timestampUs: appliedUs } = ready.at(-1)!);
  }
  return { ...recovered, applied, appliedUs, tail, sessions: window.image() };
}
