// The meta servers that belong to the cluster. ZooKeeper's election queue lists only the live ones, so the leader stores
// every address that it has seen there; one that is stored but not queued is dead until an operator forgets it.

import { fromUtf8 } from "../../src/base/bytes.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import type { StoredNode } from "../../src/coordination/coordinator.ts";
import type { Logger } from "../../src/observe/logger.ts";
import { toJson } from "../../src/schema/codec/json_record.ts";
import type { RemoteCommands } from "../server/remote_commands.ts";
import type { LeaderTask, TaskReign } from "./leader_tasks.ts";
import { putChange } from "../../src/meta/state/io.ts";

const POLL_MS = 2000;
/** As many as a response to cluster_info may list. */
const SERVERS_MAX = 64;

/** The dependencies of the roster. */
export interface RosterOptions {
  /** The addresses in the election queue. */
  readonly candidates: () => Promise<string[]>;
  readonly isLeading: () => boolean;
  readonly publish: (alive: readonly string[], dead: readonly string[]) => void;
  readonly logger: Pick<Logger, "info" | "warn">;
}

/** Stored as a JSON array of addresses in the node `root`. */
export class MetaRoster implements LeaderTask {
  readonly name = "meta servers";
  readonly root = "/meta-servers";
  readonly handlers = [];
  readonly #options: RosterOptions;
  #reign: TaskReign | undefined;
  #known: readonly string[] = [];
  #version = -1;
  #dead: readonly string[] = [];
  #isPolling = false;
  #writes: Promise<unknown> = Promise.resolve();
  #timer: ReturnType<typeof setInterval> | undefined;

  constructor(options: RosterOptions) {
    this.#options = options;
  }

  /** Polls on a timer of its own, because live servers are also listed while tasks are suspended for a recovery. */
  start(): void {
    this.#timer = setInterval(() => void this.poll(), POLL_MS);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  begin(reign: TaskReign, [node]: readonly StoredNode[]): void {
    this.#reign = reign;
    this.#known = node === undefined ? [] : JSON.parse(fromUtf8(node.value));
    this.#version = node?.version ?? -1;
    void this.poll();
  }

  tick(): void {}

  end(): void {
    this.#reign = undefined;
    this.#known = this.#dead = [];
  }

  /** Compares the election queue with the stored list, and stores newcomers. */
  async poll(): Promise<void> {
    const { candidates, isLeading, logger } = this.#options;
    if (this.#isPolling || !isLeading()) return;
    this.#isPolling = true;
    try {
      const alive = await candidates();
      this.#publish(alive);
      if (this.#reign?.mayAct === true && alive.some((name) => !this.#known.includes(name))) {
        await this.#update((known) => [...new Set([...known, ...alive])].slice(-SERVERS_MAX));
      }
    } catch (error) {
      if (isLeading()) logger.warn("Cannot update the list of meta servers", { error: `${error}` });
    } finally {
      this.#isPolling = false;
    }
  }

  /** The maintenance command behind `forget_node`. */
  get commands(): RemoteCommands {
    return {
      "forget-meta": {
        args: "ADDRESS",
        brief: "Remove a dead meta server from the list of the cluster's servers",
        run: async ([address = ""]) => {
          const alive = await this.#options.candidates();
          if (alive.includes(address) || !this.#known.includes(address)) {
            throw new StoreError(Err.INVALID_ARGUMENT, `"${address}" is not a dead meta server`);
          }
          await this.#update((known) => known.filter((name) => name !== address));
          this.#publish(alive);
          return `${address} is removed from the list of servers`;
        },
      },
    };
  }

  #publish(alive: readonly string[]): void {
    const { logger, publish } = this.#options;
    const dead = this.#known.filter((name) => !alive.includes(name));
    for (const address of dead) {
      if (!this.#dead.includes(address)) logger.warn("Meta server is dead", { address });
    }
    for (const address of this.#dead) {
      if (alive.includes(address)) logger.info("Meta server is back", { address });
    }
    this.#dead = dead;
    publish(alive, dead);
  }

  /** Writes run one at a time, because each needs the node's version after the previous one. */
  #update(change: (known: readonly string[]) => string[]): Promise<void> {
    const write = async (): Promise<void> => {
      const reign = this.#reign;
      if (reign === undefined) throw new StoreError(Err.TRY_AGAIN, "The meta leader has changed");
      const known = change(this.#known);
      const [stored] = await reign.write([putChange(this.root, toJson(known), this.#version)]);
      if (this.#reign === reign) [this.#known, this.#version] = [known, stored!];
    };
    const done = this.#writes.then(write, write);
    this.#writes = done;
    return done;
  }
}
