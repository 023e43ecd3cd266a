// Brings replicas of a stopped server back that were moved aside. Whether such a copy still counts is decided as after
// any restart (replication.md, §12.6). Each begins a new generation, because shared logs may still speak of the old one.
// Invariants: of all copies of a partition one with the most history is in use afterwards; no copy is removed; a run that
// ends in the middle can be repeated. docs/internals/storage.md, "Quarantined replicas".

import { messageOf } from "../../src/base/errors.ts";
import type { Files } from "../../src/base/files.ts";
import type { Ballot, PartitionId } from "../../src/base/ids.ts";
import { encodeMutation } from "../../src/schema/mutation.ts";
import { readApplied, readSessions } from "../rows/apply.ts";
import type { StoragePlan } from "./data_dir.ts";
import type { Engine } from "../engine/engine.ts";
import { RecordKind } from "../wal/log.ts";
import { openPrivateLog } from "../wal/private_log.ts";
import {
  engineIn,
  engineNumber,
  GenerationSource,
  lacksEngine,
  logPath,
  moveReplicaAside,
  moveReplicaBack,
} from "./replica_dir.ts";
import {
  type BrokenCopy,
  listPlaces,
  readCopy,
  readSharedLogs,
  type ReplicaCopy,
  type ReplicaPlace,
} from "./replica_copies.ts";
import { withImageBallot } from "./stored_info.ts";

/** What the caller brings. */
export interface RestoreOptions {
  readonly files: Files;
  /** Of an incarnation of its own, whose directories are locked. */
  readonly plan: StoragePlan;
  /** Opens an engine that is there. @throws {EngineError} */
  readonly openEngine: (dir: string) => Promise<Engine>;
  /** Only these, whatever the reason was; absent = all that were moved aside as damaged. */
  readonly only?: ReadonlySet<PartitionId>;
}

/** What became of a directory that was moved aside. */
export interface RestoreOutcome {
  readonly copy: ReplicaCopy | BrokenCopy;
  /** Why it stays aside; "" = it is in use again. */
  readonly left: string;
  /** It cannot be used, though nothing better is there. */
  readonly isUnusable: boolean;
}

/** See the file comment. @throws {FilesError} */
export async function restoreReplicas(options: RestoreOptions): Promise<RestoreOutcome[]> {
  const { files, plan, only } = options;
  const places = listPlaces(files, plan.dataDirs.map(({ path }) => path));
  const isWanted = ({ partition, aside }: ReplicaPlace) =>
    only === undefined ? aside === "err" : /^(err|gar|ahead)$/.test(aside) && only.has(partition);
  const partitions = new Set(places.filter(isWanted).map(({ partition }) => partition));
  const concerned = places.filter(({ partition }) => partitions.has(partition));
  const shared = await readSharedLogs(files, plan, concerned);
  const restoring = new Restoring(options);
  const outcomes: RestoreOutcome[] = [];
  for (const partition of [...partitions].sort((a, b) => a - b)) {
    const copies: (ReplicaCopy | BrokenCopy)[] = [];
    for (const place of concerned) {
      const isOne = place.partition === partition && (place.aside === "" || isWanted(place));
      if (isOne) copies.push(await readCopy(files, place, shared));
    }
    outcomes.push(...await restoring.choose(copies));
  }
  return outcomes;
}

class Restoring {
  readonly #options: RestoreOptions;
  readonly #generations: GenerationSource;

  constructor(options: RestoreOptions) {
    this.#options = options;
    this.#generations = new GenerationSource(options.plan.incarnation);
  }

  /** Puts the best copy in the place of the one in use if that has less. */
  async choose(copies: readonly (ReplicaCopy | BrokenCopy)[]): Promise<RestoreOutcome[]> {
    const readable = copies.filter((copy) => "held" in copy);
    const current = copies.find(({ aside }) => aside === "");
    const ballot = Math.max(...readable.map(({ held }) => held.ballot));
    const outcomes: RestoreOutcome[] = copies.filter((copy) => "problem" in copy)
      .filter((copy) => copy !== current)
      .map((copy) => ({ copy, left: copy.problem, isUnusable: true }));
    let best = readable.find((copy) => copy === current && copy.held.condemned === undefined);
    for (const copy of readable.toSorted((a, b) => compareHistory(b, a))) {
      if (copy === current) continue;
      if (best !== undefined && compareHistory(copy, best) <= 0) {
        outcomes.push({
          copy,
          left: "The replica in use is at least as recent",
          isUnusable: false,
        });
        continue;
      }
      const left = copy.held.condemned ?? await this.#engineProblem(copy);
      outcomes.push({ copy, left, isUnusable: left !== "" });
      if (left !== "") continue;
      await this.#putBack(copy, ballot, current);
      best = copy;
    }
    return outcomes;
  }

  /** Why the engine cannot be used with the logs; "" = it can. */
  async #engineProblem({ path, manifest, lastDecree }: ReplicaCopy): Promise<string> {
    const { files, openEngine } = this.#options;
    const dir = engineIn(files, path, engineNumber(manifest));
    if (lacksEngine(files, dir, manifest.durable)) return "";
    let engine: Engine | undefined;
    try {
      engine = await openEngine(dir);
      const [applied, sessions] = [readApplied(engine), readSessions(engine)];
      const end = Math.max(applied, sessions.decree);
      if (end > lastDecree) {
        return `Its database has mutation ${end}, but its logs end at ${lastDecree}`;
      }
      return sessions.decree < manifest.durable ? "Its database is older than it was" : "";
    } catch (error) {
      return messageOf(error);
    } finally {
      await engine?.close();
    }
  }

  async #putBack(
    copy: ReplicaCopy,
    ballot: Ballot,
    current: ReplicaPlace | undefined,
  ): Promise<void> {
    const { files, plan } = this.#options;
    const { partition, dataDir, path, manifest, held, mutationBallot } = copy;
    const generation = this.#generations.next();
    const dir = logPath(path, generation);
    const { log } = await openPrivateLog({ files, dir, generation }, () => {});
    for (const [index, mutation] of held.mutations.entries()) {
      const { decree } = mutation;
      const payload = encodeMutation(mutation);
      const sequence = index + 1;
      log.append({ partition, generation, sequence, kind: RecordKind.MUTATION, decree, payload });
    }
    await log.close();
    if (current !== undefined) {
      const aside = { reason: "err", timestamp: plan.incarnation } as const;
      await moveReplicaAside(files, current.dataDir, partition, aside);
    }
    await moveReplicaBack(files, { dataDir, path, from: engineNumber(manifest) }, {
      ...manifest,
      generation,
      engine: generation,
      ballot,
      syncedSequence: held.mutations.length,
      // Earlier mutations are in no log any more.
      info: withImageBallot(manifest.info, mutationBallot),
    });
  }
}

/** Less first: as for meta, the newest reign it took part in counts before its last decree (meta.md, "Recovery"). */
function compareHistory(a: ReplicaCopy, b: ReplicaCopy): number {
  return a.mutationBallot - b.mutationBallot || a.lastDecree - b.lastDecree ||
    a.held.committed - b.held.committed;
}
