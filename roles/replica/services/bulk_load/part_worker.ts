// The program of the thread that fetches one part and reads every row of it: gigabytes of checksums have no place on an
// event loop that serves.

import { BytePace } from "../../../../src/base/byte_pace.ts";
import { openStore, SETS_FOLDER } from "../../../process/backup_stores.ts";
import { serveThread } from "../../../process/thread.ts";
import { fetchPart, type PartPlan, type PartProgram } from "./part_fetch.ts";

serveThread(({ stores, bytesPerSecond, paceMemory }: PartPlan): PartProgram => ({
  async fetch(job, context) {
    const store = await openStore(stores, job.store, SETS_FOLDER);
    return await fetchPart(job, store, new BytePace(bytesPerSecond, paceMemory), context);
  },
}));
