// Decides whether two replies agree. Everything that is not listed here must be equal, including RESP types and error messages.

import type { Reply } from "./connection.ts";
import type { Command } from "./generator.ts";
import { FAR_FUTURE } from "./grammar.ts";

/** Commands whose elements come in no defined order, with the number of items per element. */
const UNORDERED = new Map([
  ...[
    "smembers",
    "sinter",
    "sunion",
    "sdiff",
    "spop",
    "srandmember",
    "hkeys",
    "hvals",
    "keys",
    "hrandfield",
    "zrandmember",
    "geosearch",
  ]
    .map((name) => [name, 1] as const),
  ["hgetall", 2],
]);

/** Commands that report expiry, with their unit in ms. */
const EXPIRY_UNITS = new Map([["ttl", 1000], ["pttl", 1], ["expiretime", 1000], [
  "pexpiretime",
  1,
]]);
/** The errors about arguments, which Redis and the cluster may find before or after a key of the wrong type. */
const ARGUMENT_ERROR =
  /^ERR (value is |min or max |syntax error|Invalid stream ID|invalid expire time|(bit )?offset is |RANK can't|(COUNT|MAXLEN|LIMIT) can't|count should be|The (MAXLEN|ID))/;

/** XREADGROUP creates its consumer even if it finds no entry, as in Redis 8 but not in 7.0. This tracks those consumers. */
export class IdleConsumers {
  readonly #byStream = new Map<string, Set<string>>();

  /** Must see every command, with the reply of Redis. @returns Whether it creates a consumer that only the cluster may have. */
  explains(words: readonly string[], redis: Reply): boolean {
    const of = (key) => this.#byStream.get(key) ?? new Set();
    if (words[0] === "xreadgroup" && redis.text === null && redis.items === undefined) {
      this.#byStream.set(words.at(-2), of(words.at(-2)).add(`${words[2]} ${words[3]}`));
    } else if (/^(rename|copy)/.test(words[0]) && ["OK", "1"].includes(redis.text)) {
      this.#byStream.set(words[2], new Set(of(words[1])));
    }
    return words[0] === "xgroup" && redis.type === ":" &&
      of(words[2]).delete(`${words[3]} ${words[4]}`) &&
      words[1] === "createconsumer";
  }
}

/**
 * @param skewMs The longest time between the two servers' executions of a command so far.
 * @returns Where the replies differ; `undefined` if they agree.
 */
export function differenceOf(
  command: Command,
  ours: Reply,
  redis: Reply,
  consumers: IdleConsumers,
  skewMs: number,
): string | undefined {
  const { words: [name], inner } = command;
  const isWhole = ours.type === redis.type &&
    [ours, redis].every(({ items }) => items?.length === inner?.length);
  if (inner !== undefined && isWhole) {
    for (const [i, one] of inner.entries()) {
      const difference = differenceOf(one, ours.items[i]!, redis.items[i]!, consumers, skewMs);
      if (difference !== undefined) return `${difference}\n  inside ${name}`;
    }
    return undefined;
  }
  if (consumers.explains(command.words, redis) && ours.type === ":" && ours.text === "0") {
    return undefined;
  }
  // A command with both an invalid argument and a key of the wrong type may report either.
  const errors = [ours, redis].map(({ type, text }) => type === "-" ? text! : "");
  if (
    errors.some((text) => text.startsWith("WRONGTYPE")) &&
    errors.some((text) => ARGUMENT_ERROR.test(text))
  ) {
    return undefined;
  }
  if (isSameExpiry(name!, ours, redis, skewMs)) return undefined;
  const [a, b] = [ours, redis].map((reply) => canonical(reply, UNORDERED.get(name!))) as [
    string,
    string,
  ];
  if (a === b) return undefined;
  // Redis 7.0 prints coordinates with 17 decimals, and the cluster prints the same doubles in their shortest form.
  if (name === "geopos" && a.replace(/-?\d+\.\d+(e-\d+)?/g, withDecimals) === b) return undefined;
  // A score of negative zero is reported as 0.
  if (name!.startsWith("z") && a === b.replace(/([$,])-0(?![.\d])/g, (_, type) => `${type}0`)) {
    return undefined;
  }
  let at = 0;
  while (a[at] === b[at]) at++;
  const excerpt = (text: string) =>
    `${at > 60 ? "..." : ""}${text.slice(Math.max(0, at - 60), at + 140)}`;
  return `${show(command)}\n  ours:  ${excerpt(a)}\n  Redis: ${excerpt(b)}`;
}

/** A number with 17 decimals, less the trailing zeros. Near zero, that is fewer digits than the double has. */
function withDecimals(text: string): string {
  return Number(text).toFixed(17).replace(/0+$/, "");
}

function isSameExpiry(name: string, ours: Reply, redis: Reply, skewMs: number): boolean {
  const unit = EXPIRY_UNITS.get(name);
  if (unit === undefined || ours.type !== ":" || redis.type !== ":") return false;
  const [a, b] = [Number(ours.text) * unit, Number(redis.text) * unit];
  const isAbsolute = name.endsWith("time") && b >= FAR_FUTURE * 1000;
  // The TTL was set and read at different times, and the result is rounded.
  return a > 0 && b > 0 && !isAbsolute && Math.abs(a - b) <= 2 * skewMs + unit;
}

function canonical({ type, text, items }: Reply, unorderedBy?: number): string {
  // Our error messages are UTF-8, whereas Redis copies a name's bytes into them, up to the first NUL.
  if (type === "-" && text!.startsWith("NOGROUP")) {
    return type + quoted(text!.replace(/'.*?'/g, ""));
  }
  if (items === undefined) return type + (text === null ? "nil" : quoted(text!));
  const all = items.map((item) => canonical(item));
  const size = unorderedBy ?? 1;
  const elements = Array.from(
    { length: Math.ceil(all.length / size) },
    (_, i) => all.slice(i * size, (i + 1) * size).join(" "),
  );
  if (unorderedBy !== undefined) elements.sort();
  return `${type}${items.length}[${elements.join(" ")}]`;
}

/** As redis-cli reads it. */
function quoted(text: string): string {
  const escape = (char: string) => `\\x${char.charCodeAt(0).toString(16).padStart(2, "0")}`;
  return /^[\w.:{}+-]+$/.test(text) ? text : `"${text.replace(/[^ !#-[\]-~]/g, escape)}"`;
}

/** A command for a report, shortened if it is long. */
export function show({ words, inner }: Command): string {
  if (words[0] === "eval" && inner !== undefined) return `script: ${inner.map(show).join("; ")}`;
  const shown = words.slice(0, 20).map((word) => quoted(word.slice(0, 40)));
  return shown.join(" ") + (words.length > 20 ? ` ... (${words.length} words)` : "");
}
