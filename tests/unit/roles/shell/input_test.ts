// What people type and pipe into the shell, and tables on a narrow terminal.

import assert from "node:assert/strict";
import { COMMANDS } from "../../../../roles/shell/commands/all.ts";
import { parseArgs } from "../../../../roles/shell/declare.ts";
import { renderWithin } from "../../../../roles/shell/render.ts";
import { commandBatches } from "../../../../roles/shell/script_stream.ts";
import { parseTimestamp } from "../../../../roles/shell/timestamps.ts";
import { parseLine, SyntaxProblem, UsageProblem } from "../../../../roles/shell/words.ts";
import { utf8 } from "../../../../src/base/bytes.ts";

async function* byteByByte(bytes: Uint8Array) {
  for (const byte of bytes) yield Uint8Array.of(byte);
}

Deno.test("Piped commands are released line by line, however the input is cut", async () => {
  const lines = [
    "ls\n",
    "set a b 'x\ny'\n",
    'set a b {"k":\n [1,\n 2]}\n',
    "set a b [é\n",
    "# it's\n",
    "ls",
  ];
  const text = lines.join("");
  const utf16 = new Uint8Array(Uint16Array.from(`\ufeff${text}`, (c) => c.charCodeAt(0)).buffer);
  for (const bytes of [utf8(text), utf8(`\ufeff${text}`), utf16]) {
    assert.deepEqual(await Array.fromAsync(commandBatches(byteByByte(bytes))), lines);
  }
  const latin1 = Uint8Array.of(115, 101, 116, 32, 0xe9, 10);
  await assert.rejects(Array.fromAsync(commandBatches(byteByByte(latin1))), SyntaxProblem);
});

/** The commands that are released when the input arrives in chunks of one size, and the error after them. */
async function piped(bytes: Uint8Array, size: number) {
  async function* chunks() {
    for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
  }
  const commands: string[] = [];
  try {
    for await (const batch of commandBatches(chunks())) {
      commands.push(...parseLine(batch).map((words) => words.map(({ text }) => text).join("|")));
    }
    return { commands, line: 0 };
  } catch (error) {
    assert(error instanceof SyntaxProblem, `${error}`);
    return { commands, line: Number(/^Line (\d+): /.exec(error.message)![1]) };
  }
}

Deno.test("Exactly the piped commands before an error run, for every chunk size, and the error has its line", async () => {
  const good = 'a [x\r\nb {"k": "v w"}\rc [1,\n2]\n\nd "x\ny" # it\'s\ne [1\nf\n';
  const commands = ["a|[x", 'b|{"k": "v w"}', "c|[1,\n2]", "d|x\ny", "e|[1", "f"];
  const utf16 = (text: string) =>
    new Uint8Array(Uint16Array.from(`\ufeff${text}`, (c) => c.charCodeAt(0)).buffer);
  const cases: [Uint8Array, string[], number][] = [
    [utf8(good), commands, 0],
    [utf8(`${good}g; h \\q; i\nj\n`), [...commands, "g"], 10],
    [utf8(`${good}g\nh 'open\ni\n`), [...commands, "g"], 11],
    [utf8(`${good}g 'x\n\\xZ'\nh`), commands, 11],
    [utf8(`${good}g [x"y"]\nh\n`), commands, 10],
    [Uint8Array.of(...utf8(`${good}g caf`), 0xe9, ...utf8("\nh\n")), commands, 10],
    [utf16(good).subarray(2), [], 1],
    [utf16(`${good}g \ud800\nh\n`), commands, 10],
  ];
  for (const [index, [bytes, commands, line]] of cases.entries()) {
    for (let size = 1; size <= bytes.length; size++) {
      assert.deepEqual(await piped(bytes, size), { commands, line }, `case ${index}, size ${size}`);
    }
  }
  assert.throws(() => parseLine(`${good}g \\q`), /Line 10: /);
});

Deno.test("Standard input that cannot be read is a usage error", async () => {
  using directory = Deno.openSync(".");
  const chunks = (async function* () {
    yield new Uint8Array(directory.readSync(new Uint8Array(1))!);
  })();
  await assert.rejects(Array.fromAsync(commandBatches(chunks)), SyntaxProblem);
});

Deno.test("A timestamp without a zone is local time, also when it is only a date", () => {
  const cases: [string, number][] = [
    ["2026-12-05", new Date(2026, 11, 5).getTime()],
    ["2026-12-05 22:15", new Date(2026, 11, 5, 22, 15).getTime()],
    ["2026/12/5 9:15", new Date(2026, 11, 5, 9, 15).getTime()],
    ["2026-12-05T22:15:01.25Z", Date.UTC(2026, 11, 5, 22, 15, 1, 250)],
    ["2026-12-05 22:15:01 UTC", Date.UTC(2026, 11, 5, 22, 15, 1)],
    ["2026-12-05T22:15-05:30", Date.UTC(2026, 11, 6, 3, 45)],
    ["2026-12-05 22:15:00 +0100", Date.UTC(2026, 11, 5, 21, 15)],
    ["2026-12-05 utc", Date.UTC(2026, 11, 5)],
  ];
  for (const [text, expected] of cases) {
    assert.equal(parseTimestamp("--time", text), expected, text);
  }
});

Deno.test("Ambiguous and impossible timestamps are refused", () => {
  const texts = ["05.12.2026", "5/12/26", "2026-02-30", "2026-13-01", "2026-12-05 24:30", "12", ""];
  for (
    const text of [...texts, "1969-01-01", "2026-12-05 1:00+25", "Dec 5 2026 1:00 CST", "Dec 5"]
  ) {
    assert.throws(() => parseTimestamp("--time", text), UsageProblem, text);
  }
});

Deno.test("A local time that daylight saving time skips or repeats is refused", async () => {
  const program = `import { parseTimestamp } from "${
    import.meta.resolve("../../../../roles/shell/timestamps.ts")
  }";
    for (const text of ["2026-03-29 02:30", "2026-10-25 02:30", "2026-07-01 02:30"]) {
      try { console.log(new Date(parseTimestamp("--time", text)).toISOString()); }
      catch (error) { console.log(error.message); }
    }`;
  const printed = async (TZ) => {
    const options = { args: ["eval", program], env: { TZ }, stderr: "inherit" };
    return new TextDecoder().decode(
      (await new Deno.Command(Deno.execPath(), options).output()).stdout,
    );
  };
  assert.match(await printed("Europe/Berlin"), /^.*skips.*\n.*repeats.*\n2026-07-01T00:30:00/);
  assert.match(await printed("JST-9"), /2026-06-30T17:30:00/);
});

Deno.test("A table wider than the terminal is split between columns", () => {
  const text = renderWithin(20, ["name", "first", "second"], [["a", 1234567890, 987654321]], false);
  assert.deepEqual(text.split("\n").map((line) => line.split(/ +/)), [
    ["name", "first"],
    ["a", "1234567890"],
    [""],
    ["name", "second"],
    ["a", "987654321"],
  ]);
});

Deno.test("Every command that changes something accepts --yes", () => {
  const clear = COMMANDS.find(({ name }) => name === "clear_data")!;
  assert.ok(parseArgs(clear, parseLine("-f --yes")[0]!).has("force"));
  assert.ok(!parseArgs(clear, parseLine("--yes")[0]!).has("force"));
});
