// What backups keep in meta's store: a node for each policy, and one for each run, which stays as long as its backup.
// Everything large is in the backup store. Paths: docs/internals/meta.md, "What is stored".

import type { NodeId, TableId } from "../base/ids.ts";
import { fromUtf8 } from "../base/bytes.ts";
import { fromJson, pick, toJson } from "../schema/codec/json_record.ts";
import { list, str, u32, u53 } from "../schema/codec/field.ts";
import type { BackupPolicy } from "../schema/messages/backup_admin_rpc.ts";
import type { StoredValue } from "../meta/state/io.ts";
import { BACKUP_ROOT } from "./io.ts";

/** A policy as it is stored. */
export interface PolicyRecord {
  readonly name: string;
  readonly store: string;
  /** None = all tables, also later ones. */
  readonly tables: readonly TableId[];
  readonly intervalSeconds: number;
  readonly startMinute: number;
  readonly keepCount: number;
  readonly keepDaily: number;
  readonly keepMonthly: number;
  readonly enabled: boolean;
  /** The slot that its newest run was made for; see schedule.ts. */
  readonly slot: number;
  /** Since when backups are expected of it, Unix milliseconds. */
  readonly since: number;
  /** Its tables can be restored as of every moment of so long; 0 = they were never archived for it. */
  readonly archiveSeconds: number;
  /** Since when nothing is archived for it any more, Unix milliseconds; 0 = it goes on. */
  readonly archiveEnd: number;
  /** How thoroughly its backups are verified. */
  readonly verify: BackupPolicy["verify"];
  /** Set by a metadata restore: the policy deletes nothing until an operator enables it. */
  readonly retentionPaused?: boolean;
}

/** A run as it is stored. */
export interface RunRecord {
  readonly backup: number;
  readonly policy: string;
  readonly store: string;
  readonly consistent: boolean;
  readonly state: "running" | "done" | "failed" | "cancelled";
  /** `finishing`: `point` has the decrees. `releasing`: it has ended, and its sources are told. */
  readonly phase: "copying" | "finishing" | "releasing" | "over";
  /** Why it failed. */
  readonly detail: string;
  readonly tables: readonly TableId[];
  /** Servers that copy, and by table and index which of them, from 1 on, and how many attempts there were. */
  readonly nodes: readonly NodeId[];
  readonly sources: readonly (readonly number[])[];
  readonly attempts: readonly (readonly number[])[];
  /** How often sources were lost after a cut. */
  readonly rounds: number;
  readonly cut: "" | "all" | "partition";
  readonly cutAt: number;
  /** Object with the cut while it runs; the manifest when it is done. */
  readonly point: string;
}

/** Node of a policy. */
export function policyPath(name: string): string {
  return `${BACKUP_ROOT}/policies/${name}`;
}

/**
 * Node with the names by which policies know their tables. It is one of its own because leaders of versions without it
 * refuse policies with fields that they do not know, and leave other nodes alone.
 */
export const NAMES_PATH = `${BACKUP_ROOT}/names`;

/** Tables that a policy archived in a store, and no longer does: their variable has to go. */
export interface Unarchived {
  readonly store: string;
  readonly tables: readonly TableId[];
}

/** Node of tables that are to be archived no longer. @param key Never the same twice */
export function unarchivedPath(key: string): string {
  return `${BACKUP_ROOT}/unarchived/${key}`;
}

/** Node of a run. */
export function runPath(backup: number): string {
  return `${BACKUP_ROOT}/runs/${backup}`;
}

const POLICY_KEYS = [
  ...["name", "store", "tables", "intervalSeconds", "startMinute"] as const,
  ...["keepCount", "keepDaily", "keepMonthly", "enabled", "slot", "since"] as const,
  ...["archiveSeconds", "archiveEnd", "verify", "retentionPaused"] as const,
] satisfies readonly (keyof PolicyRecord)[];

const RUN_KEYS = [
  ...["backup", "policy", "store", "consistent", "state", "phase", "detail", "tables"] as const,
  ...["nodes", "sources", "attempts", "rounds", "cut", "cutAt", "point"] as const,
] satisfies readonly (keyof RunRecord)[];

/** Bytes of a policy's node. */
export function policyValue(record: PolicyRecord): Uint8Array {
  const { archiveSeconds, archiveEnd, verify, retentionPaused, ...rest } = pick(
    record,
    POLICY_KEYS,
  );
  // Releases that know neither read all others.
  return toJson({
    ...rest,
    ...(archiveSeconds === 0 ? {} : { archiveSeconds, archiveEnd }),
    ...(verify === "no" ? {} : { verify }),
    ...(retentionPaused === true ? { retentionPaused } : {}),
  });
}

/** Bytes of a run's node. */
export function runValue(record: RunRecord): Uint8Array {
  return toJson(pick(record, RUN_KEYS));
}

/** Bytes of the node of tables that are to be archived no longer. */
export function unarchivedValue({ store, tables }: Unarchived): Uint8Array {
  return toJson({ store, tables });
}

/** @throws {Error} If the bytes are not such tables. */
export function readUnarchived({ path, value }: StoredValue): Unarchived {
  const { store, tables } = fromJson(value, `"${path}"`, ["store", "tables"]);
  return { store: str.read(store, path), tables: list(u32).read(tables, path) };
}

/** Bytes of the node of names. */
export function namesValue(names: ReadonlyMap<TableId, string>): Uint8Array {
  return toJson(Object.fromEntries(names));
}

/** @throws {Error} If the bytes are no names. */
export function readNames({ path, value }: StoredValue): Map<TableId, string> {
  const plain = JSON.parse(fromUtf8(value)) as Record<string, unknown>;
  return new Map(
    Object.entries(plain).map(([id, name]) => {
      str.read(name as string, `${path} ${id}`);
      return [Number(id), name as string];
    }),
  );
}

/** @throws {Error} If the bytes are not a policy. */
export function readPolicy({ path, value }: StoredValue): PolicyRecord {
  const stored = fromJson(value, `backup policy "${path}"`, POLICY_KEYS);
  const plain = {
    archiveSeconds: 0,
    archiveEnd: 0,
    verify: "no",
    ...stored,
  } as unknown as PolicyRecord;
  str.read(plain.name, path);
  str.read(plain.store, path);
  list(u32).read(plain.tables, path);
  for (const key of ["intervalSeconds", "startMinute", "keepCount", "slot", "since"] as const) {
    u53.read(plain[key], `${path} ${key}`);
  }
  for (const key of ["archiveSeconds", "archiveEnd"] as const) u53.read(plain[key], path);
  return plain;
}

/** @throws {Error} If the bytes are not a run. */
export function readRun({ path, value }: StoredValue): RunRecord {
  const plain = fromJson(value, `backup run "${path}"`, RUN_KEYS) as unknown as RunRecord;
  u53.read(plain.backup, path);
  str.read(plain.store, path);
  list(u32).read(plain.tables, path);
  list(str).read(plain.nodes, path);
  for (const numbers of [...plain.sources, ...plain.attempts]) list(u32).read(numbers, path);
  return plain;
}
