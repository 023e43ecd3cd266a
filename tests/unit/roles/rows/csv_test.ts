// CSV files as people, spreadsheets and other programs save them: the same rows, or a message that names the cause.

import assert from "node:assert/strict";
import { cpuUsage } from "node:process";
import { utf8 } from "../../../../src/base/bytes.ts";
import { openRows } from "../../../../roles/rows/read_rows.ts";
import { latin1, pieces, readAll, utf16 } from "./row_files.ts";

const HEAD = "hash_key,sort_key,value";
const ROWS = [[2, "lea|city|Gent"], [3, "lea|tag|a, b"]];

Deno.test("the separator of a CSV file is found, with and without a head line", async () => {
  for (const separator of [",", ";", "\t", "|"]) {
    const file = `${HEAD}\nlea,city,Gent\nlea,tag,"a, b"\n`.replace(/,(?! )/g, separator)
      .replaceAll('"', separator === "\t" ? "" : '"');
    assert.deepEqual(await readAll(file), ROWS, separator);
    const bare = file.slice(HEAD.length + 1);
    assert.deepEqual((await readAll(bare)).map(([, said]) => said), ROWS.map(([, said]) => said));
  }
  const commas = "lea;street;Kaai 3, 9000 Gent, BE\r\nlea;age;31\r\n";
  assert.deepEqual(await readAll(commas), [
    [1, "lea|street|Kaai 3, 9000 Gent, BE"],
    [2, "lea|age|31"],
  ]);
  const joined = "app|web|1,hits,7\napp|web|2,hits,9\n";
  assert.deepEqual(await readAll(joined), [[1, "app|web|1|hits|7"], [2, "app|web|2|hits|9"]]);
  assert.deepEqual(await readAll(`sep=;\nlea;age;31`), [[2, "lea|age|31"]]);
});

Deno.test("a line that can be separated in two ways is refused with the option that decides", async () => {
  const line = "lea;street;Kaai 3, 9000 Gent, BE\n";
  await assert.rejects(readAll(line), /may be "," or ";": specify it with --separator/);
  assert.deepEqual(await readAll(line, { separator: ";" }), [
    [1, "lea|street|Kaai 3, 9000 Gent, BE"],
  ]);
  assert.deepEqual(await readAll(line, { separator: "," }), [
    [1, "lea;street;Kaai 3|9000 Gent|BE"],
  ]);
});

Deno.test("names of columns are understood however they are written", async () => {
  for (
    const head of ["Hash_Key,Sort_Key,Value", "hashKey,sortKey,value", "HASH KEY,Sort-Key,VALUE "]
  ) {
    assert.deepEqual(await readAll(`${head}\nlea,city,Gent\nlea,tag,"a, b"\n`), ROWS, head);
  }
  const blanks = 'hash_key, sort_key, value\nlea, city, Gent\nlea, tag, "a, b"\n';
  assert.deepEqual(await readAll(blanks), ROWS, "blanks behind separators");
  assert.deepEqual(await readAll("lea, city,Gent\nlea,age,31"), [
    [1, "lea| city|Gent"],
    [2, "lea|age|31"],
  ], "a single blank belongs to its field");
});

Deno.test("line ends and encodings are those that the file was saved with", async () => {
  const file = `${HEAD}\nlea,city,Gent\nlea,tag,"a, b"\n`;
  assert.deepEqual(await readAll(file.replaceAll("\n", "\r")), ROWS, "an old Mac");
  assert.deepEqual(await readAll(file.replaceAll("\n", "\r\n")), ROWS);
  const cell = `${HEAD}\rlea,note,"one\ntwo"\rlea,age,31`;
  assert.deepEqual(await readAll(cell), [[2, "lea|note|one\ntwo"], [3, "lea|age|31"]]);
  for (const isBigEndian of [false, true]) {
    assert.deepEqual(await readAll(utf16(`\ufeff${file}`, isBigEndian)), ROWS);
    const unmarked = utf16(file, isBigEndian);
    await assert.rejects(readAll(unmarked), /UTF-16 without a byte-order mark: .*--encoding/);
    const encoding = isBigEndian ? "utf-16be" : "utf-16le";
    assert.deepEqual(await readAll(unmarked, { encoding }), ROWS);
  }
  assert.deepEqual(await readAll(utf16("\ufefflea,tag,\u4e0a\n")), [[1, "lea|tag|\u4e0a"]]);
});

Deno.test("text of another encoding is named, and read if it is told", async () => {
  const file = latin1(`${HEAD}\nlea,city,Li\xe8ge\nbo,city,Gent\n`);
  const refusal = /not valid UTF-8: .*--encoding windows-1252/;
  await assert.rejects(readAll(file), refusal);
  await assert.rejects(readAll(latin1(`${"a,b,c\n".repeat(20_000)}a,b,\xe8\n`)), refusal);
  await assert.rejects(readAll(utf8("a,b,\u00e8").subarray(0, -1)), refusal);
  const told = await readAll(file, { encoding: "windows-1252" });
  assert.deepEqual(told, [[2, "lea|city|Li\u00e8ge"], [3, "bo|city|Gent"]]);
  const marked = await readAll(`\ufeff${HEAD}\nlea,city,Li\u00e8ge`, { encoding: "latin1" });
  assert.deepEqual(marked, [[2, "lea|city|Li\u00e8ge"]], "a mark goes before what is told");
});

Deno.test("files that are no text say what to do with them", async () => {
  await assert.rejects(readAll("PK\x03\x04\x14"), /spreadsheet.*save it as CSV/);
  await assert.rejects(readAll(latin1("\xfd7zXZ\0")), /compressed with xz, .*: xzcat FILE \|/);
});

Deno.test("an empty extra column is no matter, and one with content is named", async () => {
  const file = `${HEAD},remark,\nlea,city,Gent,,\nbo,city,Gent,old,\n`;
  const [first, [line, problem]] = await readAll(file) as [unknown, [number, string]];
  assert.deepEqual([first, line], [[2, "lea|city|Gent"], 3]);
  assert.match(
    problem,
    /^"remark" is not among the row fields .*; --ignore_columns "remark" skips it$/,
  );
  assert.deepEqual(await readAll(file, { ignored: ["Remark"] }), [
    [2, "lea|city|Gent"],
    [3, "bo|city|Gent"],
  ]);
  const own = `${HEAD},Age,e-mail,,note\nlea,city,Gent,31,,,\nbo,city,Gent,,,,x\n`;
  const [[, all], [, again]] = await readAll(own) as [[number, string], [number, string]];
  assert.match(
    all,
    /^"Age", "e-mail", "note" are not among the row fields .*; --ignore_columns "Age,e-mail,note" s/,
  );
  assert.equal(again, all);
  assert.match((await readAll(`${HEAD}\nlea,city,Gent,x`))[0]![1], /more fields than the 3/);
  assert.match((await readAll(`${HEAD},Value\nlea,city,Gent,x`))[0]![1], /Field "value"/);
});

Deno.test("a title above the head line is left out with a word, and a row there is not", async () => {
  const file = `Visits,June\n\n${HEAD}\nlea,visits,3\n`;
  const { notes } = await openRows(pieces(file));
  assert.deepEqual(notes, ["Line 1 precedes the header line: skipped"]);
  assert.deepEqual(await readAll(file), [[4, "lea|visits|3"]]);
  assert.deepEqual(await readAll(`bo,visits,4\n${HEAD}\nlea,visits,3`), [
    [1, "The line precedes the header line"],
    [3, "lea|visits|3"],
  ]);
  assert.deepEqual(await readAll("Visits in June\nlea,visits,3\nbo,visits,4"), [
    [1, "The line precedes the rows and is not a row"],
    [2, "lea|visits|3"],
    [3, "bo|visits|4"],
  ]);
  const twice = `${HEAD}\nlea,visits,3\n,,\n${HEAD}\nbo,visits,4\n`;
  assert.deepEqual(await readAll(twice), [[2, "lea|visits|3"], [5, "bo|visits|4"]]);
});

Deno.test("a table with columns of its own is refused, and read with a key column", async () => {
  const file = "sku,title,price\nA-1,Chair,49.90\nA-2,,120\n";
  await assert.rejects(
    readAll(file),
    /sku, title, price\. With --key "sku" each cell .*\(A-1, title\) => Chair, \(A-1, price\) => 49\.90/,
  );
  assert.deepEqual(await readAll(file, { key: "SKU" }), [
    [2, "A-1|title|Chair"],
    [2, "A-1|price|49.90"],
    [3, "A-2|title|"],
    [3, "A-2|price|120"],
  ]);
  await assert.rejects(
    readAll(file, { key: "id" }),
    /There is no column "id"; the columns are "sku", "title"/,
  );
  assert.equal((await readAll(file, { hasNoHead: true }))[0]![1], "sku|title|price");
  // A word above numbers, more columns than a row has, and a fourth one that would be taken for a ttl.
  for (
    const own of [
      "Kunde;Ort;Umsatz\n17;Gent;3\n18;Aalst;5",
      "a,b,c,d,e\n1,2,3,4,5",
      "p,q,r,age\nx,y,z,31",
    ]
  ) {
    await assert.rejects(readAll(own), /looks like a header/, own);
  }
  const empty = await readAll(`${file},Lamp,9\n`, { key: "sku" });
  assert.deepEqual(empty.at(-1), [4, 'The key column "sku" is empty']);
});

Deno.test("rows without a head line are rows, whatever their words are", async () => {
  for (const file of ["lea,name,Lea\nbo,name,Bo", "name,first,Lea\nname,last,Vos", "id,next,7"]) {
    assert.equal((await readAll(file)).length, file.split("\n").length, file);
  }
  const { notes } = await openRows(pieces("lea,age,31"));
  assert.deepEqual(notes, ['There is no header line; the first row is "lea", "age", "31"']);
});

Deno.test("a quote that is never closed, and a line without an end, take no more memory than a row", async () => {
  const open = await readAll(`h1,s,a\nh2,s,"5\nh3,s,a\n`);
  assert.deepEqual(open[1], [
    2,
    "A closing quote is missing; nothing from this line onward was stored",
  ]);
  let read = 0;
  async function* endless(begin: string, filler: string) {
    yield utf8(begin);
    const filled = utf8(filler.padEnd(1 << 20, "x"));
    for (read = 0; read < 200; read++) yield filled;
  }
  const said = [];
  for await (const record of (await openRows(endless('h1,s,a\nh2,s,"', "\n"))).records) {
    said.push([record.line, record.problem.slice(0, 26)]);
  }
  assert.deepEqual(said, [[1, ""], [2, "A closing quote is missing"]]);
  assert.ok(read < 130, `${read} MiB were read of a field that no row has`);
  const problems = [];
  for await (const { problem } of (await openRows(endless("h1,s,a\nh2,s,", ""))).records) {
    problems.push(problem);
  }
  assert.deepEqual(problems, [
    "",
    "The line is longer than 128 MiB, which exceeds any row; nothing from this line onward was stored",
  ]);
});

Deno.test("records may go on over lines, and keep the line ends inside of their fields", async () => {
  const file = 'value,hash_key\r\n"one\r\ntwo\r\n",h\r\n\r\nplain,h\r\n"a\nb\r",h\r\n"\r\n",h\r';
  assert.deepEqual(await readAll(file), [
    [2, "h||one\r\ntwo\r\n"],
    [6, "h||plain"],
    [7, "h||a\nb\r"],
    [9, "h||\r\n"],
  ]);
  assert.deepEqual(await readAll('a,b,"x, ""y""\nz"\nc,d,e,60\n\nf\n'), [
    [1, 'a|b|x, "y"\nz'],
    [3, "c|d|e|60"],
    [5, 'Field "value" is missing'],
  ]);
  assert.deepEqual(await readAll('"a""b",,c\na,b,'), [[1, 'a"b||c'], [2, "a|b|"]]);
  const lines = 100_000;
  const [[, long]] = await readAll(`h,s,"${"x\n".repeat(lines)}"\n`) as [[number, string]];
  assert.equal(long.length, 4 + 2 * lines, "in time that grows with the length");
});

Deno.test("A quote is text in a field without quotes, and an error in a quoted one", async () => {
  assert.deepEqual(await readAll('h5,s,5" disk\nh6,s,b\nh9,s,3" disk'), [
    [1, 'h5|s|5" disk'],
    [2, "h6|s|b"],
    [3, 'h9|s|3" disk'],
  ]);
  assert.deepEqual(await readAll('h1,s,"5" disk,"and\nmore"\nh3,s,a\n'), [
    [1, 'A quote within a quoted field must be written as "" (the record continues to line 2)'],
    [3, "h3|s|a"],
  ]);
});

Deno.test("what a file is is found in time that grows with its length", async () => {
  for (const filler of ["\n", "[\n", '"\n', "{ ", ",", "sep=;\n"]) {
    const before = cpuUsage();
    const said = await readAll(filler.repeat(60_000).slice(0, 60_000)).catch(() => []);
    assert.ok(said.length <= 60_000);
    // CPU time does not depend on other processes. A quadratic search would take minutes.
    assert.ok(cpuUsage(before).user < 20e6, JSON.stringify(filler));
  }
});

Deno.test("a column is left out by the name that the file gives it, also if it is a field of rows", async () => {
  const file = "user,sort_key,ttl,value\nada,a,60,1\nuser,sort_key,ttl,value\nbo,b,60,2\n";
  const options = { renamed: new Map([["user", "hash_key"]]), ignored: ["TTL", "sort_key"] };
  assert.deepEqual(await readAll(file, options), [[2, "ada||1"], [4, "bo||2"]]);
  const json = '{"hash_key":"ada","sort_key":"a","value":"1"}';
  assert.deepEqual(await readAll(json, { ignored: ["sort_key"] }), [[1, "ada||1"]]);
});

Deno.test("keys keep all their digits, or are refused", async () => {
  const ids = ["248480010225057793", "248480010225057794"];
  const file = ids.map((id) => `${id},a,${id}\n`).join("");
  assert.deepEqual(await readAll(file), ids.map((id, i) => [i + 1, `${id}|a|${id}`]));
  const json = ids.map((id) => `{"hash_key":${id},"value":${id}}\n`).join("");
  assert.deepEqual(await readAll(json), ids.map((id, i) => [i + 1, `${id}||${id}`]));
  const saved = "id;visits\n2,4848E+17;1,5E+20\n7;8\n";
  const [[line, problem], other] = await readAll(saved, { key: "id" }) as [
    [number, string],
    unknown,
  ];
  assert.match(problem, /^The key 2,4848E\+17 has lost its last digits in a spreadsheet/);
  assert.deepEqual([line, other], [2, [3, "7|visits|8"]]);
});

Deno.test("an empty file is said to be empty, whatever was asked of it", async () => {
  for (const file of ["", "\n\n", "\ufeff"]) {
    await assert.rejects(readAll(file, { key: "id" }), /^Error: The file is empty$/);
    assert.deepEqual(await readAll(file), []);
  }
});

Deno.test("quotes are those of RFC 4180, or of Spark", async () => {
  // Spark's documentation: "escape" is a backslash unless told otherwise, and escapes itself.
  const rows = [
    String.raw`ada,json,"{\"a\":\"C:\\dir\",\"b\":1}"`,
    String.raw`ada,end,"said \"hi\""`,
    String.raw`bo,path,C:\\dir`,
    String.raw`bo,dir,"a, C:\\"`,
    String.raw`bo,next,"x, \d"`,
  ];
  const expected = [
    String.raw`ada|json|{"a":"C:\dir","b":1}`,
    `ada|end|said "hi"`,
    String.raw`bo|path|C:\\dir`,
    "bo|dir|a, C:\\",
    String.raw`bo|next|x, \d`,
  ];
  for (const head of ["", `${HEAD}\n`]) {
    const file = `${head}${rows.join("\n")}\n`;
    await assert.rejects(readAll(file), /add --dialect spark/);
    const said = (await readAll(file, { dialect: "spark" })).map(([, row]) => row);
    assert.deepEqual(said, expected);
  }
  const plain = String.raw`ada,dir,"C:\a, b\"` + '\nada,say,"a ""\\"" b"\n';
  assert.deepEqual(await readAll(plain), [[1, "ada|dir|C:\\a, b\\"], [2, 'ada|say|a "\\" b']]);
});

Deno.test("what pandas adds to a file is left out with a word, or told", async () => {
  const read = async (file: string, key?: string) => {
    const { notes } = await openRows(pieces(file), { key });
    return [notes.join(), (await readAll(file, { key })).map(([, row]) => row).join()];
  };
  const [index, rows] = await read(`,${HEAD}\n0,lea,age,31\n7,bo,age,32\n`);
  assert.match(index!, /^The first column is unnamed .*: skipped$/);
  assert.equal(rows, "lea|age|31,bo|age|32");
  const [both, cells] = await read(",id,age\n0,101.0,31\n1,102.0,32\n", "id");
  assert.match(both!, /skipped,Keys have a fractional part, as in 101\.0, which is kept; some /);
  assert.equal(cells, "101.0|age|31,102.0|age|32");
  const [none, named] = await read(`,${HEAD}\nx,lea,age,31\n`);
  assert.equal(none, "");
  assert.match(named!, /"" is not among the row fields/);
});

const TABS = "hash_key\tsort_key\tvalue\n";
const rowsIn = async (file, options) => (await readAll(file, options)).map(([, row]) => row);

Deno.test("Text between tabs is literal", async () => {
  const values = ['{"name":"Ann","n":[1,2]}', '5" disk', "C:\\new", "a,b;c,d", 'Vinyl 12"', " x "];
  for (const head of [TABS, ""]) {
    for (const end of ["\n", "\r\n"]) {
      const file = (head + values.map((value) => `k\ts\t${value}\n`).join("")).replaceAll(
        "\n",
        end,
      );
      assert.deepEqual(await rowsIn(file), values.map((value) => `k|s|${value}`));
    }
  }
  assert.deepEqual(await rowsIn("Vos, Lea\tcity\tGent\n"), ["Vos, Lea|city|Gent"]);
  await assert.rejects(readAll("Vos, Lea\tcity\tGent, BE\n"), /may be "," or "\\t"/);
});

Deno.test("A key and a list are not split at the commas of the list", async () => {
  const file = "d1\t[1,2,3]\nd2\t[4,5,6]\n";
  await assert.rejects(readAll(file), /With --no_header line 1 is a row too, of a hash key and a/);
  assert.deepEqual(await rowsIn(file, { hasNoHead: true }), ["d1||[1,2,3]", "d2||[4,5,6]"]);
  assert.deepEqual(await rowsIn("d1\t[1,2,3]"), ['Field "value" is missing']);
  await assert.rejects(readAll(file.replaceAll("\t", ";")), /may be "," or ";"/);
  assert.deepEqual(await rowsIn("a,s,x\ty\nb,s,z\n"), ["a|s|x\ty", "b|s|z"]);
});

Deno.test("A leading quote or \\N between tabs is refused until a dialect is specified", async () => {
  const quotes = `${TABS}a\ts\t"Quiet\nb\ts\tVinyl 12"\n`;
  await assert.rejects(readAll(quotes), /Line 2 .* --dialect csv .* --dialect plain/);
  assert.deepEqual(await rowsIn(quotes, { dialect: "plain" }), ['a|s|"Quiet', 'b|s|Vinyl 12"']);
  assert.deepEqual(await rowsIn(quotes, { dialect: "csv" }), ["a|s|Quiet\nb\ts\tVinyl 12"]);
  await assert.rejects(readAll('"hash_key"\t"value"\n1\t2\n'), /Line 1 .* --dialect csv/);

  const copy = `${TABS}a\t\\N\tone\\ntwo\\t\\\\N\nb\ts\t\\N\nc\ts\t\\101\n`;
  await assert.rejects(readAll(copy), /Line 2 has the field \\N: add --dialect postgres/);
  assert.equal((await rowsIn(copy, { dialect: "plain" }))[1], "b|s|\\N");
  assert.deepEqual(await rowsIn(copy, { dialect: "postgres" }), [
    "a||one\ntwo\t\\N",
    'Field "value" is missing',
    'The escape "\\1" is not supported: export the data as CSV',
  ]);
});

Deno.test("An ambiguous field far into a file stops the reading exactly there", async () => {
  const { records } = await openRows(pieces(`${"a\ts\tv\n".repeat(20_000)}b\ts\t"x\nc\ts\ty"\n`));
  let count = 0;
  await assert.rejects(async () => {
    for await (const _ of records) count++;
  }, /Line 20001 .* read the whole file again/);
  assert.equal(count, 20_000);
});

Deno.test("Line ends may be mixed, and records and their lines do not depend on chunks", async () => {
  const block = '\ufeffa,s,1\r\nb,s,"2\r"\r\nc,s,3"\r\n\nd,s,"x\n""\r\ny"\n';
  const rows = [[1, "\ufeffa|s|1"], [2, "b|s|2\r"], [3, 'c|s|3"'], [5, 'd|s|x\n"\r\ny']];
  const expected = Array.from({ length: 5000 }).flatMap((_, i) =>
    rows.map(([line, row]) => [1 + 7 * i + line, row])
  );
  assert.deepEqual(await readAll(`${HEAD}\n${block.repeat(5000)}`), expected);
});

Deno.test("If the header has spaces after its separators, those of the rows are dropped", async () => {
  const lines = ['a, s,"x, y"', 'b,s,  " x,\n ""y"", z"', 'c, 5" disk, v', "d, s,"];
  const rows = ["a|s|x, y", 'b|s| x,\n "y", z', 'c|5" disk|v', "d|s|"];
  const file = `hash_key, sort_key, value\n${`${lines.join("\r\n")}\n`.repeat(2000)}`;
  assert.deepEqual(await rowsIn(file), Array(2000).fill(rows).flat());
  await assert.rejects(readAll(" hash_key | value\n----------+------\n a        | 1\n"), /--csv/);
});

Deno.test("An exact column name wins, and a repeated one is refused", async () => {
  const files = ["userId,user_id,age\n1,2,3\n", '{"userId":"1","user_id":"2","age":"3"}'];
  for (const file of files) {
    assert.deepEqual(await rowsIn(file, { key: "user_id" }), ["2|userId|1", "2|age|3"]);
    assert.deepEqual(await rowsIn(file, { key: "userId", ignored: ["user_id"] }), ["1|age|3"]);
    assert.deepEqual(await rowsIn(file, { key: "age", ignored: ["userId"] }), ["3|user_id|2"]);
    assert.match(`${await rowsIn(file, { key: "USERID" }).catch(String)}`, /use the exact name/);
  }
  const twice = "id,phone,age,phone,,\n1,2,3,4,,\n";
  await assert.rejects(readAll(twice, { key: "id" }), /"phone" appears twice/);
  assert.deepEqual(await rowsIn(twice, { key: "id", ignored: ["phone"] }), ["1|age|3"]);
  await assert.rejects(readAll("id,id\n1,2\n", { key: "id" }), /"id" appears twice/);
  assert.deepEqual(await rowsIn("id,a,A\n1,2,3\n", { key: "id" }), ["1|a|2", "1|A|3"]);
});
