// Decides how a part of a backup becomes the database of a new partition: one member builds it from the repository, the others
// copy its files, and all install them. Pure, and nothing is stored: a new leader asks the members again. Invariant: the primary
// is told to install only if all members of its ballot have the same rows. docs/internals/backup-format.md, "Installing files".

import { formatPartition, NO_NODE, type NodeId, type PartitionId } from "../base/ids.ts";
import { membersOf } from "../meta/state/config_change.ts";
import type { InstallPart, RestoredPart } from "../schema/messages/part_rpc.ts";
import type { RequestOf, ResponseOf } from "../schema/messages/rpc.ts";
import type { PartitionConfig } from "../schema/types.ts";
import type { RepositoryAccess } from "./restore_access.ts";

type Report = ResponseOf<typeof InstallPart>;

/** One request to one member. */
export interface InstallOrder {
  readonly node: NodeId;
  readonly partition: PartitionId;
  readonly ballot: number;
  readonly step: RequestOf<typeof InstallPart>["step"];
  /** The member whose files it copies; absent if it reads the repository. */
  readonly source?: NodeId;
}

/** After `abandoned`, the part's rows must be written instead. */
export type InstallStep =
  | {
    readonly kind: "working";
    readonly orders: InstallOrder[];
    /** No member can reach the repository, so the primary must move to this server. */
    readonly moveTo?: NodeId;
  }
  | { readonly kind: "abandoned"; readonly orders: InstallOrder[]; readonly reason: string }
  | { readonly kind: "done"; readonly restored: RestoredPart };

interface Member {
  /** The last response, and the ballot in which it was requested. */
  report: Report | undefined;
  ballot: number;
  trouble?: string;
  isAsking: boolean;
  askedAt: number;
}

const ASK_MS = 500;
const TAKE_ASK_MS = 50;
/** The time for which a partition may wait while no member works on it. Each server ends its own work if that stalls. */
const STALLED_MS = 600_000;
/** Failures that are not the repository's, of all members together. */
const FAILURES_MAX = 10;
const MOVE_MS = 5000;
const MOVES_MAX = 12;

/** The installation of one part. All times are monotonic ms. */
export class PartInstall {
  /** Whether the primary has been told to install. */
  wasOrdered: boolean = false;
  /** The average progress of the members. */
  fraction: number = 0;
  /** What keeps the partition from continuing, or "". */
  trouble: string = "";
  readonly #access: RepositoryAccess;
  readonly #members = new Map<NodeId, Member>();
  /** The member that reads the repository, or that has the files. */
  #source: NodeId = NO_NODE;
  #agreed: RestoredPart | undefined;
  #activeAt: number | undefined;
  #failures: number = 0;
  #lastFailure: string = "";
  #moves: number = 0;
  #moveAt: number = 0;

  constructor(access: RepositoryAccess) {
    this.#access = access;
  }

  /**
   * Each returned order other than `release` must be followed by a call of {@link answered}.
   *
   * @param servers Those that may be given work.
   */
  next(config: PartitionConfig, servers: readonly NodeId[], now: number): InstallStep {
    const { partition, ballot, primary } = config;
    const nodes = membersOf(config);
    const reports = nodes.map((node) => this.#reportOf(node, ballot));
    const shares = nodes.map((node) => fractionOf(this.#members.get(node)?.report));
    this.fraction = shares.reduce((sum, share) => sum + share / shares.length, 0);
    this.trouble = primary === NO_NODE
      ? `partition ${formatPartition(partition)} has no primary`
      : nodes.map((node) => this.#members.get(node)?.trouble).find(Boolean) ?? "";
    if (this.#reportOf(primary, ballot)?.state === "taken") {
      const restored = this.#agreed ??
        reports.find((one) => one?.state === "taken" && one.restored)?.restored;
      if (restored !== undefined) return { kind: "done", restored };
      if (reports.every((one) => one?.state === "taken")) {
        return this.#abandon(config, "no member remembers the result");
      }
    }
    if (this.#failures >= FAILURES_MAX) return this.#abandon(config, this.#lastFailure);
    if (now - (this.#activeAt ??= now) > STALLED_MS) {
      return this.#abandon(config, "the partition makes no progress");
    }
    const usable = this.#access.usable(servers);
    const [former, source] = [this.#source, this.#chooseSource(nodes, usable)];
    this.#source = source;
    if (source !== former && this.#access.hasFailed(former) && this.#members.delete(former)) {
      // It would keep trying the parts in its queue.
      return { kind: "working", orders: [{ node: former, partition, ballot, step: "release" }] };
    }
    if (source === NO_NODE) return this.#move(config, usable, now);
    const built = this.#reportOf(source, ballot);
    const orders = nodes.flatMap((node, i): InstallOrder[] => {
      const order = { node, partition, ballot, step: "copy" } as const;
      if (node === source) return [order];
      if (!hasFiles(built)) return [];
      // It has built the part itself, for an earlier leader or as an earlier version, and the log archive has grown.
      const differs = reports[i]?.state === "ready" && built?.state === "ready" &&
        reports[i].restored!.history !== built.restored!.history;
      if (!differs) return [{ ...order, source }];
      this.#failed(node, "the log archive changed while the members read it");
      this.#members.delete(node);
      return [{ ...order, step: "release" }];
    });
    const isReady = primary !== NO_NODE &&
      nodes.every((node) => this.#reportOf(node, ballot)?.state === "ready");
    if (isReady) {
      this.#agreed = built!.restored;
      this.wasOrdered = true;
    }
    const due = orders.map((order): InstallOrder =>
      isReady && order.node === primary ? { ...order, step: "take" } : order
    ).filter((order) => order.step === "release" || this.#begin(order, now));
    return { kind: "working", orders: due };
  }

  /** @param report `undefined` if the request failed. */
  answered({ node, ballot, source }: InstallOrder, report: Report | undefined, now: number): void {
    const member = this.#members.get(node);
    if (member === undefined) return;
    const trouble = report === undefined ? `${node} is not responding` : "";
    const before = member.report;
    Object.assign(member, { report, trouble, ballot, isAsking: false });
    if (report?.state === "working") this.#activeAt = now;
    const hasAdvanced = report?.state !== "failed" && fractionOf(report) > fractionOf(before);
    if (source === undefined && before !== undefined && hasAdvanced) this.#access.succeeded(node);
    if (report?.state !== "failed") return;
    if (report.cause === "repository") return this.#access.failed(node, report.detail, now);
    this.#failed(node, report.detail);
    if (report.cause === "permanent") this.#failures = FAILURES_MAX;
  }

  #failed(node: NodeId, detail: string): void {
    this.#failures++;
    this.#lastFailure = `${node}: ${detail}`;
  }

  /** Prefers a member with the files, then the one that is building them, and then the primary, because primaries are balanced. */
  #chooseSource(members: readonly NodeId[], usable: readonly NodeId[]): NodeId {
    const nodes = members.includes(this.#source) ? [this.#source, ...members] : members;
    return nodes.find((node) => hasFiles(this.#members.get(node)?.report)) ??
      nodes.find((node) => usable.includes(node)) ??
      // A server that is being drained gets no other work, but it can build its own partitions.
      nodes.find((node) => !this.#access.hasFailed(node)) ?? NO_NODE;
  }

  #move(config: PartitionConfig, usable: readonly NodeId[], now: number): InstallStep {
    if (config.primary === NO_NODE || usable.length === 0 || now < this.#moveAt) {
      return { kind: "working", orders: [] };
    }
    if (++this.#moves > MOVES_MAX) {
      return this.#abandon(config, "no member can reach the repository");
    }
    this.#moveAt = now + MOVE_MS;
    const moveTo = usable[(config.partition + this.#moves) % usable.length]!;
    return { kind: "working", orders: [], moveTo };
  }

  #abandon({ partition, ballot }: PartitionConfig, reason: string): InstallStep {
    const release = (node: NodeId): InstallOrder => ({ node, partition, ballot, step: "release" });
    return { kind: "abandoned", reason, orders: [...this.#members.keys()].map(release) };
  }

  #reportOf(node: NodeId, ballot: number): Report | undefined {
    const member = this.#members.get(node);
    return member?.ballot === ballot ? member.report : undefined;
  }

  /** @returns Whether the order is due, and now counts as sent. */
  #begin({ node, ballot, step }: InstallOrder, now: number): boolean {
    const member = this.#members.get(node) ??
      { report: undefined, ballot, isAsking: false, askedAt: -Infinity };
    if (member.isAsking || now - member.askedAt < (step === "take" ? TAKE_ASK_MS : ASK_MS)) {
      return false;
    }
    this.#members.set(node, { ...member, isAsking: true, askedAt: now });
    return true;
  }
}

function hasFiles(report: Report | undefined): boolean {
  return report?.state === "ready" || report?.state === "taken";
}

function fractionOf(report: Report | undefined): number {
  if (hasFiles(report)) return 1;
  return report === undefined ? 0 : report.bytesDone / Math.max(1, report.bytesAll);
}
