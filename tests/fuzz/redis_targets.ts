// Bytes of Redis clients: what a front makes of them does not depend on the pieces that they come in.

import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import type { Prng } from "../../src/base/prng.ts";
import { CommandParser } from "../../src/redis/gateway/command_parser.ts";
import type { FuzzTarget } from "./target.ts";
import { must } from "./target.ts";

/** Commands of some bytes as text, with how the stream ended. */
function parsed(pieces: readonly Uint8Array[]): string {
  const parser = new CommandParser();
  const found: string[] = [];
  for (const piece of pieces) {
    parser.push(piece);
    while (parser.next() === "frame") {
      found.push(JSON.stringify([parser.problem, ...parser.args.map((arg) => arg.join())]));
    }
  }
  return `${found.join("\n")}\n${parser.fault}`;
}

const commands: FuzzTarget = {
  name: "redis_commands",
  about: "commands of Redis clients: the same ones however the stream is cut",
  corpus: () =>
    [
      "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5\r\nvalue\r\n*1\r\n$4\r\nPING\r\n",
      "PING\r\nset k \"a\\x41\\n\"\n*0\r\n*-1\r\n\r\nget 'it\\'s'\r\n",
      "*2\r\n$4\r\nECHO\r\n$0\r\n\r\n*1\r\n$-5\r\n",
      "*1000000000\r\n",
    ].map(utf8),
  run(input: Uint8Array, rng: Prng): string {
    const pieces: Uint8Array[] = [];
    for (let at = 0; at < input.length;) {
      const end = Math.min(input.length, at + 1 + rng.below(20));
      pieces.push(input.slice(at, end));
      at = end;
    }
    const whole = parsed([input.slice()]);
    must(whole === parsed(pieces), `another result in pieces for ${fromUtf8(input)}`);
    return `${whole.split("\n").length} ${whole.slice(whole.lastIndexOf("\n"))}`;
  },
};

export const REDIS_TARGETS: readonly FuzzTarget[] = [commands];
