// Texts of scripts between a client and servers that are started anew, or are of an earlier version.

import assert from "node:assert/strict";
import { EMPTY, fromUtf8, utf8 } from "../../../../../src/base/bytes.ts";
import { threadMemory } from "../../../../../src/runtime/thread_memory.ts";
import {
  KeptTexts,
  type ScriptText,
  SentTexts,
} from "../../../../../src/redis/evaluator/commands/scripts/texts.ts";

const TEXT = utf8(`return '${"x".repeat(1000)}'`);
const KEY = new Uint8Array([0, 1, 0x61]);
const REQUEST = {
  keys: [KEY],
  commands: [
    { name: "eval", args: [TEXT, utf8("1"), utf8("a")] },
    { name: "eval", args: [TEXT, utf8("1"), utf8("a"), utf8("b")] },
    { name: "set", args: [utf8("a"), TEXT] },
  ],
  scripts: [] as ScriptText[],
};
const NO_ARGS = { keys: [KEY], commands: [{ name: "eval", args: [] }], scripts: [] };

const sizeOf = ({ commands, scripts }: typeof REQUEST) =>
  [...commands.slice(0, 2).flatMap(({ args }) => args), ...scripts.map(({ text }) => text)]
    .reduce((sum, { length }) => sum + length, 0);

Deno.test("script texts: a server gets each once, and again when it has forgotten it", () => {
  const sent = new SentTexts();
  let server = new KeptTexts(threadMemory.caches.receivedScripts);
  const ask = () => {
    const form = sent.formOf(REQUEST.commands)!;
    const sizes: number[] = [];
    for (;;) {
      const request = form.requestFor(REQUEST, "r1:1");
      sizes.push(sizeOf(request));
      const whole = server.wholeOf(request);
      if (whole !== undefined) {
        assert.deepEqual(whole, REQUEST);
        return sizes.map((size) => size > 1000);
      }
      assert.ok(form.refused("r1:1"));
    }
  };
  assert.deepEqual(ask(), [true]);
  assert.deepEqual(ask(), [false]);
  server = new KeptTexts(threadMemory.caches.receivedScripts);
  assert.deepEqual(ask(), [false, true]);
  assert.deepEqual(ask(), [false]);
});

Deno.test("script texts: a request that had all its texts is not repeated", () => {
  const form = new SentTexts().formOf(REQUEST.commands)!;
  form.requestFor(REQUEST, "r1:1");
  assert.equal(form.refused("r1:1"), false);
});

Deno.test("script texts: no text is kept under the name of another", () => {
  const server = new KeptTexts(threadMemory.caches.receivedScripts);
  const request = new SentTexts().formOf(REQUEST.commands)!.requestFor(REQUEST, "r1:1");
  const [{ name }] = request.scripts as [ScriptText];
  const forged = { ...request, scripts: [{ name, text: utf8("return 'mine'") }] };
  assert.equal(server.wholeOf(forged), undefined);
  assert.equal(server.wholeOf({ ...request, scripts: [{ name, text: EMPTY }] }), undefined);
  assert.equal(fromUtf8(server.wholeOf(request)!.commands[0]!.args[0]!), fromUtf8(TEXT));
});

Deno.test("script texts: short scripts, and commands without arguments, travel as they are", () => {
  assert.equal(new SentTexts().formOf(NO_ARGS.commands), undefined);
  const short = [{ name: "eval", args: [utf8("return 1"), utf8("0")] }];
  assert.equal(new SentTexts().formOf(short), undefined);
});
