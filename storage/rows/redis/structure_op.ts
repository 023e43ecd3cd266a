// The write operation that carries Redis commands.

import type { CommandCall } from "../../../src/redis/evaluator/values/arguments.ts";
import type { Evaluate } from "../../../src/redis/evaluator/view/context.ts";
import type { Pacing } from "../../../src/redis/evaluator/evaluation/evaluation_context.ts";
import type { RowRange } from "../../../src/schema/row_span.ts";
import type { SpaceCost } from "../../../src/redis/evaluator/values/disk_space.ts";

/** Raw keys of heads; a watched one has the timestamp of its row, microseconds, or 0 if there is none. */
export interface StructureOp {
  readonly kind: "structure";
  /** Of everything that the commands may touch. */
  readonly keys: readonly Uint8Array[];
  readonly commands: readonly { readonly name: string; readonly args: readonly Uint8Array[] }[];
  readonly watched: readonly { readonly key: Uint8Array; readonly version: number }[];
  /** Passed in because the server loads the Redis commands only when they are first used. */
  readonly evaluate: Evaluate;
  /** What a command may store. It is passed in for the same reason. */
  readonly spaceCostOf: (call: CommandCall) => SpaceCost;
  /** Hears which rows of one hash key have to be read first. */
  readonly want: (rows: RowRange) => void;
  /** Whether a row that is on the disk only is fetched first, so that the commands begin again. @default it is read at once */
  readonly mustFetch?: (key: Uint8Array) => boolean;
  /** Decides whether a long evaluation continues or is repeated later. @default it continues */
  readonly pacing?: Pacing;
  /** Takes requests for the reorganization of a key. @default they are ignored */
  readonly onRequest?: (key: Uint8Array) => boolean;
  /** The command only changes how its key is stored. */
  readonly keepsValue?: boolean | undefined;
  /** What chance decides, kept for when the commands begin again. */
  readonly draw: { seed?: string };
  /** The client sends what scripts publish. */
  readonly mayPublish: boolean;
  /** The client runs the commands as a transaction if they need a key of another partition. */
  readonly mayLeave?: boolean | undefined;
  /** Set for a pipeline: how many of its commands may be executed. It stops at a locked key instead of waiting. */
  readonly pipelined?: number | undefined;
}
