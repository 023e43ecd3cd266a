// What a user that ACL SETUSER has made may do, in the words of a Redis: "on nopass ~cart:* +@read -keys". They are stored as these
// words; a later one counts more than an earlier one.

import { createHash } from "node:crypto";
import { fromUtf8, utf8 } from "../../../base/bytes.ts";
import { globOf } from "../../evaluator/values/glob.ts";

/** Commands, keys and channels that go together. */
export interface Permissions {
  /** "+@all" or "-@all", then what differs from that: "+get", "-@write", "+config|get". */
  readonly commands: readonly string[];
  /** With what may be done to them: "~cart:*", "%R~cart:*". */
  readonly keys: readonly string[];
  /** "&news:*" */
  readonly channels: readonly string[];
}

export interface UserRules extends Permissions {
  readonly isOn: boolean;
  /** Any password will do. */
  readonly isOpen: boolean;
  /** SHA-256 of each, in hex: that is what a Redis tells of them. */
  readonly passwords: readonly string[];
  /** The user may also do what all of one of these allow together. */
  readonly selectors: readonly Permissions[];
}

/** What a command wants to do. */
export interface Use {
  /** Lower case. */
  readonly name: string;
  /** With the second word, if that says what to do: "config|get". */
  readonly fullName: string;
  /** Without "@". */
  readonly categories: readonly string[];
  readonly keys: readonly { readonly key: Uint8Array; readonly uses: readonly string[] }[];
  readonly channels: readonly Uint8Array[];
  /** The channels are patterns. */
  readonly arePatterns: boolean;
  /** Nothing says what it does: it may be done by a user who may do everything. */
  readonly isOpaque: boolean;
}

/** What is there to be allowed. */
export interface Vocabulary {
  isCategory(name: string): boolean;
  /** @param name A command, with or without its second word */
  isCommand(name: string): boolean;
}

const NOTHING: Permissions = { commands: ["-@all"], keys: [], channels: [] };
export const NEW_USER: UserRules = {
  ...NOTHING,
  isOn: false,
  isOpen: false,
  passwords: [],
  selectors: [],
};
const SYNTAX = "Syntax error";
const EVERY_KEY = "~*";
const EVERY_CHANNEL = "&*";

function hashOf(password: string): string {
  return createHash("sha256").update(password).digest("hex");
}

export function isPasswordOf({ isOpen, passwords }: UserRules, password: string): boolean {
  return isOpen || passwords.includes(hashOf(password));
}

/** Words as they were given; what stands in brackets is one of them, however many arguments it was. */
export function wordsOf(text: string): string[] {
  return text.match(/\([^)]*\)?|\S+/g) ?? [];
}

/** A rule about commands in its place among others. @returns Why not */
function withCommand(
  commands: readonly string[],
  word: string,
  { isCategory, isCommand }: Vocabulary,
): readonly string[] | string {
  const rule = word.toLowerCase();
  const name = rule.slice(1);
  if (/^(\+|-)@all$/.test(rule)) return [rule];
  const isKnown = name.startsWith("@") ? isCategory(name.slice(1)) : isCommand(name);
  if (!isKnown) return "Unknown command or category name in ACL";
  const isOther = (one: string) => one.slice(1) !== name && !one.slice(1).startsWith(`${name}|`);
  return [...commands.filter(isOther), rule];
}

function withPattern(patterns: readonly string[], one: string, every: string) {
  if (one === every) return [every];
  if (patterns.includes(every)) {
    const what = every === EVERY_KEY ? "keys" : "channels";
    return `Adding a pattern after the * pattern (or the 'all${what}' flag) is not valid and does ` +
      `not have any effect. Try 'reset${what}' to start with an empty list of patterns`;
  }
  return patterns.includes(one) ? patterns : [...patterns, one];
}

const ALL_COMMANDS = ["+@all"];
/** Words that need nothing else. */
const FLAGS: ReadonlyMap<string, Partial<UserRules>> = new Map<string, Partial<UserRules>>([
  ["allkeys", { keys: [EVERY_KEY] }],
  ["resetkeys", { keys: [] }],
  ["allchannels", { channels: [EVERY_CHANNEL] }],
  ["resetchannels", { channels: [] }],
  ["allcommands", { commands: ALL_COMMANDS }],
  ["nocommands", { commands: NOTHING.commands }],
]);
const USER_FLAGS: ReadonlyMap<string, Partial<UserRules>> = new Map<string, Partial<UserRules>>([
  ["on", { isOn: true }],
  ["off", { isOn: false }],
  ["nopass", { isOpen: true, passwords: [] }],
  ["resetpass", { isOpen: false, passwords: [] }],
  ["clearselectors", { selectors: [] }],
  ["reset", NEW_USER],
  // Payloads are looked at whatever the user.
  ["sanitize-payload", {}],
  ["skip-sanitize-payload", {}],
]);

/** What a word about commands, keys or channels changes, or why it does not. */
function permissionsWith(
  { commands, keys, channels }: Permissions,
  word: string,
  vocabulary: Vocabulary,
): Partial<Permissions> | string {
  const flag = FLAGS.get(word.toLowerCase());
  if (flag !== undefined) return flag;
  if (/^[+-]./.test(word)) {
    const next = withCommand(commands, word, vocabulary);
    return typeof next === "string" ? next : { commands: next };
  }
  if (word.startsWith("&")) {
    const next = withPattern(channels, word, EVERY_CHANNEL);
    return typeof next === "string" ? next : { channels: next };
  }
  const [, uses, pattern] = /^(?:%(R|W|RW|WR))?~(.*)$/i.exec(word) ?? [];
  if (pattern === undefined) return SYNTAX;
  const isWhole = uses === undefined || uses.length === 2;
  const rule = `${isWhole ? "" : `%${uses.toUpperCase()}`}~${pattern}`;
  const next = withPattern(keys, rule, EVERY_KEY);
  return typeof next === "string" ? next : { keys: next };
}

function passwordsWith(rules: UserRules, word: string): Partial<UserRules> | string {
  const [sign, text] = [word[0]!, word.slice(1)];
  const hash = /[><]/.test(sign) ? hashOf(text) : text;
  if (!/^[0-9a-f]{64}$/.test(hash)) {
    return "The provided password hash must be exactly 64 characters and contain only lowercase " +
      "hexadecimal characters";
  }
  const others = rules.passwords.filter((one) => one !== hash);
  if (/[>#]/.test(sign)) return { isOpen: false, passwords: [...others, hash] };
  return others.length < rules.passwords.length
    ? { passwords: others }
    : "The password you are trying to remove from the user does not exist";
}

/** What a word of ACL SETUSER changes, or why it does not. */
function changeOf(
  rules: UserRules,
  word: string,
  vocabulary: Vocabulary,
): Partial<UserRules> | string {
  const flag = USER_FLAGS.get(word.toLowerCase());
  if (flag !== undefined) return flag;
  if (/^[><#!]/.test(word)) return passwordsWith(rules, word);
  if (!word.startsWith("(")) return permissionsWith(rules, word, vocabulary);
  if (!word.endsWith(")")) return "Unmatched parenthesis in acl selector";
  let selector = NOTHING;
  for (const one of wordsOf(word.slice(1, -1))) {
    const change = permissionsWith(selector, one, vocabulary);
    if (typeof change === "string") return change;
    selector = { ...selector, ...change };
  }
  return { selectors: [...rules.selectors, selector] };
}

/** The rules with what some words change; the word that cannot be, and why. */
export function rulesWith(
  rules: UserRules,
  words: readonly string[],
  vocabulary: Vocabulary,
): UserRules | { readonly word: string; readonly why: string } {
  let next = rules;
  for (const word of words) {
    const change = changeOf(next, word, vocabulary);
    if (typeof change === "string") return { word, why: change };
    next = { ...next, ...change };
  }
  return next;
}

/** The words that make these rules of {@link NEW_USER}. */
export function textOf(rules: UserRules): string {
  const { isOn, isOpen, passwords, selectors } = rules;
  const allowed = (one: Permissions) => [...one.keys, ...one.channels, ...one.commands];
  return [
    isOn ? "on" : "off",
    ...isOpen ? ["nopass"] : [],
    ...passwords.map((hash) => `#${hash}`),
    ...allowed(rules),
    ...selectors.map((one) => `(${allowed(one).join(" ")})`),
  ].join(" ");
}

/** Rules that were stored: a word that a newer front has written, and this one does not know, allows nothing. */
export function rulesFrom(bytes: Uint8Array): UserRules {
  const known = { isCategory: () => true, isCommand: () => true };
  const rules = rulesWith(NEW_USER, wordsOf(fromUtf8(bytes)), known);
  return "why" in rules ? NEW_USER : rules;
}

function mayCommand({ commands }: Permissions, { name, fullName, categories }: Use): boolean {
  const rule = commands.findLast((one) => {
    const subject = one.slice(1);
    return subject === "@all" || subject === name || subject === fullName ||
      (subject.startsWith("@") && categories.includes(subject.slice(1)));
  });
  return rule?.[0] === "+";
}

/** Whether patterns allow what is to be done to a key. */
function mayKey(patterns: readonly string[], { key, uses }: Use["keys"][number]): boolean {
  const reads = uses.includes("access");
  const writes = uses.some((use) => /^(insert|update|delete)$/.test(use));
  return patterns.some((one) => {
    const [uses, pattern] = [one.slice(0, one.indexOf("~")), one.slice(one.indexOf("~") + 1)];
    if ((uses === "%R" && writes) || (uses === "%W" && reads)) return false;
    return pattern === "*" || globOf(utf8(pattern))(key);
  });
}

function mayChannel(patterns: readonly string[], channel: Uint8Array, isPattern: boolean): boolean {
  if (patterns.includes(EVERY_CHANNEL)) return true;
  return patterns.some((one) =>
    isPattern ? one.slice(1) === fromUtf8(channel) : globOf(utf8(one.slice(1)))(channel)
  );
}

/** What is missing to do something. */
export type Missing = "command" | "key" | "channel";

function missingIn(
  one: Permissions,
  use: Use,
): { readonly what: Missing; object: string } | undefined {
  const isFree = one.commands.join() === "+@all" && one.keys.includes(EVERY_KEY) &&
    one.channels.includes(EVERY_CHANNEL);
  if (!mayCommand(one, use) || (use.isOpaque && !isFree)) {
    return { what: "command", object: use.fullName };
  }
  const key = use.keys.find((key) => !mayKey(one.keys, key));
  if (key !== undefined) return { what: "key", object: fromUtf8(key.key) };
  const channel = use.channels.find((name) => !mayChannel(one.channels, name, use.arePatterns));
  return channel && { what: "channel", object: fromUtf8(channel) };
}

/** What a user lacks for a command; `undefined`: nothing. */
export function missingFor(rules: UserRules, use: Use): ReturnType<typeof missingIn> {
  const missing = missingIn(rules, use);
  if (missing === undefined) return undefined;
  return rules.selectors.some((one) => missingIn(one, use) === undefined) ? undefined : missing;
}

/** Whether a user may listen to channels, or to patterns of them. */
export function mayHear(
  rules: UserRules,
  channels: readonly Uint8Array[],
  arePatterns: boolean,
): boolean {
  return [rules, ...rules.selectors].some((one) =>
    channels.every((channel) => mayChannel(one.channels, channel, arePatterns))
  );
}
