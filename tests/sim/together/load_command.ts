// An operator loads a set into a table, over its rows or in their place, and waits for the end: what the ledger may say of the
// rows of the set, and of those that were there.

import type { Cluster } from "../../../src/client/cluster.ts";
import { WALL_START } from "../env.ts";
import type { SimCluster } from "./cluster.ts";
import type { Ledger, Replacement } from "./ledger.ts";
import { keysOfLoad, putSet } from "./loads.ts";
import { FORCED } from "./shared.ts";
import { STORE } from "./sides.ts";
import type { Write } from "./users.ts";

const ENDED: readonly string[] = ["succeeded", "failed", "canceled"];

/** See the file comment. */
export async function loadSet(
  { table, folder, replace }: {
    readonly table: string;
    readonly folder: string;
    readonly replace: boolean;
  },
  { cluster, ledger, admin, pause }: {
    readonly cluster: SimCluster;
    readonly ledger: Ledger;
    readonly admin: Cluster["admin"];
    readonly pause: (ms: number) => Promise<void>;
  },
): Promise<void> {
  const { objects, names, name, env: { scheduler, coverage } } = cluster;
  const invoke = scheduler.now;
  await putSet(objects, folder, Math.floor(WALL_START + invoke));
  const fate = { invoke, returned: Infinity, outcome: "unknown" } as const;
  const replacement: Replacement = { cluster: name, table, owner: undefined, load: 0, ...fate };
  if (replace) ledger.replacements.push(replacement);
  const begun = await admin.bulkLoad(table, "start", { store: STORE, folder, replace })
    .catch((error) => {
      // It may run under a number that no answer has told: of a message that came twice either copy may be refused.
      ledger.untoldLoads.add(name);
      throw error;
    });
  const { load } = begun;
  const owners = names.owners(table, invoke, scheduler.now);
  const [owner] = owners.size === 1 ? owners : [];
  Object.assign(replacement, { owner, load });
  const common = { cluster: name, table, owner, kind: "set", isEndless: true } as const;
  const writes = keysOfLoad(load).map((key): Write => ({ ...common, key, ...fate }));
  ledger.writes.push(...writes);
  for (;;) {
    await pause(200);
    // The table may have another name by now, or none.
    const now = [...names.now].find(([, id]) => id === owner)?.[0];
    if (now === undefined) return;
    const status = await admin.bulkLoad(now, "query").catch(() => begun);
    if (status.load !== load) return;
    if (!ENDED.includes(status.state)) continue;
    coverage.hit(`load.${replace ? "replace." : ""}${status.state}`);
    const isDone = status.state === "succeeded";
    for (const one of [...writes, replacement]) {
      one.outcome = isDone ? "done" : "notDone";
      one.returned = scheduler.now;
    }
    // What a forced switch has ended says so; a planned one waits for loads.
    const isCutOff = status.detail.includes("may be deleted") && coverage.get(FORCED) > 0;
    if (isCutOff) replacement.outcome = "unknown";
    return;
  }
}
