// Transactions across hash keys and tables. Each change, check or read is a quoted line or a JSON object.

import { CHECK_TYPES, type CheckType } from "../../../src/schema/messages/client_rpc.ts";
import type { TransactionRows, TransactionWrite } from "../../../src/client/mod.ts";
import { jsonBytes, parseExactJson } from "../../rows/json_values.ts";
import { type Args, argument, type Command } from "../declare.ts";
import { jsonOf, orderedWord, wordOf } from "../json_words.ts";
import { parseLine, SyntaxProblem, UsageProblem, type Word } from "../words.ts";
import { changedSortKey, refuseMembers } from "../redis/row_guard.ts";

const FORMS = [
  "set TABLE HASH_KEY SORT_KEY VALUE [TTL]",
  "del TABLE HASH_KEY SORT_KEY",
  "incr TABLE HASH_KEY SORT_KEY [INCREMENT]",
  `check TABLE HASH_KEY SORT_KEY TYPE [OPERAND], where TYPE is as in check_and_set`,
];

const ROW_FIELDS = ["table", "hash_key", "sort_key"];
/** The fields of an object after {@link ROW_FIELDS}, by its "op", in the order of the words of a line. */
const CHANGE_FIELDS: ReadonlyMap<unknown, readonly string[]> = new Map([
  ["set", ["value", "ttl?"]],
  ["del", []],
  ["incr", ["increment?"]],
  ["check", ["check_type", "check_operand?"]],
]);
const ROW_SHAPE = { table: "text", hash_key: "bytes", sort_key: "bytes", ordered: "bool" } as const;

type Fields = Readonly<Record<string, unknown>>;

function changeFields({ op }: Fields): readonly string[] {
  const own = CHANGE_FIELDS.get(op);
  if (own !== undefined) return ["op", ...ROW_FIELDS, ...own];
  throw new UsageProblem(`"op" must be one of ${[...CHANGE_FIELDS.keys()].join(", ")}`);
}

/** The words of a line or an object, with the sort key in its stored form. */
function wordsOf(args: Args, given: Word, isChange: boolean): Word[] {
  const object = given.text.startsWith("{") ? objectOf(given) : undefined;
  const ordered = object?.["ordered"] ?? args.has("ordered");
  if (typeof ordered !== "boolean") throw new UsageProblem('"ordered" must be true or false');
  const words = object === undefined
    ? lineWords(given.text)
    : objectWords(object, isChange ? changeFields(object) : ROW_FIELDS, ordered);
  return words.map((word, at) => ordered && at === (isChange ? 3 : 2) ? orderedWord(word) : word);
}

function objectOf(given: Word): Fields {
  try {
    const json = jsonOf(given);
    return (typeof json === "string" ? parseExactJson(json) : json) as Fields;
  } catch {
    throw new UsageProblem(`${given.text} is not valid JSON`);
  }
}

function objectWords(object: Fields, fields: readonly string[], isOrdered: boolean): Word[] {
  const names = fields.map((field) => field.replace("?", ""));
  const unknown = Object.keys(object).find((name) => name !== "ordered" && !names.includes(name));
  if (unknown !== undefined) {
    throw new UsageProblem(`Unknown field "${unknown}": expected ${names.join(", ")}`);
  }
  return names.flatMap((name, at) => {
    const value = object[name] ?? undefined;
    if (value !== undefined) return [wordOf(name, value, isOrdered && name === "sort_key")];
    if (fields[at] === name) throw new UsageProblem(`The field "${name}" is missing`);
    return [];
  });
}

function lineWords(line: string): Word[] {
  try {
    const commands = parseLine(line);
    if (commands.length === 1) return commands[0]!;
    throw new UsageProblem(`Expected one change in each pair of quotes, got "${line}"`);
  } catch (error) {
    if (error instanceof SyntaxProblem) throw new UsageProblem(`"${line}": ${error.message}`);
    throw error;
  }
}

function wholeNumber(word: Word, line: string): bigint {
  if (/^[+-]?\d{1,19}$/.test(word.text)) return BigInt(word.text.replace("+", ""));
  throw new UsageProblem(`"${line}": "${word.text}" is not a whole number`);
}

/** What one line asks for. */
function writeOf(args: Args, given: Word): TransactionWrite {
  const line = given.text;
  const [verb, table, hash, sort, first, second, ...rest] = wordsOf(args, given, true);
  const wrong = () =>
    new UsageProblem(`"${line}" matches none of these forms:\n  ${FORMS.join("\n  ")}`);
  if (sort === undefined || rest.length > 0) throw wrong();
  const of = { table: table!.text, hashKey: hash!.bytes };
  const sortKey = sort.bytes;
  switch (verb!.text) {
    case "set": {
      if (first === undefined) throw wrong();
      const life = second === undefined ? {} : { ttl: Number(wholeNumber(second, line)) };
      return { ...of, changes: [{ put: sortKey, value: first.bytes, ...life }] };
    }
    case "del":
      if (first !== undefined) throw wrong();
      return { ...of, changes: [{ remove: sortKey }] };
    case "incr": {
      if (second !== undefined) throw wrong();
      const by = first === undefined ? 1n : wholeNumber(first, line);
      return { ...of, changes: [{ incr: sortKey, by }] };
    }
    case "check": {
      const type = first?.text as CheckType;
      if (!CHECK_TYPES.includes(type)) throw wrong();
      const operand = second === undefined ? {} : { operand: second.bytes };
      return { ...of, checks: [{ sortKey, type, ...operand }] };
    }
    default:
      throw wrong();
  }
}

const transact: Command = {
  name: "transact",
  group: "data",
  hasValues: true,
  hasSortKeys: true,
  changes: true,
  brief: "Change rows across hash keys and tables in one transaction, if all checks pass",
  details: [
    "Each change is a quoted line:",
    ...FORMS.map((form) => `  ${form}`),
    "A JSON object can replace a line. Its fields are op, table, hash_key, sort_key, ordered, and",
    "value, ttl, increment, check_type or check_operand.",
  ],
  examples: [
    'transact "incr accounts ada balance -10" "incr accounts bob balance 10"',
    'transact "check jobs new j1 exist" "del jobs new j1" "set jobs running j1 \'\'"',
  ],
  result: "text",
  positionals: [argument("<changes...>", "text", "Changes and checks", {
    objects: {
      op: "text",
      ...ROW_SHAPE,
      value: "bytes",
      ttl: "int",
      increment: "int",
      check_type: "text",
      check_operand: "bytes",
    },
  })],
  async run(context, args) {
    const writes = args.all("changes").map((given) => writeOf(args, given));
    for (const { table, hashKey, changes = [] } of writes) {
      await refuseMembers(context, hashKey as Uint8Array, changes.map(changedSortKey), table);
    }
    await context.cluster.write(writes, { timeoutMs: context.state.timeoutMs });
    context.answer("OK", "OK");
  },
};

const getTogether: Command = {
  name: "get_together",
  group: "data",
  hasValues: true,
  hasSortKeys: true,
  brief: "Read rows across hash keys and tables from one consistent snapshot",
  details: [
    "Each row is a quoted line, TABLE HASH_KEY SORT_KEY, or a JSON object with the fields table,",
    "hash_key, sort_key and ordered.",
  ],
  examples: ['get_together "accounts ada balance" "accounts bob balance"'],
  positionals: [argument("<rows...>", "text", "Rows to read", { objects: ROW_SHAPE })],
  async run(context, args) {
    const rows = args.all("rows").map((given): TransactionRows => {
      const [table, hash, sort, ...rest] = wordsOf(args, given, false);
      if (sort === undefined || rest.length > 0) {
        throw new UsageProblem(`"${given.text}" is not TABLE HASH_KEY SORT_KEY`);
      }
      return { table: table!.text, hashKey: hash!.bytes, sortKeys: [sort.bytes] };
    });
    const values = (await context.cluster.read(rows, { timeoutMs: context.state.timeoutMs })).map((
      [value],
    ) => value);
    const shown = values.map((value) => value === undefined ? "Not found" : context.show(value));
    context.answer(
      values.map((value) => value === undefined ? null : jsonBytes(value)),
      shown.join("\n"),
    );
  },
};

export const TRANSACTION_COMMANDS: readonly Command[] = [transact, getTogether];
