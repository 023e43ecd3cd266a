// Turns the queue of a MULTI into the data commands of one transaction, and their replies into the reply of EXEC. Commands about a
// whole database cannot be part of that transaction, so data commands stand in for them. Invariant: each of them sees the commands
// before it, and none of those after it. docs/develop/redis-compatibility.md, "Transactions".

import { EMPTY, latin, utf8 } from "../../../base/bytes.ts";
import { array, bytes, integer, OK, Refusal, type Reply } from "../../evaluator/values/reply.ts";
import { COMMANDS, keysNamedBy } from "../../evaluator/commands/command_table.ts";
import { globOf } from "../../evaluator/values/glob.ts";
import { cursorReply } from "../../evaluator/types/member_cursors.ts";
import type { Client, DataCommand, GatewayCommand, QueuedCommand } from "../client.ts";
import type { Keyspace } from "../host.ts";
import { mayComputeKeys } from "../execution/plan.ts";
import { trackerOf } from "../tracking.ts";
import { allDatabases, keys, page } from "./keyspace.ts";
import { areFlushOptions } from "./own_command.ts";
import { keysListed } from "../../evaluator/commands/scripts/listings.ts";

/** The keys that all commands about whole databases may add to a transaction. */
const ADDED_KEYS_MAX = 300_000;
const ALL = utf8("*");

/** The reply of one queued command, from the replies of all data commands. */
type Answer = (replies: readonly Reply[]) => Reply | Promise<Reply>;

/** See the file comment. */
export interface MultiPlan {
  readonly commands: readonly DataCommand[];
  readonly answers: readonly Answer[];
}

/** FLUSHDB or FLUSHALL, as a DEL in each database. */
interface Flush {
  readonly deletes: readonly DataCommand[];
}

type Entry = QueuedCommand | Flush;
type Keys = ReadonlyMap<string, Uint8Array>;

function dataCommand(keyspace: Keyspace, name: string, args: readonly Uint8Array[]): DataCommand {
  return { keyspace, command: COMMANDS.get(name)!, args };
}

function numberOf(reply: Reply): number {
  return reply.kind === "integer" ? Number(reply.value) : 0;
}

/** The keys of a database that some entries name in writes. */
function writtenBy(entries: readonly Entry[], keyspace: Keyspace): Keys {
  const written = new Map<string, Uint8Array>();
  for (const entry of entries) {
    for (const one of "deletes" in entry ? entry.deletes : "command" in entry ? [entry] : []) {
      if (one.command.access !== "write") continue;
      const own = one.keyspace === keyspace ? keysNamedBy(one.command, one.args) : [];
      for (const key of own) written.set(latin(key), key);
      if (one.transfer?.keyspace === keyspace) written.set(latin(one.transfer.to), one.transfer.to);
    }
  }
  return written;
}

class Planner implements MultiPlan {
  readonly commands: DataCommand[] = [];
  readonly answers: Answer[] = [];
  readonly #client: Client;
  /** Each adds a command after all others. */
  readonly #last: (() => void)[] = [];
  #addedKeys = 0;

  constructor(client: Client) {
    this.#client = client;
  }

  async plan(queued: readonly QueuedCommand[]): Promise<void> {
    const entries: Entry[] = [];
    for (const one of queued) {
      const isFlush = "name" in one && /^flush(db|all)$/.test(one.name) &&
        areFlushOptions(one.args);
      entries.push(isFlush ? await this.#flush(one, entries) : one);
    }
    for (const [i, entry] of entries.entries()) {
      if ("command" in entry) this.answers.push(this.#data(entry));
      else if ("deletes" in entry) this.answers.push(this.#deletes(entry));
      else if (!/^(dbsize|keys|randomkey)$/.test(entry.name)) this.answers.push(entry.answer);
      else {this.answers.push(
          this.#listing(entry, this.#written(entries.slice(i + 1), entry.keyspace)),
        );}
    }
    for (const add of this.#last) add();
  }

  #add(command: DataCommand): number {
    return this.commands.push(command) - 1;
  }

  #count(keys: number): void {
    if ((this.#addedKeys += keys) <= ADDED_KEYS_MAX) return;
    throw new Refusal("ERR the transaction has too many commands about all keys; nothing was done");
  }

  /** Going over the entries counts too, or many such commands would take quadratic time. */
  #written(entries: readonly Entry[], keyspace: Keyspace): Keys {
    this.#count(entries.length / 10);
    return writtenBy(entries, keyspace);
  }

  #data(one: DataCommand): Answer {
    const at = this.#add(one);
    const { command: { name }, args, keyspace, shape } = one;
    const { host: { cursors, arrivals, monitors } } = this.#client;
    return (replies) => {
      arrivals.done(keyspace.table, one.command, args);
      const reply = cursorReply(name, monitors.answerOf(replies[at]!, this.#client), cursors);
      return shape?.(reply) ?? reply;
    };
  }

  /** Deletes the keys that exist now, and those that earlier commands write. */
  async #flush({ name, keyspace }: GatewayCommand, before: readonly Entry[]): Promise<Flush> {
    const databases = name === "flushall" ? await allDatabases(this.#client) : [keyspace];
    const deletes: DataCommand[] = [];
    for (const database of databases) {
      const listed = await keys({ keyspace: database }, [ALL]);
      if (listed.kind === "error") {
        throw new Refusal(
          `ERR the database has too many keys for ${name.toUpperCase()} inside MULTI; nothing was done`,
        );
      }
      // With the empty key, even an empty database needs the permission to write.
      const args = [EMPTY, ...keysListed(listed), ...this.#written(before, database).values()];
      this.#count(args.length);
      const isFlush = before.some((one) =>
        "command" in one && one.command.access === "write" &&
        mayComputeKeys(one.command, one.args)
      );
      deletes.push({ ...dataCommand(database, "del", args), isFlush });
    }
    return { deletes };
  }

  #deletes({ deletes }: Flush): Answer {
    const places = deletes.map((one) => this.#add(one));
    return (replies) => {
      for (const { keyspace } of deletes) trackerOf(keyspace).changedAll();
      return places.map((at) => replies[at]!).find(({ kind }) => kind === "error") ?? OK;
    };
  }

  /** DBSIZE, KEYS or RANDOMKEY runs after the transaction. Its reply is corrected for the keys that later commands write. */
  #listing({ keyspace, name, args, answer }: GatewayCommand, later: Keys): Answer {
    if (later.size === 0) return answer;
    this.#count(later.size);
    const all = [...later.values()];
    if (name === "dbsize") {
      const here = this.#add(dataCommand(keyspace, "exists", all));
      let end = 0;
      this.#last.push(() => end = this.#add(dataCommand(keyspace, "exists", all)));
      return async (replies) => {
        const size = await answer();
        if (size.kind === "error") return size;
        return integer(
          Math.max(0, numberOf(size) - numberOf(replies[end]!) + numberOf(replies[here]!)),
        );
      };
    }
    const probed = name === "keys" ? all.filter(globOf(args[0]!)) : all;
    const places = probed.map((key) => this.#add(dataCommand(keyspace, "exists", [key])));
    return async (replies) => {
      const after = await answer();
      if (after.kind === "error") return after;
      const present = probed.filter((_, i) => numberOf(replies[places[i]!]!) > 0);
      const isUnchanged = (key: Uint8Array) => !later.has(latin(key));
      if (name === "keys") {
        return array([...keysListed(after).filter(isUnchanged), ...present].map(bytes));
      }
      if (after.kind === "bytes" && isUnchanged(after.value)) return after;
      if (present.length > 0) return bytes(present[Math.floor(Math.random() * present.length)]);
      const first = { partition: 0, after: undefined };
      const found = await page(keyspace, first, later.size + 1, false).catch(() => undefined);
      return bytes(found?.keys.find(({ key }) => isUnchanged(key))?.key);
    };
  }
}

/** @throws {StoreError | Refusal} Nothing has been written */
export async function planMulti(
  client: Client,
  queued: readonly QueuedCommand[],
): Promise<MultiPlan> {
  const planner = new Planner(client);
  await planner.plan(queued);
  return planner;
}
