// Remembers which servers could not read the repository of one restore, so that its other parts do not wait for them. Pure.
// docs/internals/backup-format.md, "Unreachable repositories".

import type { NodeId } from "../base/ids.ts";

/** All times are monotonic ms. */
export class RepositoryAccess {
  /** The last error of each server. */
  readonly #errors = new Map<NodeId, string>();
  #lastNewAt: number = 0;
  /** No server is left, so all of them keep trying. */
  #isOutage: boolean = false;

  failed(node: NodeId, error: string, now: number): void {
    if (!this.#errors.has(node)) this.#lastNewAt = now;
    this.#errors.set(node, error);
  }

  /** The end of an outage gives every server another chance. */
  succeeded(node: NodeId): void {
    if (this.#isOutage) this.#errors.clear();
    this.#errors.delete(node);
    this.#isOutage = false;
  }

  hasFailed(node: NodeId): boolean {
    return this.#errors.has(node);
  }

  /** Returns those of the cluster's servers that should read the repository. */
  usable(servers: readonly NodeId[]): readonly NodeId[] {
    const others = servers.filter((node) => !this.#errors.has(node));
    this.#isOutage = others.length === 0 && servers.length > 0;
    return this.#isOutage ? servers : others;
  }

  /** Returns since when none of the servers can read it, if that is so. */
  outageSince(servers: readonly NodeId[]): number | undefined {
    const isOutage = servers.length > 0 && servers.every((node) => this.#errors.has(node));
    return isOutage ? this.#lastNewAt : undefined;
  }

  /** Names the servers and an error, or is "". */
  get text(): string {
    const [error] = this.#errors.values();
    if (error === undefined) return "";
    return `${[...this.#errors.keys()].join(", ")} cannot read the repository: ${error}`;
  }

  get isOutage(): boolean {
    return this.#isOutage;
  }
}
