// Rows as export writes them. Invariants: import reads back the same rows; a spreadsheet shows text, whatever is
// stored, and computes nothing.

import { type Json, jsonBytes, jsonText, toBase64 } from "./json_values.ts";
import type { FileRow } from "./fields.ts";

/** Columns of a CSV file. Bytes that are not text, or would not stay what they are, stand in the first three. */
export const CSV_HEAD =
  "hash_key_base64,sort_key_base64,value_base64,hash_key,sort_key,value,ttl,expires_at";

/** Text that readers of tab-separated files do not agree on. */
const NOT_LITERAL = /^"|^\\N$|[\t\n]/;

/** One row as a line, without the line end. */
export function writeRow(
  row: FileRow,
  format: "jsonl" | "csv",
  separator = ",",
): string {
  const { hashKey, sortKey, value, ttl, expiresAt } = row;
  if (format === "jsonl") {
    const object: Record<string, Json> = {
      hash_key: jsonBytes(hashKey),
      sort_key: jsonBytes(sortKey),
      value: jsonBytes(value),
    };
    if (ttl > 0) object["ttl"] = ttl;
    if (expiresAt > 0) object["expires_at"] = expiresAt;
    return jsonText(object);
  }
  const cells = [hashKey, sortKey, value].map((bytes) => {
    const plain = jsonBytes(bytes);
    const isText = typeof plain === "string" && !isChanged(plain) &&
      !(separator === "\t" && NOT_LITERAL.test(plain));
    return isText ? ["", plain] : [toBase64(bytes), ""];
  });
  const fields = [
    ...cells.map((cell) => cell[0]!),
    ...cells.map((cell) => cell[1]!),
    ttl > 0 ? String(ttl) : "",
    expiresAt > 0 ? String(expiresAt) : "",
  ];
  if (separator === "\t") return fields.join(separator);
  return fields.map((text) => /[",;\t\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text)
    .join(separator);
}

/**
 * Whether other readers make something else of a text: they drop control characters, and compute what begins like a
 * formula, also behind the separator that their own language has.
 */
function isChanged(text: string): boolean {
  // deno-lint-ignore no-control-regex
  return /[\0-\x08\x0b-\x1f\x7f]/.test(text) ||
    (/(?:^|[;\t])\s*[=@+\-\uff1d\uff20\uff0b\uff0d]/.test(text) && !/^[+-]?[\d.,:]+$/.test(text));
}
