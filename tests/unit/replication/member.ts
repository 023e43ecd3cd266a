// One server's replica in a story: its core, an engine that applies at once, a log that can be held back, and what
// survives a crash. Part of group.ts.

import { Err } from "../../../src/base/errors.ts";
import { fromUtf8, toHex, utf8 } from "../../../src/base/bytes.ts";
import type {
  RecoveredState,
  ReplicaEffect,
  Translation,
  WriteTranslator,
} from "../../../src/replication/io.ts";
import type { ReplicaCore } from "../../../src/replication/replica.ts";
import type { WriteOp } from "../../../storage/rows/write_op.ts";
import { decodeMutation, type Mutation } from "../../../src/schema/mutation.ts";
import { readBody } from "../../../src/schema/mutation_body.ts";
import { WRITE_TRAITS } from "../../../storage/rows/ops.ts";
import type { WriteBatch } from "../../../src/schema/write_batch.ts";
import { ReadView } from "../../../src/schema/read_view.ts";

export type LogRecord = Extract<ReplicaEffect, { kind: "append" }>["record"];

/** One server's replica: its core and what survives the core. */
export class Member implements WriteTranslator {
  core: ReplicaCore | undefined;
  incarnation = 1;
  rows = new Map<string, Uint8Array>();
  log: LogRecord[] = [];
  /** Appends not yet durable; `holdLog` keeps them here. */
  unsynced: { token: number; record: LogRecord }[] = [];
  holdLog = false;
  /** What it tells of its disk with the next sync. */
  diskUs = 0;
  durable = 0;
  /** Timestamp of the mutation `durable`. */
  durableUs = 0;
  /** From this decree on the log holds everything. */
  logFirstDecree = 1;
  durableSessions: Uint8Array = new Uint8Array(0);
  durableRows = new Map<string, Uint8Array>();
  notes: string[] = [];
  /** Cuts it was asked for; `holdCuts`: it does not come to an end with them. */
  readonly cuts: Extract<ReplicaEffect, { kind: "cutChild" }>[] = [];
  holdCuts = false;
  connected = true;
  /** The row of this key cannot be read. */
  damagedKey: string | undefined;
  /** What a write to that row throws. */
  damage: Error = new Error("A row is damaged");
  /** Writes to the row of this key take long. */
  slowKey: string | undefined;
  /** The result of an increment is padded to this length. */
  resultBytes = 0;

  /** Whether no transaction over several hash keys is open, and whether there was one. */
  isSettled = true;
  needsDrain = false;
  isDivisible = true;

  readonly traits = WRITE_TRAITS;

  constructor(readonly name: string) {}

  storedResult(key: Uint8Array) {
    return this.rows.get(toHex(key)) ?? Err.SESSION_EXPIRED;
  }

  translate(
    op: WriteOp,
    _timestampUs: number,
    pending: { batches: readonly WriteBatch[] },
    batch: WriteBatch,
  ): Translation {
    if (op.kind === "put") {
      for (const { key, value } of op.rows) batch.put(key, value);
      const isLong = op.rows.some(({ key }) => fromUtf8(key) === this.slowKey);
      return { error: Err.OK, result: undefined, isLong };
    }
    if (op.kind === "incr") {
      if (fromUtf8(op.key) === this.damagedKey) throw this.damage;
      const base = { get: (key: Uint8Array) => this.rows.get(toHex(key)) };
      const held = new ReadView([batch, ...pending.batches], base).get(op.key);
      const value = BigInt(held === undefined ? "0" : fromUtf8(held)) + op.increment;
      batch.put(op.key, utf8(String(value)));
      return { error: Err.OK, result: utf8(String(value).padEnd(this.resultBytes)) };
    }
    return { error: Err.OK, result: undefined };
  }
}

/** Applies a mutation to the rows of a member. */
export function applyTo(rows: Map<string, Uint8Array>, mutation: Mutation): void {
  readBody(mutation.body, {
    put: (key, value) => void rows.set(toHex(key), value),
    remove: (key) => void rows.delete(toHex(key)),
  });
}

/** The newest logged version of a decree. */
export function newest(log: LogRecord[], decree: number): Mutation | undefined {
  const record = log.findLast((r) => r.kind === "mutation" && r.decree === decree);
  return record?.kind === "mutation" ? decodeMutation(record.payload) : undefined;
}

/** What storage/replicas/replay.ts does, in a few lines: replay the log above the durable image. */
export function recover(member: Member): RecoveredState {
  let [ballot, mutationBallot] = [0, 0];
  let committed = member.durable;
  const tail = new Map<number, Mutation>();
  for (const record of member.log) {
    if (record.kind === "ballot") {
      ballot = Math.max(ballot, record.ballot);
      for (const [d, m] of tail) {
        if (d > record.reconcileEnd && m.ballot < record.ballot) tail.delete(d);
      }
      continue;
    }
    const mutation = decodeMutation(record.payload)!;
    ballot = Math.max(ballot, mutation.ballot);
    mutationBallot = Math.max(mutationBallot, mutation.ballot);
    committed = Math.max(committed, mutation.lastCommitted);
    if (mutation.decree > member.durable) tail.set(mutation.decree, mutation);
  }
  member.rows = new Map(member.durableRows);
  return {
    ballot,
    applied: member.durable,
    appliedUs: member.durableUs,
    durable: member.durable,
    committed,
    mutationBallot,
    tail: [...tail.values()].sort((a, b) => a.decree - b.decree),
    sessions: member.durableSessions,
    existed: true,
  };
}
