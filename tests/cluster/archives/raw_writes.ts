// Writes that need single requests instead of the client library: transactions that stay open, and writes that are retried
// after the upgrade. All messages are the release's own.

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { waitFor } from "../../support/wait.ts";
import { SECRET } from "./archived_cluster.ts";
import type { Release } from "./release.ts";

const NO_SESSION = { session: 0, sequence: 0, answeredBelow: 0, follows: 0 };

function partOf(hashKey: string, value: string) {
  const put = { kind: "put", sortKey: utf8("s"), value: utf8(value), expireTs: 0, increment: 0n };
  return { hashKey: utf8(hashKey), checks: [], changes: [put], reads: [] };
}

/** Sends requests to tables that have one partition. */
export class RawWriter {
  constructor(readonly release: Release, readonly admin, readonly rpc) {}

  static async open(release: Release, admin): Promise<RawWriter> {
    const auth = { user: await release.exported("CLUSTER_USER"), password: SECRET };
    const rpc = new (await release.exported("TcpRpcClient"))({
      identity: { cluster: "upgrade", node: "", role: "client" },
      dial: (await release.exported("clientDialSecurity"))(auth, undefined),
    });
    return new RawWriter(release, admin, rpc);
  }

  /** Returns a function that sends a message to the table's primary. */
  async #caller(table: string, message: string) {
    const { partitions: [{ partition, primary }] } = await this.admin.tableConfig(table);
    const declared = await this.release.exported(message);
    return (request = {}) => this.rpc.call(primary, declared, { partition, ...request }, 60_000);
  }

  /** Prepares a transaction that sets the row "s" of hash keys in the table "party", and of one in "home", to `name`. */
  async transaction(name: string, hashKeys: string[]) {
    const { release, admin } = this;
    const [home, party] = await Promise.all(["home", "party"].map((one) => admin.tableConfig(one)));
    const { decree: session } = await (await this.#caller("home", "OpenSession"))();
    const id = { table: home.tableId, hashKey: utf8(name), session, sequence: 1, mark: 5 };
    const isOneLock = release.has("multiKeyLocks");
    const lock = await this.#caller("party", isOneLock ? "TransactionLock" : "TransactionPrepare");
    const commit = await this.#caller("home", "TransactionCommit");
    const decode = await release.exported("decode");
    const resultType = await release.exported("transactionResult");
    const assertDone = ({ result }) => assert.equal(decode(resultType, result, name).state, "done");
    const parts = hashKeys.map((hashKey) => partOf(hashKey, name));
    const locks = isOneLock ? [{ parts, voters: [], extraMs: 0 }] : parts.map((part) => ({ part }));
    const parties = parts.slice(0, locks.length).map(({ hashKey }) => ({
      table: party.tableId,
      hashKey,
    }));
    return {
      async lock() {
        for (const one of locks) assertDone(await lock({ ...NO_SESSION, ...one, name: id }));
      },
      async commit() {
        const head = { ...NO_SESSION, session, sequence: 1 };
        assertDone(await commit({ ...head, parts: [partOf(name, name)], parties, name: id }));
      },
    };
  }

  /** Opens a session in the table "sessions" that replaces a row's value once, and gets the previous value. */
  async swap(hashKey: string, value: string) {
    const { decree: session } = await (await this.#caller("sessions", "OpenSession"))();
    const send = await this.#caller("sessions", "CheckAndSet");
    const swap = { session, hashKey, value };
    const { result } = await send(swapRequest(swap));
    return { ...swap, result: result.toBase64(), retry: () => send(swapRequest(swap)) };
  }

  /** Closes the session of a swap. Sessions end in batches, so this opens and closes others until it has ended. */
  async endSession({ session, retry }): Promise<void> {
    const [open, close] = await Promise.all(
      ["OpenSession", "CloseSession"].map((message) => this.#caller("sessions", message)),
    );
    await close({ session });
    for (let i = 0; i < 100; i++) await close({ session: (await open()).decree });
    await waitFor(
      "the session to end",
      () => retry().then(() => false, ({ codeName }) => codeName === "SESSION_EXPIRED"),
    );
  }
}

/** The request of a swap, which the test sends again. */
export function swapRequest({ session, hashKey, value }) {
  return {
    ...{ ...NO_SESSION, session, sequence: 1, hashKey: utf8(hashKey) },
    ...{ checkSortKey: utf8(""), checkType: 0, checkOperand: utf8(""), returnCheckValue: true },
    ...{ setValue: utf8(value), expireTs: 0 },
  };
}
