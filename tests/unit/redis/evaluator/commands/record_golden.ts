// Writes the golden replies anew: sends the lines of each golden file to a Redis, under RESP2 and under RESP3.
// With redis-server 7.0 installed: deno run -A tests/unit/redis/evaluator/commands/record_golden.ts PORT [NAME...]
// Files that begin with "# Redis 8" are recorded only if redis-server has that version, and the others only if it has not.

import { COMMANDS } from "../../../../../src/redis/evaluator/commands/command_table.ts";
import { wordsOf } from "../resp.ts";

const FOLDER = new URL("./golden/", import.meta.url);

/** A line and what Redis answered; the second reply is left out if it is the same. */
export type GoldenLine = readonly [line: string, resp2: string, resp3?: string];

/** Where a reply ends that begins at `at`; -1 if it is not whole. */
function endOf(text: string, at: number): number {
  const line = text.indexOf("\r\n", at);
  if (line < 0) return -1;
  const count = Number(text.slice(at + 1, line));
  const sign = text[at]!;
  if (sign === "$" || sign === "=") {
    const end = count < 0 ? line + 2 : line + 2 + count + 2;
    return end <= text.length ? end : -1;
  }
  if (!"*~%>".includes(sign)) return line + 2;
  let end = line + 2;
  for (let i = 0; i < count * (sign === "%" ? 2 : 1); i++) {
    end = endOf(text, end);
    if (end < 0) return -1;
  }
  return end;
}

/** What COMMAND INFO says of one command: name, arity, flags, and where its keys are. */
export type CommandInfo = readonly [
  name: string,
  arity: number,
  flags: readonly string[],
  first: number,
  last: number,
  step: number,
];

/** Of the reply to COMMAND INFO under RESP2; `undefined` if Redis does not know the command. */
function infoOf(reply: string): CommandInfo | undefined {
  const lines = reply.split("\r\n");
  if (lines[1] !== "*10") return undefined;
  const flags = Number(lines[5]!.slice(1));
  const numbers = lines.slice(6 + flags, 9 + flags).map((line) => Number(line.slice(1)));
  const [first, last, step] = numbers as [number, number, number];
  const names = lines.slice(6, 6 + flags).map((flag) => flag.slice(1)).sort();
  return [lines[3]!, Number(lines[4]!.slice(1)), names, first, last, step];
}

/** A connection to a Redis. */
export class Redis {
  #received = "";
  constructor(readonly connection: Deno.Conn) {}

  async ask(line: string): Promise<string> {
    const words = wordsOf(line);
    const parts: Uint8Array[] = [new TextEncoder().encode(`*${words.length}\r\n`)];
    for (const word of words) {
      parts.push(new TextEncoder().encode(`$${word.length}\r\n`), word, new Uint8Array([13, 10]));
    }
    await this.connection.write(Uint8Array.from(parts.flatMap((part) => [...part])));
    const buffer = new Uint8Array(65536);
    let end: number;
    while ((end = this.#received === "" ? -1 : endOf(this.#received, 0)) < 0) {
      const count = await this.connection.read(buffer);
      if (count === null) throw new Error(`Redis hung up at: ${line}`);
      this.#received += Array.from(
        buffer.subarray(0, count),
        (byte) => String.fromCharCode(byte),
      ).join("");
    }
    const reply = this.#received.slice(0, end);
    this.#received = this.#received.slice(end);
    return reply;
  }
}

async function record(redis: Redis, lines: readonly string[], version: 2 | 3): Promise<string[]> {
  await redis.ask(`HELLO ${version}`);
  await redis.ask("FLUSHALL");
  const replies: string[] = [];
  for (const line of lines) replies.push(await redis.ask(line));
  return replies;
}

if (import.meta.main) {
  const [port = "", ...names] = Deno.args;
  const server = new Deno.Command("redis-server", {
    args: ["--bind", "127.0.0.1", "--port", port, "--save", "", "--appendonly", "no"],
    stdout: "null",
  }).spawn();
  try {
    let connection: Deno.Conn | undefined;
    while (connection === undefined) {
      await new Promise((resolve) => setTimeout(resolve, 50));
      connection = await Deno.connect({ port: Number(port) }).catch(() => undefined);
    }
    const redis = new Redis(connection);
    const isRedis8 = (await redis.ask("INFO server")).includes("redis_version:8.");
    for (const { name } of Deno.readDirSync(FOLDER)) {
      if (names.length > 0 && !names.includes(name.replace(".txt", ""))) continue;
      if (!name.endsWith(".txt")) continue;
      const source = Deno.readTextFileSync(new URL(name, FOLDER));
      if (source.startsWith("# Redis 8") !== isRedis8) continue;
      const lines = source.split("\n")
        .filter((line) => line !== "" && !line.startsWith("#"));
      const [resp2, resp3] = [await record(redis, lines, 2), await record(redis, lines, 3)];
      const golden = lines.map((line, i): GoldenLine =>
        resp2[i] === resp3[i] ? [line, resp2[i]!] : [line, resp2[i]!, resp3[i]!]
      );
      const text = `[\n${golden.map((one) => JSON.stringify(one)).join(",\n")}\n]\n`;
      Deno.writeTextFileSync(new URL(name.replace(".txt", ".json"), FOLDER), text);
      console.log(`${name}: ${lines.length} commands`);
    }
    const table = [...COMMANDS.keys()].sort().map((name) => `COMMAND INFO ${name}`);
    const infos = (await record(redis, table, 2)).map(infoOf).filter((info) => info !== undefined);
    const lines = infos.map((info) => JSON.stringify(info)).join(",\n");
    if (!isRedis8) Deno.writeTextFileSync(new URL("commands.json", FOLDER), `[\n${lines}\n]\n`);
    connection.close();
  } finally {
    server.kill();
    await server.status;
  }
}
