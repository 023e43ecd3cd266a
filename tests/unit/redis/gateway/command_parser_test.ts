// Commands are found whatever pieces they come in, and hostile ones cost little.

import { assertEquals } from "@std/assert";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { CommandParser } from "../../../../src/redis/gateway/command_parser.ts";

/** Pushes a text in pieces of a size. @returns Commands as words, and why the stream broke. */
function parse(text: string | Uint8Array, size = Infinity, isStranger = false) {
  const parser = new CommandParser();
  parser.isStranger = isStranger;
  const bytes = typeof text === "string" ? utf8(text) : text;
  const commands: string[][] = [];
  const problems: string[] = [];
  for (let at = 0; at < bytes.length; at += size) {
    parser.push(bytes.slice(at, Math.min(bytes.length, at + size)));
    while (parser.next() === "frame") {
      commands.push(parser.args.map(fromUtf8));
      problems.push(parser.problem);
    }
  }
  return { commands, problems, fault: parser.fault, partial: parser.partial };
}

const MIXED = "*2\r\n$3\r\nGET\r\n$1\r\na\r\n" +
  "PING\r\n" +
  "\r\n\n*0\r\n*-1\r\n" +
  'set k "a b\\x41\\n"\n' +
  "echo 'it\\'s'\r\n" +
  "*3\r\n$3\r\nSET\r\n$0\r\n\r\n$12\r\nwith\r\nbreaks\r\n";
const MIXED_COMMANDS = [
  ["GET", "a"],
  ["PING"],
  ["set", "k", "a bA\n"],
  ["echo", "it's"],
  ["SET", "", "with\r\nbreaks"],
];

Deno.test("commands: chunks that wait are not overtaken by the next one", () => {
  const parser = new CommandParser();
  const found: string[] = [];
  const next = () => {
    if (parser.next() === "frame") found.push(fromUtf8(parser.args[0]!));
  };
  parser.push(utf8("one\r\ntwo\r\n"));
  next();
  parser.push(utf8("three\r\n"));
  next();
  // The first chunk is used up, and the second one waits.
  parser.push(utf8("four\r\n"));
  next();
  next();
  assertEquals(found, ["one", "two", "three", "four"]);
});

Deno.test("commands: arrays, lines and what is skipped between them, in pieces of any size", () => {
  for (const size of [Infinity, 1, 2, 3, 7, 13]) {
    const { commands, fault, partial } = parse(MIXED, size);
    assertEquals(commands, MIXED_COMMANDS, `pieces of ${size}`);
    assertEquals([fault, partial], ["", false]);
  }
});

Deno.test("commands: ten thousand in one read", () => {
  assertEquals(parse("*1\r\n$4\r\nPING\r\n".repeat(10_000)).commands.length, 10_000);
});

Deno.test("commands: a value of a megabyte in pieces is whole", () => {
  const value = "v".repeat(1024 * 1024);
  const text = `*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${value.length}\r\n${value}\r\nPING\r\n`;
  assertEquals(parse(text, 65_536).commands, [["SET", "k", value], ["PING"]]);
});

Deno.test("commands: what is larger than a write is read, refused and followed by the next", () => {
  const value = "v".repeat(24 * 1024 * 1024 + 1);
  const text = `*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${value.length}\r\n${value}\r\nPING\r\n`;
  const { commands, problems, fault } = parse(text, 65_536);
  assertEquals(commands, [["SET"], ["PING"]]);
  assertEquals(problems, ["ERR value exceeds the size limit of a write (25165824 bytes)", ""]);
  assertEquals(fault, "");
});

Deno.test("commands: hostile ones end the stream with Redis' words", () => {
  const faults: readonly (readonly [string, string])[] = [
    ["*3000000000\r\n", "invalid multibulk length"],
    ["*1x\r\n", "invalid multibulk length"],
    ["*1\r\n$-5\r\n", "invalid bulk length"],
    ["*1\r\n$99999999999\r\n", "invalid bulk length"],
    ["*1\r\n:5\r\n", "expected '$', got ':'"],
    ['set k "a\r\n', "unbalanced quotes in request"],
    ['set k "a"b\r\n', "unbalanced quotes in request"],
    ["x".repeat(70_000), "too big inline request"],
    ["*" + "1".repeat(70_000), "too big mbulk count string"],
    ["*1\r\n$" + "1".repeat(70_000), "too big bulk count string"],
  ];
  for (const [text, fault] of faults) {
    for (const size of [Infinity, 1000]) {
      assertEquals(parse(text, size).fault, `Protocol error: ${fault}`);
    }
  }
  assertEquals(parse("PING\r\n*1\r\n:\r\nPING\r\n").commands, [["PING"]]);
});

Deno.test("commands: who has not said who he is may send little", () => {
  const login = "*3\r\n$4\r\nAUTH\r\n$1\r\na\r\n$1\r\nb\r\n";
  assertEquals(parse(login, Infinity, true).commands.length, 1);
  assertEquals(
    parse("*11\r\n", Infinity, true).fault,
    "Protocol error: unauthenticated multibulk length",
  );
  assertEquals(
    parse("*1\r\n$16385\r\n", Infinity, true).fault,
    "Protocol error: unauthenticated bulk length",
  );
});
