// JSON as files of rows have it: an object on each line, or an array, or objects over several lines. The runtime
// parses; here the text is cut into objects, so that the size of a file does not matter.

import { EMPTY } from "../../src/base/bytes.ts";
import {
  type Cell,
  type FieldOptions,
  fieldsNamed,
  type FileRow,
  keyColumns,
  packed,
} from "./fields.ts";
import { fromBase64, isRawJSON, rawJSON } from "./json_values.ts";
import { LINE_LENGTH_MAX, linesOf, type TextSource } from "./text_source.ts";

/** The text of one object, or why there is none, with the line it begins on. */
export interface JsonPart {
  readonly line: number;
  readonly text: string;
  readonly problem: string;
}

/**
 * Whether a text begins with an object, in arrays or not, or one of its first lines does. No line of CSV begins so: the
 * quote would stand inside of a field. A tab before the brace may be a separator.
 */
export function looksLikeJson(text: string): boolean {
  return /^(\{\s*["}]|\]\s*$)/.test(text.replace(/^[\s[]+/, "")) ||
    text.split("\n", LINES_SEEN).some((line) => /^ *\{\s*"(?!")/.test(line));
}

/** Objects of a text, as many at a time as it brings. */
export function jsonParts(source: TextSource): AsyncGenerator<readonly JsonPart[], void> {
  const begin = source.head.trimStart();
  const isLines = !begin.startsWith("[") && begin.split("\n", LINES_SEEN).some(isObject);
  return isLines ? byLine(source) : byBraces(source);
}

/** Lines among which one must be an object, or objects have no lines of their own. */
const LINES_SEEN = 20;

function isObject(text: string): boolean {
  if (!text.startsWith("{")) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** A bad line costs no other. */
async function* byLine(source: TextSource): AsyncGenerator<readonly JsonPart[], void> {
  let line = 0;
  for await (const lines of linesOf(source)) {
    const parts = lines.map(({ text, problem }) => ({ line: ++line, text, problem }));
    yield parts.filter(({ text, problem }) => text.trim() !== "" || problem !== "");
  }
}

async function* byBraces(source: TextSource): AsyncGenerator<readonly JsonPart[], void> {
  const cutter = new ObjectCutter();
  for await (const chunk of source.chunks) yield [...cutter.take(chunk)];
  const { line, missing } = cutter;
  if (missing !== "") yield [{ line, text: "", problem: missing }];
}

const [LINE_FEED, QUOTE, BACKSLASH] = [10, 34, 92];
const OPENING = new Set([..."{["].map((char) => char.charCodeAt(0)));
const CLOSING = new Set([..."}]"].map((char) => char.charCodeAt(0)));
const BETWEEN = new Set([..." \t\r\n,"].map((char) => char.charCodeAt(0)));

/** Finds where objects begin and end, by their braces outside of texts. */
class ObjectCutter {
  /** Where the last object began. */
  line = 1;
  #lines = 1;
  /** The object so far. */
  #held = "";
  /** Braces and brackets that are open, from that of the object on. */
  #depth = 0;
  /** Arrays around objects that are open. */
  #arrays = 0;
  #isText = false;
  #isEscaped = false;
  #strayLine = 0;

  /** What a text that is cut off lacks; "" = nothing. */
  get missing(): string {
    if (this.#depth > 0) return "The file ends in the middle of this object";
    return this.#arrays > 0
      ? "The file ends without the array's closing ]: rows may be missing"
      : "";
  }

  *take(piece: string): Generator<JsonPart, void> {
    let from = 0;
    for (let at = 0; at < piece.length; at++) {
      const char = piece.charCodeAt(at);
      if (char === LINE_FEED) this.#lines++;
      if (this.#depth === 0) {
        const stray = this.#begin(char);
        if (stray) yield { line: this.#lines, text: "", problem: "The value is not a JSON object" };
        from = at;
      } else if (this.#ends(char)) {
        yield { line: this.line, text: this.#held + piece.slice(from, at + 1), problem: "" };
        this.#held = "";
      }
    }
    if (this.#depth > 0) this.#held += piece.slice(from);
    if (this.#held.length > LINE_LENGTH_MAX) {
      throw new Error(
        `The object in line ${this.line} is larger than any row: rows must not be nested in ` +
          "another object",
      );
    }
  }

  /** @returns Whether something stands between objects that does not belong there, for the first time in a line */
  #begin(char: number): boolean {
    if (char === 123) [this.#depth, this.line] = [1, this.#lines];
    else if (OPENING.has(char)) this.#arrays++;
    else if (CLOSING.has(char)) this.#arrays--;
    else if (!BETWEEN.has(char) && this.#strayLine !== this.#lines) {
      this.#strayLine = this.#lines;
      return true;
    }
    return false;
  }

  /** @returns Whether the object ends here */
  #ends(char: number): boolean {
    if (this.#isEscaped) this.#isEscaped = false;
    else if (this.#isText) {
      if (char === BACKSLASH) this.#isEscaped = true;
      else if (char === QUOTE) this.#isText = false;
    } else if (char === QUOTE) this.#isText = true;
    else if (OPENING.has(char)) this.#depth++;
    else if (CLOSING.has(char)) return --this.#depth === 0;
    return false;
  }
}

/** The row of an object that export wrote, or anybody who knows its names; `undefined` = it needs another look. */
export function plainRow(text: string): FileRow | undefined {
  const object = JSON.parse(text) as Readonly<Record<string, unknown>>;
  let [hashKey, sortKey, value]: [string?, string?, string?] = [];
  for (const name in object) {
    const cell = object[name];
    if (typeof cell !== "string" || !cell.isWellFormed()) return undefined;
    if (name === "hash_key") hashKey = cell;
    else if (name === "sort_key") sortKey = cell;
    else if (name === "value") value = cell;
    else return undefined;
  }
  if (hashKey === undefined || value === undefined) return undefined;
  const [hash, sort] = [packed(hashKey), sortKey === undefined ? EMPTY : packed(sortKey)];
  return { hashKey: hash, sortKey: sort, value: packed(value), ttl: 0, expiresAt: 0 };
}

/** Fields of an object, by names as `rowsOf` takes them. @throws {Error} That says what is wrong */
export function jsonFields(
  text: string,
  options: FieldOptions = {},
): { names: string[]; cells: Cell[] } {
  let value: unknown = JSON.parse(text);
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw new Error('Expected an object like {"hash_key":"h","sort_key":"s","value":"v"}');
  }
  if (Object.values(value).some((cell) => typeof cell === "number" || isNested(cell))) {
    // As it stands there: 12345678901234567890 is no number of JavaScript, and 1.10 would lose its zero.
    const asWritten = (_: string, cell: unknown, context?: { readonly source: string }) =>
      typeof cell === "number" ? rawJSON(context!.source) : cell;
    value = JSON.parse(text, asWritten);
  }
  const fields = Object.entries(value as Record<string, unknown>);
  const names = fieldsNamed(fields.map(([name]) => name), options);
  let keys: number[] | undefined;
  const cells = fields.map(([name, cell], i) => {
    if (!isNested(cell)) return cellOf(name, cell);
    if (!(keys ??= keyColumns(names, options)).includes(i)) return JSON.stringify(cell);
    throw new Error(`Field "${name}" is an object or array, which cannot be a key`);
  });
  return { names, cells };
}

/** Whether a value is stored as its JSON: an array, or an object that does not stand for bytes. */
function isNested(value: unknown): boolean {
  if (typeof value !== "object" || value === null || isRawJSON(value)) return false;
  return !("base64" in value) || Object.keys(value).length > 1;
}

function cellOf(name: string, value: unknown): Cell {
  if (value === null) return undefined;
  if (isRawJSON(value)) return value.rawJSON;
  if (typeof value === "boolean") return String(value);
  if (typeof value === "string") {
    if (value.isWellFormed()) return value;
    throw new Error(`Field "${name}" has a lone surrogate, which UTF-8 cannot encode`);
  }
  if (typeof value === "object" && "base64" in value!) {
    const bytes = typeof value.base64 === "string" ? fromBase64(value.base64) : undefined;
    if (bytes !== undefined) return bytes;
  }
  throw new Error(`Field "${name}" is neither a string nor {"base64": "..."}`);
}
