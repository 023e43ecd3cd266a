// The plan of a data command: where it is executed, decided from its keys alone. docs/internals/redis-gateway.md.

import { EMPTY, equalBytes } from "../../../base/bytes.ts";
import { placingPart } from "../../../schema/key_format.ts";
import { slotBytes, slotOf } from "../../../schema/key_slots.ts";
import { TRANSACTION_KEYS_MAX } from "../../../schema/messages/transaction_records.ts";
import type { Command } from "../../evaluator/commands/command.ts";
import { Refusal, refusal, type Reply } from "../../evaluator/values/reply.ts";
import { argumentProblem, keysOf } from "../../evaluator/commands/command_table.ts";
import { hashKeyFor } from "../../evaluator/formats/heads.ts";
import { wantedListing } from "../../evaluator/commands/scripts/listings.ts";
import { wrongArity } from "../errors.ts";
import type { Keyspace, Suspend } from "../host.ts";
import type { KeyPlacement } from "../../../schema/redis_colocation.ts";

/** Which keys of a table are certain to share a partition: all of them, those of a slot, or those with the same tag or prefix. */
export type Placement = "table" | "slot" | "tag" | KeyPlacement;

export type Plan =
  /** The gateway replies without a request. */
  | { readonly kind: "local"; readonly reply: Reply }
  /** One partition evaluates the command. `key` is any of its keys. */
  | { readonly kind: "partition"; readonly key: Uint8Array }
  /** A read is split by key and its replies are combined, or the command runs as a cross-partition transaction. */
  | { readonly kind: "scatter" | "transaction"; readonly keys: readonly Uint8Array[] };

/** A command that waits for its reply. */
export interface PendingCommand {
  readonly command: Command;
  /** Without the name. Their number fits the arity. */
  readonly args: readonly Uint8Array[];
  /** @param hasChanged In a snapshot batch: a key of the command may have changed since the batch started. */
  readonly onReply: (reply: Reply, hasChanged?: boolean) => void;
}

/** A command that needs a request. */
export interface Step extends PendingCommand {
  readonly plan: Exclude<Plan, { kind: "local" }>;
}

export const ABANDONED: Reply = refusal(
  "TRYAGAIN not executed, because the connection was closed while an earlier command was waiting",
);

/** Where commands are executed. */
export interface Target {
  readonly keyspace: Keyspace;
  /** The table that stores the messages that scripts publish. */
  readonly messages: Keyspace;
  /** Identifies the connection. */
  readonly connection: object;
  /** Partitions that have not responded to this batch. Their further commands fail at once, instead of each after a timeout. */
  unavailable: Set<number> | undefined;
  /** Writes the replies that are complete so far. @returns A promise while the client has too much to read. */
  writeReplies(): Promise<void> | undefined;
  /** Gives up the reply memory of the connection. */
  readonly suspend: Suspend;
  /** Once the client has abandoned a command, no further request is sent. */
  readonly sender: { readonly hasAbandoned?: boolean };
  /** The row budget of each command. */
  readonly rowsMax: number | undefined;
  /** Runs a command that exceeds that budget (large.ts). It never rejects. */
  runLarge(command: PendingCommand): Promise<Reply>;
  /** Whether a command that exceeds a transaction may run key by key. */
  readonly mayDivide: boolean;
  /** Counts a command that gives up its atomicity. */
  readonly onKeyByKey?: ((name: string) => void) | undefined;
  /** Runs a script again, and answers its calls of commands such as KEYS. */
  readonly runListing?: ((script: PendingCommand) => Promise<Reply>) | undefined;
}

/** Completes a script that was sent alone and has asked for a listing. @returns `undefined` if its reply is already final. */
export function completeListing(
  { runListing }: Target,
  commands: readonly PendingCommand[],
  [reply]: readonly Reply[],
): Promise<readonly Reply[]> | undefined {
  if (commands.length > 1 || reply === undefined || wantedListing(reply) === undefined) {
    return undefined;
  }
  return runListing?.(commands[0]!).then((final) => [final]);
}

export function planOf(command: Command, args: readonly Uint8Array[], placement: Placement): Plan {
  const { keys: { first, last, step }, findKeys, joining } = command;
  if (first === last && findKeys === undefined) return { kind: "partition", key: args[first - 1]! };
  const keys = keysIn(command, args);
  if ("kind" in keys) return { kind: "local", reply: keys };
  if (step > 1 && args.length % step !== 0) {
    return { kind: "local", reply: wrongArity(command.name) };
  }
  // A script may declare no key.
  if (areColocated(keys, placement)) return { kind: "partition", key: keys[0] ?? EMPTY };
  // A scattered read must be able to fall back on a transaction.
  const isScattered = joining !== "never" && command.access === "read" &&
    keys.length <= TRANSACTION_KEYS_MAX;
  return { kind: isScattered ? "scatter" : "transaction", keys };
}

export function keyCountOf(plan: Step["plan"]): number {
  return plan.kind === "partition" ? 1 : plan.keys.length;
}

/** Whether a command may use keys that it does not name. */
export function mayComputeKeys({ computesKeys }: Command, args: readonly Uint8Array[]): boolean {
  return computesKeys?.(args) === true;
}

/** The keys of a command, or its error reply if the arguments that locate them are invalid. */
export function keysIn(
  command: Command,
  args: readonly Uint8Array[],
): readonly Uint8Array[] | Reply {
  try {
    return keysOf(command, args);
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    // The command itself may check another argument first, as Redis does.
    return argumentProblem({ name: command.name, args }) ?? refusal(error.message);
  }
}

export function placementOf({ slots }: Keyspace): Placement {
  if (slots?.isWhole === true) return "table";
  if (slots?.colocation !== undefined) return { isSlotted: false, colocation: slots.colocation };
  return slots?.isSlotted === true ? "slot" : "tag";
}

/** The bytes that colocated keys have in common. */
function colocationKey(key: Uint8Array, placement: Placement): Uint8Array {
  if (placement === "table") return EMPTY;
  if (placement === "slot") return slotBytes(slotOf(key));
  return placingPart(hashKeyFor(key, placement === "tag" ? undefined : placement));
}

/** Whether the keys share a partition, also after a split. */
export function areColocated(keys: readonly Uint8Array[], placement: Placement): boolean {
  const [first, ...others] = keys;
  if (first === undefined || others.every((key) => equalBytes(key, first))) return true;
  const common = colocationKey(first, placement);
  return others.every((key) => equalBytes(colocationKey(key, placement), common));
}
