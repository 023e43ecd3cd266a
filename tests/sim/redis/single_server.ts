// A model of one Redis server, and the search for an order in which it would have given the replies of a history. The model shares
// no code with the evaluator.

/** A decoded reply. */
export type Value = string | number | null | readonly Value[];

/** A script that writes a key which it does not declare. */
export const SCRIPT = "return redis['call']('set', ARGV[1], ARGV[2])";

/** One command. Times are in ms. */
export interface Operation {
  readonly words: readonly string[];
  readonly sentAt: number;
  readonly repliedAt: number;
  /** `undefined` if the outcome is unknown: it takes effect at any time after it was sent, or never. */
  readonly reply: Value | undefined;
}

/** Strings and lists by key. A string that starts with "ttl" has a TTL, and a hash is the value of one field. */
type Keys = Record<string, string | readonly string[] | undefined>;

/** Executes a command. "expire" and "load" stand for the expiry of all keys with a TTL, and for a row of a bulk load. */
export function execute(keys: Keys, [name, ...args]: readonly string[]): Value {
  const [key, value] = args;
  const exists = (one) => keys[one] !== undefined;
  switch (name) {
    case "hget":
    case "get":
      return keys[key] ?? null;
    case "multi-mget":
    case "mget":
      return args.map((one) => keys[one] ?? null);
    case "exists":
    case "touch":
      return args.filter(exists).length;
    case "load":
    case "set":
    case "mset":
      for (let i = 0; i < args.length; i += 2) keys[args[i]] = args[i + 1];
      return "OK";
    case "msetnx":
      if (args.some((one, i) => i % 2 === 0 && exists(one))) return 0;
      execute(keys, ["mset", ...args]);
      return 1;
    case "eval":
      return execute(keys, ["set", ...args.slice(-2)]);
    case "getset": {
      const before = keys[key] ?? null;
      keys[key] = value;
      return before;
    }
    case "del":
    case "unlink":
      return args.filter((one) => exists(one) && delete keys[one]).length;
    case "rpush":
      return (keys[key] = [...keys[key] ?? [], value]).length;
    case "lpop": {
      const [first = null, ...rest] = keys[key] ?? [];
      if (rest.length > 0) keys[key] = rest;
      else delete keys[key];
      return first;
    }
    case "blpop": {
      const first = args.slice(0, -1).find(exists);
      return first === undefined ? null : [first, execute(keys, ["lpop", first])];
    }
    case "flushdb":
      for (const one in keys) delete keys[one];
      return "OK";
    case "expire":
      for (const one in keys) if (String(keys[one]).startsWith("ttl")) delete keys[one];
      return "OK";
  }
  throw new Error(`The model has no command ${name}`);
}

/**
 * Whether the operations can be ordered so that each gets its reply, takes effect between its request and its reply, and follows
 * the earlier ones of its connection.
 *
 * @returns The operations at which the longest attempt was stuck; `undefined` if there is such an order.
 */
export function findAnomaly(connections: readonly (readonly Operation[])[]): string | undefined {
  const isKnown = ({ reply }) => reply !== undefined;
  const known = connections.map((all) => all.filter(isKnown));
  const unknown = connections.flat().filter((one) => !isKnown(one));
  const lanes = [...known, ...unknown.map((one) => [{ ...one, repliedAt: Infinity }])];
  const seen = new Set<string>();
  const stack = [{ at: lanes.map(() => 0), keys: {}, depth: 0 }];
  let deepest = stack[0];
  for (let state; (state = stack.pop()) !== undefined;) {
    const { at, keys, depth } = state;
    if (known.every((all, i) => at[i] === all.length)) return undefined;
    if (depth > deepest.depth) deepest = state;
    const heads = lanes.map((all, i) => all[at[i]]);
    const firstReplyAt = Math.min(...heads.map((one) => one?.repliedAt ?? Infinity));
    let successors = [];
    for (const [i, one] of heads.entries()) {
      if (one === undefined || one.sentAt > firstReplyAt) continue;
      const next = { at: at.with(i, at[i] + 1), keys: { ...keys }, depth: depth + 1 };
      const reply = execute(next.keys, one.words);
      if (isKnown(one) && JSON.stringify(reply) !== JSON.stringify(one.reply)) continue;
      successors.unshift(next);
      // A read that fits can always be placed at once.
      if (!/^([mh]?get|multi-mget|exists|touch)$/.test(one.words[0])) continue;
      successors = [next];
      break;
    }
    for (const next of successors) {
      const id = `${next.at} ${Object.entries(next.keys).sort().join(" ")}`;
      if (!seen.has(id)) stack.push(next);
      seen.add(id);
    }
  }
  const stuck = lanes.flatMap((all, i) => all[deepest.at[i]] ?? []);
  return [deepest.keys, ...stuck].map((one) => JSON.stringify(one)).join("\n");
}
