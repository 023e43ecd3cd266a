// The arguments that a program sends: a JSON object, or a query string. Invariants: a body costs no more than its bytes,
// however it is nested; numbers keep their digits and query parameters their bytes, because both can be keys.

import { Buffer } from "node:buffer";
import { concatBytes, fromUtf8 } from "../../src/base/bytes.ts";
import { parseExactJson } from "../rows/json_values.ts";
import { Refused } from "./responses.ts";

/** Arguments are texts, numbers, lists of them, and {"base64": ...}. */
const LEVELS_MAX = 16;

const BODY_BYTES_MAX = 24 * 1024 * 1024;

/** The parameters of a query string as bytes. A repeated parameter is a list. URLSearchParams would corrupt binary keys. */
export function queryArguments({ search }: URL): Record<string, Uint8Array | Uint8Array[]> {
  const pairs = search.slice(1).split("&").filter((pair) => pair !== "").map((pair) => {
    const [name, ...value] = pair.split("=");
    return { name: fromUtf8(percentDecoded(name!)), value: percentDecoded(value.join("=")) };
  });
  return Object.fromEntries(
    Array.from(Map.groupBy(pairs, ({ name }) => name), ([name, all]) => {
      return [name, all.length === 1 ? all[0]!.value : all.map(({ value }) => value)];
    }),
  );
}

/** A parsed URL contains only ASCII. */
function percentDecoded(text: string): Uint8Array {
  const latin1 = text.replaceAll("+", " ")
    .replace(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCharCode(parseInt(hex, 16)));
  return new Uint8Array(Buffer.from(latin1, "latin1"));
}

/** The object of a body; none is an empty one. @param onBytes Sees each part that arrives, and may throw. @throws {Refused} */
export async function readBody(
  request: Request,
  { bytesMax = BODY_BYTES_MAX, onBytes }: { bytesMax?: number; onBytes?: (bytes: number) => void } =
    {},
): Promise<Record<string, unknown>> {
  const text = await textOf(request, bytesMax, onBytes);
  if (text.trim() === "") return {};
  // A form of any page can send other types without asking.
  const type = request.headers.get("content-type") ?? "";
  if (!/^application\/json\b/i.test(type)) {
    throw new Refused(415, "USAGE", "Expected a body with Content-Type: application/json");
  }
  if (isDeeper(text, LEVELS_MAX)) {
    throw new Refused(400, "USAGE", `The body is nested more than ${LEVELS_MAX} levels deep`);
  }
  try {
    const value: unknown = parseExactJson(text);
    if (text.trimStart().startsWith("{")) return value as Record<string, unknown>;
  } catch {
    // Said below.
  }
  throw new Refused(400, "USAGE", "The body is not a JSON object");
}

/** A body may come without its length. */
async function textOf(
  request: Request,
  bytesMax: number,
  onBytes?: (bytes: number) => void,
): Promise<string> {
  const parts: Uint8Array[] = [];
  let length = Number(request.headers.get("content-length") ?? 0);
  const check = () => {
    if (length > bytesMax) {
      throw new Refused(413, "USAGE", `The body is larger than ${bytesMax} bytes`);
    }
  };
  check();
  length = 0;
  for await (const part of request.body ?? []) {
    length += part.length;
    check();
    onBytes?.(part.length);
    parts.push(part);
  }
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(concatBytes(parts));
  } catch {
    throw new Refused(400, "USAGE", "The body is not UTF-8");
  }
}

/** Whether a text of JSON has more levels: the runtime needs seconds for millions of them, and only then refuses. */
function isDeeper(text: string, levelsMax: number): boolean {
  let levels = 0;
  let isText = false;
  for (let at = 0; at < text.length; at++) {
    const char = text[at];
    if (isText && char === "\\") at++;
    else if (char === '"') isText = !isText;
    else if (isText) continue;
    else if (char === "{" || char === "[") levels++;
    else if (char === "}" || char === "]") levels--;
    if (levels > levelsMax) return true;
  }
  return false;
}
