// Refuses a database that has a table of its own while the first table still holds keys of it, because that table would hide them.
// Such keys can be anywhere in the first table, so the gateway scans it once, when the database is first used.
// docs/develop/redis.md, "Databases".

import { withTimeout } from "../../src/base/async.ts";
import { EMPTY } from "../../src/base/bytes.ts";
import { Err, hasCode, StoreError } from "../../src/base/errors.ts";
import type { Table } from "../../src/client/mod.ts";
import { containingName } from "../../src/redis/evaluator/key_rows/names.ts";
import { storedName } from "../../src/redis/evaluator/values/databases.ts";
import { Refusal } from "../../src/redis/evaluator/values/reply.ts";
import { isShown, PAGE } from "./key_listing.ts";

/** A table that is already in use waits only this long for the scan, so that a restart does not interrupt its service, in ms. */
const IN_USE_WAIT_MS = 1000;

/** The check of one database for one user. */
export class DisplacedKeys {
  /** The hash key of such a key. */
  #found: Uint8Array | undefined;
  /** Commands run although the first table is not known to be free of such keys. */
  #isAdmitted = false;
  #checking: Promise<void> | undefined;
  #scanning: Promise<true> | undefined;

  /** @param cleared The databases of which the first table has no key. All users of the gateway share it. */
  constructor(
    private readonly database: number,
    private readonly first: Table,
    private readonly own: Table,
    private readonly cleared: Set<number>,
  ) {}

  /** @returns `undefined` if the database can be used at once. The promise rejects if it cannot be used. */
  check(): Promise<void> | undefined {
    if (this.#isAdmitted || this.cleared.has(this.database)) return undefined;
    return this.#checking ??= this.#check().finally(() => this.#checking = undefined);
  }

  async #check(): Promise<void> {
    const { database, first, own } = this;
    if (this.#found === undefined || !await first.exist(this.#found, EMPTY)) await this.#search();
    if (this.#found === undefined) return;
    throw new Refusal(
      `ERR database ${database} has keys in table "${first.name}", which table "${own.name}" would hide: ` +
        `remove "${own.name}" from redis-tables, or delete them in pegasus shell with ` +
        `"use ${first.name}; clear_data --database ${database} -f"`,
    );
  }

  async #search(): Promise<void> {
    const { database, first, own } = this;
    this.#found = undefined;
    const scanning = this.#scanning ??= this.#scan().finally(() => this.#scanning = undefined);
    // A failure is reported below, unless the table is in use and so must not depend on the first one.
    if (await withTimeout(scanning, IN_USE_WAIT_MS).catch(() => false)) return;
    if (await findKey(own, 0) !== undefined) this.#isAdmitted = this.#found === undefined;
    else if (!await withTimeout(scanning, own.timeoutMs)) {
      const text = `table "${first.name}" is being checked for keys of database ${database}`;
      throw new StoreError(Err.BUSY, text);
    }
  }

  async #scan(): Promise<true> {
    try {
      this.#found = await findKey(this.first, this.database);
      this.#isAdmitted = false;
      if (this.#found === undefined) this.cleared.add(this.database);
    } catch (error) {
      if (!hasCode(error, Err.APP_NOT_EXIST, Err.ACL_DENY)) throw error;
      // Nothing that this user could read is hidden.
      this.#isAdmitted = true;
    }
    return true;
  }
}

/** The hash key of any key of a database within a table. */
async function findKey(table: Table, database: number): Promise<Uint8Array | undefined> {
  const routes = await table.loadRoutes();
  const scan = table.scanKnownPartitions({
    batchSize: PAGE,
    noValue: true,
    stored: true,
    hashKeyFilter: containingName(storedName(database, EMPTY).subarray(0, -1)),
    sortKeyFilter: { type: "exact", pattern: EMPTY },
  });
  for await (const row of scan) if (isShown(row, database, routes)) return row.hashKey.slice();
  return undefined;
}
