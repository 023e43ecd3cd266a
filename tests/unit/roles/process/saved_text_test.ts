// Files that people write for the product, saved as editors and Windows do it.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { loadSettings } from "../../../../src/config/load.ts";
import { readPassword } from "../../../../roles/process/client_security.ts";
import { readText } from "../../../../roles/process/saved_text.ts";
import { readSecret } from "../../../../roles/process/security.ts";
import { readClusters } from "../../../../roles/shell/connections.ts";
import { History } from "../../../../roles/shell/history.ts";
import { readState } from "../../../../roles/tools/onebox/state.ts";
import { latin1, utf16 } from "../rows/row_files.ts";

/** Reads a file that holds these bytes. */
function reading<T>(bytes: Uint8Array, read: (path: string) => T): T {
  const path = Deno.makeTempFileSync({ prefix: "pegasus-text-" });
  try {
    Deno.writeFileSync(path, bytes);
    return read(path);
  } finally {
    Deno.removeSync(path);
  }
}

/** The same text in the forms that editors, Windows and old Macs give it. */
function forms(text: string): Uint8Array[] {
  const marked = `\ufeff${text}`;
  const ends = ["\n", "\r\n", "\r"].map((end) => utf8(text.replaceAll("\n", end)));
  return [...ends, utf8(marked), utf16(marked), utf16(marked, true)];
}

Deno.test("settings, names of clusters, passwords and secrets are read however they were saved", () => {
  for (const bytes of forms('# K\u00f6ln\nlisten = "10.0.0.1:34601"\nlog-level = "warn"\n')) {
    const loaded = reading(bytes, (path) => loadSettings("meta", ["--config", path], readText));
    assert.equal(loaded.kind, "settings");
    if (loaded.kind === "settings") assert.equal(loaded.settings.process.logLevel, "warn");
  }
  for (const bytes of forms("east e1:1,e2:1\nwest w1:1\n")) {
    const names = readClusters(reading(bytes, readText)).map(({ name }) => name);
    assert.deepEqual(names, ["east", "west"]);
  }
  const secret = "correct horse battery";
  for (const bytes of forms(`${secret}\n`)) {
    assert.equal(reading(bytes, readPassword), secret);
    assert.equal(reading(bytes, (path) => readSecret(path, "cluster-secret-file")), secret);
  }
  assert.equal(reading(utf8(`${secret}\n \n\n`), readPassword), secret, "empty lines behind it");
  assert.equal(reading(utf8(" a b \n"), readPassword), " a b ", "blanks count");
});

/** What is wrong with a settings file. */
function problemsOf(bytes: Uint8Array): string {
  const loaded = reading(bytes, (path) => loadSettings("meta", ["--config", path], readText));
  return loaded.kind === "invalid" ? loaded.problems.join("\n") : loaded.kind;
}

Deno.test("A settings file in another encoding is refused with the remedy", () => {
  const text = 'data-dir = "/data/M\xfcller"\n';
  assert.match(problemsOf(latin1(text)), /is not UTF-8: save it as UTF-8$/);
  assert.match(
    problemsOf(utf16('log-level = "warn"')),
    /without a byte-order mark: save it as UTF-8$/,
  );
});

Deno.test("A binary secret keeps the value that servers derive from it", () => {
  const bytes = latin1("\x80\0\rabc\xff0123456789abcdef\n");
  const secret = "\ufffd\0\nabc\ufffd0123456789abcdef";
  assert.equal(reading(bytes, (path) => readSecret(path, "cluster-secret-file")), secret);
  assert.equal(reading(bytes, readPassword), secret);
});

Deno.test("a character of a settings file that only looks right is named", () => {
  assert.match(
    problemsOf(utf8("listen = \u201ca:1\u201d")),
    /"\u201c" \(U\+201C\) only looks like "$/,
  );
  assert.match(problemsOf(utf8('listen =\u00a0"a:1"')), /\(U\+00A0\) only looks like a blank$/);
  assert.doesNotMatch(problemsOf(utf8("listen = a:1")), /looks like/);
});

Deno.test("the shell's history and the state of a onebox are read after an editor has saved them", () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-text-" });
  const before = Deno.env.get("PEGASUS_HISTORY");
  Deno.env.set("PEGASUS_HISTORY", `${dir}/history`);
  try {
    for (const bytes of forms("use t\nls\n")) {
      Deno.writeFileSync(`${dir}/history`, bytes);
      assert.deepEqual(new History().options.history, ["ls", "use t"]);
    }
    for (const bytes of forms('{"version": 1,\n"servers": []}\n')) {
      Deno.writeFileSync(`${dir}/onebox.json`, bytes);
      assert.deepEqual(readState(dir).servers, []);
    }
  } finally {
    if (before === undefined) Deno.env.delete("PEGASUS_HISTORY");
    else Deno.env.set("PEGASUS_HISTORY", before);
    Deno.removeSync(dir, { recursive: true });
  }
});
