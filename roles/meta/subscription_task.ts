// Remembers in which table each named subscription stands, by the table name under which it is consumed. A table that takes over
// the name does not have the subscription, and its consumer would otherwise skip changes by starting a new one there.
// docs/internals/clients.md, "Change feeds".

import { fromUtf8, toHex, utf8 } from "../../src/base/bytes.ts";
import type { StoredNode } from "../../src/coordination/coordinator.ts";
import { putChange } from "../../src/meta/state/io.ts";
import { toJson } from "../../src/schema/codec/json_record.ts";
import { SUBSCRIPTION_NAME, SUBSCRIPTIONS_MAX } from "../../src/schema/log_hold.ts";
import { SubscriptionTable } from "../../src/schema/messages/changes_rpc.ts";
import type { RequestOf, ResponseOf } from "../../src/schema/messages/rpc.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import {
  handler,
  type LeaderTask,
  refuse,
  type TaskHandler,
  type TaskHost,
  type TaskReign,
} from "./leader_tasks.ts";

type Request = RequestOf<typeof SubscriptionTable>;
type Response = ResponseOf<typeof SubscriptionTable>;

/** The node of one table name. */
interface Names {
  readonly version: number;
  /** The oldest first. */
  readonly entries: readonly (readonly [subscription: string, tableId: number])[];
}

/** Enough for the subscriptions of the table that has the name, and of its predecessor. */
const ENTRIES_MAX = 2 * SUBSCRIPTIONS_MAX;

/** See the file comment. */
export class SubscriptionTask implements LeaderTask {
  readonly name = "subscriptions";
  readonly root = "/subscriptions";
  readonly handlers: readonly TaskHandler[] = [
    handler(SubscriptionTable, (request) => {
      const record = (): Promise<Response> => this.#record(request);
      return this.#writes = this.#writes.then(record, record);
    }),
  ];
  readonly #core: TaskHost["core"];
  #reign: TaskReign | undefined;
  /** By path. */
  #nodes = new Map<string, Names>();
  #writes: Promise<Response> = Promise.resolve({ isElsewhere: false });

  constructor({ core }: Pick<TaskHost, "core">) {
    this.#core = core;
  }

  begin(reign: TaskReign, stored: readonly StoredNode[]): void {
    this.#reign = reign;
    this.#nodes = new Map(
      stored.filter(({ path }) => path !== this.root)
        .map((
          { path, value, version },
        ) => [path, { version, entries: JSON.parse(fromUtf8(value)) }]),
    );
  }

  tick(): void {}

  async #record({ table, tableId, name, step }: Request): Promise<Response> {
    if (!SUBSCRIPTION_NAME.test(name)) refuse("The name of the subscription is invalid");
    if (this.#core.reign?.cluster.byName(table) === undefined) {
      throw new StoreError(Err.APP_NOT_EXIST, `There is no table "${table}"`);
    }
    const [nodes, path] = [this.#nodes, `${this.root}/${toHex(utf8(table))}`];
    const { version, entries: before } = nodes.get(path) ?? { version: -1, entries: [] };
    const known = before.find(([one]) => one === name)?.[1];
    const wanted = step === "forget" ? undefined : tableId;
    if (known === wanted) return { isElsewhere: false };
    if (known !== undefined && step === "begin") return { isElsewhere: true };
    const others = before.filter(([one]) => one !== name).slice(1 - ENTRIES_MAX);
    const entries = wanted === undefined ? others : [...others, [name, wanted] as const];
    if (entries.length === 0) {
      await this.#reign!.write([{ op: "delete", path, version }]);
      nodes.delete(path);
    } else {
      const [stored] = await this.#reign!.write([putChange(path, toJson(entries), version)]);
      nodes.set(path, { version: stored!, entries });
    }
    return { isElsewhere: false };
  }
}
