// JSON values as the words of a command: the arguments of programs, and ordered sort keys.

import { isUtf8 } from "node:buffer";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { messageOf } from "../../src/base/errors.ts";
import { fromBase64, numberText, parseExactJson } from "../rows/json_values.ts";
import { orderedBytes } from "../rows/ordered_json.ts";
import { UsageProblem, type Word } from "./words.ts";

/** A word that was given as a JSON value, so its type is known. */
interface JsonWord extends Word {
  readonly json: unknown;
}

/**
 * The word for a value. Bytes come from a query string, and count as typed without quotes.
 *
 * @param mayBeNested Whether an array or an object is accepted, as its JSON text.
 * @throws {UsageProblem}
 */
export function wordOf(name: string, json: unknown, mayBeNested = false): Word | JsonWord {
  if (json instanceof Uint8Array) return { bytes: json, text: fromUtf8(json), quoted: false };
  const { base64 } = (json ?? {}) as { readonly base64?: unknown };
  const bytes = typeof base64 === "string" ? fromBase64(base64) : undefined;
  if (bytes !== undefined) return { bytes, text: fromUtf8(bytes), quoted: true, json };
  const isNested = typeof json === "object" && numberText(json) === undefined;
  if (isNested && (!mayBeNested || json === null || base64 !== undefined)) {
    throw new UsageProblem(
      `"${name}" must be a string, a number, true, false or {"base64": "..."}`,
    );
  }
  const text = typeof json === "string" ? json : JSON.stringify(json);
  return { bytes: utf8(text), text, quoted: true, json };
}

/** The value that a word stands for. A word that is not JSON, or a quoted one such as "42", is a string. @throws {SyntaxError} */
export function jsonOf(word: Word | JsonWord): unknown {
  if ("json" in word) return word.json;
  const { bytes, text, quoted } = word;
  if (!isUtf8(bytes)) throw new SyntaxError('it is not UTF-8; bytes are {"base64": "..."}');
  const isScalar = !quoted && /^(true|false|-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?)$/.test(text);
  return isScalar || /^["[{]/.test(text) ? parseExactJson(text) : text;
}

/** The stored form of a sort key that is given as JSON. @throws {UsageProblem} */
export function orderedWord(word: Word): Word {
  try {
    return { bytes: orderedBytes(jsonOf(word)), text: word.text, quoted: true };
  } catch (error) {
    throw new UsageProblem(`${word.text} is not an ordered key: ${messageOf(error)}`);
  }
}
