// A table's rules for rows on real servers: what users of the original set, a primary killed in the middle, and members
// that are equal to the last byte.

import assert from "node:assert/strict";
import { fromHex, fromUtf8 } from "../../src/base/bytes.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { type Cluster, openCluster } from "../../src/client/mod.ts";
import { decodeKey } from "../../src/schema/key_format.ts";
import { decodeValue } from "../../src/schema/value_format.ts";
import { compactionsOf, isOpen, startCompaction } from "../../roles/cluster/table_compaction.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { areLevel, rowsOf, SERVERS } from "../support/stored_rows.ts";
import { waitFor } from "../support/wait.ts";

const GROUPS = 60;
const ROWS = 100;
const ADDED = 10_000;
const VARIABLE = "user_specified_compaction";

/** Deletes hash keys that begin with "hashkey"; makes rows of others live longer. With spaces, as people write. */
const RULES = `{"ops": [
  {"type":"COT_DELETE","params":"","rules":[{"type":"FRT_HASHKEY_PATTERN",
    "params":"{\\"pattern\\":\\"hashkey\\",\\"match_type\\":\\"SMT_MATCH_PREFIX\\"}"}]},
  {"type":"COT_UPDATE_TTL","params":"{\\"type\\":\\"UTOT_FROM_CURRENT\\",\\"value\\":${ADDED}}",
    "rules":[{"type":"FRT_SORTKEY_PATTERN",
      "params":"{\\"pattern\\":\\"sortkey\\",\\"match_type\\":\\"SMT_MATCH_ANYWHERE\\"}"},
      {"type":"FRT_TTL_RANGE","params":"{\\"start_ttl\\":1000,\\"stop_ttl\\":200000}"}]}]}`;

/** Ends of all rows by their keys. */
async function endsOf(client: Cluster): Promise<Map<string, number>> {
  const ends = new Map<string, number>();
  for await (const row of client.table("t").fullScan({ returnExpireTs: true })) {
    ends.set(`${fromUtf8(row.hashKey)}/${fromUtf8(row.sortKey)}`, row.expireTs!);
  }
  return ends;
}

async function fill(client: Cluster): Promise<void> {
  const rows = Array.from({ length: ROWS }, (_, i) => ({ sortKey: `sortkey${i}`, value: "v" }));
  for (let i = 0; i < GROUPS; i++) {
    await client.table("t").multiSet(`hashkey${i}`, rows);
    await client.table("t").multiSet(`other${i}`, rows, { ttl: 100_000 });
  }
  await client.table("t").multiSet("for ever", rows);
}

/** Kills the server that leads most partitions, as soon as rules are at work. */
async function killInTheMiddle(cluster: TestCluster, client: Cluster, table: number) {
  const { partitions } = await client.admin.tableConfig("t");
  const led = (name: string) =>
    partitions.filter(({ primary }) => primary === cluster.addressOf(name)).length;
  const victim = SERVERS.toSorted((a, b) => led(b) - led(a))[0]!;
  const isAtWork = async () => {
    const states = await compactionsOf(client.admin, cluster.addressOf(victim), table);
    return states.some(({ state, detail }) =>
      state === "queued" && /[1-9]\d* deleted/.test(detail)
    );
  };
  await waitFor("The rules are at work", isAtWork);
  await cluster.kill(victim);
  return victim;
}

Deno.test("Rules for rows run to their end on all members, also when a primary dies in the middle", async () => {
  // Some seconds of work for each server.
  const settings = { "rule-rows-per-second": 1000 };
  await withCluster({ settings }, async (cluster) => {
    await cluster.createTable("t", 6, 3);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    let before: Map<string, number>;
    try {
      await fill(client);
      before = await endsOf(client);
      const { tableId } = await client.admin.tableConfig("t");
      const half = RULES.replace("SMT_MATCH_ANYWHERE", "anywhere");
      await assert.rejects(
        client.admin.updateEnvs("t", { set: { "default_ttl": "5", [VARIABLE]: half } }),
        (error) =>
          error instanceof StoreError && error.code === Err.INVALID_ARGUMENT &&
          /ops\[1\]\.rules\[0\]\.params\.match_type.*"anywhere".*SMT_/.test(
            error.message,
          ),
      );
      const envs = await client.admin.updateEnvs("t", { set: { [VARIABLE]: RULES } });
      assert.deepEqual([...envs], [[VARIABLE, RULES]]);
      // At once: the servers have not heard of the rules.
      await startCompaction(client.admin, SERVERS.map((name) => cluster.addressOf(name)), tableId);
      const victim = await killInTheMiddle(cluster, client, tableId);
      const others = SERVERS.filter((name) => name !== victim);
      const isOver = async () => {
        const nodes = others.map((name) => cluster.addressOf(name));
        const states = await Promise.all(
          nodes.map((node) => compactionsOf(client.admin, node, tableId)),
        );
        return !states.flat().some(isOpen);
      };
      await waitFor("The next primaries go on", isOver);
      await cluster.start(victim);
      await cluster.waitForTable("t", 3);
      await waitFor("Every member has applied all", () => areLevel(cluster, client));
    } finally {
      await client.close();
    }
    await cluster.stopAll();
    const [first, ...rest] = await Promise.all(SERVERS.map((name) => rowsOf(cluster, name)));
    for (const rows of rest) assert.deepEqual(rows, first);
    const ends = new Map([...first!].map(([key, stored]) => {
      const { hashKey, sortKey } = decodeKey(fromHex(key)!)!;
      return [`${fromUtf8(hashKey)}/${fromUtf8(sortKey)}`, decodeValue(stored, 1)!.expireTs];
    }));
    const expected = [...before].filter(([key]) => !key.startsWith("hashkey"))
      .map(([key, end]) => [key, end === 0 ? 0 : end + ADDED] as const);
    assert.equal(expected.length, (GROUPS + 1) * ROWS);
    assert.deepEqual(ends, new Map(expected), "each end was moved once");
  });
});
