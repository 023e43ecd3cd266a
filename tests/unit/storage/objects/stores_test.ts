// The operator's file of stores: what is wrong in it is said with file, line and cause.

import { assertEquals, assertMatch, assertThrows } from "@std/assert";
import { utf8 } from "../../../../src/base/bytes.ts";
import {
  removeEmptyStore,
  storeFlags,
  takeOverStore,
} from "../../../../roles/tools/onebox/own_store.ts";
import { openStore } from "../../../../roles/process/backup_stores.ts";
import { MARK } from "../../../../storage/objects/directory_store.ts";
import { StoreProblem } from "../../../../storage/objects/object_store.ts";
import { claimStore } from "../../../../storage/objects/store_owner.ts";
import { Stores } from "../../../../storage/objects/stores.ts";
import { put, refuses } from "../../../conformance/object_store_suite.ts";

function problemOf(text: string): string {
  const problem = assertThrows(() => new Stores("/s.toml", () => text), StoreProblem);
  assertEquals(problem.kind, "denied");
  return problem.message;
}

Deno.test("a store is opened by its name, from a file saved by any editor", async () => {
  const dir = await Deno.makeTempDir();
  try {
    await Deno.writeTextFile(`${dir}/${MARK}`, "");
    const file = `${dir}/stores.toml`;
    await Deno.writeTextFile(file, `\ufeff# Ours\r\n[local]\r\nurl = "file://${dir}/"\r\n`);
    await put(await openStore(file, "local", "east"), "a/b", utf8("x"));
    assertEquals(await Deno.readTextFile(`${dir}/east/a/b`), "x");
    const unknown = await refuses("denied", () => openStore(file, "locl", "east"));
    assertMatch(
      unknown,
      /There is no repository "locl": ".*stores.toml" has local; did you mean "local"/,
    );
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});

Deno.test("without a file, or with one that is not there, it is said what to do", async () => {
  assertMatch(await refuses("denied", () => openStore("", "local", "east")), /"backup-stores"/);
  const text = await refuses("denied", () => openStore("/no/such.toml", "local", "east"));
  assertMatch(text, /Cannot read the repository file "\/no\/such.toml": No such file/);
});

Deno.test("mistakes in the file of stores are told with line and cause", () => {
  const good = '[a]\nurl = "file:///mnt/a"\n\n[b]\n';
  const cases: readonly (readonly [string, RegExp])[] = [
    [
      'url = "file:///x"',
      /line 1: "url" is outside any repository; start one with a line such as \[east\]/,
    ],
    [
      `${good}url = "file://backup"`,
      /"\/s.toml", line 5: the url "file:\/\/backup" is invalid/,
    ],
    [`${good}url = "backup"`, /line 5: the url "backup" must start with one of file:\/\//],
    [`${good}url = 5`, /line 5: the url 5 must start with one of/],
    [`${good}url = "file:///"`, /line 5: the url "file:\/\/\/" is invalid/],
    [`${good}uri = "file:///x"`, /line 4: repository "b" has no "url"/],
    [`${good}url = "file:///x"\nregoin = "x"`, /line 6: unknown key "regoin" in repository "b"/],
    [`${good}url = "s3://xy"`, /line 4: repository "b" has no "endpoint"/],
    [
      `${good}url = "s3://xy"\nendpoint = "s3.x"`,
      /6: invalid value for "endpoint": expected an address such/,
    ],
    [`${good}url = "s3://xy"\nendpoint = "http://u:p@h"`, /line 6: invalid value for "endpoint"/],
    [`${good}url = "s3://xy"\ncredentials-file = "c"`, /line 6: .*expected an absolute path/],
    [`${good}url = "webhdfs://h:1"`, /line 5: .* expected webhdfs:\/\/HOST:PORT\/DIRECTORY/],
    [`${good}url = "webhdfs://h/f"\ndatanodes = ["a", 1]`, /line 6: invalid value for "datanodes"/],
    [`${good}url = "ftp://x"`, /line 5: the url "ftp:\/\/x" must start with one of/],
    [`["a b"]\nurl = "file:///x"`, /line 1: the name "a b" may contain only letters/],
    [`[a]\nurl = “file:///x”`, /2: {2}url[^]*"“" \(U\+201C\) only looks like "/],
    [`${good}url = "file:///x"\n[a]\n`, /\n6: {2}\[a\]/],
  ];
  for (const [text, said] of cases) assertMatch(problemOf(text), said);
});

Deno.test("a onebox has a store of its own, unless its settings name others", async () => {
  const dir = await Deno.makeTempDir();
  try {
    const [flag = ""] = storeFlags(dir, "");
    assertEquals(flag, `--backup-root=${dir}/backup`);
    const file = `${dir}/stores.toml`;
    await put(await openStore(file, "local", "onebox"), "a/b", utf8("x"));
    assertEquals(storeFlags(dir, ""), [flag]);
    assertEquals(removeEmptyStore(dir), `${dir}/backup`);
    storeFlags(dir, "");
    const again = await openStore(file, "local", "onebox");
    assertEquals(await again.get("a/b"), utf8("x"));
    await claimStore(again, "onebox", { store: "former", former: [] });
    takeOverStore(dir, "onebox");
    await claimStore(again, "onebox", { store: "new", former: [] });
    await Deno.remove(`${dir}/backup/onebox`, { recursive: true });
    assertEquals(removeEmptyStore(dir), "");
    assertEquals(await Array.fromAsync(Deno.readDir(dir)), []);
    await Deno.writeTextFile(`${dir}/own.toml`, 'backup-stores = "mine.toml"\n');
    assertEquals(storeFlags(dir, `${dir}/own.toml`), []);
    await Deno.writeTextFile(`${dir}/own.toml`, 'backup-root = "/elsewhere"\n');
    assertEquals(storeFlags(dir, `${dir}/own.toml`), [`--backup-stores=${file}`]);
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});

Deno.test("a file of credentials that cannot be used is named, and its content is not", async () => {
  const open = (credentials: string) => {
    const entry = 'endpoint = "http://127.0.0.1:1"\ncredentials-file = "/c"\n';
    const files = new Map([["/s.toml", `[a]\nurl = "s3://bucket"\n${entry}`], ["/c", credentials]]);
    return new Stores("/s.toml", (path) => files.get(path)!).open("a", "east");
  };
  await open("\nid\r\nse=cret==\n\n");
  for (const bad of ["", "secret", "id\nsecret\nmore", "aws_access_key_id = id\nkey = secret"]) {
    const text = await refuses("denied", () => open(bad));
    assertEquals(
      text,
      'Cannot use the "credentials-file" "/c": expected exactly two lines, the access key ID and ' +
        "its secret",
    );
  }
});

Deno.test("a key file makes a store encrypted, and is told by its id only", async () => {
  const dir = await Deno.makeTempDir();
  try {
    await Deno.writeTextFile(`${dir}/${MARK}`, "");
    const open = (key: string) => {
      const entry = `[a]\nurl = "file://${dir}"\nkey-file = ["${dir}/key"]\n`;
      const readText = (path: string) => path === "/s.toml" ? entry : key;
      return new Stores("/s.toml", readText).open("a", "east");
    };
    await put(await open(`${"ab".repeat(32)}\r\n`), "a/b", utf8("text"));
    assertEquals((await Deno.readTextFile(`${dir}/east/a/b`)).slice(0, 4), "PGBO");
    assertEquals(await (await open("AB".repeat(32))).get("a/b"), utf8("text"));
    const other = await open("cd".repeat(32));
    const text = await refuses("denied", () => other.get("a/b"));
    assertMatch(text, /is encrypted with key [0-9a-f]{16}, but "key-file" has [0-9a-f]{16}$/);
    const bad = await refuses("denied", () => open("ab".repeat(31)));
    assertMatch(bad, /expected 64 hexadecimal digits, as generated by "openssl rand -hex 32"$/);
    assertEquals(/abab|cdcd/.test(text + bad), false);
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});
