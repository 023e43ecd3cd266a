// The table setting that places Redis keys by a prefix, as if it were their hash tag. docs/internals/redis-format.md, "Keys".

/** Its value is a list of patterns. It determines where keys are stored, so it never changes. */
export const COLOCATE_ENV = "redis.colocate";

/** Each queue of BullMQ and Bull, all keys of RQ, and all keys of Dramatiq, whose script declares the key `dramatiq`. */
export const QUEUE_PATTERNS = "bull:*:,rq:,dramatiq";

const LITERAL = String.raw`[\w.:/@#|-]{1,64}`;
const PATTERN = String.raw`${LITERAL}(\*${LITERAL}){0,3}`;

export const COLOCATE_SYNTAX: { readonly pattern: RegExp; readonly expected: string } = {
  pattern: new RegExp(`^(${PATTERN}(,${PATTERN}){0,15})?$`),
  expected:
    `at most 16 comma-separated key prefixes, such as ${QUEUE_PATTERNS}, in which a * stands between other characters`,
};

/** How a table assigns Redis keys to partitions. */
export interface KeyPlacement {
  readonly isSlotted: boolean;
  /** The value of {@link COLOCATE_ENV}. */
  readonly colocation?: string | undefined;
}

export function colocationOf(envs: ReadonlyMap<string, string>): string | undefined {
  return envs.get(COLOCATE_ENV) || undefined;
}

const STAR = 0x2a;
const COMMA = 0x2c;

/** The length of the prefix of `key` that the first applicable pattern matches; 0 if none does. */
export function matchedPrefixBytes(patterns: string, key: Uint8Array): number {
  let start = 0;
  do {
    const length = match(patterns, start, key);
    if (length > 0) return length;
    start = patterns.indexOf(",", start) + 1;
  } while (start > 0);
  return 0;
}

/** A `*` extends to the first occurrence of the character that follows it. */
function match(patterns: string, start: number, key: Uint8Array): number {
  let at = 0;
  for (let i = start; i < patterns.length && patterns.charCodeAt(i) !== COMMA; i++) {
    const code = patterns.charCodeAt(i);
    if (code === STAR) at = key.indexOf(patterns.charCodeAt(i + 1), at);
    else if (key[at++] !== code) return 0;
  }
  return at;
}
