// The language of the shell, how results look, and completion: pure parts.

import assert from "node:assert/strict";
import fc from "fast-check";
import { utf8 } from "../../../../src/base/bytes.ts";
import { complete } from "../../../../roles/shell/complete.ts";
import { COMMANDS } from "../../../../roles/shell/commands/all.ts";
import {
  formatBytes,
  formatSeconds,
  progressLine,
  renderTable,
} from "../../../../roles/shell/render.ts";
import {
  asOneLine,
  escapeBytes,
  parseLine,
  quote,
  SyntaxProblem,
} from "../../../../roles/shell/words.ts";

const texts = (line: string) => parseLine(line).map((words) => words.map((word) => word.text));

Deno.test("parseLine splits words, quotes and commands", () => {
  assert.deepEqual(texts("set h s v"), [["set", "h", "s", "v"]]);
  assert.deepEqual(texts("  a ;; b c\nd # comment ; e\nf"), [["a"], ["b", "c"], ["d"], ["f"]]);
  assert.deepEqual(texts(`a 'x y' "p;q" r:"s t":u ''`), [["a", "x y", "p;q", "r:s t:u", ""]]);
  assert.deepEqual(texts("a#b"), [["a#b"]]);
  assert.deepEqual(texts("ключ 键"), [["ключ", "键"]]);
  assert.deepEqual(texts(""), []);
});

Deno.test("parseLine understands escapes and says what is wrong with others", () => {
  assert.deepEqual([...parseLine("\\x00\\xfFa\\n")[0]![0]!.bytes], [0, 255, 97, 10]);
  assert.deepEqual(texts(`"a\\"b" 'a\\'b' \\;`), [['a"b', "a'b", ";"]]);
  for (const bad of ["a\\", "\\q", "\\x4", "'open", '"open']) {
    assert.throws(() => parseLine(bad), SyntaxProblem, bad);
  }
});

Deno.test("JSON is a word as it was typed, and quotes that would be lost are refused", () => {
  for (
    const json of ['{"a":1,"b":"x"}', '{"a": [1, "x; y"], "b": "\\n\\""}', '["a b", {}]', "{}"]
  ) {
    assert.deepEqual(texts(`set cfg 1 ${json} 60; get cfg 1`), [
      ["set", "cfg", "1", json, "60"],
      ["get", "cfg", "1"],
    ]);
  }
  for (const line of ["x {'a':1}", 'x {"a":1}b', 'x {a:"b"}', 'x ["a b"', 'x {"a":1},{"b":2}']) {
    assert.throws(() => parseLine(line), /put '\.\.\.' around the whole word/, line);
  }
  // Brackets without quotes, quotes behind brackets, quotes around all of it.
  assert.deepEqual(texts('x [::1]:80 {a:1 {u}:"a b" \'a{"b\' a{"b"}'), [
    ["x", "[::1]:80", "{a:1", "{u}:a b", 'a{"b', "a{b}"],
  ]);
  assert.throws(
    () => parseLine("x 'tis"),
    /A closing ' is missing; use \\' for the character itself/,
  );
});

Deno.test("a line ends with \\r, too, as old Macs write it", () => {
  assert.deepEqual(texts("use t # comment\rget a b\r\nget c d\r"), [
    ["use", "t"],
    ["get", "a", "b"],
    ["get", "c", "d"],
  ]);
});

Deno.test("quotes make a value of a word if they begin before its =", () => {
  const quoted = (line: string) => parseLine(line)[0]!.map((word) => word.quoted);
  assert.deepEqual(quoted('--a --a="b c" --a=\\x62 --a=b'), [false, false, false, false]);
  assert.deepEqual(quoted('"--a" --"a"=b "--a=b" \\x2d-a=b -\\x3db'), Array(5).fill(true));
});

Deno.test("quote and parseLine are inverse for all bytes", () => {
  fc.assert(fc.property(fc.uint8Array(), fc.boolean(), (bytes, all) => {
    const words = parseLine(quote(bytes, all));
    assert.equal(words.length, 1);
    assert.deepEqual([...words[0]![0]!.bytes], [...bytes]);
  }));
  fc.assert(fc.property(fc.string({ unit: "grapheme" }), (text) => {
    assert.equal(parseLine(quote(utf8(text), false))[0]![0]!.text, text);
  }));
});

Deno.test("escapeBytes shows what can be shown", () => {
  assert.equal(escapeBytes(utf8("键 é\t\u0007"), false), "键 é\\t\\x07");
  assert.equal(escapeBytes(utf8("é"), true), "\\xc3\\xa9");
  assert.equal(escapeBytes(Uint8Array.of(0xc3, 0x41, 0xff), false), "\\xc3A\\xff");
  // A zero-width character would be invisible.
  assert.equal(escapeBytes(utf8("\u200b"), false), "\\xe2\\x80\\x8b");
});

Deno.test("complete offers commands, options, choices and tables", () => {
  const known = {
    tables: ["users", "events"],
    nodes: ["10.0.0.1:34801", "10.0.0.2:34801"],
    clusters: ["east", "west"],
  };
  const of = (line: string) => complete(line, COMMANDS, known).candidates;
  assert.deepEqual(of("multi_d"), ["multi_del", "multi_del_range"]);
  assert.deepEqual(of("use "), ["events", "users"]);
  assert.deepEqual(of("get h s; app u"), ["users"]);
  assert.deepEqual(of("ls --s"), ["--status"]);
  assert.ok(of("ls -s ").includes("dropped"));
  assert.deepEqual(of("full_scan --table e"), ["events"]);
  assert.ok(of("help ").includes("set"));
  assert.deepEqual(of("drain 10.0.0.1"), ["10.0.0.1:34801"]);
  assert.deepEqual(of("cc e"), ["east"]);
  assert.deepEqual(of("set_app_envs default_t"), ["default_ttl"]);
  assert.deepEqual(of("ls --js"), ["--json"]);
  assert.deepEqual(of("nonsense "), []);
});

Deno.test("complete offers files wherever a command takes one", () => {
  const files = (start: string) =>
    ["rows.csv", "my rows.csv", "data/", "bad\nname"].filter((path) => path.startsWith(start));
  const known = { tables: [], nodes: [], clusters: [], files };
  const of = (line: string) => complete(line, COMMANDS, known).candidates;
  assert.deepEqual(of("import r"), ["rows.csv"]);
  assert.deepEqual(of("export "), ["data/", "my\\ rows.csv", "rows.csv"]);
  assert.deepEqual(of("import my\\ r"), ["my\\ rows.csv"]);
  assert.deepEqual(of("restore_app --hash_keys d"), ["data/"]);
  assert.deepEqual(of("ls -o ro"), ["rows.csv"]);
  assert.deepEqual(of("get ro"), []);
});

Deno.test("renderTable aligns wide characters and numbers", () => {
  const lines = renderTable(["name", "count"], [["键", 1], ["plain", 20]]).split("\n");
  assert.deepEqual(lines, ["name   count", "键         1", "plain     20"]);
});

Deno.test("progressLine tells share, rate and remaining time", () => {
  assert.equal(
    progressLine(50, 100, 500, 10),
    "[============            ]  50%  500 rows, 50 rows/s, 10 s left",
  );
  assert.equal(progressLine(0, 0, 7, 1), "7 rows, 7 rows/s");
  assert.deepEqual([59, 61, 7300].map(formatSeconds), ["59 s", "1 min 1 s", "2 h 1 min"]);
  assert.deepEqual([5, 1536, -1].map(formatBytes), ["5 B", "1.5 KiB", "-"]);
});

Deno.test("A quote inside a word is refused, because it may be an apostrophe", () => {
  const lines = ["O'Brien; set b n D'Arcy", "O'Brien\nx James'", "rock'n'roll", "'O''Brien'"];
  for (const line of [...lines, "'tis; x 'twas", `5" disk; x 3" disk`, "é'"]) {
    assert.throws(() => parseLine(`set a n ${line}`), /inside a word is ambiguous/, line);
  }
  const spellings = [`"O'Brien"`, "O\\'Brien", `'O'"'"'Brien'`, "'O'\\''Brien'", `\\x4f"'Brien"`];
  for (const word of spellings) assert.deepEqual(texts(word), [["O'Brien"]]);
  assert.deepEqual(texts("--x='a\nb' user:'a b'"), [["--x=a\nb", "user:a b"]]);
});

Deno.test("A statement on one line keeps its quoted line ends", () => {
  const text = `set h 'a\n\n b' "c\nd"\n`;
  assert.ok(!asOneLine(text).includes("\n"));
  assert.deepEqual(parseLine(asOneLine(text)), parseLine(text));
});
