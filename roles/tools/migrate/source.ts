// The commands that are sent to the source besides replication. They only read.

import { messageOf } from "../../../src/base/errors.ts";
import { slotOf } from "../../../src/schema/key_slots.ts";
import type { KeyName } from "./change_set.ts";
import { checked, type Endpoint, FILE_ROUTE, Server } from "./connection.ts";
import { type KeyValue, librariesIn, payloadParts } from "./rdb_file.ts";
import {
  ErrorReply,
  infoField,
  type Request,
  type Response,
  textOf,
  TransientError,
} from "./resp.ts";
import { reshardingError, type Shard, type Slots, slotsIn } from "./slots.ts";
import { Spool } from "../../process/spool.ts";

/** One transaction dumps at most this many keys and bytes, unless it has only one key, so that it delays other clients little. */
const GROUP_KEYS = 200;
const GROUP_BYTES = 4 * 1024 * 1024;
const VERSION_MIN = 7;

/** A key as it was at an offset of the command stream. */
export interface DumpedKey extends KeyValue {
  readonly offset: number;
}

/** The part of the target that belongs to a source. */
export interface Scope {
  /** Distinguishes the migrations of the primaries of one Redis Cluster. */
  readonly name: string;
  /** Absent if the source is not in a cluster. */
  readonly slots?: Shard["ranges"];
}

export function hasSlot({ slots }: Scope, slot: number): boolean {
  return slots?.some(([first, last]) => slot >= first && slot <= last) ?? true;
}

export function owns(scope: Scope, key: Uint8Array): boolean {
  return scope.slots === undefined || hasSlot(scope, slotOf(key));
}

/** The source is a replica that is not receiving its primary's writes. */
export class StaleSource extends TransientError {}

const PROBE_KEY = "pegasus:migrate:probe";
/** A harmless use of each command that is needed after the snapshot, by its name in an ACL. */
const PROBES: Readonly<Record<string, Request>> = {
  dump: ["DUMP", PROBE_KEY],
  pexpiretime: ["PEXPIRETIME", PROBE_KEY],
  exists: ["EXISTS", PROBE_KEY],
  "memory|usage": ["MEMORY", "USAGE", PROBE_KEY],
  scan: ["SCAN", 0, "COUNT", 1],
  "command|getkeys": ["COMMAND", "GETKEYS", "EXISTS", PROBE_KEY],
  "function|dump": ["FUNCTION", "DUMP"],
  multi: ["MULTI"],
  exec: ["EXEC"],
};
/** Keeps reads from changing the idle times and counters by which the source evicts keys. It needs Redis 7.2. */
const NO_TOUCH = ["CLIENT", "NO-TOUCH", "ON"];
const REDIRECTION = /^(MOVED|ASK) /;

export const WHOLE_SCOPE: Scope = { name: "all" };

export class Source extends Server {
  scope = WHOLE_SCOPE;
  isReplica = false;
  /** Whether DUMP resets the idle time of a key. */
  countsReads = false;
  /** It has been seen as a writable replica, whose own writes are not in the command stream. */
  mayHaveLocalWrites = false;
  /** As of the latest check; `undefined` if the source is not in a cluster. */
  cluster: Slots | undefined;
  /** What the operator should know before the copy starts. */
  readonly notes: string[] = [];
  /** That of the stream that is being followed. Replies from another history are refused. */
  replicationId: string | undefined;

  static async open(endpoint: Endpoint): Promise<Source> {
    const source = new Source(endpoint);
    try {
      await source.#identify();
    } catch (error) {
      source[Symbol.dispose]();
      throw error;
    }
    return source;
  }

  async #identify(): Promise<void> {
    const { name } = this.endpoint;
    const info = await this.must(0, ["INFO"]);
    if (infoField(info, "pegasus_version") !== undefined) {
      throw new Error(
        `Cannot follow ${name}: it is a pegasus gateway; are --from and --to swapped?`,
      );
    }
    if (infoField(info, "sentinel_masters") !== undefined) {
      const primaries = [...textOf(info).matchAll(/^master\d+:name=([^,]*),.*address=([^,]*)/gm)];
      const list = primaries.map(([, group, address]) => `${address} (${group})`).join(", ");
      throw new Error(
        `Cannot follow ${name}: it is a Sentinel. Use the address of a primary${
          list && `: ${list}`
        }`,
      );
    }
    const version = infoField(info, "redis_version") ?? "unknown";
    if (!(parseInt(version) >= VERSION_MIN)) {
      throw new Error(
        `Cannot follow ${name}: it has version ${version}, and Redis ${VERSION_MIN}.0 or later is needed. ` +
          "Follow a newer replica of it, or import its RDB file",
      );
    }
    this.isReplica = infoField(info, "role") !== "master";
    this.#offsetIn(info);
    if (this.mayHaveLocalWrites) {
      this.notes.push(
        "The source is a writable replica, so the finish compares all keys again. To avoid that delay, follow its primary",
      );
    }
    const isCluster = infoField(info, "cluster_enabled") === "1";
    await this.#probe({
      ...isCluster && { "cluster|nodes": ["CLUSTER", "NODES"] },
      ...isCluster && this.isReplica && { readonly: ["READONLY"] },
      .../^db[1-9]/m.test(textOf(info)) && { select: ["SELECT", 0] },
      ...PROBES,
    });
    if (isCluster) await this.#findScope();
    await this.#limitEffects(info);
  }

  /** @throws {Error} If a command is disabled or forbidden */
  async #probe(probes: Readonly<Record<string, Request>>): Promise<void> {
    const responses = await this.ask(0, Object.values(probes));
    const refused = Object.keys(probes).flatMap((name, i) => {
      const response = responses[i]!;
      try {
        if (response instanceof ErrorReply && !REDIRECTION.test(response.text)) {
          checked(this.endpoint, probes[name]!, response);
        }
        return [];
      } catch (error) {
        if (error instanceof TransientError) throw error;
        return [{ name, error }];
      }
    });
    if (refused.length === 0) return;
    const rules = refused.map(({ name }) => `+${name}`).join(" ");
    throw new Error(
      `${
        messageOf(refused[0]!.error)
      }. Enable and permit these commands for all keys (~* ${rules}), or ${FILE_ROUTE}`,
    );
  }

  async #limitEffects(info: Response): Promise<void> {
    const evicts = infoField(info, "maxmemory") !== "0" &&
      /lru|lfu/.test(infoField(info, "maxmemory_policy") ?? "");
    this.countsReads = (await this.ask(0, [NO_TOUCH]))[0] !== "OK";
    if (!this.countsReads) this.setup.push(NO_TOUCH);
    else if (evicts && !this.isReplica) {
      this.notes.push(
        "The source refuses CLIENT NO-TOUCH, so if the migration is interrupted and resumes, it reads every key, which affects " +
          "which keys the source evicts. To avoid this, follow one of its replicas",
      );
    }
    if (infoField(info, "min_slaves_good_slaves") !== undefined && !this.isReplica) {
      this.notes.push("The source counts this migration toward min-replicas-to-write");
    }
  }

  async #findScope(): Promise<void> {
    const { own: { ranges }, others } = await this.#slots();
    if (ranges.length === 0) {
      throw new Error(`Cannot follow ${this.endpoint.name}: it is a cluster node without slots`);
    }
    this.scope = { name: `slot-${ranges[0]![0]}`, slots: ranges };
    if (this.isReplica) this.setup.push(["READONLY"]);
    if (others.length === 0) return;
    this.notes.push(
      `The source has only a part of the cluster's keys. Also run a migration for each of: ${
        others.map(({ address }) => address).join(", ")
      }`,
    );
  }

  async #slots(): Promise<Slots> {
    const slots = slotsIn(textOf(await this.must(0, ["CLUSTER", "NODES"])));
    if (slots.isResharding) throw reshardingError(this.endpoint.name);
    return this.cluster = slots;
  }

  /** Checks that the source can still be followed. @returns The offset after its last write, and whether it waits to shut down */
  async check(): Promise<{ readonly offset: number; readonly isStopping: boolean }> {
    const info = await this.must(0, ["INFO", "server", "replication"]);
    const offset = this.#offsetIn(info);
    const { slots } = this.scope;
    if (slots !== undefined && String((await this.#slots()).own.ranges) !== String(slots)) {
      throw reshardingError(this.endpoint.name);
    }
    return { offset, isStopping: infoField(info, "shutdown_in_milliseconds") !== undefined };
  }

  /** Every read passes through here, because a new socket may reach a server that has restarted without its data. */
  #offsetIn(info: Response): number {
    const { name } = this.endpoint;
    if (infoField(info, "master_link_status") === "down") {
      throw new StaleSource(
        `The link from ${name} to its primary is down, so it lacks the latest writes`,
      );
    }
    this.mayHaveLocalWrites ||= infoField(info, "slave_read_only") === "0";
    const id = infoField(info, "master_replid");
    if (
      id !== (this.replicationId ?? id) || this.isReplica !== (infoField(info, "role") !== "master")
    ) {
      throw new TransientError(`The role or replication ID of ${name} has changed`);
    }
    return Number(infoField(info, "master_repl_offset"));
  }

  /** Whether a database has a key that is not a string. */
  async hasCollections(db: number): Promise<boolean> {
    for (const type of ["hash", "list", "set", "zset", "stream"]) {
      for await (const keys of this.scan(db, "TYPE", type)) if (keys.length > 0) return true;
    }
    return false;
  }

  /** The code of each function library. */
  async libraries(): Promise<Uint8Array[]> {
    const payload = await this.must(0, ["FUNCTION", "DUMP"]) as Uint8Array;
    await this.check();
    return librariesIn(payload);
  }

  /** Like `checked`. A redirection means a failover or resharding. */
  async #checkAll(requests: readonly Request[], responses: Response[]): Promise<Response[]> {
    if (responses.some((one) => one instanceof ErrorReply && REDIRECTION.test(one.text))) {
      await this.check();
      throw reshardingError(this.endpoint.name);
    }
    return responses.map((response, i) => checked(this.endpoint, requests[i]!, response));
  }

  /** The number of keys in each database that has some. */
  async sizes(): Promise<Map<number, number>> {
    const lines = textOf(await this.must(0, ["INFO", "keyspace"])).matchAll(
      /^db(\d+):keys=(\d+)/gm,
    );
    return new Map([...lines].map(([, db, keys]) => [Number(db), Number(keys)]));
  }

  /** Reads keys of one database in groups. A group can be used until the next one is requested. */
  async *dump(names: readonly KeyName[]): AsyncGenerator<readonly DumpedKey[]> {
    const db = names[0]?.db ?? 0;
    const requests = names.map(({ key }) => ["MEMORY", "USAGE", key]);
    const sizes = (await this.#checkAll(requests, await this.ask(db, requests))).map(Number);
    for (let from = 0, to = 0; from < names.length; from = to) {
      let bytes = sizes[to++]!;
      while (to < names.length && to - from < GROUP_KEYS && (bytes += sizes[to]!) <= GROUP_BYTES) {
        to++;
      }
      const spools: Spool[] = [];
      try {
        yield await this.#dumpGroup(db, names.slice(from, to), spools);
      } finally {
        for (const spool of spools) spool[Symbol.dispose]();
      }
    }
  }

  async #dumpGroup(
    db: number,
    names: readonly KeyName[],
    spools: Spool[],
  ): Promise<DumpedKey[]> {
    // In Redis Cluster, a transaction cannot have keys of several slots.
    const transactions = this.scope === WHOLE_SCOPE ? [names] : names.map((name) => [name]);
    const requests = transactions.flatMap((some): Request[] => [
      ["MULTI"],
      ...some.flatMap(({ key }) => [["PEXPIRETIME", key], ["DUMP", key]]),
      ["INFO", "replication"],
      ["EXEC"],
    ]);
    const results = (await this.#checkAll(requests, await this.ask(db, requests, GROUP_BYTES)))
      .filter((response) => Array.isArray(response));
    return transactions.flatMap((some, t) => {
      const result = results[t]!.map((one) => checked(this.endpoint, ["DUMP"], one));
      const offset = this.#offsetIn(result.at(-1)!);
      return some.map((name, i) => {
        const payload = result[2 * i + 1] as Uint8Array | Spool | null;
        if (payload instanceof Spool) spools.push(payload);
        const expireMs = Math.max(0, result[2 * i] as number);
        return { db, key: name.key, expireMs, offset, parts: payload ? payloadParts(payload) : [] };
      });
    });
  }
}
