// The commands that are sent to the source besides replication. They only read.

import { slotOf } from "../../../src/schema/key_slots.ts";
import type { KeyName } from "./change_set.ts";
import { checked, type Endpoint, Server } from "./connection.ts";
import { type KeyValue, payloadParts } from "./rdb_file.ts";
import { infoField, type Request, type Response, textOf } from "./resp.ts";
import { Spool } from "./spool.ts";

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
  readonly owns: (key: Uint8Array) => boolean;
}

export const WHOLE_SCOPE: Scope = { name: "all", owns: () => true };

export class Source extends Server {
  scope = WHOLE_SCOPE;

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
    const version = infoField(info, "redis_version") ?? "unknown";
    if (!(parseInt(version) >= VERSION_MIN)) {
      throw new Error(
        `Cannot follow ${name}: it has version ${version}, and Redis ${VERSION_MIN}.0 or later is needed. ` +
          "Follow a newer replica of it, or import its RDB file",
      );
    }
    if (infoField(info, "cluster_enabled") === "1") this.scope = await this.#slots();
  }

  async #slots(): Promise<Scope> {
    const own = textOf(await this.must(0, ["CLUSTER", "NODES"])).split("\n")
      .map((line) => line.trim().split(" ")).find((fields) => fields[2]?.includes("myself"));
    const ranges = (own ?? []).slice(8).filter((range) => /^\d/.test(range))
      .map((range) => range.split("-").map(Number));
    if (ranges.length === 0) {
      throw new Error(
        `Cannot follow ${this.endpoint.name}: it is not a cluster primary with slots`,
      );
    }
    const owns = (key: Uint8Array): boolean => {
      const slot = slotOf(key);
      return ranges.some((range) => slot >= range[0]! && slot <= range.at(-1)!);
    };
    return { name: `slot-${ranges[0]![0]}`, owns };
  }

  /** The offset after the last write. */
  async offset(): Promise<number> {
    return offsetIn(await this.must(0, ["INFO", "replication"]));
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
    const sizes = (await this.ask(db, requests))
      .map((size) => Number(checked(this.endpoint, ["MEMORY USAGE"], size)));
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
    const results = (await this.ask(db, requests, GROUP_BYTES))
      .map((response, i) => checked(this.endpoint, requests[i]!, response))
      .filter((response) => Array.isArray(response));
    return transactions.flatMap((some, t) => {
      const result = results[t]!.map((one) => checked(this.endpoint, ["DUMP"], one));
      const offset = offsetIn(result.at(-1)!);
      return some.map((name, i) => {
        const payload = result[2 * i + 1] as Uint8Array | Spool | null;
        if (payload instanceof Spool) spools.push(payload);
        const expireMs = Math.max(0, result[2 * i] as number);
        return { db, key: name.key, expireMs, offset, parts: payload ? payloadParts(payload) : [] };
      });
    });
  }
}

function offsetIn(info: Response): number {
  return Number(infoField(info, "master_repl_offset"));
}
