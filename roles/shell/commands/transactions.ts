// Several hash keys and tables at one moment: each change, check or read is a quoted line of its own.

import { CHECK_TYPES, type CheckType } from "../../../src/schema/messages/client_rpc.ts";
import type { TransactionRows, TransactionWrite } from "../../../src/client/mod.ts";
import { jsonBytes } from "../../rows/json_values.ts";
import { argument, type Command } from "../declare.ts";
import { parseLine, SyntaxProblem, UsageProblem, type Word } from "../words.ts";
import { changedSortKey, refuseMembers } from "../redis/row_guard.ts";

const FORMS = [
  "set TABLE HASH_KEY SORT_KEY VALUE [TTL]",
  "del TABLE HASH_KEY SORT_KEY",
  "incr TABLE HASH_KEY SORT_KEY [INCREMENT]",
  `check TABLE HASH_KEY SORT_KEY TYPE [OPERAND], where TYPE is as in check_and_set`,
];

/** The words of one line. */
function wordsOf(line: string): Word[] {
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
function writeOf(line: string): TransactionWrite {
  const [verb, table, hash, sort, first, second, ...rest] = wordsOf(line);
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
  changes: true,
  brief: "Change rows across hash keys and tables in one transaction, if all checks pass",
  details: ["Each change is a quoted line:", ...FORMS.map((form) => `  ${form}`)],
  examples: [
    'transact "incr accounts ada balance -10" "incr accounts bob balance 10"',
    'transact "check jobs new j1 exist" "del jobs new j1" "set jobs running j1 \'\'"',
  ],
  result: "text",
  positionals: [argument("<changes...>", "text", "Changes and checks")],
  async run(context, args) {
    const writes = args.all("changes").map(({ text }) => writeOf(text));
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
  brief: "Read rows across hash keys and tables from one consistent snapshot",
  details: ["Each row is a quoted line: TABLE HASH_KEY SORT_KEY"],
  examples: ['get_together "accounts ada balance" "accounts bob balance"'],
  positionals: [argument("<rows...>", "text", "Rows to read")],
  async run(context, args) {
    const rows = args.all("rows").map(({ text: line }): TransactionRows => {
      const [table, hash, sort, ...rest] = wordsOf(line);
      if (sort === undefined || rest.length > 0) {
        throw new UsageProblem(`"${line}" is not TABLE HASH_KEY SORT_KEY`);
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
