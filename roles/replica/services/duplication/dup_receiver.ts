// What partitions take from other clusters: mutations behind a position, and comparisons of rows. Invariants: whatever is
// sent is bounded, whole and of this partition before it is proposed; it is proposed like a write, and evaluated against
// everything that is on its way; nothing that another cluster sends does more than fail. docs/internals/duplication.md, "Messages".

import type { Clock } from "../../../../src/base/clock.ts";
import { EMPTY } from "../../../../src/base/bytes.ts";
import { Err, type ErrorCode, errorName, StoreError } from "../../../../src/base/errors.ts";
import type { PartitionId } from "../../../../src/base/ids.ts";
import type { Place } from "../../../../src/duplication/heard.ts";
import { isAnother, type Question, RangeJudge } from "../../../../src/duplication/target.ts";
import type { StoredRow } from "../../../../src/duplication/walk.ts";
import type { MergeOp } from "../../../../storage/rows/write_op.ts";
import type { IncomingCall, RpcServer } from "../../../../src/rpc/contract.ts";
import { decode } from "../../../../src/schema/codec/codec.ts";
import { type DupRole, takesWrites } from "../../../../src/schema/dup_records.ts";
import { partitionIndexOfKey } from "../../../../src/schema/key_format.ts";
import {
  DupAsk,
  DupCompare,
  DupShip,
  type DupSource,
  LOOK,
  type SeenUntil,
  type TargetRecord,
} from "../../../../src/schema/messages/dup_rpc.ts";
import type { RequestOf } from "../../../../src/schema/messages/rpc.ts";
import { clusterIdOf } from "../../../../src/schema/value_format.ts";
import type { Engine } from "../../../../storage/engine/engine.ts";
import {
  type FromRow,
  readFrom,
  readRole,
  readRoleSince,
} from "../../../../storage/rows/dup_rows.ts";
import { type MergeResult, mergeResult } from "../../../../storage/rows/versions.ts";
import { fetchCold } from "../../driver/cold_rows.ts";
import { refusable } from "../../requests/admission.ts";
import { checkedRows, unpackRows } from "./row_packing.ts";
import type { Replica } from "../../replica.ts";

/** What the receiver needs of its shard. */
export interface ReceiverHost {
  readonly clock: Clock;
  /** The replica of a partition, or undefined after the refusal was sent. */
  readonly find: (
    partition: PartitionId,
    call: IncomingCall<never>,
    rights: number,
  ) => Replica | undefined;
  /** Nothing that was written here is still on its way to a cluster, or will be before a switch. */
  readonly isQuiet: (partition: PartitionId, cluster: number) => boolean;
  /** Deletes of a partition wait until others say that nothing older will come. */
  readonly wantsTime: (partition: PartitionId) => boolean;
  /** What was heard of a source may lack rows (shipper.ts). */
  readonly isUnsure: (driver: Replica, from: FromRow) => boolean;
  /** They wait for a cluster, for the table is duplicated to it. */
  readonly waitsFor: (partition: PartitionId, cluster: number) => boolean;
  /** Whether the partition's table became a follower of this cluster, and so gets its initial copy from it. */
  readonly isCopiedFrom: (partition: PartitionId, cluster: number) => boolean;
  /** Whether a cluster may hold rows that a clone of this one has written, and that no operator has accepted. */
  readonly isDiverged: (partition: PartitionId, cluster: number) => boolean;
  /** A cluster has sent something for a partition. */
  readonly spoke: (partition: PartitionId, cluster: number) => void;
  /** What clients of other clusters wrote up to a time has been in a partition, of the keys of one of theirs. */
  readonly seenOf: (partition: PartitionId, other: Place) => readonly SeenUntil[];
  /** Rows of another cluster took the place of others, or were older. */
  readonly merged: (won: number, lost: number) => void;
}

/** The cluster that sends, and the replica that receives. */
interface Head {
  readonly partition: PartitionId;
  readonly source: DupSource;
  readonly to: number;
  readonly ownCount: number;
}

/** A partition that may be changed now. */
interface Target {
  readonly driver: Replica;
  readonly engine: Engine;
  readonly role: DupRole;
}

/** Rows of a cluster that came although another one takes the writes, since that was decided. */
interface Late {
  readonly term: number;
  late: number;
  /** Of them: older than what was here. */
  outdated: number;
}

/** Rows of a cluster that met a newer version. */
interface Conflicts {
  conflicts: number;
  /** When the last one came, Unix ms. */
  conflictAt: number;
}

/** What became of the rows of a cluster. */
export type Fate = Pick<Late, "late" | "outdated"> & Conflicts;

const NOWHERE = { decree: 0, timestampUs: 0 };
/** Of a write, beside its rows. */
export const WRITE_OVERHEAD_BYTES = 256;
/** Own rows that are looked at, or removed, at a time. */
const PIECE_ROWS = 2000;
const PIECE_BYTES = 1024 * 1024;
/** The place of a comparison is written so often while nothing differs, ms. */
const SAVE_MS = 5000;

/** See the file comment. */
export class DupReceiver {
  readonly #host: ReceiverHost;
  /** When the place of a comparison was written, by partition, monotonic ms. */
  readonly #savedAt = new Map<PartitionId, number>();
  /** By partition and cluster. */
  readonly #late = new Map<string, Late>();
  readonly #conflicts = new Map<string, Conflicts>();

  constructor(host: ReceiverHost) {
    this.#host = host;
  }

  /** What this server has merged: rows that met newer ones, and what came after another cluster took the writes. */
  fateOf({ partition, engine }: Replica, cluster: number): Fate {
    const name = `${partition} ${cluster}`;
    const { conflicts = 0, conflictAt = 0 } = this.#conflicts.get(name) ?? {};
    const known = this.#late.get(name);
    // Late rows count for the role that the partition has now: before, the server may not have heard of the switch.
    const isNow = known !== undefined && engine !== undefined &&
      readRole(engine)?.term === known.term;
    const { late, outdated } = isNow ? known : { late: 0, outdated: 0 };
    return { late, outdated, conflicts, conflictAt };
  }

  #countConflicts({ partition }: Replica, { cluster }: DupSource, count: number): void {
    const name = `${partition} ${cluster}`;
    const { conflicts = 0 } = this.#conflicts.get(name) ?? {};
    const conflictAt = Math.floor(this.#host.clock.now().wall);
    this.#conflicts.set(name, { conflicts: conflicts + count, conflictAt });
  }

  #countLate(
    { partition, store: { engine } }: Replica,
    { cluster }: DupSource,
    { won, lost }: MergeResult,
  ): void {
    const role = readRole(engine);
    if (role === undefined || !takesWrites(role) || role.masters.includes(cluster)) return;
    const name = `${partition} ${cluster}`;
    let known = this.#late.get(name);
    if (known?.term !== role.term) known = { term: role.term, late: 0, outdated: 0 };
    known.late += won + lost;
    known.outdated += lost;
    this.#late.set(name, known);
  }

  register(server: RpcServer): void {
    server.handle(DupAsk, (request, call) => {
      const target = this.#target(request, refusable(call), DupAsk.rights);
      if (target === undefined) return;
      answerWith(call, this.#ask(target, request));
    });
    server.handle(DupShip, (request, call) => {
      const find = () => this.#target(request, refusable(call), DupShip.rights);
      const ship = (target: Target | undefined) => {
        if (target !== undefined) answerWith(call, this.#ship(target, request));
      };
      const target = find();
      if (target === undefined) return;
      // Each row is compared with the version that is stored.
      const keys = () => (unpackRows(request) ?? []).map(({ key }) => key);
      const fetching = fetchCold(target.engine, keys);
      if (fetching === undefined) ship(target);
      else fetching.then(() => ship(find()));
    });
    server.handle(DupCompare, (request, call) => {
      const target = this.#target(request, refusable(call), DupCompare.rights);
      if (target === undefined) return;
      answerWith(call, this.#compare(target, request));
    });
  }

  #target(
    { partition, source, to, ownCount }: Head,
    call: IncomingCall<never>,
    rights: number,
  ): Target | undefined {
    const driver = this.#host.find(partition, call, rights);
    if (driver === undefined) return undefined;
    const { engine } = driver;
    // A child that is not born yet has no place of its own.
    const isHere = driver.partition === partition;
    if (engine === undefined || !isHere || !driver.isPrimary) {
      return void call.fail(Err.INVALID_STATE);
    }
    const { count } = driver.guard;
    if (ownCount !== 0 && ownCount !== count) {
      const text = `The partition belongs to a table of ${count} partitions, but the rows were ` +
        `sent for ${ownCount}`;
      return void call.fail(Err.PARENT_PARTITION_MISUSED, text);
    }
    const role = readRole(engine);
    if (role === undefined) {
      return void call.fail(Err.TRY_AGAIN, "The table is not duplicated yet");
    }
    if (role.self !== to || source.cluster === to || source.cluster === 0) {
      const text =
        `This is cluster ${role.self}, but it received a message from ${source.cluster} for ${to}`;
      return void call.fail(Err.INVALID_STATE, text);
    }
    // A master that begins to share its table may be answered before it has written down the other cluster.
    if (role.masters.includes(to) && !this.#host.waitsFor(partition, source.cluster)) {
      const text = `The table is not duplicated to cluster ${source.cluster}, or not yet`;
      return void call.fail(Err.TRY_AGAIN, text);
    }
    this.#host.spoke(partition, source.cluster);
    return { driver, engine, role };
  }

  async #ask({ driver, engine }: Target, request: RequestOf<typeof DupAsk>) {
    const { source, begin, at, sinceUs, ownCount } = request;
    let from = readFrom(engine, source);
    if (ownCount > 0 && from !== undefined && this.#host.isUnsure(driver, from)) {
      ({ from } = await this.#merge(driver, { source, step: "again", ownCount }));
    }
    if (begin !== "no") {
      const isComparing = begin === "rows";
      const isLost = request.isLost || isAnother(sinceUs, from);
      const op = {
        source,
        step: "begin",
        upTo: at,
        isComparing,
        isLost,
        sinceUs,
        ownCount,
      } as const;
      ({ from } = await this.#merge(driver, op));
    }
    return { target: this.#stateOf(driver, source, from) };
  }

  async #ship(target: Target, request: RequestOf<typeof DupShip>) {
    const { driver } = target;
    const { source, after, upTo, ownCount } = request;
    const rows = this.#rowsOf(target, request);
    const op = { source, step: "ship", after, upTo, rows, ownCount } as const;
    const result = await this.#merge(driver, op);
    const { state, from, lost } = result;
    return { state, lost, target: this.#stateOf(driver, source, from) };
  }

  async #compare(target: Target, request: RequestOf<typeof DupCompare>) {
    const { driver, engine, role } = target;
    const { source, walk, after, until } = request;
    const from = readFrom(engine, source);
    const step = request.step === "ahead" ? "rows" : request.step;
    const question: Question = { ...request, step, rows: this.#rowsOf(target, request) };
    if (
      question.rows.some(({ value }) => clusterIdOf(value) === role.self) &&
      this.#host.isDiverged(driver.partition, source.cluster)
    ) throw new StoreError(Err.TRY_AGAIN, "The rows may come from a clone: run settle_dup there");
    const judge = new RangeJudge(question, {
      isFollower: !takesWrites(role),
      walk: from?.walk ?? 0,
      walks: from?.walks ?? 0,
      keepsUs: from?.keepsUs ?? 0,
      source: { cluster: source.cluster, sinceUs: from?.sinceUs ?? 0 },
      saves: this.#isSaveDue(driver.partition),
    });
    const seen = this.#host.seenOf(driver.partition, source).filter((one) =>
      one.cluster !== source.cluster
    );
    let dropped = 0;
    const iterator = engine.range({
      ...(after.length === 0 ? { gte: new Uint8Array([0, 0]) } : { gt: after }),
      ...(until.length === 0 ? { lt: new Uint8Array([0xff, 0xff]) } : { lte: until }),
    });
    try {
      for (;;) {
        const entries = await iterator.next(PIECE_ROWS, PIECE_BYTES);
        if (entries.length === 0) break;
        const own = entries.map(([key, value]): StoredRow => ({ key, value }))
          .filter(({ key }) =>
            driver.guard.ownsKey(key) && partitionIndexOfKey(key, source.count) === source.index
          ).filter(({ value }) => !request.isOwn || clusterIdOf(value) === source.cluster);
        const rows = judge.add(own);
        dropped += rows.length;
        if (rows.length > 0) {
          await this.#merge(driver, { source, step: "compare", walk, rows, seen });
        }
      }
    } finally {
      await iterator.close();
    }
    const { rows } = question;
    const { verdict: { isEqual, hasNone, wanted }, others } = judge;
    // The ranges before one that was sent ahead may never arrive.
    const compared = request.step === "ahead" ? undefined : judge.compared;
    let state = from;
    if (walk !== LOOK && (rows.length > 0 || compared !== undefined)) {
      const op = { source, step: "compare", walk, rows, compared, seen } as const;
      ({ from: state } = await this.#merge(driver, op));
    }
    const found = { isEqual, hasNone, wanted: [...wanted], dropped, others, takesAhead: true };
    return { ...found, target: this.#stateOf(driver, source, state) };
  }

  #isSaveDue(partition: PartitionId): boolean {
    const { mono } = this.#host.clock.now();
    if (mono - (this.#savedAt.get(partition) ?? -Infinity) < SAVE_MS) return false;
    this.#savedAt.set(partition, mono);
    return true;
  }

  /** @throws {StoreError} If they are not what rows of this partition can be */
  #rowsOf({ driver }: Target, request: Parameters<typeof unpackRows>[0] & Head): StoredRow[] {
    const rows = checkedRows(request, this.#host.clock.now().wall);
    if (rows.every(({ key }) => driver.guard.ownsKey(key))) return rows;
    throw new StoreError(Err.PARENT_PARTITION_MISUSED);
  }

  /** @throws {StoreError} */
  async #merge(driver: Replica, op: Parameters<typeof mergeOf>[0]): Promise<MergeResult> {
    const { rows = [] } = op;
    const bytes = rows.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    const { result } = await driver.propose(mergeOf(op), bytes + WRITE_OVERHEAD_BYTES);
    const merged = decode(mergeResult, result!, "merge");
    if (merged.state === "taken" && rows.length > 0) {
      this.#host.merged(merged.won, merged.lost);
      this.#countLate(driver, op.source, merged);
      if (merged.conflicts > 0) this.#countConflicts(driver, op.source, merged.conflicts);
    }
    return merged;
  }

  #stateOf(
    { partition, store: { engine } }: Replica,
    { cluster }: DupSource,
    from: FromRow | undefined,
  ): TargetRecord {
    const rest = {
      isQuiet: this.#host.isQuiet(partition, cluster),
      wantsTime: this.#host.wantsTime(partition),
      sinceUs: readRoleSince(engine),
      keepsUs: from?.keepsUs ?? 0,
      wantsAll: (from?.walks ?? 0) === 0 && this.#host.isCopiedFrom(partition, cluster),
    };
    if (from === undefined || from.isHalf) {
      const none = { isKnown: false, isComparing: false, walk: 0, compared: EMPTY };
      return { position: NOWHERE, ...none, ...rest };
    }
    const { decree, timestampUs, isComparing, walk, compared } = from;
    const position = { decree, timestampUs };
    return { position, isKnown: true, isComparing, walk, compared, ...rest };
  }
}

/** A write with what it does not say. */
export function mergeOf(op: Pick<MergeOp, "source" | "step"> & Partial<MergeOp>): MergeOp {
  const nothing = {
    after: NOWHERE,
    upTo: NOWHERE,
    rows: [],
    seen: [],
    walk: 0,
    compared: undefined,
  };
  return { kind: "merge", ...nothing, isComparing: false, isLost: false, ...op };
}

/** Answers when it is known how it ended. */
export function answerWith<A>(call: IncomingCall<A>, answer: Promise<A>): void {
  answer.then((response) => call.reply(response), (error) => {
    if (error instanceof StoreError) return call.fail(error.code, error.detail);
    const code: ErrorCode = Err.INVALID_STATE;
    call.fail(code, `${errorName(code)}: ${error}`);
  });
}
