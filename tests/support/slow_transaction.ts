// A transaction whose client stops between prepare and commit for as long as a test wants. Its home is in the table "home".

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { type PartitionId, tableOf } from "../../src/base/ids.ts";
import type { Cluster } from "../../src/client/mod.ts";
import type { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { decode } from "../../src/schema/codec/codec.ts";
import { partitionIndexOf } from "../../src/schema/key_format.ts";
import { OpenSession } from "../../src/schema/messages/client_rpc.ts";
import {
  type TransactionPart,
  transactionResult,
} from "../../src/schema/messages/transaction_records.ts";
import {
  TransactionCommit,
  TransactionPrepare,
} from "../../src/schema/messages/transaction_rpc.ts";

const CALL_MS = 10_000;

type Put = TransactionPart["changes"][number];

export function put(sortKey: string, value: string): Put {
  return { kind: "put", sortKey: utf8(sortKey), value: utf8(value), expireTs: 0, increment: 0n };
}

export function partOf(hashKey: string, changes: Put[]): TransactionPart {
  return { hashKey: utf8(hashKey), checks: [], changes, reads: [] };
}

/** A client that stops between prepare and commit, as long as the test wants. */
export class SlowTransaction {
  readonly #rpc: TcpRpcClient;
  readonly #home: { readonly partition: PartitionId; readonly primary: string };
  readonly #parties: { table: number; hashKey: Uint8Array }[] = [];
  #session = 0;

  constructor(rpc: TcpRpcClient, home: { partition: PartitionId; primary: string }) {
    this.#rpc = rpc;
    this.#home = home;
  }

  static async begin(client: Cluster, rpc: TcpRpcClient): Promise<SlowTransaction> {
    const [home] = (await client.admin.tableConfig("home")).partitions;
    const own = new SlowTransaction(rpc, home!);
    const { decree } = await rpc.call(
      home!.primary,
      OpenSession,
      { partition: home!.partition },
      CALL_MS,
    );
    own.#session = decree;
    return own;
  }

  get #name() {
    const table = tableOf(this.#home.partition);
    return { table, hashKey: utf8("h"), session: this.#session, sequence: 1, mark: 5 };
  }

  async lock(client: Cluster, table: string, parts: readonly TransactionPart[]) {
    const { partitions: configs } = await client.admin.tableConfig(table);
    await Promise.all(parts.map(async (part) => {
      const { partition, primary } =
        configs[partitionIndexOf(part.hashKey, EMPTY, configs.length)]!;
      const head = { partition, session: 0, sequence: 0, answeredBelow: 0, follows: 0 };
      const request = { ...head, part, name: this.#name };
      const { result } = await this.#rpc.call(primary, TransactionPrepare, request, CALL_MS);
      assert.equal(decode(transactionResult, result!, "prepare").state, "done");
      this.#parties.push({ table: tableOf(partition), hashKey: part.hashKey });
    }));
  }

  /** @returns False if the machine was so slow that the servers have given the transaction up. */
  async commit(): Promise<boolean> {
    const { partition, primary } = this.#home;
    const head = { partition, session: this.#session, sequence: 1, answeredBelow: 0, follows: 0 };
    const parts = [partOf("h", [put("s", "done")])];
    const request = { ...head, parts, parties: this.#parties, name: this.#name };
    const { result } = await this.#rpc.call(primary, TransactionCommit, request, CALL_MS);
    const { state } = decode(transactionResult, result!, "commit");
    assert.ok(state === "done" || state === "givenUp", state);
    return state === "done";
  }
}
