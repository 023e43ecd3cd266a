// A context for keys with many rows. It counts what commands read and write, and collects their requests for reorganization.

import { Buffer } from "node:buffer";
import { latin } from "../../../../src/base/bytes.ts";
import { isRequestRow, restOf } from "../../../../src/redis/evaluator/formats/heads.ts";
import { StoredKey } from "../../../../src/redis/evaluator/key_rows/stored_key.ts";
import { reorganize } from "../../../../src/redis/evaluator/types/reorganize.ts";
import { StructureKey } from "../../../../src/redis/evaluator/types/structure_key.ts";
import { ALL_FORMATS } from "../../../../src/schema/redis_formats.ts";
import { MapContext } from "./map_context.ts";

const bytesOf = (text) => new Uint8Array(Buffer.from(String(text), "latin1"));

function plain(reply) {
  if (reply.kind === "bytes") return Buffer.from(reply.value).toString("latin1");
  return reply.items?.map(plain) ?? reply.text ?? ("value" in reply ? Number(reply.value) : null);
}

/** It does not undo the writes of a command that fails. */
export class LargeContext extends MapContext {
  /** The rows and value bytes that the last command read and wrote. */
  cost = { rows: 0, bytes: 0 };
  requests = [];
  readonly #keys = new Map();

  constructor(formats = ALL_FORMATS) {
    super();
    this.use(formats);
  }

  use(formats) {
    this.rules = { ...this.rules, formats };
  }

  /** In key order. */
  rowsOf(name) {
    if (!this.#keys.has(name)) this.#keys.set(name, []);
    return this.#keys.get(name);
  }

  override view(hashKey) {
    const rows = this.rowsOf(latin(hashKey));
    const find = (sortKey) => {
      const id = latin(sortKey);
      let [low, high] = [0, rows.length];
      while (low < high) {
        const middle = (low + high) >> 1;
        if (rows[middle].id < id) low = middle + 1;
        else high = middle;
      }
      return [low, rows[low]?.id === id ? 1 : 0];
    };
    const paid = (row) => {
      this.cost.rows++;
      this.cost.bytes += row?.value.length ?? 0;
      return row;
    };
    return {
      get: (sortKey) => {
        if (isRequestRow(sortKey)) this.requests.push([hashKey, restOf(sortKey).slice(1)]);
        const [at, exists] = find(sortKey);
        return paid(exists ? rows[at] : undefined);
      },
      range: (from, to, reverse, count) => {
        const all = rows.slice(find(from)[0], find(to)[0]);
        return (reverse ? all.reverse() : all).slice(0, count).map(paid);
      },
      put: (sortKey, value, expireTs) =>
        rows.splice(
          ...find(sortKey),
          paid({ id: latin(sortKey), hashKey, sortKey, value, expireTs }),
        ),
      remove: (sortKey) => rows.splice(...find(sortKey)),
    };
  }

  call(...words) {
    const [name, ...args] = words.flat();
    this.cost = { rows: 0, bytes: 0 };
    return plain(this.run({ name, args: args.map(bytesOf) }));
  }

  /** Does all the work that commands have requested. */
  settle() {
    for (let args; (args = this.requests.pop()) !== undefined;) {
      const reply = reorganize(this, { name: "reorganize", args });
      if (reply.kind === "bytes") this.requests.push([args[0], reply.value]);
    }
  }

  key(name) {
    return new StructureKey(this, bytesOf(name));
  }

  /** A key as the row tools see it. */
  stored(name) {
    const [head, ...rows] = this.rowsOf(name);
    const key = StoredKey.of(head);
    for (const row of rows) key.add(row);
    return key;
  }

  apply(name, changes) {
    const view = this.view(bytesOf(name));
    for (const { sortKey, value, expireTs } of changes) {
      if (value === undefined) view.remove(sortKey);
      else view.put(sortKey, value, expireTs);
    }
  }
}
