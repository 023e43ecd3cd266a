// Keeps a current backup of the cluster metadata in every repository that this cluster writes to. Invariant: after the loss of the
// metadata store, the last backup from before stays the newest one until it is restored or an operator supersedes it.
// docs/internals/backup-format.md, "Cluster metadata".

import {
  type ClusterMetadata,
  encodeAccounts,
  expiredMetadata,
  METADATA_PREFIX,
  type MetadataBackup,
  type MetadataName,
  missingKinds,
  nextName,
  parseNames,
} from "../../../src/backup/metadata.ts";
import { withTimeout } from "../../../src/base/async.ts";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import type { Now } from "../../../src/base/clock.ts";
import { Err, messageOf, StoreError } from "../../../src/base/errors.ts";
import type { StoredNode } from "../../../src/coordination/coordinator.ts";
import { putChange } from "../../../src/meta/state/io.ts";
import { background } from "../../../src/observe/background.ts";
import { BACKUP_VERSION } from "../../../src/schema/backup_records.ts";
import { toJson } from "../../../src/schema/codec/json_record.ts";
import { tableDups } from "../../../src/schema/dup_records.ts";
import { BackupMetadata, RestoreMetadata } from "../../../src/schema/messages/restore_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../src/schema/messages/rpc.ts";
import { type ObjectStore, StoreProblem } from "../../../storage/objects/object_store.ts";
import { readRecord, recordText, sha256Hex } from "../../../storage/objects/record_text.ts";
import { isOwnStore } from "../../../storage/objects/store_owner.ts";
import { CoreView } from "../cluster_view.ts";
import { handler, type LeaderTask, refuse, type TaskReign } from "../leader_tasks.ts";
import { type MetadataHost, restoreMetadata } from "./metadata_restore.ts";

const CHECK_MS = 1000;
const RETRY_MS = 30_000;
/** Unchanged metadata is written again at this interval, so that the age of a backup shows whether it can be outdated. */
const REFRESH_MS = 3_600_000;
const FLUSH_MS = 1000;

/** The state of the backups in one repository. */
interface Repository {
  /** The hash of the input of the last attempt. */
  input: string;
  /** When the same input is tried again, monotonic ms. */
  dueAt: number;
  running: Promise<void> | undefined;
  /** The last failure that was logged. */
  problem: string;
  /** Set while writes fail, or while a backup of a lost metadata store waits to be restored. */
  warning: string;
}

/** The leader task that writes and expires metadata backups, and handles `backup_metadata` and `restore_metadata`. */
export class MetadataTask implements LeaderTask {
  readonly name = "metadata backups";
  readonly root = "/metadata-backup";
  readonly handlers = [
    handler(BackupMetadata, async ({ store }) => ({ at: await this.#supersede(store) })),
    handler(RestoreMetadata, (request) => this.#restore(request)),
  ];
  readonly #host: MetadataHost;
  readonly #repositories = new Map<string, Repository>();
  #reign: TaskReign | undefined;
  #generation: Promise<string> | undefined;
  #checkAt = -Infinity;

  constructor(host: MetadataHost) {
    this.#host = host;
  }

  begin(reign: TaskReign, [node]: readonly StoredNode[]): void {
    this.#reign = reign;
    this.#generation = node && Promise.resolve(JSON.parse(fromUtf8(node.value)).generation);
    this.#repositories.clear();
  }

  tick({ mono }: Now): void {
    if (mono < this.#checkAt) return;
    this.#checkAt = mono + CHECK_MS;
    this.#check();
  }

  end(): void {
    this.#reign = undefined;
  }

  /** Backs up a change now, so that a restore does not undo it. A slow repository is not waited for. */
  async flush(): Promise<void> {
    const idle = (): Promise<unknown> =>
      Promise.allSettled(Array.from(this.#repositories.values(), ({ running }) => running));
    this.#check();
    // A write that was already running has the previous content.
    await withTimeout(idle().then(() => this.#check()).then(idle), FLUSH_MS);
  }

  get #isReady(): boolean {
    const { backups, config } = this.#host;
    return this.#reign?.mayAct === true && backups.isReady && config.stored !== undefined;
  }

  #current(): ClusterMetadata {
    if (!this.#isReady) {
      throw new StoreError(Err.SERVICE_NOT_ACTIVE, "The meta leader is loading its metadata");
    }
    const { core, backups, config } = this.#host;
    const { users, clusters } = core.reign!;
    const links = [...new CoreView(core).tables].flatMap(({ name: table, envs }) => {
      const { dups, role } = tableDups(envs);
      return Array.from(dups.values(), (link) => ({ table, link, masters: role?.masters }));
    });
    const { policies } = backups;
    return {
      ...encodeAccounts(users),
      policies,
      config: config.stored!,
      clusters: clusters.records,
      links,
    };
  }

  /** Starts the writes that are due. */
  #check(): void {
    if (!this.#isReady) return;
    const { core, backups, clock, logger } = this.#host;
    const { repositories } = backups;
    const reign = core.reign!;
    core.backupWarning =
      [...repositories.keys()].map((name) => this.#stateOf(name).warning).find((text) =>
        text !== ""
      ) ?? "";
    if (repositories.size === 0) return;
    const input = sha256Hex(toJson([this.#current(), reign.identity, [...repositories]]));
    const { mono } = clock.now();
    for (const [name, isUsed] of repositories) {
      const state = this.#stateOf(name);
      if (state.running !== undefined || (state.input === input && mono < state.dueAt)) continue;
      if (!isUsed && state.problem !== "") state.warning = "";
      Object.assign(state, { input, dueAt: mono + REFRESH_MS });
      this.#inTurn(state, () => this.#update(name, isUsed)).catch((error) => {
        state.dueAt = clock.now().mono + RETRY_MS;
        const problem = messageOf(error);
        if (problem !== state.problem) {
          logger[isUsed ? "warn" : "info"]("Cannot back up the cluster metadata", {
            store: name,
            problem,
          });
        }
        state.problem = problem;
        // Every user can read the warning, so it leaves the details to administrators.
        if (isUsed) {
          state.warning ||=
            `The cluster metadata is not being backed up to "${name}": see the meta leader's log`;
        }
      });
    }
  }

  #stateOf(name: string): Repository {
    const state = this.#repositories.get(name) ??
      { input: "", dueAt: 0, running: undefined, problem: "", warning: "" };
    this.#repositories.set(name, state);
    return state;
  }

  /** Runs one write at a time in each repository, so that the newest object has the newest content. */
  #inTurn(state: Repository, work: () => Promise<void>): Promise<void> {
    const running = Promise.resolve(state.running).then(work, work).finally(() => {
      if (state.running === running) state.running = undefined;
    });
    return state.running = running;
  }

  /** @param mayClaim Without it, a repository that has no backup of this cluster is left alone. */
  async #update(name: string, mayClaim: boolean, supersedes = false): Promise<void> {
    const { core, open, clock } = this.#host;
    const state = this.#stateOf(name);
    const identity = core.reign?.identity ?? refuse("The meta leader has changed");
    const store = await open(name, core.cluster);
    if (!mayClaim && !await isOwnStore(store, identity)) return;
    await this.#host.confirmOwner(name);
    const generation = await (this.#generation ??= this.#newGeneration());
    const names = await listBackups(store);
    const [newest] = names;
    if (!supersedes && newest !== undefined && newest.generation !== generation) {
      const missing = missingKinds(await readBackup(store, newest), this.#current());
      if (missing.length > 0) return this.#warn(name, missing);
    }
    const at = Math.floor(clock.now().wall);
    const backup: MetadataBackup = {
      version: BACKUP_VERSION,
      requires: [],
      at,
      ...this.#current(),
    };
    const next = nextName(newest, generation, at);
    const text = recordText(backup);
    await store.put(next.object, text, sha256Hex(text));
    state.problem = state.warning = "";
    const expired = expiredMetadata([next, ...names], generation);
    if (expired.length === 0) return;
    // The repository may forbid deletions.
    await background("prune_metadata", () => store.remove(expired), [isStoreProblem]);
  }

  #warn(store: string, missing: readonly string[]): void {
    const state = this.#stateOf(store);
    const stopped = missing.includes("backup policies") ? "Scheduled backups have stopped. " : "";
    const warning = `${stopped}The cluster lacks ${missing.join(", ")} of its previous metadata ` +
      `store: run "restore_metadata -b ${store}", or "backup_metadata -b ${store}" to continue ` +
      "without them";
    if (warning !== state.warning) this.#host.logger.warn(warning);
    state.warning = warning;
  }

  async #newGeneration(): Promise<string> {
    const reign = this.#reign ?? refuse("The meta leader has changed");
    const generation = crypto.randomUUID();
    await reign.write([putChange(this.root, toJson({ generation }), -1)]).catch((error) => {
      if (this.#reign === reign) this.#generation = undefined;
      throw error;
    });
    return generation;
  }

  async #supersede(name: string): Promise<number> {
    await this.#inTurn(this.#stateOf(name), () => this.#update(name, true, true));
    this.#check();
    return Math.floor(this.#host.clock.now().wall);
  }

  async #restore(
    request: RequestOf<typeof RestoreMetadata>,
  ): Promise<ResponseOf<typeof RestoreMetadata>> {
    const { core, open, clock } = this.#host;
    const cluster = request.cluster || core.cluster;
    const store = await open(request.store, cluster);
    const { untilMs } = request;
    const name = (await listBackups(store)).find(({ id }) => untilMs === 0 || id <= untilMs) ??
      refuse(
        `Repository "${request.store}" has no metadata backup of the cluster "${cluster}"` +
          (untilMs === 0 ? "; -c names another cluster" : " from before that time"),
      );
    const saved = await readBackup(store, name);
    const items = await restoreMetadata(this.#host, saved, this.#current(), {
      ...request,
      cluster,
    });
    await this.flush();
    this.#check();
    return { at: saved.at, ageMs: Math.max(0, Math.floor(clock.now().wall) - saved.at), items };
  }
}

async function listBackups(store: ObjectStore): Promise<MetadataName[]> {
  return parseNames(await Array.fromAsync(store.list(METADATA_PREFIX), ({ name }) => name));
}

/** An older backup may have users who were dropped since, so only the operator falls back to it. */
async function readBackup(
  store: ObjectStore,
  { object, id }: MetadataName,
): Promise<MetadataBackup> {
  try {
    return readRecord<MetadataBackup>(await store.get(object), object);
  } catch (error) {
    if (!isStoreProblem(error) || error.kind !== "wrong") throw error;
    const before = new Date(id - 1).toISOString();
    refuse(`${error.message}; "restore_metadata --time ${before}" uses the previous backup`);
  }
}

function isStoreProblem(error: unknown): error is StoreProblem {
  return error instanceof StoreProblem;
}
