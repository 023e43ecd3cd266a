// The JSON object that a program sends. Invariants: a body costs no more than its bytes, however it is nested; digits of
// numbers stay, because identifiers of 64 bits are keys.

import { concatBytes } from "../../../src/base/bytes.ts";
import type { Answer } from "../../server/http/route.ts";

/** Arguments are texts, numbers, lists of them, and {"base64": ...}. */
const LEVELS_MAX = 16;

const BODY_BYTES_MAX = 24 * 1024 * 1024;

/** Ends the way of a request with an answer. */
export class Refused extends Error {
  readonly answer: Answer;

  constructor(status: number, code: string, message: string, more = {}) {
    super(message);
    this.answer = { status, json: { error: { code, outcome: "not done", message, ...more } } };
  }
}

/** The object of a body; none is an empty one. @throws {Refused} */
export async function readBody(
  request: Request,
  bytesMax: number = BODY_BYTES_MAX,
): Promise<Record<string, unknown>> {
  const text = await textOf(request, bytesMax);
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
    const value: unknown = JSON.parse(text, withDigits);
    if (typeof value === "object" && value !== null && !Array.isArray(value)) {
      return value as Record<string, unknown>;
    }
  } catch {
    // Said below.
  }
  throw new Refused(400, "USAGE", "The body is not a JSON object");
}

/** A body may come without its length. */
async function textOf(request: Request, bytesMax: number): Promise<string> {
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

/** 248480010225057793 is no number of JavaScript, and 1.10 would lose its zero. */
function withDigits(_: string, value: unknown, context?: { readonly source: string }): unknown {
  return typeof value !== "number" || Number.isSafeInteger(value) ? value : context!.source;
}
