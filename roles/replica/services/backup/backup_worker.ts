// The program of the thread in which a shard's backups read, check and store tables. It opens no database.

import { openStore } from "../../../process/backup_stores.ts";
import { serveThread } from "../../../process/thread.ts";
import { type UploadPlan, Uploads } from "./uploads.ts";

serveThread(({ stores, cluster, ...rate }: UploadPlan) => {
  return new Uploads({ open: (store) => openStore(stores, store, cluster), ...rate });
});
