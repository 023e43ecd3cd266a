// The keyspace notifications of a table: its flags are a table variable, and its events come from the change feed. Redis commands
// record the names of their events in rows (src/redis/evaluator/view/event_recorder.ts). The events of other writes, such as a plain SET, a write by
// another protocol or the removal of an expired key, follow from the old and the new head.

import { sleep } from "../../src/base/async.ts";
import { latin, utf8 } from "../../src/base/bytes.ts";
import { type Change, type Cluster, Err, StoreError, type Table } from "../../src/client/mod.ts";
import type { KeyEvent, Keyspace, Notifications } from "../../src/redis/gateway/host.ts";
import { isHidden } from "../../src/redis/gateway/kept/hidden_keys.ts";
import { KEYSPACE_EVENTS_ENV, parseTableEnvs } from "../../src/schema/table_envs.ts";
import { foundRowsIn, storedRowsCall } from "../../src/redis/evaluator/commands/stored_rows.ts";
import { decodeEvents, isEventRow } from "../../src/redis/evaluator/formats/event_format.ts";
import {
  decodeHead,
  hasExpired,
  hashKeyFor,
  type Head,
  isPlainString,
  keyFrom,
  STAGING_EXPIRE_MS,
} from "../../src/redis/evaluator/formats/heads.ts";
import { metaOrServers } from "./without_meta.ts";

type RowChange = Extract<Change, { readonly hashKey: Uint8Array }>;

/** Servers learn of a changed table variable with their next heartbeat. */
const CONFIGURE_MS = 30_000;
const POLL_MS = 50;

function headIn(stored: Uint8Array | undefined): Head | undefined {
  const head = stored && decodeHead(stored, 0);
  return typeof head === "object" && head.expireMs !== STAGING_EXPIRE_MS ? head : undefined;
}

function timestampOf({ version }: RowChange): bigint {
  return version >> 8n;
}

/** The events that a change of a head shows by itself. @param isRecorded The command's own events are known */
function headEvents(change: RowChange, isRecorded: boolean): readonly string[] {
  const old = headIn(change.old);
  const atMs = Number(timestampOf(change) / 1000n);
  const hadExpired = old === undefined
    ? change.kind === "put" && change.replacesExpired === true
    : change.kind === "expired" || hasExpired(old, atMs);
  const events = hadExpired ? ["expired"] : [];
  if (isRecorded) return events;
  const existed = old !== undefined && !hadExpired;
  if (change.kind !== "put") return existed ? ["del"] : events;
  const head = headIn(change.value);
  if (head === undefined || !isPlainString(head)) return events;
  const expiry = change.expiresAt === undefined ? [] : ["expire"];
  return [...events, ...existed ? [] : ["new"], "set", ...expiry];
}

/** Turns the row changes of a feed into keyspace events. */
class EventReader {
  /** Recorded events that wait for the change of their head, which may show that the key had expired before them. */
  readonly #waiting = new Map<string, { key: Uint8Array; timestamp: bigint; events: string[] }>();
  /** Those that were waiting at the previous {@link flush}. */
  readonly #seen = new WeakSet<readonly string[]>();
  #lastHead: { readonly name: string; readonly timestamp: bigint } | undefined;

  take(change: RowChange): readonly KeyEvent[] {
    const { sortKey, hashKey } = change;
    const isRecord = change.kind === "put" && isEventRow(sortKey);
    const key = keyFrom(hashKey);
    if ((sortKey.length > 0 && !isRecord) || isHidden(key)) return [];
    const [name, timestamp] = [latin(hashKey), timestampOf(change)];
    const waiting = this.#waiting.get(name);
    this.#waiting.delete(name);
    let events = waiting?.events ?? [];
    if (isRecord) {
      const { events: own, changesHead } = decodeEvents(change.value);
      events.push(...own);
      const isAfterHead = this.#lastHead?.name === name && this.#lastHead.timestamp === timestamp;
      if (waiting?.timestamp === timestamp || (changesHead && !isAfterHead)) {
        this.#waiting.set(name, { key, timestamp, events });
        return [];
      }
    } else {
      this.#lastHead = { name, timestamp };
      events = waiting?.timestamp === timestamp
        ? [...headEvents(change, true), ...events]
        : [...events, ...headEvents(change, false)];
    }
    return events.map((event) => ({ key, event }));
  }

  /** Gives up waiting for heads that have not come since the previous call. A record without its head is not expected. */
  flush(): readonly KeyEvent[] {
    const overdue = [...this.#waiting].filter(([, one]) => this.#seen.has(one.events));
    for (const [name] of overdue) this.#waiting.delete(name);
    for (const { events } of this.#waiting.values()) this.#seen.add(events);
    return overdue.flatMap(([, { key, events }]) => events.map((event) => ({ key, event })));
  }
}

export class TableNotifications implements Notifications {
  readonly #cluster: Cluster;
  readonly #table: Table;
  readonly #keyspace: Required<Pick<Keyspace, "run" | "parts">>;
  readonly #isReported: (hashKey: Uint8Array) => boolean;

  /** @param isReported Whether this port reports the events of a key */
  constructor(
    cluster: Cluster,
    table: Table,
    keyspace: Required<Pick<Keyspace, "run" | "parts">>,
    isReported: (hashKey: Uint8Array) => boolean,
  ) {
    this.#cluster = cluster;
    this.#table = table;
    this.#keyspace = keyspace;
    this.#isReported = isReported;
  }

  flags(): Promise<string> {
    const { admin, servers } = this.#cluster;
    const { name } = this.#table;
    return metaOrServers(async () => {
      const { tables } = await admin.listTables("available");
      return tables.find((table) => table.name === name)?.envs.get(KEYSPACE_EVENTS_ENV) ?? "";
    }, async () => (await servers.find({ table: name, tableId: 0 }))?.keyspaceEvents);
  }

  async configure(flags: string): Promise<void> {
    const change = flags === ""
      ? { delete: [KEYSPACE_EVENTS_ENV] }
      : { set: { [KEYSPACE_EVENTS_ENV]: flags } };
    const envs = await this.#cluster.admin.updateEnvs(this.#table.name, change);
    const expected = parseTableEnvs(envs).keyspaceEvents;
    const deadline = performance.now() + CONFIGURE_MS;
    const routes = await this.#table.loadRoutes();
    const { partitionCount } = routes;
    const parts = await this.#keyspace.parts();
    const keys = new Map<number, Uint8Array>();
    for (let i = 0; keys.size < partitionCount; i++) keys.set(parts.of(utf8(`${i}`)), utf8(`${i}`));
    await Promise.all([...keys.values()].map(async (key) => {
      const call = storedRowsCall(hashKeyFor(key, routes), { single: [], ranges: [] });
      for (;;) {
        const [reply] = (await this.#keyspace.run(key, [call]))!;
        const rules = reply?.kind === "bytes" ? foundRowsIn(reply.value).rules : undefined;
        if (rules?.keyspaceEvents === expected) return;
        if (performance.now() > deadline) {
          const text =
            `The setting is stored, but not all servers of table "${this.#table.name}" ` +
            "use it yet";
          throw new StoreError(Err.TIMEOUT, text);
        }
        await sleep(POLL_MS);
      }
    }));
  }

  async *events(signal: AbortSignal): AsyncGenerator<KeyEvent | "live"> {
    const reader = new EventReader();
    for await (const change of this.#table.changes({ oldIfRecorded: true, signal })) {
      if (!("hashKey" in change)) yield* [...reader.flush(), "live" as const];
      else if (this.#isReported(change.hashKey)) yield* reader.take(change);
    }
  }
}
