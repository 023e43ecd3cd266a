// What operators do to a healthy cluster: partitions change their primaries and are split. A server may be killed meanwhile.

import type { Prng } from "../../src/base/prng.ts";
import { type Cluster, StoreError } from "../../src/client/mod.ts";
import { ACCOUNT_TABLES, type ChaosCluster, TABLE } from "./cluster.ts";
import { waitFor } from "../support/wait.ts";

const MOVES = 20;
/** Splits double the partitions; beyond, servers would have more of them than work. */
const PARTITIONS_MAX = 32;
const ASK_MS = 5000;
const SPLIT_MS = 60_000;

interface Context {
  readonly cluster: ChaosCluster;
  readonly chance: Prng;
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

async function withClient(cluster: ChaosCluster, act: (client: Cluster) => Promise<string>) {
  const client = cluster.openClient(ASK_MS);
  try {
    return await act(client);
  } finally {
    await client.close();
  }
}

/** Secondaries take the places of primaries, one partition after the other. */
export function moveLeaders({ cluster, chance }: Context): Promise<string> {
  return withClient(cluster, async ({ admin }) => {
    let moved = 0;
    for (let i = 0; i < MOVES; i++) {
      const configs = await cluster.configs(chance.pick([TABLE, ...ACCOUNT_TABLES]));
      const { partition, primary: from, secondaries } = chance.pick(configs);
      try {
        const to = chance.pick(secondaries);
        await admin.moveReplica({ partition, kind: "movePrimary", from, to });
        moved++;
      } catch (error) {
        // The partition is not whole yet after the last move.
        if (!(error instanceof StoreError)) throw error;
      }
      await sleep(chance.below(300));
    }
    return `${moved} partitions`;
  });
}

/**
 * A table of accounts gets twice as many partitions.
 *
 * @param crashes A server that leads one of them is killed meanwhile.
 */
export function splitAccounts({ cluster, chance }: Context, crashes = false): Promise<string> {
  return withClient(cluster, async ({ admin }) => {
    const table = chance.pick(ACCOUNT_TABLES);
    const configs = await cluster.configs(table);
    const name = cluster.nameOf(chance.pick(configs).primary);
    const isEnough = configs.length >= PARTITIONS_MAX;
    if (!isEnough) await admin.splitTable(table, "start");
    if (crashes) {
      await sleep(chance.below(1000));
      await cluster.kill(name);
      await cluster.start(name);
    }
    const isSplit = async () => (await admin.splitTable(table, "query")).splitTo === 0;
    await waitFor(`table "${table}" to be split`, isSplit, { timeoutMs: SPLIT_MS });
    const what = `${table}, ${configs.length} partitions${isEnough ? ", which is enough" : ""}`;
    return crashes ? `${what}, ${name} killed meanwhile` : what;
  });
}
