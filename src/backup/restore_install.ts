// Decides when the members of a new partition install a part of a backup as their database. Pure, and nothing is stored: a new
// leader asks the members again. Invariant: the primary is told to install only if all members of its ballot have replayed the
// same mutations. docs/internals/backup-format.md, "Installing files".

import { formatPartition, NO_NODE, type NodeId, type PartitionId } from "../base/ids.ts";
import { membersOf } from "../meta/state/config_change.ts";
import type { InstallPart, RestoredPart } from "../schema/messages/part_rpc.ts";
import type { RequestOf, ResponseOf } from "../schema/messages/rpc.ts";
import type { PartitionConfig } from "../schema/types.ts";

type Report = ResponseOf<typeof InstallPart>;

/** One request to one member. */
export interface InstallOrder {
  readonly node: NodeId;
  readonly partition: PartitionId;
  readonly ballot: number;
  readonly step: RequestOf<typeof InstallPart>["step"];
}

/** After `abandoned`, the part's rows must be written instead. */
export type InstallStep =
  | { readonly kind: "working"; readonly orders: InstallOrder[] }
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
/** The time for which a partition may wait while no member works on it. */
const STALLED_MS = 600_000;

/** The installation of one part. All times are monotonic ms. */
export class PartInstall {
  /** Whether the primary has been told to install. */
  wasOrdered: boolean = false;
  /** The average progress of the members. */
  fraction: number = 0;
  /** What keeps the partition from continuing, or "". */
  trouble: string = "";
  readonly #members = new Map<NodeId, Member>();
  #agreed: RestoredPart | undefined;
  #activeAt: number | undefined;

  /** Each returned order other than `release` must be followed by a call of {@link answered}. */
  next(config: PartitionConfig, now: number): InstallStep {
    const { partition, ballot, primary } = config;
    const nodes = membersOf(config);
    const reports = nodes.map((node) => this.#reportOf(node, ballot));
    const abandon = (reason: string): InstallStep => {
      const asked = [...this.#members.keys()];
      return {
        kind: "abandoned",
        reason,
        orders: asked.map((node) => ({ node, partition, ballot, step: "release" })),
      };
    };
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
        return abandon("no member remembers the result");
      }
    }
    const failed = reports.findIndex((report) => report?.state === "failed");
    if (failed >= 0) return abandon(`${nodes[failed]}: ${reports[failed]!.detail}`);
    if (now - (this.#activeAt ??= now) > STALLED_MS) {
      return abandon("the partition makes no progress");
    }
    const isReady = primary !== NO_NODE && reports.every((report) => report?.state === "ready");
    if (isReady) {
      const histories = new Set(reports.map((report) => report!.restored!.history));
      if (histories.size > 1) return abandon("the log archive changed while the members read it");
      this.#agreed = reports[0]!.restored;
      this.wasOrdered = true;
    }
    const orders = nodes.map((node): InstallOrder => ({
      node,
      partition,
      ballot,
      step: isReady && node === primary ? "take" : "copy",
    }));
    return { kind: "working", orders: orders.filter((order) => this.#begin(order, now)) };
  }

  /** @param report `undefined` if the request failed. */
  answered({ node, ballot }: InstallOrder, report: Report | undefined, now: number): void {
    const trouble = report === undefined ? `${node} is not responding` : "";
    Object.assign(this.#members.get(node)!, { report, trouble, ballot, isAsking: false });
    if (report?.state === "working") this.#activeAt = now;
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

function fractionOf(report: Report | undefined): number {
  if (report === undefined) return 0;
  return report.state === "working" ? report.bytesDone / Math.max(1, report.bytesAll) : 1;
}
