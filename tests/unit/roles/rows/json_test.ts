// JSON files of rows as programs write them: lines, arrays, objects over several lines.

import assert from "node:assert/strict";
import { latin1, readAll, utf16 } from "./row_files.ts";
import { jsonFields } from "../../../../roles/rows/json_text.ts";

Deno.test("JSON is read line by line, and bad lines cost no other", async () => {
  const read = await readAll(
    `{"hash_key":"h","sort_key":"s","value":"v\u2028w"}\r\n\n` +
      `{"hash_key":{"base64":"aGk="},"value":"","ttl":5}\nnot json\n{"hash_key":"h"}\n` +
      `{"hash_key":"h","value":"v","tll":1}\n{"hash_key":"h","value":"v","ttl":-2}\n` +
      `{"hash_key":"h","value":"\\ud800"}\n{"hash_key":"h","value":{"base64":5}}`,
  );
  assert.deepEqual(read.slice(0, 2), [[1, "h|s|v\u2028w"], [3, "hi|||5"]]);
  const problems = [
    /not valid JSON/,
    /"value" is missing/,
    /"tll" is not among the row fields/,
    /ttl is "-2"/,
    /lone surrogate/,
    /"value" is neither a string /,
  ];
  assert.deepEqual(read.slice(2).map(([line]) => line), [4, 5, 6, 7, 8, 9]);
  for (const [i, problem] of problems.entries()) assert.match(read[i + 2]![1], problem);
});

Deno.test("JSON may be an array, or objects over several lines, in any encoding", async () => {
  const rows = ["a", "b{"].map((value) => ({ hashKey: "h", sort_key: `"${value}\\`, value }));
  const wanted = ['h|"a\\|a', 'h|"b{\\|b{'];
  for (const text of [JSON.stringify(rows), JSON.stringify(rows, null, 2)]) {
    const arrays = [text, `\n ${text}`, utf16(`\ufeff${text}`), text.slice(1, -1)];
    for (const file of arrays) {
      assert.deepEqual((await readAll(file)).map(([, said]) => said), wanted);
    }
  }
  assert.deepEqual(await readAll("[]\n"), []);
  const cut = JSON.stringify(rows, null, 1);
  assert.deepEqual((await readAll(cut.slice(0, -1)))[2], [
    7,
    "The file ends without the array's closing ]: rows may be missing",
  ]);
  assert.deepEqual((await readAll(cut.slice(0, -9)))[1], [
    7,
    "The file ends in the middle of this object",
  ]);
});

Deno.test("numbers are stored as they are written, and other objects with a key column", async () => {
  const file = '{"hash_key":1.10,"sort_key":true,"value":12345678901234567890,"note":null}\n' +
    '{"hash_key":"h","value":null}\n';
  assert.deepEqual(await readAll(file), [
    [1, "1.10|true|12345678901234567890"],
    [2, 'Field "value" is missing'],
  ]);
  const people = '[{"id":7,"name":"Lea","age":31,"city":null},{"name":"Bo"}]';
  assert.deepEqual(await readAll(people, { key: "id" }), [
    [1, "7|name|Lea"],
    [1, "7|age|31"],
    [1, 'The key column "id" is empty'],
  ]);
});

Deno.test("only the mark that begins a file is none of its text, and bytes that are no text are named", async () => {
  const row = (value: string) => `{"hash_key":"h","value":"${value}"}\n`;
  assert.deepEqual(await readAll(`\ufeff${row("\ufeffa")}`), [[1, "h||\ufeffa"]]);
  for (const text of [row("gr\xf6\xdfe"), `[${row("gr\xf6\xdfe")}]`]) {
    await assert.rejects(readAll(latin1(text)), /not valid UTF-8: .*--encoding/);
    assert.deepEqual(await readAll(latin1(text), { encoding: "latin1" }), [[1, "h||größe"]]);
  }
});

Deno.test("A nested value is stored as its JSON with every digit, but cannot be a key", () => {
  const nested = '{"n":[12345678901234567890,1.10,null,"1"],"o":{}}';
  assert.deepEqual(jsonFields(`{"hash_key":7,"value": ${nested}}`).cells, ["7", nested]);
  assert.deepEqual(jsonFields('{"id":"a","tags":[ "x", 2 ]}', { key: "id" }).cells, [
    "a",
    '["x",2]',
  ]);
  assert.throws(() => jsonFields('{"hashKey":[],"value":"v"}'), /cannot be a key/);
  assert.throws(() => jsonFields('{"id":{}}', { key: "id" }), /cannot be a key/);
});

Deno.test("Only an object whose sole member is base64 stands for bytes", () => {
  const photo = '{"name":"a.png","base64":"aGk="}';
  const { cells } = jsonFields(`{"id":1,"photo":${photo},"raw":{"base64":"aGk="}}`, { key: "id" });
  assert.deepEqual([cells[1], [...cells[2]]], [photo, [104, 105]]);
  assert.throws(() => jsonFields(`{"hash_key":${photo},"value":""}`), /cannot be a key/);
});

Deno.test("Records without a key column get the advice to name one", async () => {
  const [[, problem]] = await readAll('{"id":1,"name":"Ada"}');
  assert.match(problem, /"id", "name": name the key column with --key/);
});
