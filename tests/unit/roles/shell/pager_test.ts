// The pager of the prompt: what is shown before a key is asked for, and what every key does.

import assert from "node:assert/strict";
import { type Key, Pager } from "../../../../roles/shell/pager.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { Connections } from "../../../../roles/shell/connections.ts";
import { Runner } from "../../../../roles/shell/runner.ts";
import { memoryIo } from "./fake_shell.ts";
import { waitFor } from "../../../support/wait.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

/** A user at a screen of 5 rows and 20 columns. */
class Reader {
  readonly #memory = memoryIo();
  take: ((key: Key) => void) | undefined;
  rows = 5;
  readonly io = this.#memory.io;
  readonly screen = {
    size: () => ({ rows: this.rows, columns: 20 }),
    takeKeys: (take: (key: Key) => void) => {
      this.take = take;
      return () => void (this.take = undefined);
    },
  };

  /** What was shown since the last call, without the bar. */
  shown(): string {
    const { printed } = this.#memory;
    // deno-lint-ignore no-control-regex
    const text = (printed.out + printed.err).replace(/\r\x1b\[K[^\n\r]*(?=\r|$)|\r\x1b\[K/g, "");
    printed.out = printed.err = "";
    return text;
  }

  press(...texts: string[]): void {
    const names: Record<string, string> = { " ": "space", "\r": "return", "\x03": "ctrl-c" };
    for (const text of texts) this.take!({ name: names[text] ?? text, text });
  }
}

const numbers = (from: number, to: number) =>
  Array.from({ length: to - from + 1 }, (_, i) => `${from + i}\n`).join("");

virtualTest("A pager shows a screen, and more for every key", async () => {
  const reader = new Reader();
  const pager = new Pager(reader.io, reader.screen, new AbortController().signal, () => {});
  pager.io.out(numbers(1, 4));
  assert.equal(reader.shown(), numbers(1, 4));
  assert.equal(reader.take, undefined, "what fits needs no key");
  pager.io.out(numbers(5, 40));
  assert.equal(reader.shown(), "");
  reader.press(" ");
  assert.equal(reader.shown(), numbers(5, 8));
  reader.press("\r");
  assert.equal(reader.shown(), "9\n");
  reader.press("/", "2", "0", "\r");
  assert.equal(reader.shown(), `...\n${numbers(20, 22)}`);
  reader.press("x", "G");
  assert.equal(reader.shown(), numbers(23, 40));
  await pager.finish();
  assert.equal(reader.take, undefined);
});

virtualTest("A long line counts as the rows it takes", () => {
  const reader = new Reader();
  const pager = new Pager(reader.io, reader.screen, new AbortController().signal, () => {});
  pager.io.out(`${"x".repeat(60)}\n\x1b[31mred\x1b[39m\n${numbers(1, 3)}`);
  assert.equal(reader.shown(), `${"x".repeat(60)}\n\x1b[31mred\x1b[39m\n`);
});

virtualTest(
  "A command that prints rows waits for its reader, and ends when no more is wanted",
  async () => {
    const fake = new FakeCluster();
    fake.addTable("t", 4);
    const reader = new Reader();
    const connections = new Connections(() => new Cluster(fake, { meta: ["m1:1"] }), ["m1:1"], []);
    const runner = new Runner(reader.io, connections, {
      tableName: "t",
      timeoutMs: 1000,
      escapeAll: false,
      json: false,
      yes: false,
      stopAtMissing: false,
      isLeaving: false,
    });
    const words = Array.from({ length: 50 }, (_, i) => `s${String(i).padStart(2, "0")} v`);
    assert.equal(await runner.run(`multi_set h ${words.join(" ")}`, false), 0);
    reader.shown();
    runner.screen = reader.screen;
    const asked = async () => {
      await waitFor(() => reader.take !== undefined);
    };
    const rows = (text: string) => text.split("\n").filter((line) => line.includes("=>")).length;
    let run = runner.run("hash_scan h; version", false);
    await asked();
    assert.equal(rows(reader.shown()), 4);
    reader.press("q");
    assert.equal(await run, 0);
    assert.match(reader.shown(), /^\d+\.\d+\.\d+.*\n$/, "what follows is run");
    run = runner.run("hash_scan h; version", false);
    await asked();
    reader.press("\x03");
    await run;
    assert.match(reader.shown(), /interrupted\n1 command after "hash_scan" was not run/);
    for (const line of ["hash_scan h --json", "pager off; hash_scan h"]) {
      await runner.run(line, false);
      assert.match(reader.shown(), /s49/, line);
    }
    await connections.close();
  },
);
