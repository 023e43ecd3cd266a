// Runs a command that replaces a large key: it evaluates the command over a snapshot, stores the new rows as a draft, and commits
// the heads in one transaction. docs/internals/redis-large-writes.md, "Drafts".

import { latin } from "../../../base/bytes.ts";
import { Err, hasCode } from "../../../base/errors.ts";
import type { Args, CommandCall } from "../../evaluator/values/arguments.ts";
import { Refusal, type Reply } from "../../evaluator/values/reply.ts";
import type { CommandContext } from "../../evaluator/view/context.ts";
import { draftContext, DraftKey } from "../../evaluator/evaluation/draft.ts";
import { draftCall, DraftConflict } from "../../evaluator/commands/large_writes/draft_commands.ts";
import { KeyBusy } from "../../evaluator/formats/marks.ts";
import { DeferredReply } from "../../evaluator/view/paging.ts";
import { COUNTED_ROWS_MAX } from "../../evaluator/types/ranks.ts";
import type { DatabaseCall, DatabaseWatch, Keyspace, Suspend } from "../host.ts";
import { COMMANDS, keysOf } from "../../evaluator/commands/command_table.ts";
import { eventsOf } from "../../evaluator/commands/command.ts";
import { storedHead } from "../../evaluator/formats/head_row.ts";
import { transferKey } from "../../evaluator/commands/keys.ts";
import { mayComputeKeys } from "./plan.ts";
import { Snapshot, trySnapshot } from "./snapshot.ts";
import { isTransient } from "../errors.ts";
import { retry } from "../../../base/async.ts";
import { ATTEMPTS_MAX, DraftSender, newWriteId, RETRY_MS, retrying } from "./draft_sender.ts";

/** How often holds and leases are renewed, and other sources are checked. */
const RENEW_MS = 1000;

/** A command that writes only heads and rows of new generations. */
interface DraftedCommand {
  /** Its keys, by database. */
  readonly places: readonly { readonly keyspace: Keyspace; readonly keys: Args }[];
  /** Whether it reads keys that it does not name. The commit does not check those. */
  readonly readsOthers: boolean;
  readonly pageRows: number;
  /** Applies while an attempt waits for another large write before it starts. */
  readonly suspend: Suspend | undefined;
  /** @param contexts One for each place. */
  evaluate(contexts: readonly CommandContext[]): Reply;
  /** The keyspace events of a key that it has changed. */
  events(key: DraftKey): readonly string[];
}

/** @returns `undefined` if a table cannot have drafts. Nothing was done then. @throws {StoreError | Refusal} */
export function runDrafted(
  keyspace: Keyspace,
  { name, args }: CommandCall,
  pageRows: number,
  suspend?: Suspend,
): Promise<Reply | undefined> {
  const command = COMMANDS.get(name)!;
  return runAttempts({
    places: [{ keyspace, keys: keysOf(command, args) }],
    readsOthers: mayComputeKeys(command, args),
    pageRows,
    suspend,
    evaluate: ([context]) => command.evaluate(context!, args),
    events({ name: key, head }) {
      const after = head ? storedHead(head) : undefined;
      return eventsOf(command, args, {
        key,
        before: undefined,
        after,
        hasNewConsumer: false,
        hasNewFieldTtl: false,
      });
    },
  });
}

/** The same for MOVE, and for COPY to another database. */
export function transferDrafted(
  keyspace: Keyspace,
  transfer: NonNullable<DatabaseCall["transfer"]>,
  pageRows: number,
  suspend?: Suspend,
): Promise<Reply | undefined> {
  return runAttempts({
    places: [{ keyspace, keys: [transfer.from] }, {
      keyspace: transfer.keyspace,
      keys: [transfer.to],
    }],
    readsOthers: false,
    pageRows,
    suspend,
    evaluate: ([here, there]) => transferKey(here!, there!, transfer),
    events: ({ head }) => [head === null ? "move_from" : transfer.removes ? "move_to" : "copy_to"],
  });
}

async function runAttempts(command: DraftedCommand): Promise<Reply | undefined> {
  if (command.places[0]!.keyspace.snapshot === undefined) return undefined;
  let toHold: readonly boolean[] = [];
  let attempt: Attempt;
  const run = (): Promise<Reply | undefined> => {
    attempt = new Attempt(command);
    return attempt.run(toHold).finally(() => attempt.release());
  };
  return await retry(run, (error, attempts) => {
    if (error instanceof DraftConflict) toHold = attempt.sources;
    else if (!attempt.mayRestart(error)) return undefined;
    if (attempts < ATTEMPTS_MAX) return (attempts - 1) * RETRY_MS;
    const cause = (error as Error).message || "its keys keep changing";
    throw new Refusal(`TRYAGAIN the command was not executed: ${cause}`);
  });
}

/** A key of one attempt. */
interface Participant {
  readonly keyspace: Keyspace;
  readonly draft: DraftKey;
  /** Its version before the snapshot, which matters unless it is held. */
  seen: Uint8Array | undefined;
  /** Its head has the hold. */
  isHeld: boolean;
  /** Its primary has been asked to hold it in memory, which is possible for any key. */
  isDelayed: boolean;
}

function isOne(reply: Reply | undefined): boolean {
  if (reply?.kind === "error") throw new Refusal(reply.text);
  return reply?.kind === "integer" && reply.value === 1;
}

class Attempt {
  #isCommitting = false;
  readonly #id = newWriteId();
  readonly #command: DraftedCommand;
  readonly #keys: readonly Participant[];
  #isCommitted = false;
  #renewedAt = performance.now();
  readonly #sender = new DraftSender();

  constructor(command: DraftedCommand) {
    this.#command = command;
    this.#keys = command.places.flatMap(({ keyspace, keys }) =>
      Array.from(new Map(keys.map((key) => [latin(key), key])).values(), (key) => {
        const draft = new DraftKey(key, this.#id);
        return { keyspace, draft, seen: undefined, isHeld: false, isDelayed: false };
      })
    );
  }

  /** For each key, whether the command has read it. */
  get sources(): boolean[] {
    return this.#keys.map(({ draft }) => draft.isSource);
  }

  /** Whether the command certainly had no effect, and may succeed in another attempt. */
  mayRestart(error: unknown): boolean {
    if (error instanceof KeyBusy) return true;
    // KEY_BUSY means that the wait for another large write has been given up.
    if (!isTransient(error) || error.code === Err.KEY_BUSY) return false;
    return !this.#isCommitting || error.outcome === "not done";
  }

  /** @param toHold The {@link sources} of an attempt that had a conflict. */
  async run(toHold: readonly boolean[]): Promise<Reply | undefined> {
    await this.#hold(this.#keys.filter((_, i) => toHold[i]));
    const { suspend } = this.#command;
    await Promise.all(this.#keys.map(async (one) => one.seen = await versionOf(one, suspend)));
    const reply = await this.#evaluate(toHold.length > 0);
    if (reply === undefined || reply.kind === "error") return reply;
    await this.#store(true);
    await this.#sender.stored;
    for (const one of this.#keys) await this.#buildIndex(one);
    await this.#commit();
    return reply;
  }

  async #hold(keys: readonly Participant[]): Promise<void> {
    if (keys.length === 0) return;
    try {
      const calls = keys.map((one) => this.#call("hold", one));
      const replies = await this.#transact(calls, [], this.#command.suspend);
      keys.forEach((one, i) => one.isHeld = isOne(replies![i]));
      for (const one of keys) one.isDelayed = true;
      await Promise.all(keys.map((one) => runStep(this.#call("renew", one))));
    } catch (error) {
      // The source of COPY may be in a table that cannot be written.
      if (!hasCode(error, Err.ACL_DENY, Err.WRONG_CLUSTER)) throw error;
    }
  }

  async #evaluate(hasHolds: boolean): Promise<Reply | undefined> {
    const { places, pageRows, readsOthers } = this.#command;
    const snapshots: Snapshot[] = [];
    try {
      for (const { keyspace, keys } of places) {
        const rows = await trySnapshot(keyspace, keys, readsOthers);
        if (rows === undefined) return undefined;
        snapshots.push(new Snapshot(keyspace, rows, pageRows));
      }
      if (!snapshots.every(({ context }) => context.rules.formats?.mayExtend)) return undefined;
      const contexts = snapshots.map(({ context }, i) => {
        const own = this.#keys.filter(({ keyspace }) => keyspace === places[i]!.keyspace);
        return draftContext(context, own.map(({ draft }) => draft));
      });
      let reply = await snapshots[0]!.read(() => this.#command.evaluate(contexts));
      while (reply instanceof DeferredReply && reply.content.kind === "computed") {
        const step: IteratorResult<unknown, Reply> = reply.content.work.next();
        if (step.done === true) reply = step.value;
        if (!hasHolds && this.#keys.some(({ draft }) => draft.hasGroups)) throw new DraftConflict();
        for (const snapshot of snapshots) await snapshot.load();
        await this.#store(false);
        await this.#renewIfDue();
      }
      return reply;
    } finally {
      for (const snapshot of snapshots) snapshot.close();
    }
  }

  async #store(isComplete: boolean): Promise<void> {
    for (const one of this.#keys) {
      for (let batch; (batch = one.draft.takeBatch(isComplete)) !== undefined;) {
        const { batches, looksUpMembers } = one.draft;
        const call = this.#call("rows", one, batches - 1, batch, Number(looksUpMembers));
        const request = async (): Promise<boolean> => isOne(await runStep(call));
        await this.#sender.send(batches - 1, request, !looksUpMembers);
      }
    }
  }

  /** Completes the rank index of a new sorted set, so that no client has to wait for it after the commit. */
  async #buildIndex(one: Participant): Promise<void> {
    const { draft } = one;
    const head = draft.head && storedHead(draft.head);
    if (head?.type !== "zset" || head.members <= COUNTED_ROWS_MAX) return;
    // A late batch of copied nodes would undo a part of a step (D5).
    if (this.#sender.hasLateBatch && head.rankIndex !== undefined) return;
    for (let hasMore = true; hasMore; await this.#renewIfDue()) {
      const call = this.#call("index", one, draft.head!.value);
      const reply = await retrying(() => runStep(call)).catch((error) => {
        if (hasCode(error, Err.INVALID_DATA)) return undefined;
        throw error;
      });
      const [value, more] = reply?.kind === "array" ? reply.items : [];
      // Very long members exceed the limits of a step. A partial index is valid, and the commit checks the lease.
      if (value?.kind !== "bytes") return;
      draft.head = { ...draft.head!, value: value.value };
      hasMore = isOne(more);
    }
  }

  /** It also detects a conflict early, which only saves work. */
  async #renewIfDue(): Promise<void> {
    if (performance.now() - this.#renewedAt < RENEW_MS) return;
    await this.#sender.stored;
    await Promise.all(this.#keys.map((one) =>
      retrying(async () => {
        const { draft, isHeld, isDelayed, seen } = one;
        if (draft.batches > 0) await this.#require(this.#call("rows", one, draft.batches));
        if (isDelayed && !isHeld) await runStep(this.#call("renew", one));
        if (isHeld) await this.#require(this.#call("renew", one));
        else if (draft.isSource && String(await versionOf(one)) !== String(seen)) {
          throw new DraftConflict();
        }
      })
    ));
    this.#renewedAt = performance.now();
  }

  async #commit(): Promise<void> {
    const calls: DatabaseCall[] = [];
    const watched: DatabaseWatch[] = [];
    for (const one of this.#keys) {
      const { keyspace, draft, isHeld, seen } = one;
      if (draft.isSource && !isHeld) watched.push({ keyspace, key: draft.name, seen });
      // Settling reads the lease row, which lets the commit pass the holds in memory (H3).
      if (claimsOf(one) > 0 || draft.head !== undefined) {
        calls.push(this.#call("settle", one, claimsOf(one)));
      }
      if (draft.head === undefined) continue;
      const row = draft.head === null ? [] : [draft.head.value, draft.head.expireTs];
      calls.push(this.#call("publish", one, this.#command.events(draft).join(" "), ...row));
    }
    this.#isCommitting = true;
    if (await this.#transact(calls, watched) === undefined) throw new DraftConflict();
    this.#isCommitted = true;
  }

  /** Ends the holds in memory, and the stored holds and the lease of an attempt that may have failed. Otherwise they expire. */
  async release(): Promise<void> {
    await Promise.allSettled([this.#sender.stored]);
    await Promise.allSettled(
      this.#keys.filter((one) => one.isDelayed || (!this.#isCommitted && claimsOf(one) > 0)).map((
        one,
      ) => one.keyspace.run(one.draft.name, [this.#call("release", one)])),
    );
  }

  #call(
    step: Parameters<typeof draftCall>[0],
    { keyspace, draft }: Participant,
    ...args: readonly (Uint8Array | string | number)[]
  ): DatabaseCall {
    return { ...draftCall(step, draft.name, this.#id, ...args), keyspace };
  }

  async #require(call: DatabaseCall): Promise<void> {
    if (!isOne(await runStep(call))) throw new DraftConflict();
  }

  #transact(
    ...request: Parameters<Keyspace["transactAcross"]>
  ): ReturnType<Keyspace["transactAcross"]> {
    return this.#keys[0]!.keyspace.transactAcross(...request);
  }
}

async function runStep({ keyspace, name, args }: DatabaseCall): Promise<Reply> {
  return (await keyspace.run(args[0]!, [{ name, args }]))![0]!;
}

/** The number of holds and leases that an attempt has on a key. */
function claimsOf({ isHeld, draft }: Participant): number {
  return Number(isHeld) + Number(draft.batches > 0);
}

/** The version of a key, after any edit of it has finished. */
async function versionOf(
  { keyspace, draft: { name } }: Participant,
  suspend?: Suspend,
): Promise<Uint8Array | undefined> {
  await keyspace.run(name, [{ name: "exists", args: [name] }], [], suspend);
  return (await keyspace.watch(name, true)).seen;
}
