// Replies as the text that Redis sends for them, and command lines as redis-cli takes them, for comparisons with a
// recorded Redis.

import { doubleText, type Reply } from "../../../../src/redis/evaluator/values/reply.ts";

const latin1 = (bytes: Uint8Array) => Array.from(bytes, (b) => String.fromCharCode(b)).join("");

/** @param version 2 or 3 */
export function respOf(reply: Reply, version: 2 | 3): string {
  const bulk = (text: string) => `$${text.length}\r\n${text}\r\n`;
  const all = (sign: string, count: number, items: readonly Reply[]) =>
    `${sign}${count}\r\n${items.map((item) => respOf(item, version)).join("")}`;
  switch (reply.kind) {
    case "nil":
      return version === 3 ? "_\r\n" : "$-1\r\n";
    case "nilArray":
      return version === 3 ? "_\r\n" : "*-1\r\n";
    case "simple":
      return `+${reply.text}\r\n`;
    case "error":
      return `-${reply.text}\r\n`;
    case "integer":
      return `:${reply.value}\r\n`;
    case "bytes":
      return bulk(latin1(reply.value));
    case "double":
      return version === 3 ? `,${doubleText(reply.value)}\r\n` : bulk(doubleText(reply.value));
    case "sending":
      return respOf(reply.items[0]!, version);
    case "array":
      return all("*", reply.items.length, reply.items);
    case "set":
      return all(version === 3 ? "~" : "*", reply.items.length, reply.items);
    case "map":
      return version === 3
        ? all("%", reply.items.length / 2, reply.items)
        : all("*", reply.items.length, reply.items);
    case "entries":
    case "pairs": {
      if (reply.kind === "entries" && version === 3) {
        return all("%", reply.items.length / 2, reply.items);
      }
      if (reply.kind === "pairs" && version === 2) {
        return all("*", reply.items.length, reply.items);
      }
      const pairs = reply.items.flatMap((item, i) =>
        i % 2 === 0 ? [{ kind: "array", items: [item, reply.items[i + 1]!] } as const] : []
      );
      return all("*", pairs.length, pairs);
    }
  }
}

/** Words between blanks; in double quotes blanks and \xHH are possible. */
export function wordsOf(line: string): Uint8Array[] {
  const words = line.match(/"(?:\\.|[^"\\])*"|\S+/g) ?? [];
  return words.map((word) => {
    const inner = word.startsWith('"') ? word.slice(1, -1) : word;
    const text = inner.replace(
      /\\(?:x([0-9a-f]{2})|(.))/g,
      (_, hex, char) => hex === undefined ? char : String.fromCharCode(parseInt(hex, 16)),
    );
    return Uint8Array.from(text, (char) => char.charCodeAt(0));
  });
}
