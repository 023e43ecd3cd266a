// The program of a thread that makes a set.

import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { partFile } from "../../../storage/objects/bulk_set.ts";
import { type CallContext, serveThread } from "../../process/thread.ts";
import { type InputShare, Intake, type RowPlan, type TakenFile } from "./intake.ts";
import { type MadePart, makePart, type PartPlan } from "./part_maker.ts";
import { sendFiles, type StoreFolder } from "./places.ts";
import { type SpillPart, SpillWriter } from "./spill.ts";

/** What a thread is started with. */
export interface BulkPlan {
  readonly rows: RowPlan;
  readonly spill: string;
  readonly blockBytes: number;
  /** Its first number becomes 1 when all is to end: a thread that reads rows takes no message. */
  readonly stop: SharedArrayBuffer;
}

/** Bytes of the file so far, and rows since the last time. */
export interface BulkProgress {
  readonly bytes: number;
  readonly rows: number;
}

/** What a thread does, one call after the other. */
export interface BulkProgram {
  take(file: InputShare, context: CallContext<BulkProgress>): Promise<TakenFile>;
  /** All files have been taken. */
  end(): Promise<readonly SpillPart[]>;
  /** @param to Its files go there as soon as they are made */
  make(
    part: PartPlan,
    to: StoreFolder | undefined,
    context: CallContext<BulkProgress>,
  ): Promise<MadePart>;
}

serveThread(({ rows: plan, spill: path, blockBytes, stop }: BulkPlan): BulkProgram => {
  const spill = new SpillWriter(path, plan.partitions, blockBytes);
  const intake = new Intake(plan, spill);
  const stopped = new Int32Array(stop);
  const report = ({ progress }: CallContext<BulkProgress>, bytes: number, rows: number) => {
    if (Atomics.load(stopped, 0) !== 0) throw new Error("Stopped");
    progress({ bytes, rows });
  };
  return {
    take: (file, context) => intake.take(file, (bytes, rows) => report(context, bytes, rows)),
    end: () => Promise.resolve(spill.end()),
    async make(part, to, context) {
      const made = await makePart(part, (rows) => report(context, 0, rows));
      if (to !== undefined) {
        const names = diskFiles.list(`${part.dir}/${part.index}`);
        await sendFiles(part.dir, names.map((name) => partFile(part.index, name)), to);
      }
      return made;
    },
  };
});
