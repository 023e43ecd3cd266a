// Every evaluator against what a Redis 7.0 answered to the same commands, in both protocols (record_golden.ts); how far groups
// are behind is from a 7.2.11, which counts right, and the newer commands are from an 8.8.
// Where Redis has an order by chance, a line begins with "~" and its items are
// compared sorted.

import assert from "node:assert/strict";
import type { GoldenLine } from "./record_golden.ts";
import { MapContext } from "../map_context.ts";
import { respOf, wordsOf } from "../resp.ts";

const FOLDER = new URL("./golden/", import.meta.url);
const q = JSON.stringify;
const text = (bytes: Uint8Array) => new TextDecoder().decode(bytes);

/** Redis writes positions with all their digits, and here they have as many as say it. */
function shortened(reply: string): string {
  const number = String.raw`(-?\d+\.\d{11,})\r\n`;
  const bulk = new RegExp(String.raw`\$\d+\r\n${number}`, "g");
  return reply.replace(bulk, (_, digits) => {
    const text = String(Number(digits));
    return `$${text.length}\r\n${text}\r\n`;
  }).replace(new RegExp(`,${number}`, "g"), (_, digits) => `,${Number(digits)}\r\n`);
}

for (const { name } of Deno.readDirSync(FOLDER)) {
  if (!name.endsWith(".json") || name === "commands.json") continue;
  Deno.test(`golden: ${name.replace(".json", "")} answer as Redis does`, () => {
    const lines = JSON.parse(Deno.readTextFileSync(new URL(name, FOLDER))) as GoldenLine[];
    const context = new MapContext();
    context.isWhole = true;
    const wrong: string[] = [];
    for (const [line, resp2, resp3 = resp2] of lines) {
      const [command, ...args] = wordsOf(line);
      const reply = context.run({ name: text(command!), args });
      const [own2, own3] = [respOf(reply, 2), respOf(reply, 3)];
      if (own2 !== shortened(resp2)) {
        wrong.push(`RESP2: ${line}: ${q(own2)} instead of ${q(resp2)}`);
      }
      if (own3 !== shortened(resp3)) {
        wrong.push(`RESP3: ${line}: ${q(own3)} instead of ${q(resp3)}`);
      }
    }
    assert.equal(wrong.length, 0, wrong.join("\n"));
  });
}
