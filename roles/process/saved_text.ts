// Text as it was saved: UTF-8, with or without a byte-order mark, or UTF-16 as Windows writes it. Every file that
// people write for the product is read here.

import { fileProblem } from "./file_problem.ts";

/** How the first bytes of a file say that the others are to be read. */
export interface Saved {
  /** A label of TextDecoder. */
  readonly encoding: "utf-8" | "utf-16le" | "utf-16be";
  /** Bytes of the mark in front of the text. */
  readonly markBytes: number;
}

/** Looks at a mark; without one, at the zero bytes that UTF-16 has beside every letter of ASCII. */
export function savedAs(head: Uint8Array): Saved {
  const [a = 0, b = 0, c = 0, d = 0] = head;
  if (a === 0xef && b === 0xbb && c === 0xbf) return { encoding: "utf-8", markBytes: 3 };
  if (a === 0xff && b === 0xfe) return { encoding: "utf-16le", markBytes: 2 };
  if (a === 0xfe && b === 0xff) return { encoding: "utf-16be", markBytes: 2 };
  const isLetter = (byte: number) => byte >= 9 && byte < 0x7f;
  if (isLetter(a) && b === 0 && isLetter(c) && d === 0) {
    return { encoding: "utf-16le", markBytes: 0 };
  }
  if (a === 0 && isLetter(b) && c === 0 && isLetter(d)) {
    return { encoding: "utf-16be", markBytes: 0 };
  }
  return { encoding: "utf-8", markBytes: 0 };
}

/**
 * The text of a whole file.
 *
 * @param isStrict What is no text is refused; otherwise it reads as U+FFFD, as in the comments of old files.
 * @throws {TypeError} If it is refused
 */
export function textOf(bytes: Uint8Array, isStrict = false): string {
  const { encoding, markBytes } = savedAs(bytes);
  const decoder = new TextDecoder(encoding, { fatal: isStrict, ignoreBOM: true });
  return decoder.decode(bytes.subarray(markBytes));
}

/** {@link textOf} a file, with \n at the end of each line that old Macs end with \r. @throws {Error} If it cannot be read */
export function readText(path: string): string {
  return textOf(Deno.readFileSync(path)).replace(/\r(?!\n)/g, "\n");
}

/** {@link readText} of a file that a setting names; "" if the path is. @param what As for {@link fileProblem} */
export function readNamed(path: string, what: string): string {
  try {
    return path === "" ? "" : readText(path);
  } catch (error) {
    throw fileProblem("read", what, error);
  }
}
