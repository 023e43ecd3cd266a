// Clients that hear nothing of a rename or a split by themselves: one of ours that was idle, and busy ones of Apache
// Pegasus, which ask for routes when they are refused, and repeat a refused request to the partition that they named first.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster, StoreError, type Table } from "../../src/client/mod.ts";
import { encodeKey, partitionIndexOf } from "../../src/schema/key_format.ts";
import { NAME_LEASE_MS } from "../../src/schema/messages/meta_rpc.ts";
import { OriginalTable } from "../support/original_client.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";
import { atFullSpeed, pace } from "../support/pace.ts";

const WAIT_MS = 60_000;
const WRITERS = 8;
/** Patience of a write of Apache Pegasus' clients. */
const CALL_MS = 10_000;
const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Writes as a program with the Java client does. */
class OriginalProgram {
  /** Rows that were acknowledged: their hash keys. */
  readonly written: string[] = [];
  /** Writes that no server took in time. */
  failed = 0;
  readonly #meta: string;
  readonly #name: string;
  readonly #retired: OriginalTable[] = [];
  #table: OriginalTable;
  #asking: Promise<void> | undefined;
  #isOver = false;
  #running: Promise<unknown> = Promise.resolve();

  private constructor(meta: string, name: string, table: OriginalTable) {
    this.#meta = meta;
    this.#name = name;
    this.#table = table;
  }

  static async start(meta: string, name: string): Promise<OriginalProgram> {
    const program = new OriginalProgram(meta, name, await OriginalTable.open(meta, name, 1));
    const writers = Array.from({ length: WRITERS }, (_, writer) => program.#write(writer));
    program.#running = Promise.all(writers);
    return program;
  }

  get tableId(): number {
    return this.#table.tableId;
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#running;
    for (const table of [...this.#retired, this.#table]) await table.close();
  }

  async #write(writer: number): Promise<void> {
    for (let i = 0; !this.#isOver; i++) {
      const hashKey = `${writer}.${i}`;
      if (await this.#set(hashKey)) this.written.push(hashKey);
      else this.failed++;
      await pace();
    }
  }

  async #set(hashKey: string): Promise<boolean> {
    const { tableId, partitionCount } = this.#table;
    const partitionIndex = partitionIndexOf(utf8(hashKey), EMPTY, partitionCount);
    const row = { key: encodeKey(utf8(hashKey), EMPTY), value: utf8("v"), expire_ts_seconds: 0 };
    const deadline = Date.now() + CALL_MS;
    for (; Date.now() < deadline; await pause(5)) {
      const client = this.#table.clientOf(partitionIndex);
      const { frame } = await client.call("PUT", { tableId, partitionIndex }, row);
      if (frame === "ERR_OK") return true;
      assert.match(frame, /INVALID_STATE|PARENT_PARTITION_MISUSED|CAPACITY_EXCEEDED|SPLITTING/);
      await (this.#asking ??= this.#ask());
    }
    return false;
  }

  /** Without an answer the known routes stay. */
  async #ask(): Promise<void> {
    const next = await OriginalTable.open(this.#meta, this.#name, 1).catch(() => undefined);
    if (next !== undefined) {
      this.#retired.push(this.#table);
      this.#table = next;
    }
    this.#asking = undefined;
  }
}

/** Gives the name of a table to a new one. */
async function replace({ admin }: Cluster, name: string): Promise<number> {
  await admin.renameTable(name, `${name}_old`);
  let tableId = 0;
  const isMade = async () => {
    try {
      tableId = await admin.createTable(name, { partitionCount: 4 });
      return true;
    } catch (error) {
      // The name is not free yet.
      if (error instanceof StoreError) return false;
      throw error;
    }
  };
  await waitFor(isMade);
  return tableId;
}

async function hashKeysOf(table: Table): Promise<Set<string>> {
  const found = new Set<string>();
  for await (const { hashKey } of table.fullScan({ noValue: true })) {
    found.add(new TextDecoder().decode(hashKey));
  }
  return found;
}

async function withThrift(
  story: (cluster: TestCluster, client: Cluster) => Promise<void>,
): Promise<void> {
  await withCluster({ settings: { thrift: true } }, async (cluster) => {
    await cluster.createTable("t", 4, 3);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: WAIT_MS });
    await story(cluster, client);
  });
}

Deno.test("A name that another table has got leads idle and busy clients to that table", async () => {
  await withThrift(async (cluster, root) => {
    await using idle = openCluster({ meta: cluster.metas, timeoutMs: WAIT_MS });
    const table = idle.table("t");
    for (let i = 0; i < 20; i++) await table.set(`warm${i}`, "", "v");
    const busy = await OriginalProgram.start(cluster.metas[0]!, "t");
    try {
      const tableId = await replace(root, "t");
      await pause(NAME_LEASE_MS);
      const writes: Promise<void>[] = [];
      for (let i = 0; i < 400; i++) {
        writes.push(table.set(`idle${i}`, "", "v"));
        if (i % 4 === 0) await pause(0);
      }
      await Promise.all(writes);
      await waitFor(() => Promise.resolve(busy.tableId === tableId));
      // What was on its way goes where it was sent.
      await pause(1000);
      const before = busy.written.length;
      await atFullSpeed(waitFor(() => busy.written.length > before + 200));
      await busy.stop();
      const there = await hashKeysOf(root.table("t"));
      const expected = [
        ...writes.map((_, i) => `idle${i}`),
        ...busy.written.slice(before + WRITERS),
      ];
      assert.deepEqual(expected.filter((hashKey) => !there.has(hashKey)), []);
    } finally {
      await busy.stop();
    }
  });
});

Deno.test("Writes that clients of Apache Pegasus repeat to the old partition are done after a split", async () => {
  await withThrift(async (cluster, root) => {
    const busy = await OriginalProgram.start(cluster.metas[0]!, "t");
    try {
      for (const count of [8, 16]) {
        await root.admin.splitTable("t", "start", count);
        const isSplit = async () =>
          (await root.admin.splitTable("t", "query")).partitionCount === count;
        await atFullSpeed(waitFor(isSplit));
        const before = busy.written.length;
        await atFullSpeed(waitFor(() => busy.written.length > before + 200));
      }
      await busy.stop();
      assert.equal(busy.failed, 0);
      const there = await hashKeysOf(root.table("t"));
      assert.deepEqual(busy.written.filter((hashKey) => !there.has(hashKey)), []);
    } finally {
      await busy.stop();
    }
  });
});
