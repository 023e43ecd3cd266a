// The program of the thread that fetches one part and reads every row of it: gigabytes of checksums have no place on an
// event loop that serves.

import { BytePace } from "../../../../src/base/byte_pace.ts";
import { importUnchanged } from "../../../../storage/fs/program_files.ts";
import { ArchiveReader } from "../../../../storage/objects/archive_reader.ts";
import { withoutBundles } from "../../../../storage/objects/writer_history.ts";
import { openStore, SETS_FOLDER } from "../../../process/backup_stores.ts";
import { endsWith, serveThread } from "../../../process/thread.ts";
import { bytesBeyond, diskSpaceOf } from "../../../../storage/fs/disk_space.ts";
import { fetchPart, final, type PartPlan, type PartProgram } from "./part_fetch.ts";

/** The readers by repository and cluster, which keep what they have listed for the next part. */
const archives = new Map<string, ArchiveReader>();

serveThread(({ stores, bytesPerSecond, paceMemory }: PartPlan): PartProgram => ({
  async fetch(job, context) {
    const store = await openStore(stores, job.store, SETS_FOLDER);
    return await fetchPart(job, store, new BytePace(bytesPerSecond, paceMemory), context);
  },
  async restore(job, { signal, progress }) {
    // It loads the engine, which bulk loads rarely need.
    const { buildDatabase } = await importUnchanged(() =>
      import("../restore/restored_database.ts")
    );
    const store = await openStore(stores, job.backup.store, job.backup.cluster);
    const { excluded } = job.backup;
    const name = JSON.stringify([job.backup.store, job.backup.cluster, excluded]);
    const archive = archives.get(name) ?? new ArchiveReader(withoutBundles(store, excluded));
    archives.set(name, archive);
    const pace = new BytePace(bytesPerSecond, paceMemory);
    return await buildDatabase(job, {
      // A request to an unreachable repository can take minutes, and the copy from another member waits for this call.
      store: {
        get: (name, range) => endsWith(signal, store.get(name, range)),
        list: (...args) => store.list(...args),
        put: (...args) => store.put(...args),
        remove: (names) => store.remove(names),
      },
      archive,
      signal,
      freeBytes: () => bytesBeyond(diskSpaceOf(job.to), job.reserveBytes),
      pace: (bytes) => pace.take(bytes, Date.now()),
      progress: (done, all) => progress({ done, all, fresh: 0 }),
    }).catch((error) => {
      throw final(error);
    });
  },
}));
