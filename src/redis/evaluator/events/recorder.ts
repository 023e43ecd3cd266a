// Records the keyspace events of one command as rows in the same write, so that they are exactly as durable and ordered as the change
// itself. It is used only while the table has notifications enabled.

import { EMPTY, latin } from "../../../base/bytes.ts";
import type { KeyView, Row, Scene, StoredRow, StructureRules } from "../command.ts";
import { decodeHead, type Head, isConsumerRow, keyFrom } from "../heads.ts";
import type { Reply } from "../reply.ts";
import { encodeEvents, EVENT_EXPIRE_TS, eventSortKey, isEnabled } from "./event_format.ts";

/** What a command has done to a key. */
export interface KeyChange {
  readonly key: Uint8Array;
  /** `undefined` if the key did not exist, or does not exist any more. */
  readonly before: Head | undefined;
  readonly after: Head | undefined;
  /** A consumer was added to a group of the stream. */
  readonly hasNewConsumer: boolean;
}

/** Whether commands must record events. Expiry needs no record: the change feed shows it. */
export function recordsEvents({ keyspaceEvents }: StructureRules): boolean {
  return keyspaceEvents !== undefined && keyspaceEvents !== "" &&
    /[Ag$lshztn]/.test(keyspaceEvents);
}

let eventRows = 0;

/** The rows of one key. A change of the head is held back, because the event row must precede it. */
class RecordingView implements KeyView {
  isChanged = false;
  hasNewConsumer = false;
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

  put(sortKey: Uint8Array, value: Uint8Array, expireTs: number): void {
    this.isChanged = true;
    if (sortKey.length === 0) return void (this.head = { value, expireTs });
    this.hasNewConsumer ||= isConsumerRow(sortKey) && this.rows.get(sortKey) === undefined;
    this.rows.put(sortKey, value, expireTs);
  }

  remove(sortKey: Uint8Array): void {
    this.isChanged = true;
    if (sortKey.length === 0) this.head = null;
    else this.rows.remove(sortKey);
  }
}

/** A scene for one command. Its changes are complete only after {@link finish}. */
export class EventRecorder implements Scene {
  readonly rules: StructureRules;
  readonly isWhole: boolean;
  readonly nowMs: number;
  readonly #scene: Scene;
  readonly #views = new Map<string, RecordingView>();

  constructor(scene: Scene) {
    this.#scene = scene;
    this.rules = scene.rules;
    this.isWhole = scene.isWhole;
    this.nowMs = scene.nowMs;
  }

  view(hashKey: Uint8Array): KeyView {
    const name = latin(hashKey);
    let view = this.#views.get(name);
    if (view === undefined) {
      this.#views.set(name, view = new RecordingView(keyFrom(hashKey), this.#scene.view(hashKey)));
    }
    return view;
  }

  nextGeneration(): bigint {
    return this.#scene.nextGeneration();
  }

  chance(): number {
    return this.#scene.chance();
  }

  pay(steps: number): void {
    this.#scene.pay(steps);
  }

  attempt(work: () => Reply): Reply {
    return this.#scene.attempt(work);
  }

  /** Writes the event rows and the heads. @param eventsOf The events of a key that the command has written to */
  finish(eventsOf: (change: KeyChange) => readonly string[]): void {
    for (const view of this.#views.values()) {
      if (!view.isChanged) continue;
      const { key, rows, head, hasNewConsumer } = view;
      const [before, after] = [this.#headIn(rows), this.#headIn(view)];
      const events = before === undefined && after === undefined ? [] : [
        ...before === undefined ? ["new"] : [],
        ...eventsOf({ key, before, after, hasNewConsumer }),
      ];
      // Without a record, subscribers take a stored string for SET and a removed head for DEL.
      const isMisleading = head === null || (head !== undefined && after?.type === "string");
      if (isMisleading || events.some((event) => isEnabled(this.rules.keyspaceEvents!, event))) {
        const value = encodeEvents({ events, changesHead: head !== undefined });
        rows.put(eventSortKey(eventRows = (eventRows + 1) & 0xffff), value, EVENT_EXPIRE_TS);
      }
      if (head === null) rows.remove(EMPTY);
      else if (head !== undefined) rows.put(EMPTY, head.value, head.expireTs);
    }
  }

  #headIn(view: KeyView): Head | undefined {
    const row = view.get(EMPTY);
    const head = row && decodeHead(row.value, row.expireTs);
    if (typeof head !== "object") return undefined;
    return head.expireMs !== 0 && head.expireMs <= this.nowMs ? undefined : head;
  }
}
