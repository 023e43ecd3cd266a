// What a bundle says of the end of a table: nothing follows only where the table was dropped, and only in partitions that no server
// leads any more. A restore believes it, and would else give back a table without its last rows as a whole one.

import assert from "node:assert/strict";
import { partitionId } from "../../../../../../src/base/ids.ts";
import { SILENT } from "../../../../../../src/observe/logger.ts";
import type { ArchiveWhole } from "../../../../../../src/schema/backup_records.ts";
import { type LogHold, withHold } from "../../../../../../src/schema/log_hold.ts";
import { LOG_BEGIN } from "../../../../../../src/schema/log_position.ts";
import { encodeMutation } from "../../../../../../src/schema/mutation.ts";
import { encodeBody } from "../../../../../../src/schema/mutation_body.ts";
import { ARCHIVE_ENV } from "../../../../../../src/schema/table_envs.ts";
import type { TableInfo } from "../../../../../../src/schema/types.ts";
import { Archiver } from "../../../../../../roles/replica/services/backup/archiver.ts";
import type { ReplicaDriver } from "../../../../../../roles/replica/driver/replica_driver.ts";
import { readBundleIndex } from "../../../../../../storage/objects/log_bundle.ts";
import { sha256Hex } from "../../../../../../storage/objects/record_text.ts";
import { tableInfo } from "../../../../../support/table_info.ts";
import { Chance } from "../../../../../sim/chance.ts";
import { SimObjectStore } from "../../../../../sim/sim_object_store.ts";

const WALL = Date.UTC(2026, 2, 20, 12);

/** A table of two partitions that one server leads. */
class Scene {
  status: TableInfo["status"] = "available";
  /** What happens while mutations are read for a bundle. */
  whileRead = () => {};
  readonly cores = [0, 1].map(() => ({
    ...{ status: "primary", ballot: 1, committed: 3, count: 2, readable: true, reconcileEnd: 0 },
    ...{ holds: [] as readonly LogHold[], others: ["m:1"] },
    timestampOf: (decree: number) => WALL * 1000 + decree,
  }));
  readonly #store: SimObjectStore;
  readonly #archiver: Archiver;
  #mono = 0;

  constructor() {
    const clock = { now: () => WALL + this.#mono, wait: () => Promise.resolve() };
    this.#store = new SimObjectStore(new Chance("end").stream("store"), clock);
    const drivers = new Map(this.cores.map((_, index) => {
      return [partitionId(1, index), this.#driver(index)];
    }));
    this.#archiver = new Archiver({
      ...{ logger: SILENT, node: "n:1", shard: 0, intervalMs: 1e9, logBytesMax: 2 ** 30, drivers },
      clock: { now: () => ({ mono: this.#mono, wall: WALL + this.#mono }) },
      tableOf: () =>
        tableInfo({
          ...{ partitionCount: 2, status: this.status },
          envs: new Map([[ARCHIVE_ENV, "here"]]),
        }),
      uploads: {
        program: {
          run: async (job) => {
            assert.ok(job.kind === "bytes");
            await this.#store.put(job.object, job.body, sha256Hex(job.body));
            return undefined;
          },
        },
        close: () => Promise.resolve(),
      },
      isLeased: () => true,
    });
  }

  #driver(index: number): ReplicaDriver {
    const core = this.cores[index]!;
    const mutationOf = (decree: number) =>
      encodeMutation({
        ...{ ballot: 1, decree, lastCommitted: decree - 1, body: encodeBody([], []) },
        timestampUs: core.timestampOf(decree),
      });
    const store = {
      ...{ base: LOG_BEGIN, older: { until: LOG_BEGIN }, firstDecree: 1, logBytes: 0 },
      checkpoints: [],
      readMutations: (first: number, last: number) => {
        this.whileRead();
        return Promise.resolve(
          Array.from({ length: last - first + 1 }, (_, i) => mutationOf(first + i)),
        );
      },
    };
    const deliver = ({ hold }: { hold?: LogHold }) => {
      core.holds = hold === undefined ? [] : withHold(core.holds, hold);
    };
    return { partition: partitionId(1, index), core, store, deliver } as unknown as ReplicaDriver;
  }

  /** The next look. */
  tick(): void {
    this.#mono += 1000;
    this.#archiver.tick();
  }

  /** The server has heard that it leads a partition no more. @param others Members that are left */
  leave(index: number, others: readonly string[] = []): void {
    Object.assign(this.cores[index]!, { status: "inactive", ballot: 2, readable: false, others });
  }

  /** Archives what there is. @returns What the newest bundle says */
  async archive(): Promise<readonly ArchiveWhole[]> {
    this.#mono += 1000;
    await this.#archiver.flush([partitionId(1, 0), partitionId(1, 1)], 0);
    const bundles = await Array.fromAsync(this.#store.list("log/"));
    return (await readBundleIndex(this.#store, bundles.at(-1)!)).whole!;
  }

  close(): Promise<void> {
    return this.#archiver.close();
  }
}

Deno.test("A partition that loses its leader while it is archived is not at its end", async () => {
  const scene = new Scene();
  scene.tick();
  scene.whileRead = () => {
    scene.whileRead = () => {};
    for (const core of scene.cores) core.committed = 5;
    scene.leave(0);
    scene.leave(1);
    scene.tick();
  };
  const ends = [[0, 3, 2], [1, 3, 2]];
  assert.deepEqual(await scene.archive(), [{ table: 1, ends }]);
  await scene.close();
});

Deno.test("A dropped table is at its end partition by partition", async () => {
  const scene = new Scene();
  scene.tick();
  await scene.archive();
  scene.status = "dropping";
  scene.leave(0);
  assert.deepEqual(await scene.archive(), [
    { table: 1, ends: [[1, 3, 2]] },
    { table: 1, ends: [[0, 3, 2]], isOver: true },
  ]);
  scene.cores[1]!.committed = 4;
  scene.leave(1);
  assert.deepEqual(await scene.archive(), [{ table: 1, ends: [[1, 4, 2]], isOver: true }]);
  await scene.close();
});

Deno.test("A dropped table is not at its end where another member may have led since", async () => {
  const scene = new Scene();
  scene.tick();
  await scene.archive();
  scene.status = "dropping";
  scene.leave(0, ["m:1"]);
  assert.deepEqual(await scene.archive(), [{ table: 1, ends: [[1, 3, 2]] }]);
  await scene.close();
});
