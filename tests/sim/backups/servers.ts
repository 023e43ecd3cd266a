// Replica servers in a simulated world of backups: who leads which partition, what was written and when, and what a
// source does for a backup. They die, start again and forget what they had copied.

import type { Prng } from "../../../src/base/prng.ts";
import { NO_NODE, type NodeId, type PartitionId, partitionId } from "../../../src/base/ids.ts";
import type { ObjectOp, Trouble } from "../../../src/backup/io.ts";
import type { BackupPart } from "../../../src/schema/backup_records.ts";
import type {
  BackupPartition,
  HoldWrites,
  ReleaseWrites,
} from "../../../src/schema/messages/backup_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../src/schema/messages/rpc.ts";
import type { TableInfo } from "../../../src/schema/types.ts";
import { between } from "../chance.ts";
import type { SimObjects } from "./objects.ts";
import type { Timeline } from "./timeline.ts";

/** Decrees in one LevelDB table that will not change any more. */
const CHUNK = 20;
/** A dropped table can be recalled for so long. */
const RESERVE_SECONDS = 7 * 86_400;

type Order = RequestOf<typeof BackupPartition>;
type Progress = ResponseOf<typeof BackupPartition>;

/** One partition, as the whole group has it. */
export interface SimPartition {
  readonly id: PartitionId;
  primary: NodeId;
  secondaries: NodeId[];
  ballot: number;
  /** Moments of its writes, numbered over all partitions: decree i + 1 is `writes[i]`. */
  readonly writes: number[];
  /** When each was made, microseconds. */
  readonly times: number[];
  /** Cuts are taken in the order of their numbers. */
  lastCut: number;
  /** Its primary forms nothing until then, for this cut. */
  hold: { readonly cut: number; readonly until: number; readonly ballot: number } | undefined;
}

interface Copy {
  readonly attempt: number;
  readonly tablesDecree: number;
  readonly files: readonly string[];
  stored: number;
  problem: string;
  step: "copying" | "copied" | "finishing" | "finished";
  result: Pick<Progress, "object" | "sha256" | "bytes"> | undefined;
}

interface SimNode {
  alive: boolean;
  /** By backup and partition. */
  copies: Map<string, Copy>;
}

/** See the file comment. */
export class SimServers {
  readonly nodes = new Map<NodeId, SimNode>();
  readonly tables = new Map<number, TableInfo>();
  readonly dropped = new Map<number, TableInfo>();
  readonly partitions = new Map<PartitionId, SimPartition>();
  /** Why no primary holds, and why no server can use the store; "" = they do. */
  holdProblem = "";
  storeProblem = "";
  /** What is found when a backup is verified. */
  verifyProblem = "";
  readonly #time: Timeline;
  readonly #chance: Prng;
  readonly #store: SimObjects;
  #written = 0;
  #lastTable = 0;

  constructor(time: Timeline, chance: Prng, store: SimObjects, count: number) {
    this.#time = time;
    this.#chance = chance;
    this.#store = store;
    for (let i = 1; i <= count; i++) this.nodes.set(`s${i}`, { alive: true, copies: new Map() });
  }

  createTable(partitionCount: number): void {
    const tableId = ++this.#lastTable;
    const info: TableInfo = {
      ...{ tableId, name: `t${tableId}`, status: "available", partitionCount, maxReplicaCount: 3 },
      ...{ envs: new Map(), createdAt: 0, droppedAt: 0, expiresAt: 0, revision: 0 },
      ...{ splitTo: 0, splitPaused: false, splitHeld: [] },
    };
    this.tables.set(tableId, info);
    const nodes = [...this.nodes.keys()];
    for (let index = 0; index < partitionCount; index++) {
      const id = partitionId(tableId, index);
      const members = nodes.toSorted(() => this.#chance.float() - 0.5).slice(0, 3);
      const [primary = NO_NODE, ...secondaries] = members;
      const partition = {
        id,
        primary,
        secondaries,
        ballot: 1,
        writes: [],
        times: [],
        lastCut: 0,
        hold: undefined,
      };
      this.partitions.set(id, partition);
    }
  }

  /** @param value "" = it has none */
  setEnv(table: string, key: string, value: string): void {
    const info = [...this.tables.values()].find(({ name }) => name === table);
    if (info === undefined) return;
    const envs = new Map(info.envs);
    if (value === "") envs.delete(key);
    else envs.set(key, value);
    this.tables.set(info.tableId, { ...info, envs });
  }

  dropTable(tableId: number): void {
    const info = this.tables.get(tableId);
    const expiresAt = Math.floor(this.#time.now / 1000) + RESERVE_SECONDS;
    if (info !== undefined) this.dropped.set(tableId, { ...info, status: "dropped", expiresAt });
    this.tables.delete(tableId);
    for (const id of [...this.partitions.keys()]) {
      if (Math.floor(id / partitionId(1, 0)) === tableId) this.partitions.delete(id);
    }
  }

  /** It comes back as it was, but for its rows. */
  recallTable(tableId: number): void {
    const info = this.dropped.get(tableId)!;
    this.dropped.delete(tableId);
    this.tables.set(tableId, { ...info, status: "available", expiresAt: 0 });
  }

  /** A client's write, unless it is not taken. */
  write(): void {
    const all = [...this.partitions.values()];
    const partition = all[this.#chance.below(Math.max(1, all.length))];
    if (partition === undefined || !this.isAlive(partition.primary)) return;
    if (partition.hold !== undefined && this.#time.now < partition.hold.until) return;
    partition.writes.push(++this.#written);
    partition.times.push(Math.max(this.#time.now * 1000, (partition.times.at(-1) ?? 0) + 1));
  }

  isAlive(node: NodeId): boolean {
    return this.nodes.get(node)?.alive === true;
  }

  /** Its partitions are led by others; what it had copied is forgotten when it starts again. */
  kill(node: NodeId): void {
    this.nodes.get(node)!.alive = false;
    this.nodes.get(node)!.copies = new Map();
    for (const partition of this.partitions.values()) {
      if (partition.primary === node) this.lead(partition);
    }
  }

  /** Another member leads. */
  lead(partition: SimPartition): void {
    const next = partition.secondaries.find((node) => this.isAlive(node));
    if (next === undefined) return;
    partition.secondaries = [
      ...partition.secondaries.filter((node) => node !== next),
      partition.primary,
    ];
    partition.primary = next;
    partition.ballot++;
  }

  /** Moves a member's replica to a live server that has none, if there is one. */
  move(partition: SimPartition, from: NodeId): void {
    const members = [partition.primary, ...partition.secondaries];
    const to = [...this.nodes.keys()].find((node) => this.isAlive(node) && !members.includes(node));
    if (to === undefined) return;
    if (partition.primary === from) partition.primary = to;
    partition.secondaries = partition.secondaries.map((node) => node === from ? to : node);
    partition.ballot++;
  }

  hold(node: NodeId, request: RequestOf<typeof HoldWrites>): ResponseOf<typeof HoldWrites> {
    const held = request.partitions.flatMap((id) => {
      const partition = this.partitions.get(id);
      if (partition?.primary !== node) return [];
      const { ballot, writes, times } = partition;
      if (request.cut <= partition.lastCut) {
        const problem = "the cut has been, or another one";
        const lastCut = Number.isFinite(partition.lastCut) ? partition.lastCut : 0;
        return [{ partition: id, decree: 0, timestampUs: 0, ballot, problem, count: 0, lastCut }];
      }
      partition.lastCut = request.cut;
      partition.hold = { cut: request.cut, until: this.#time.now + request.holdMs, ballot };
      const busy = this.#chance.float() < 0.02;
      const problem = busy ? "it is not committed yet" : this.holdProblem;
      return [{
        ...{ partition: id, decree: writes.length, timestampUs: times.at(-1) ?? 0 },
        ...{ ballot, problem, count: 0, lastCut: request.cut },
      }];
    });
    return { held };
  }

  release(
    node: NodeId,
    request: RequestOf<typeof ReleaseWrites>,
  ): ResponseOf<typeof ReleaseWrites> {
    const lasted = request.partitions.filter((id, i) => {
      const partition = this.partitions.get(id);
      const hold = partition?.hold;
      if (partition === undefined || partition.primary !== node || hold?.cut !== request.cut) {
        return false;
      }
      partition.hold = undefined;
      return this.#time.now < hold.until && hold.ballot === partition.ballot &&
        hold.ballot === request.ballots[i];
    });
    return { lasted };
  }

  backup(node: NodeId, order: Order): Progress | Trouble {
    const partition = this.partitions.get(order.partition);
    const { copies } = this.nodes.get(node)!;
    const key = `${order.backup} ${order.partition}`;
    const copy = copies.get(key);
    if (order.step === "release") {
      if ((copy?.attempt ?? 0) <= order.attempt) copies.delete(key);
      return progressOf(undefined);
    }
    if (partition === undefined) {
      return { kind: "OBJECT_NOT_FOUND", detail: "there is no such replica" };
    }
    // A former member continues its uploads, but can neither begin a copy nor reach the cut.
    const needsReplica = copy?.attempt !== order.attempt ||
      (order.step === "finish" && copy.step === "copied");
    const isMember = [partition.primary, ...partition.secondaries].includes(node);
    if (needsReplica && !isMember) return progressOf(undefined);
    // A question that comes late.
    if (copy !== undefined && copy.attempt > order.attempt) return progressOf(undefined);
    if (copy?.attempt === order.attempt) {
      if (order.step === "finish" && copy.step === "copied") this.#finish(copy, order);
      return progressOf(copy);
    }
    if (order.step === "finish") return progressOf(undefined);
    const begun = this.#copy(node, partition, order);
    copies.set(key, begun);
    return progressOf(begun);
  }

  #copy(node: NodeId, { id, writes }: SimPartition, order: Order): Copy {
    const tablesDecree = writes.length;
    const whole = Math.floor(tablesDecree / CHUNK);
    const files = Array.from({ length: whole }, (_, i) => `${(i % 7) + 10}${node}-${id}-${i}`);
    if (tablesDecree % CHUNK > 0) files.push(`99${node}-${id}-${whole}-${tablesDecree}`);
    const copy: Copy = {
      ...{ attempt: order.attempt, tablesDecree, files, stored: 0, problem: "" },
      ...{ step: "copying", result: undefined },
    };
    const next = (known: ReadonlySet<string>) => {
      const name = files[copy.stored];
      if (name === undefined) {
        copy.step = "copied";
        return;
      }
      const stored = () => {
        copy.stored++;
        this.#time.in(between(this.#chance, 1, 200), () => next(known));
      };
      if (known.has(name)) return stored();
      const record = { version: 1, requires: [], holds: name };
      this.#put({ op: "put", name: `tables/${name.slice(0, 2)}/${name}`, record }, copy, stored);
    };
    const read = (tries: number) =>
      this.#store.run({ op: "get", name: order.previous }, (part) => {
        next(new Set((part as BackupPart).files.map((file) => file.name)));
      }, ({ kind }) => {
        if (kind === "absent" || tries === 0) next(new Set());
        else read(tries - 1);
      });
    if (order.previous === "") next(new Set());
    else read(3);
    return copy;
  }

  #put(what: ObjectOp, copy: Copy, done: (result: unknown) => void, tries = 5): void {
    this.#store.run(what, done, ({ detail }) => {
      if (tries === 0) copy.problem = detail;
      else this.#time.in(1000, () => this.#put(what, copy, done, tries - 1));
    });
  }

  #finish(copy: Copy, { backup, partition, attempt, decree }: Order): void {
    copy.step = "finishing";
    const name = `${backup}/${Math.floor(partition / 65536)}.${partition % 65536}.${attempt}`;
    const tail = { version: 1, requires: [], from: copy.tablesDecree + 1, to: decree };
    this.#put({ op: "put", name: `tails/${name}`, record: tail }, copy, (put) => {
      const { sha256, bytes } = put as { sha256: string; bytes: number };
      const part: BackupPart = {
        ...{ version: 1, requires: [], partition: String(partition), count: 0, engine: "leveldb" },
        ...{ lastSequence: 1, nextFile: 1, tablesDecree: copy.tablesDecree, decree },
        ...{ timestampUs: 0, tail: { object: `tails/${name}`, sha256, bytes } },
        files: copy.files.map((file, number) => {
          return { level: 0, number, bytes: 100, name: file, smallest: "", largest: "" };
        }),
      };
      const record = { ...part };
      this.#put({ op: "put", name: `parts/${name}`, record }, copy, (stored) => {
        copy.result = { object: `parts/${name}`, ...stored as { sha256: string; bytes: number } };
        copy.step = "finished";
      });
    });
  }
}

function progressOf(copy: Copy | undefined): Progress {
  if (copy === undefined) {
    return {
      ...{ state: "failed", detail: "nothing is known of it", tablesDecree: 0 },
      ...{ bytesAll: 0, bytesDone: 0, bytesNew: 0, object: "", sha256: "", bytes: 0 },
    };
  }
  const { step, problem, files, stored, tablesDecree, result } = copy;
  const state = problem !== ""
    ? "failed"
    : step === "copied" || step === "finished"
    ? step
    : "working";
  return {
    ...{ state, detail: problem, tablesDecree, bytesAll: files.length * 100 },
    ...{ bytesDone: stored * 100, bytesNew: 0, object: "", sha256: "", bytes: 0 },
    ...result,
  };
}
