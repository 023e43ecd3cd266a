// Whether a command may use keys that it does not name. Such a command must not overlap with its neighbours in a pipeline, because
// any of them may concern the same key. Invariant: the answer is "no" only if that is evident from the text of the script.

import { latin } from "../../../base/bytes.ts";
import { memoize } from "../../../base/memoize.ts";
import { type Args, type Command, wordOf } from "../../evaluator/command.ts";
import { COMMANDS } from "../../evaluator/command_table.ts";

/** `redis.call("name", first)` or the start of a longer call, where `first` is a variable or an element of one. */
const CALL = /^redis\.p?call\(\s*["'](\w+)["']\s*(?:\)|,\s*(\w+)(\[[^\][]+\])?\s*([,)]))/;
/** Members of `redis` that run no command. */
const HARMLESS = /^redis\.(error_reply|status_reply|log|sha1hex|replicate_commands|LOG_\w+)\b/;
const WITHOUT_KEYS: ReadonlySet<string> = new Set(["time", "publish", "spublish"]);

function count(text: string, pattern: string): number {
  return text.match(new RegExp(pattern, "g"))?.length ?? 0;
}

/** Whether a variable only ever holds an element of KEYS. */
function holdsKey(text: string, name: string): boolean {
  const fromKeys =
    count(text, `\\blocal ${name} *= *KEYS\\[[^\\][]+\\] *(;|\\r?\\n(?!\\s*\\.\\.)|--)`) +
    count(text, `\\bfor \\w+, *${name} in ipairs\\(KEYS\\)`);
  const bound = count(text, `\\b${name}(\\s*,\\s*\\w+)*(\\s*=(?!=)|\\s+in\\b)`);
  const parameters = count(text, `\\bfunction\\b[^(]*\\([^)]*\\b${name}\\b`);
  return fromKeys > 0 && fromKeys === bound && parameters === 0;
}

const computesKeys = memoize((script: Uint8Array): boolean => {
  const text = latin(script);
  if (/\b(_G|loadstring|rawset)\b|\bKEYS(\[[^\]]*\])?\s*=(?!=)|insert\(\s*KEYS/.test(text)) {
    return true;
  }
  const holds = new Map<string, boolean>();
  for (const { index } of text.matchAll(/\bredis\b/g)) {
    const rest = text.slice(index, index + 200);
    if (HARMLESS.test(rest)) continue;
    const [, name = "", variable, element, after] = CALL.exec(rest) ?? [];
    if (WITHOUT_KEYS.has(name.toLowerCase())) continue;
    const command = COMMANDS.get(name.toLowerCase());
    if (command === undefined || variable === undefined) return true;
    const hasOneKey = command.findKeys === undefined && command.keys.last === 1;
    if ((!hasOneKey && after !== ")") || command.name.startsWith("sort")) return true;
    if (element === undefined && !holds.has(variable)) {
      holds.set(variable, holdsKey(text, variable));
    }
    if (element === undefined ? !holds.get(variable) : variable !== "KEYS") return true;
  }
  return false;
});

/** See the file comment. */
export function mayComputeKeys({ name, group }: Command, args: Args): boolean {
  if (group === "scripting") return computesKeys(args[0]!);
  return name.startsWith("sort") && args.some((arg) => /^(BY|GET)$/.test(wordOf(arg)));
}
