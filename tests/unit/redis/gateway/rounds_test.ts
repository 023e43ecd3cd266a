// How pipelines become requests: shared between connections, continued in rounds, and bounded in what they gather.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { OutBuffer } from "../../../../src/base/out_buffer.ts";
import { Refusal } from "../../../../src/redis/evaluator/values/reply.ts";
import { BASE_LIMITS } from "../../../../src/redis/evaluator/values/limits.ts";
import { Conversation } from "../../../../src/redis/gateway/conversation.ts";
import { Talk } from "./talk.ts";

// The fake table has four partitions, chosen by the last character of a key: "a" and "e" share one.

function three() {
  const first = new Talk();
  return {
    talks: [first, new Talk(first.host), new Talk(first.host)],
    table: first.host.tables[0],
  };
}

Deno.test("Connections share a request for each partition, but reads do not share one with writes", async () => {
  const { talks: [a, b, c], table } = three();
  const said = [a.say("SET a 1", "INCR b"), b.say("INCR e", "INCR a"), c.say("GET xa", "GET xe")];
  assert.deepEqual(await Promise.all(said), ["+OK :1", ":1 :2", "$-1 $-1"]);
  assert.deepEqual(table.requests, [["set", "incr", "incr"], ["incr"], ["get", "get"]]);
  table.requests.length = 0;
  await Promise.all([a.say("GET a"), b.say("HGETALL xa")]);
  assert.deepEqual(table.requests, [["hgetall"], ["get"]], "a range may have to be loaded first");
});

Deno.test("A command that fails a shared request fails alone", async () => {
  const { talks: [a, b], table } = three();
  table.forbidden = ["set"];
  const said = await Promise.all([a.say("SET a 1"), b.say("INCR e", "INCR e")]);
  assert.deepEqual(said, ["-NOPERM ada may not write", ":1 :2"]);
});

Deno.test("What a server leaves out is executed once and in order in later rounds", async () => {
  for (const pipelinedMax of [0, 1, 3]) {
    const { talks: [a, b], table } = three();
    table.pipelinedMax = pipelinedMax;
    const counted = (key) => Array(9).fill(`INCR ${key}`);
    const said = await Promise.all([a.say(...counted("a"), "GET a"), b.say(...counted("e"))]);
    const numbers = ":1 :2 :3 :4 :5 :6 :7 :8 :9";
    assert.deepEqual(said, [`${numbers} $1 9`, numbers]);
  }
});

Deno.test("A read is sent again if a write beside it was refused, but not if that may have happened", async () => {
  const { talks: [a], table } = three();
  const run = table.run.bind(table);
  let code = Err.WRONG_CLUSTER;
  table.run = (key, calls) =>
    calls.some(({ name }) => name === "set")
      ? Promise.reject(new StoreError(code, "no"))
      : run(key, calls);
  assert.match(await a.say("GET a", "SET a 1"), /^\$-1 -READONLY /);
  code = Err.TIMEOUT;
  assert.match(await a.say("GET a", "SET a 1"), /^-TRYAGAIN timeout: no -UNKNOWN /);
});

Deno.test("On a full disk, a delete does not fail with the writes that shared its request", async () => {
  const { talks: [a, b], table } = three();
  await a.say("SET a 1", "SET e 1");
  const run = table.run.bind(table);
  let refused = ["set"];
  table.run = (key, calls) =>
    calls.some(({ name }) => refused.includes(name))
      ? Promise.reject(new StoreError(Err.DISK_INSUFFICIENT, "full"))
      : run(key, calls);
  const [stored, deleted] = await Promise.all([b.say("SET xa 1"), a.say("DEL a")]);
  assert.deepEqual([stored.split(" ")[0], deleted], ["-MISCONF", ":1"]);
  assert.match(await a.say("SET xa 1", "DEL e"), /^-MISCONF .* :1$/);
  refused = ["set", "del"];
  assert.match(await a.say("GET a", "DEL a"), /^\$-1 -MISCONF /);
});

const LARGE = 500_000;

async function withLargeValues() {
  const { talks: [talk], table } = three();
  for (const key of "abcd") await talk.say(`SET ${key} ${key.repeat(LARGE)}`);
  table.pipelinedMax = 1;
  let values = 0;
  const run = table.run.bind(table);
  table.run = (key, calls) => (values += calls.length, run(key, calls));
  return { talk, table, valuesRead: () => values };
}

Deno.test("MGET stops gathering values when its reply is too long, and asks for a snapshot", async () => {
  const { talk, table, valuesRead } = await withLargeValues();
  talk.host.rowsMax = 10_000;
  table.snapshot = () => Promise.reject(new Refusal("ERR no snapshot"));
  const said = await talk.say(`MGET ${"a b c d ".repeat(250).trim()}`, "STRLEN a");
  assert.equal(said, `-ERR no snapshot :${LARGE}`);
  assert.ok(valuesRead() <= BASE_LIMITS.replyBytes / LARGE + 8, `${valuesRead()} were read`);
});

Deno.test("A pipeline of large reads writes its replies between rounds, and holds few of them", async () => {
  const { talk, valuesRead } = await withLargeValues();
  const out = new OutBuffer();
  let [written, heldMax] = ["", 0];
  const take = async () => {
    heldMax = Math.max(heldMax, valuesRead() - written.length);
    const bytes = out.take();
    for (let at = 20; at < bytes.length; at += LARGE + 11) {
      written += fromUtf8(bytes.subarray(at, at + 1));
    }
  };
  // The other partitions could run far ahead of the first one.
  const keys = "a".repeat(30) + "bcd".repeat(20);
  const all = [...keys].map((key) => ({ args: [utf8("GET"), utf8(key)], problem: "" }));
  await new Conversation(talk.client, out, () => {}, take).perform(all);
  await take();
  assert.equal(written, keys);
  assert.ok(heldMax <= 16, `${heldMax} values were held`);
});
