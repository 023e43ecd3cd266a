// Reads a value that is too large for DUMP from the target, page by page.

import { EMPTY } from "../../../src/base/bytes.ts";
import type { GroupContent } from "../../../src/redis/evaluator/commands/dump/stream_payload.ts";
import { readDouble } from "../../../src/redis/evaluator/values/numbers.ts";
import { nameArg } from "../../../src/redis/evaluator/types/stream_entries.ts";
import type { KeyName } from "./change_set.ts";
import type { Part } from "./rdb_file.ts";
import { ErrorReply, type Request, type Response, textOf } from "./resp.ts";
import type { Target } from "./target.ts";
import { SUBSTRING_BYTES } from "../../../src/redis/evaluator/commands/dump/dump_reader.ts";

const PAGE = 2000;

type Strings = Uint8Array[];

/** A field of a reply of XINFO. */
export function fieldOf(info: Response, name: string): Response {
  const items = info as Response[];
  return items[items.findIndex((item, i) => i % 2 === 0 && textOf(item) === name) + 1]!;
}

class Pages {
  readonly #target: Target;
  readonly #db: number;
  readonly #key: Uint8Array;
  #count = PAGE;

  constructor(target: Target, { db, key }: KeyName) {
    this.#target = target;
    this.#db = db;
    this.#key = key;
  }

  #must<T = Response[]>(...request: Request): Promise<T> {
    return this.#target.must(this.#db, request) as Promise<T>;
  }

  /** Reads a page, with fewer elements if the reply would be too large. */
  async #page<T>(request: (count: number) => Request): Promise<T> {
    for (; this.#count > 1; this.#count >>= 1) {
      const [response] = await this.#target.ask(this.#db, [request(this.#count)]);
      if (!(response instanceof ErrorReply)) return response as T;
    }
    return await this.#must<T>(...request(1));
  }

  async *parts(isLongString: boolean): AsyncGenerator<Part> {
    const type = textOf(await this.#must("TYPE", this.#key));
    if (type === "string" && isLongString) yield* this.#substrings();
    else if (type === "string") yield { type, value: await this.#must("GET", this.#key) ?? EMPTY };
    else if (type === "list") yield* this.#list();
    else if (type === "stream") yield* this.#stream();
    else if (type === "hash" || type === "set" || type === "zset") yield* this.#members(type);
  }

  async *#substrings(): AsyncGenerator<Part> {
    const length = await this.#must<number>("STRLEN", this.#key);
    for (let at = 0; at < length; at += SUBSTRING_BYTES) {
      const bytes = await this.#must<Uint8Array>(
        "GETRANGE",
        this.#key,
        at,
        at + SUBSTRING_BYTES - 1,
      );
      yield { type: "substring", at, bytes, length };
    }
  }

  async *#members(type: "hash" | "set" | "zset"): AsyncGenerator<Part> {
    const scan = `${type[0]}SCAN`;
    let cursor = "0";
    do {
      const [next, items] = await this.#page<[Response, Strings]>((
        count,
      ) => [scan, this.#key, cursor, "COUNT", count]);
      cursor = textOf(next);
      const names = items.filter((_, i) => i % 2 === 0);
      if (type === "set") yield { type, items };
      else if (type === "zset") {
        yield {
          type,
          items: names.map((member, i) => ({ member, score: readDouble(items[2 * i + 1]!)! })),
        };
      } else if (names.length > 0) {
        const times = await this.#must<number[]>(
          "HPEXPIRETIME",
          this.#key,
          "FIELDS",
          names.length,
          ...names,
        );
        // A field that has expired since it was listed gets a time in the past.
        yield { type, items, expiries: times.map((ms) => ms === -1 ? 0 : Math.max(1, ms)) };
      }
    } while (cursor !== "0");
  }

  async *#list(): AsyncGenerator<Part> {
    for (let at = 0;;) {
      const items = await this.#page<Strings>((count) => ["LRANGE", this.#key, at, at + count - 1]);
      if (items.length === 0) return;
      at += items.length;
      yield { type: "list", items };
    }
  }

  /** Pages of items that begin with an entry ID. */
  async *#byId<T extends [Uint8Array, ...unknown[]]>(
    request: (from: string, count: number) => Request,
  ): AsyncGenerator<T[]> {
    for (let from = "-";;) {
      const items = await this.#page<T[]>((count) => request(from, count));
      yield items;
      if (items.length < this.#count) return;
      from = `(${textOf(items.at(-1)![0])}`;
    }
  }

  async *#stream(): AsyncGenerator<Part> {
    const key = this.#key;
    const range = (from: string, count: number) => ["XRANGE", key, from, "+", "COUNT", count];
    for await (const items of this.#byId<[Uint8Array, Strings]>(range)) {
      yield {
        type: "entries",
        entries: items.map(([id, fields]) => ({ name: nameArg(id), fields })),
      };
    }
    const groups: GroupContent[] = [];
    for (const info of await this.#must("XINFO", "GROUPS", key)) {
      groups.push(await this.#group(info));
    }
    // Without FULL the reply has two entries, which together may exceed its size limit.
    const info = await this.#must("XINFO", "STREAM", key, "FULL", "COUNT", 1);
    yield {
      type: "stream",
      length: fieldOf(info, "length") as number,
      last: nameArg(fieldOf(info, "last-generated-id") as Uint8Array),
      deleted: nameArg(fieldOf(info, "max-deleted-entry-id") as Uint8Array),
      added: BigInt(fieldOf(info, "entries-added") as number),
      groups,
      hadProducers: false,
    };
  }

  /** A group with the properties that a digest includes. */
  async #group(info: Response): Promise<GroupContent> {
    const name = fieldOf(info, "name") as Uint8Array;
    const pending: GroupContent["pending"][number][] = [];
    const list = (from: string, count: number) => ["XPENDING", this.#key, name, from, "+", count];
    for await (const items of this.#byId<[Uint8Array, Uint8Array]>(list)) {
      for (const [id, consumer] of items) {
        pending.push([nameArg(id), { consumer, atMs: 0, times: 0 }]);
      }
    }
    const last = nameArg(fieldOf(info, "last-delivered-id") as Uint8Array);
    return { name, last, read: 0, consumers: [], pending };
  }
}

/** @param isLongString Only then is a string read in parts, because that would convert a plain one to chunks. */
export function pagedParts(
  target: Target,
  name: KeyName,
  isLongString: boolean,
): AsyncGenerator<Part> {
  return new Pages(target, name).parts(isLongString);
}
