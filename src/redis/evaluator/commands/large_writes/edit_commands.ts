// The internal commands that commit an edit, continue it, and return its result.
// docs/internals/redis-large-writes.md, "Edits".

import { EMPTY, equalBytes, utf8 } from "../../../../base/bytes.ts";
import { getBigU64BE } from "../../../../base/integers.ts";
import { encode } from "../../../../schema/codec/codec.ts";
import type { Args, CommandCall } from "../../values/arguments.ts";
import { BOUNDED, type Command, commandsOf, factOf, type WriteFacts } from "../command.ts";
import {
  type CommandContext,
  deriveContext,
  type Handler,
  type KeyView,
} from "../../view/context.ts";
import {
  array,
  bytes,
  decodeReply,
  encodeReply,
  integer,
  NIL,
  OK,
  Refusal,
  refusal,
  type Reply,
} from "../../values/reply.ts";
import type { StoredRow } from "../../formats/rows.ts";
import { withEvents } from "../../view/event_recorder.ts";
import { hashKeyFor, memberKey, positionBytes, rowExpiryOf } from "../../formats/heads.ts";
import { type Mark, markOf, refuseEdited, withMark } from "../../formats/marks.ts";
import { intArg } from "../../values/numbers.ts";
import { StructureKey } from "../../types/structure_key.ts";
import { EDIT_STEPS } from "./edit_steps.ts";
import { storedHead } from "../../formats/head_row.ts";
import { leaseKey } from "../../formats/leases.ts";
import {
  type EditName,
  editOf,
  NO_PROGRESS,
  type StoredEdit,
  storedEdit,
} from "../../formats/stored_edit.ts";
import { applyInput, LEASE_LOST, storeInput } from "./edit_input.ts";
import type { ListCommand } from "./element_lists.ts";
import type { EditForm } from "../large_forms.ts";
import { firstKey } from "../key_specs.ts";
import { assert } from "../../../../base/assert.ts";

const RESULT_TTL_MS = 3_600_000;
/** Every step writes the arguments again, and must still have room for the largest element (E6). */
const ARGUMENT_BYTES_MAX = 4 * 1024 * 1024;

function resultKey(id: bigint, page: number): Uint8Array {
  return memberKey(id, "control", positionBytes(BigInt(page)));
}

/** The rows of a key as a step sees them, with a plain head that stays in memory. */
class EditedView implements KeyView {
  /** The size of the member rows that were read. */
  bytes = 0;

  constructor(readonly rows: KeyView, public head: StoredRow | undefined) {}

  get(sortKey: Uint8Array): StoredRow | undefined {
    if (sortKey.length === 0) return this.head;
    const row = this.rows.get(sortKey);
    this.bytes += row?.value.length ?? 0;
    return row;
  }

  range(...range: Parameters<KeyView["range"]>): ReturnType<KeyView["range"]> {
    const rows = this.rows.range(...range);
    for (const row of rows) {
      this.bytes += (row.sortKeyBytes ?? row.sortKey.length) + row.value.length;
    }
    return rows;
  }

  put(sortKey: Uint8Array, value: Uint8Array, expireTs: number): void {
    if (sortKey.length === 0) this.head = { value, expireTs };
    else this.rows.put(sortKey, value, expireTs);
  }

  remove(sortKey: Uint8Array): void {
    if (sortKey.length === 0) this.head = undefined;
    else this.rows.remove(sortKey);
  }
}

/** Takes one step, and stores its progress (E3) or its result (E5). @returns The bytes that it has read, or nil after the last step. */
function advance(
  table: CommandTable,
  context: CommandContext,
  key: Uint8Array,
  { id, timeMs, plain }: Omit<Mark, "edit"> & { readonly plain: Uint8Array | undefined },
  edit: StoredEdit,
  size: number,
): Reply {
  const hashKey = hashKeyFor(key, context.rules);
  const rows = context.view(hashKey);
  const view = new EditedView(
    rows,
    plain && {
      value: plain,
      expireTs: rowExpiryOf(storedHead({ value: plain, expireTs: 0 })!.expireMs),
    },
  );
  const before = encode(storedEdit, edit).slice();
  const step = {
    context: deriveContext(context, { nowMs: timeMs, view: () => view }),
    key,
    args: edit.args,
    progress: edit.progress,
    size,
  };
  const { items = [], result, input } = edit.input === undefined
    ? { ...EDIT_STEPS[edit.name as EditName](step), input: undefined }
    : applyInput(table.evaluate, table.commands.get(edit.name)!, step, id, edit);
  const store = (page: number, items: readonly Reply[]): void =>
    rows.put(
      resultKey(id, page),
      encodeReply(array(items)),
      rowExpiryOf(context.nowMs + RESULT_TTL_MS),
    );
  const pages = edit.pages + Math.sign(items.length);
  if (items.length > 0) store(pages, items);
  const { head } = view;
  if (result === undefined) {
    const next = encode(storedEdit, { ...edit, pages, input });
    assert(head !== undefined, "An unfinished edit has removed its key (E3)");
    assert(markOf(head.value) === undefined, "A step of an edit has left a marked head");
    assert(!equalBytes(next, before), "A step of an edit has made no progress (E6)");
    rows.put(
      EMPTY,
      withMark(head.value, { id, timeMs, edit: next }),
      0,
    );
    return integer(view.bytes);
  }
  assert(
    input === undefined || input.rows === 0 || head === undefined,
    "An edit has ended before its input (I3)",
  );
  store(0, [integer(result), integer(pages)]);
  withEvents(context, (recording) => {
    if (head === undefined) recording.view(hashKey).remove(EMPTY);
    else recording.view(hashKey).put(EMPTY, head.value, head.expireTs);
    return OK;
  }, () => input?.events ?? (result > 0 ? [edit.name, ...head === undefined ? ["del"] : []] : []));
  return NIL;
}

function step(table: CommandTable, context: CommandContext, [key, size]: Args): Reply {
  const row = context.view(hashKeyFor(key!, context.rules)).get(EMPTY);
  const mark = row && markOf(row.value);
  if (!mark?.edit.length) return NIL;
  return advance(table, context, key!, mark, editOf(mark), intArg(size!));
}

/** @returns A page of the result, or nil if the key was replaced before the edit had finished. */
function readResult(context: CommandContext, key: Uint8Array, id: Uint8Array, page: number): Reply {
  const view = context.view(hashKeyFor(key, context.rules));
  const row = view.get(resultKey(getBigU64BE(id, 0), page));
  if (row !== undefined) return decodeReply(row.value) ?? NIL;
  refuseEdited(view.get(EMPTY)?.value ?? EMPTY, key);
  return NIL;
}

/** The parts of the command table that edits need. */
interface CommandTable {
  readonly commands: ReadonlyMap<string, Command>;
  evaluate(context: CommandContext, call: CommandCall): Reply;
  keysOf(call: CommandCall): Args;
}

/** Commits an edit. @returns The key that is being edited and the reply of the command, each of which may be nil. */
function begin(
  table: CommandTable,
  name: string,
  form: EditForm,
  context: CommandContext,
  [id, ...args]: Args,
): Reply {
  if (!context.rules.formats?.mayExtend) return refusal("ERR the table does not allow edits");
  const run = (args: Args): Reply => table.evaluate(context, { name, args });
  const start = form.start(context, args, run);
  const reply = start === undefined ? run(args) : start.reply ?? NIL;
  if (reply.kind === "error") return reply;
  if (start === undefined) return array([NIL, reply]);
  commit(table, context, start.key, getBigU64BE(id!, 0), {
    name: start.name,
    args: [...start.args],
    input: undefined,
  });
  return array([bytes(start.key), reply]);
}

/** Commits an edit whose elements are in input rows, which the mark protects from then on (I2). */
function beginList(
  table: CommandTable,
  name: string,
  context: CommandContext,
  [key, idBytes, rows, ...args]: Args,
): Reply {
  const [view, id] = [context.view(hashKeyFor(key!, context.rules)), getBigU64BE(idBytes!, 0)];
  const exists = new StructureKey(context, key!).head() !== undefined;
  if (!context.rules.formats?.mayExtend || view.get(leaseKey(id)) === undefined) return LEASE_LOST;
  view.remove(leaseKey(id));
  const input = { rows: intArg(rows!), applied: 0, result: 0, events: [] };
  const run = (
    inner: CommandContext,
  ): Reply => (commit(table, inner, key!, id, { name, args, input }), OK);
  // This records the event "new". The last step records the others.
  return exists ? run(context) : withEvents(context, run, () => []);
}

function commit(
  table: CommandTable,
  context: CommandContext,
  key: Uint8Array,
  id: bigint,
  command: Pick<StoredEdit, "name" | "args" | "input">,
): void {
  if (command.args.reduce((sum, { length }) => sum + length, 0) > ARGUMENT_BYTES_MAX) {
    throw new Refusal("ERR the arguments are too long for a command that runs in steps");
  }
  const edited = new StructureKey(context, key);
  const head = edited.head();
  // This waits for a hold, or removes one that has expired.
  if (head !== undefined) edited.put(head);
  const plain = head && context.view(hashKeyFor(key, context.rules)).get(EMPTY)!.value;
  const edit = { ...command, progress: { ...NO_PROGRESS }, pages: 0 };
  // A first step checks the arguments while the command can still be refused.
  advance(table, context, key, { id, timeMs: context.nowMs, plain }, edit, 1);
}

const command = commandsOf("generic");

const STEP: WriteFacts = {
  keys: firstKey("RW update"),
  events: "own",
  space: "frees",
  reads: true,
  replays: false,
  large: "none",
};

/** Declares the command that commits an edit of another one, if that has edits. It needs the same permissions. */
function beginCommands(table: CommandTable, { name, large, space, reads }: Command): Command[] {
  if (large.route === "list") {
    const run: Handler = (context, args) => beginList(table, name, context, args);
    return [
      command(`edit ${name}`, -4, "write", run, { ...STEP, space: "stores in steps", reads }),
    ];
  }
  if (large.route !== "edit") return [];
  const run: Handler = (context, args) => begin(table, name, large, context, args);
  return [command(`edit ${name}`, -3, "write", run, {
    ...STEP,
    keys: { ...STEP.keys, findKeys: ([, ...args]) => table.keysOf({ name, args }) },
    // The steps of a pop store its reply.
    space: ([, ...args]) => factOf(space, args) === "frees" ? "frees" : "stores in steps",
    reads,
  })];
}

export function editCommands(table: CommandTable): readonly Command[] {
  const next: Handler = (context, args) => step(table, context, args);
  const result: Handler = (context, [key, id, page]) =>
    readResult(context, key!, id!, page ? intArg(page) : 0);
  return [
    command("edit step", 3, "write", next, STEP),
    // The same step under a name that a full disk refuses (E8).
    command("edit grow", 3, "write", next, { ...STEP, space: "stores in steps" }),
    command("edit input", -5, "write", storeInput, {
      ...STEP,
      space: "stores in steps",
      reads: false,
    }),
    // It counts as a write so that a user who may only write can learn the result of XTRIM.
    command("edit result", 3, "write", result, { ...STEP, reads: false }),
    command("edit page", 4, "read", result, BOUNDED),
    ...[...table.commands.values()].flatMap((one) => beginCommands(table, one)),
  ];
}

/** The call that commits a command as an edit. */
export function beginCall({ name, args }: CommandCall, id: bigint): CommandCall {
  return { name: `edit ${name}`, args: [positionBytes(id), ...args] };
}

/** The same for a command whose list is stored in a number of input rows. */
export function beginListCall(
  { name, key, options }: ListCommand,
  id: bigint,
  rows: number,
): CommandCall {
  return { name: `edit ${name}`, args: [key, positionBytes(id), utf8(String(rows)), ...options] };
}

/** Page 0 has the count of the command and the number of further pages. */
export function resultCall(key: Uint8Array, id: bigint, page: number): CommandCall {
  const args = [key, positionBytes(id)];
  if (page === 0) return { name: "edit result", args };
  return { name: "edit page", args: [...args, utf8(String(page))] };
}
