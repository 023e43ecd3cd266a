// Decodes the text files that people write for the product: UTF-8, or UTF-16 with a byte-order mark, as Excel and PowerShell
// save it. The only importer of @exodus/bytes, which reads the mark.

import { getBOMEncoding, legacyHookDecode } from "@exodus/bytes/encoding";
import { fileProblem } from "./file_problem.ts";

/**
 * A decoder that drops the byte-order mark and throws at invalid bytes.
 *
 * @param head The first bytes of the text.
 * @param encoding Applies if there is no mark.
 */
export function decoderFor(head: Uint8Array, encoding = "utf-8"): TextDecoder {
  return new TextDecoder(getBOMEncoding(head) ?? encoding, { fatal: true });
}

/** UTF-16 without a byte-order mark is often valid UTF-8, with a NUL beside every ASCII character. */
export const HAS_NUL = "contains NUL bytes, like UTF-16 without a byte-order mark";

/** The text of a whole file. @throws {Error} With the remedy, if the bytes are not text */
export function textOf(bytes: Uint8Array, name = "The text"): string {
  let text: string;
  try {
    text = decoderFor(bytes).decode(bytes);
  } catch {
    throw new Error(`${name} is not UTF-8: save it as UTF-8`);
  }
  if (text.includes("\0")) throw new Error(`${name} ${HAS_NUL}: save it as UTF-8`);
  return text;
}

/** A carriage return alone ends a line too. */
const LONE_CR = /\r(?!\n)/g;

/** {@link textOf} a file. @throws {Error} If it cannot be read, or is not text */
export function readText(path: string): string {
  return textOf(Deno.readFileSync(path), `"${path}"`).replace(LONE_CR, "\n");
}

/** Like {@link textOf}, but invalid bytes become U+FFFD: a secret may be binary, and a PEM file may have comments in any encoding. */
export function lenientTextOf(bytes: Uint8Array): string {
  return legacyHookDecode(bytes).replace(LONE_CR, "\n");
}

/** {@link lenientTextOf} a file that a setting names; "" if the path is empty. @param what As for {@link fileProblem} */
export function readCredential(path: string, what: string): string {
  try {
    return path === "" ? "" : lenientTextOf(Deno.readFileSync(path));
  } catch (error) {
    throw fileProblem("read", what, error);
  }
}

/** {@link readText} of a file that a setting names; "" if the path is empty. @param what As for {@link fileProblem} */
export function readNamed(path: string, what: string): string {
  try {
    return path === "" ? "" : readText(path);
  } catch (error) {
    throw fileProblem("read", what, error);
  }
}
