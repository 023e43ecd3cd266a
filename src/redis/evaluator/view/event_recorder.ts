// Records the keyspace events of one command as rows in the same write, so that they are exactly as durable and ordered as the change
// itself. It is used only while the table has notifications enabled.

import { EMPTY, latin } from "../../../base/bytes.ts";
import {
  type CommandContext,
  deriveContext,
  type KeyView,
  type StructureRules,
} from "./context.ts";
import type { RankedRows, Row, StoredRow } from "../formats/rows.ts";
import {
  decodeHead,
  hasExpired,
  hashKeyFor,
  type Head,
  isConsumerRow,
  isExpiryRow,
  keyFrom,
} from "../formats/heads.ts";
import type { Reply } from "../values/reply.ts";
import { encodeEvents, EVENT_EXPIRE_TS, eventSortKey, isEnabled } from "../formats/event_format.ts";

/** What a command has done to a key. */
export interface KeyChange {
  readonly key: Uint8Array;
  /** `undefined` if the key did not exist, or does not exist any more. */
  readonly before: Head | undefined;
  readonly after: Head | undefined;
  /** A consumer was added to a group of the stream. */
  readonly hasNewConsumer: boolean;
  /** A field of the hash was given a TTL. */
  readonly hasNewFieldTtl: boolean;
}

/** Whether commands must record events. Expiry needs no record: the change feed shows it. */
export function recordsEvents({ keyspaceEvents }: StructureRules): boolean {
  return keyspaceEvents !== undefined && keyspaceEvents !== "" &&
    /[Ag$lshztn]/.test(keyspaceEvents);
}

/** The rows of one key. A change of the head is held back, because the event row must precede it. */
class RecordingView implements KeyView {
  isChanged = false;
  hasNewConsumer = false;
  hasNewFieldTtl = false;
  /** The new head; `null` if it was removed, `undefined` if it is unchanged. */
  head: StoredRow | null | undefined;

  constructor(readonly key: Uint8Array, readonly rows: KeyView) {}

  get(sortKey: Uint8Array): StoredRow | undefined {
    if (sortKey.length > 0 || this.head === undefined) return this.rows.get(sortKey);
    return this.head ?? undefined;
  }

  range(...range: Parameters<KeyView["range"]>): readonly Row[] {
    return this.rows.range(...range);
  }

  ranked(
    from: Uint8Array,
    to: Uint8Array,
    reverse: boolean,
    count: number,
  ): RankedRows | undefined {
    return this.rows.ranked?.(from, to, reverse, count);
  }

  put(sortKey: Uint8Array, value: Uint8Array, expireTs: number): void {
    this.isChanged = true;
    if (sortKey.length === 0) return void (this.head = { value, expireTs });
    this.hasNewConsumer ||= isConsumerRow(sortKey) && this.rows.get(sortKey) === undefined;
    this.hasNewFieldTtl ||= isExpiryRow(sortKey);
    this.rows.put(sortKey, value, expireTs);
  }

  remove(sortKey: Uint8Array): void {
    this.isChanged = true;
    if (sortKey.length === 0) this.head = null;
    else this.rows.remove(sortKey);
  }

  changeAt(nowMs: number): KeyChange {
    const { key, rows, hasNewConsumer, hasNewFieldTtl } = this;
    const [before, after] = [headIn(rows, nowMs), headIn(this, nowMs)];
    return { key, before, after, hasNewConsumer, hasNewFieldTtl };
  }

  writeHead(): void {
    const { rows, head } = this;
    if (head === null) rows.remove(EMPTY);
    else if (head !== undefined) rows.put(EMPTY, head.value, head.expireTs);
  }
}

/**
 * Runs one command, and records its events if the table has notifications enabled.
 *
 * @param eventsOf The events of a key that the command has written to.
 */
export function withEvents(
  context: CommandContext,
  run: (context: CommandContext) => Reply,
  eventsOf: (change: KeyChange) => readonly string[],
): Reply {
  if (!recordsEvents(context.rules)) return run(context);
  const views = new Map<string, RecordingView>();
  const view = (hashKey: Uint8Array): KeyView => {
    const name = latin(hashKey);
    if (!views.has(name)) {
      views.set(name, new RecordingView(keyFrom(hashKey), context.view(hashKey)));
    }
    return views.get(name)!;
  };
  const reply = run(deriveContext(context, { view }));
  for (const one of views.values()) if (one.isChanged) finish(context, one, eventsOf);
  return reply;
}

/** Runs a part of a command on one key, and reports its change instead of recording it. */
export function observeChange(
  context: CommandContext,
  key: Uint8Array,
  run: (context: CommandContext) => Reply,
): { readonly reply: Reply; readonly change: KeyChange | undefined } {
  const view = new RecordingView(key, context.view(hashKeyFor(key, context.rules)));
  const rules = { ...context.rules, keyspaceEvents: "" };
  const reply = run(deriveContext(context, { rules, view: () => view }));
  const change = view.isChanged ? view.changeAt(context.nowMs) : undefined;
  view.writeHead();
  return { reply, change };
}

/** Writes the event row and the head of a key. */
function finish(
  { memory, rules, nowMs }: CommandContext,
  view: RecordingView,
  eventsOf: (change: KeyChange) => readonly string[],
): void {
  const { rows, head } = view;
  const change = view.changeAt(nowMs);
  const { before, after } = change;
  const events = before === undefined && after === undefined ? [] : [
    ...before === undefined ? ["new"] : [],
    ...eventsOf(change),
  ];
  // Without a record, subscribers take a stored string for SET and a removed head for DEL.
  const isMisleading = head === null || (head !== undefined && after?.type === "string");
  if (isMisleading || events.some((event) => isEnabled(rules.keyspaceEvents!, event))) {
    const value = encodeEvents({ events, changesHead: head !== undefined });
    rows.put(eventSortKey(memory.nextEventNumber()), value, EVENT_EXPIRE_TS);
  }
  view.writeHead();
}

function headIn(view: KeyView, nowMs: number): Head | undefined {
  const row = view.get(EMPTY);
  const head = row && decodeHead(row.value, row.expireTs);
  if (typeof head !== "object") return undefined;
  return hasExpired(head, nowMs) ? undefined : head;
}
