// MongoDB as the target of a benchmark: a document for each record, whose _id is "hash key/sort key". Writes wait until all
// members have them in their journals. Reads ask the primary for what most members have, which is as much as its drivers
// offer at full speed; they are not linearizable.

import { Records, type RowLayout, Values } from "../row_layout.ts";
import type { Target } from "../workload.ts";
import { type BsonValue, type Document, Uuid } from "./bson.ts";
import { adminCommand, MongoClient, MongoError } from "./mongo_client.ts";

const DATABASE = "bench";
const ROWS = "rows";
const WAIT_MS = 10_000;

/** See the file comment. Every operation outstanding has a connection, as in the pools of its drivers. */
export class MongoTarget implements Target {
  readonly name = "mongodb";
  readonly #members: readonly string[];
  readonly #primary: string;
  readonly #records: Records;
  readonly #values: Values;
  readonly #writeConcern: Document;
  readonly #free: MongoClient[] = [];
  readonly #all: MongoClient[] = [];
  /** Names of transactions: a session, and their number in it. */
  readonly #sessions = new Map<MongoClient, { readonly id: Uuid; count: bigint }>();

  private constructor(members: readonly string[], primary: string, layout: RowLayout) {
    this.#members = members;
    this.#primary = primary;
    this.#records = new Records(layout);
    this.#values = new Values(layout.valueBytes);
    this.#writeConcern = { w: members.length, j: true, wtimeout: WAIT_MS };
  }

  /** @param addresses Of one member or several. @throws {Error} If none listens there, or none leads */
  static async open(addresses: readonly string[], layout: RowLayout): Promise<MongoTarget> {
    const { hosts, primary } = await adminCommand(addresses[0]!, { hello: 1 });
    if (typeof primary !== "string") {
      throw new Error(`MongoDB at ${addresses[0]} reports no replica set primary`);
    }
    return new MongoTarget(hosts as readonly string[], primary, layout);
  }

  async get(record: number): Promise<unknown> {
    const [row] = await this.#find({ _id: this.#idOf(record) });
    return row?.v;
  }

  set(record: number): Promise<unknown> {
    return this.#update([this.#put(this.#idOf(record))]);
  }

  async scan(record: number): Promise<number> {
    const hashKey = this.#records.hashKeyOf(record);
    // "0" follows "/".
    return (await this.#find({ _id: { $gte: `${hashKey}/`, $lt: `${hashKey}0` } })).length;
  }

  /** Row by row: other callers may see some of them. */
  async multiSet(record: number): Promise<number> {
    const hashKey = this.#records.hashKeyOf(record);
    const { sortKeys } = this.#records;
    await this.#update(sortKeys.map((sortKey) => this.#put(`${hashKey}/${sortKey}`)));
    return sortKeys.length;
  }

  async multiGet(record: number): Promise<number> {
    const hashKey = this.#records.hashKeyOf(record);
    const ids = this.#records.sortKeys.map((sortKey) => `${hashKey}/${sortKey}`);
    return (await this.#find({ _id: { $in: ids } })).length;
  }

  incr(record: number): Promise<unknown> {
    return this.#update([{ q: { _id: `n${record}` }, u: { $inc: { n: 1n } }, upsert: true }]);
  }

  del(record: number): Promise<unknown> {
    const deletes = [{ q: { _id: this.#idOf(record) }, limit: 1 }];
    return this.#command({ delete: ROWS, deletes, writeConcern: this.#writeConcern });
  }

  transfer(from: number, to: number): Promise<unknown> {
    const ids = [from, to].map((record) => this.#idOf(record));
    return this.#withClient(async (client) => {
      while (!(await this.#transfer(client, ids)));
    });
  }

  /** @returns False after a conflict */
  async #transfer(client: MongoClient, ids: readonly string[]): Promise<boolean> {
    let session = this.#sessions.get(client);
    session ??= { id: crypto.getRandomValues(new Uuid(16)), count: 0n };
    this.#sessions.set(client, session);
    const fields = { lsid: { id: session.id }, txnNumber: ++session.count, autocommit: false };
    const run = (command: Document, database = DATABASE) =>
      client.command({ ...command, ...fields, $db: database });
    try {
      await run({
        find: ROWS,
        filter: { _id: { $in: ids } },
        singleBatch: true,
        startTransaction: true,
        readConcern: { level: "snapshot" },
      });
      await run({ update: ROWS, updates: ids.map((id) => this.#put(id)) });
      await run({ commitTransaction: 1, writeConcern: this.#writeConcern }, "admin");
      return true;
    } catch (error) {
      if (!(error instanceof MongoError)) throw error;
      if (error.labels.includes("TransientTransactionError")) return false;
      throw error;
    }
  }

  async serverCpuMs(): Promise<number> {
    const each = await Promise.all(this.#members.map(async (address) => {
      const { extra_info } = await adminCommand(address, { serverStatus: 1 });
      const { user_time_us, system_time_us } = extra_info as Document;
      return (Number(user_time_us) + Number(system_time_us)) / 1000;
    }));
    return each.reduce((sum, ms) => sum + ms, 0);
  }

  close(): Promise<void> {
    for (const client of this.#all) client.close();
    return Promise.resolve();
  }

  #idOf(record: number): string {
    return `${this.#records.hashKeyOf(record)}/${this.#records.sortKeyOf(record)}`;
  }

  #put(id: string): Document {
    return { q: { _id: id }, u: { _id: id, v: this.#values.next() }, upsert: true };
  }

  #update(updates: readonly BsonValue[]): Promise<unknown> {
    return this.#command({ update: ROWS, updates, writeConcern: this.#writeConcern });
  }

  /** All that are found: a hash key has fewer rows than one answer holds. */
  async #find(filter: Document): Promise<readonly Document[]> {
    const { cursor } = await this.#command({
      find: ROWS,
      filter,
      batchSize: 1000,
      singleBatch: true,
      readConcern: { level: "majority" },
    });
    return (cursor as Document).firstBatch as readonly Document[];
  }

  #command(command: Document): Promise<Document> {
    return this.#withClient((client) => client.command({ ...command, $db: DATABASE }));
  }

  async #withClient<T>(use: (client: MongoClient) => Promise<T>): Promise<T> {
    let client = this.#free.pop();
    if (client === undefined) this.#all.push(client = await MongoClient.connect(this.#primary));
    try {
      return await use(client);
    } finally {
      this.#free.push(client);
    }
  }
}
