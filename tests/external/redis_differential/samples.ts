// Checks the commands that have many correct replies, random members and scans, against the contents that Redis holds.

import { show } from "./comparison.ts";
import type { Connection, Reply } from "./connection.ts";

const COMMANDS = {
  set: { all: ["smembers"], draw: "srandmember", scan: "sscan", option: undefined },
  hash: { all: ["hgetall"], draw: "hrandfield", scan: "hscan", option: "withvalues" },
  zset: {
    all: ["zrange", "0", "-1", "withscores"],
    draw: "zrandmember",
    scan: "zscan",
    option: "withscores",
  },
};

function textsOf({ type, text, items }: Reply): string[] {
  return items?.flatMap(textsOf) ?? [type === "-" ? `error ${text}` : text];
}

/** The RESP types and lengths of a reply, without its texts. */
function shapeOf({ type, items }: Reply): string {
  return items === undefined ? type : `${type}[${items.map(shapeOf).join("")}]`;
}

/** Members, or pairs of a member and its value. A score of negative zero is reported as 0. */
function elementsOf(texts: readonly string[], width: number): string[] {
  return Array.from(
    { length: Math.ceil(texts.length / width) },
    (_, i) => JSON.stringify(texts.slice(i * width, (i + 1) * width)).replace(',"-0"]', ',"0"]'),
  );
}

/** The texts of all pages of a scan. */
async function scanned(server: Connection, words: (cursor: string) => string[]): Promise<string[]> {
  const texts = [];
  for (let cursor = "0";;) {
    const reply = await server.call(...words(cursor));
    if (reply.items === undefined) return textsOf(reply);
    texts.push(...textsOf(reply.items[1]));
    if ((cursor = reply.items[0].text) === "0") return texts;
  }
}

function isSameSet(a: readonly string[], b: readonly string[]): boolean {
  return new Set(a).symmetricDifference(new Set(b)).size === 0;
}

/** Leaves the key as it was, except for the TTL of a set that SPOP empties on both servers. @returns What is wrong, if anything. */
export async function sampleProblem(
  ours: Connection,
  redis: Connection,
  key: string,
  type: string,
  sizeMax: number,
): Promise<string | undefined> {
  if (!(type in COMMANDS)) return undefined;
  const { all: [name, ...args], draw, scan, option } = COMMANDS[type];
  const width = option === undefined ? 1 : 2;
  const texts = textsOf(await redis.call(name, key, ...args));
  if (texts.length > width * sizeMax) return undefined;
  const known = [
    new Set(elementsOf(texts.filter((_, i) => i % width === 0), 1)),
    new Set(elementsOf(texts, 2)),
  ];
  const wrong = (words, reply) =>
    `${show({ words })}\n  ours: ${JSON.stringify(reply).slice(0, 300)}`;

  const counts = [["1"], ["5"], ["-5"], ["150"], ["-150"]];
  const draws = [[], ...counts, ...option ? counts.map((count) => [...count, option]) : []].map((
    rest,
  ) => [draw, key, ...rest]);
  const [replies, expected] = await Promise.all([ours.send(draws), redis.send(draws)]);
  for (const [i, words] of draws.entries()) {
    const hasValues = words.length === 4;
    const elements = elementsOf(textsOf(replies[i]), hasValues ? 2 : 1);
    const isRight = shapeOf(replies[i]) === shapeOf(expected[i]) &&
      elements.every((one) => known[Number(hasValues)].has(one)) &&
      (words[2]?.startsWith("-") || new Set(elements).size === elements.length);
    if (!isRight) return wrong(words, replies[i]);
  }

  for (const options of [["count", "400"], ["match", "*[a1\x81]*", "count", "900"]]) {
    const [a, b] = await Promise.all(
      [ours, redis].map(async (server) =>
        elementsOf(await scanned(server, (cursor) => [scan, key, cursor, ...options]), width)
      ),
    );
    if (!isSameSet(a, b)) return wrong([scan, key, "0", ...options], a);
  }

  for (const count of type === "set" ? [[], ["150"]] : []) {
    const words = ["spop", key, ...count];
    const reply = await ours.call(...words);
    const popped = textsOf(reply);
    const removed = Number((await redis.call("srem", key, ...popped)).text);
    const left = await Promise.all(
      [ours, redis].map(async (server) => textsOf(await server.call("smembers", key))),
    );
    await Promise.all([ours, redis].map((server) => server.call("sadd", key, ...popped)));
    const length = Math.min(Number(count[0] ?? 1), texts.length);
    if (removed !== length || popped.length !== length || !isSameSet(left[0], left[1])) {
      return wrong(words, reply);
    }
  }
  return undefined;
}

/** Compares the keys that complete scans return. */
export async function keyScanProblem(
  ours: Connection,
  redis: Connection,
  pattern: string,
): Promise<string | undefined> {
  for (const type of [[], ["type", "zset"]]) {
    const options = ["match", pattern, "count", "20", ...type];
    const [a, b] = await Promise.all(
      [ours, redis].map((server) => scanned(server, (cursor) => ["scan", cursor, ...options])),
    );
    if (!isSameSet(a, b)) {
      return `${show({ words: ["scan", "0", ...options] })}\n  ours:  ${a}\n  Redis: ${b}`;
    }
  }
  return undefined;
}
