// Replies are those that a Redis gave to the same commands (golden/record.ts), in both versions of the protocol.

import { assertEquals } from "@std/assert";
import { utf8 } from "../../../../src/base/bytes.ts";
import { findWord } from "../../../../src/redis/gateway/commands/catalogue.ts";
import { RedisPort } from "../../../../src/redis/gateway/listener.ts";
import { rpcContext } from "../../../../src/rpc/options.ts";
import { answers } from "./golden/record.ts";
import { MapHost } from "./map_keyspace.ts";

/** Where an answer is another one, by the beginning of the command, and why. */
const DIFFERENT: Readonly<Record<string, string>> = {
  "OBJECT FREQ f": "the first sentence is the same; there is no policy to switch to",
};

/** Answers to sets have no order; numbers may have more digits than they need. */
function comparable(line: string, reply: string): string {
  const words = reply.replace(/(\$\d+ |,)(-?\d+\.\d{10,})/g, (_, head, digits) => {
    return (head === "," ? head : "$n ") + Number(digits);
  }).split(" ");
  return /^(SMEMBERS|SSCAN)/.test(line) ? words.sort().join(" ") : words.join(" ");
}

function isKnown(line: string): boolean {
  const { own, command } = findWord(utf8(line.split(" ")[0]!));
  return own !== undefined || command !== undefined;
}

function recorded(): { line: string; two: string; three: string }[] {
  const text = Deno.readTextFileSync(new URL("golden/replies.txt", import.meta.url));
  const all: { line: string; two: string; three: string }[] = [];
  for (const line of text.split("\n")) {
    if (line.startsWith("  2 ")) all.at(-1)!.two = all.at(-1)!.three = line.slice(4);
    else if (line.startsWith("  3 ")) all.at(-1)!.three = line.slice(4);
    else all.push({ line, two: "", three: "" });
  }
  return all;
}

Deno.test("golden replies: as a Redis answers, under HELLO 2 and HELLO 3", async () => {
  const start = Date.now();
  const host = new MapHost({ databases: 16, now: () => start });
  const identity = { cluster: "", node: "", role: "redis" };
  const port = new RedisPort(host, rpcContext({ identity }));
  const address = await port.listen("127.0.0.1:0");
  const [two, three] = [await answers(address, 2), await answers(address, 3)];
  await port.close(1000);
  const others: string[] = [];
  let isServed = true;
  let isFirst = false;
  recorded().forEach(({ line, ...expected }, i) => {
    // A type of data is served as a whole, or not yet.
    if (isFirst) isServed = isKnown(line);
    isFirst = line.startsWith("#");
    if (!isServed) return;
    if (Object.keys(DIFFERENT).some((start) => line.startsWith(start))) return;
    for (const [version, got] of [["two", two[i]!], ["three", three[i]!]] as const) {
      const wanted = expected[version];
      if (comparable(line, got) === comparable(line, wanted)) continue;
      others.push(`${line}\n  expected ${wanted}\n  got      ${got}`);
    }
  });
  assertEquals(others.join("\n"), "");
});
