// DUMP and RESTORE of every type: what a table gives is what it takes. What a Redis dumps, and that it reads what is given
// here, stands in golden/dump.txt.

import assert from "node:assert/strict";
import { concatBytes, fromHex, utf8 } from "../../../../../src/base/bytes.ts";
import { redisCrc64 } from "../../../../../src/base/crc.ts";
import { planRestore } from "../../../../../src/redis/evaluator/commands/dump/staged_restore.ts";
import type { Reply } from "../../../../../src/redis/evaluator/values/reply.ts";
import { MapContext } from "../map_context.ts";
import { wordsOf } from "../resp.ts";

class Keys {
  readonly context = new MapContext();

  say(line: string, ...more: Uint8Array[]): Reply {
    const [name, ...args] = wordsOf(line);
    return this.context.run({ name: new TextDecoder().decode(name), args: [...args, ...more] });
  }

  dumpOf(key: string): Uint8Array {
    const reply = this.say(`dump ${key}`);
    assert.equal(reply.kind, "bytes");
    return (reply as Extract<Reply, { kind: "bytes" }>).value;
  }
}

Deno.test("dump: the checksum is that of Redis", () => {
  assert.equal(redisCrc64(utf8("123456789")), 0xe9c6d914c4b8d9can);
});

const LONG = "x".repeat(20_000);
const VALUES: readonly (readonly [line: string, read: string])[] = [
  [`set k ${LONG}`, "get k"],
  ['set k "\\xff\\x00\\x0d"', "get k"],
  [`hset k f 1 g ${"y".repeat(70)}`, "hgetall k"],
  ["sadd k a b 3", "smembers k"],
  ["zadd k 1 a -inf b 0.1 c", "zrange k 0 -1 withscores"],
  [`xadd k 5-1 f ${LONG}`, "xinfo stream k full"],
  [`rpush k a ${LONG} a 5`, "lrange k 0 -1"],
];

for (const [make, read] of VALUES) {
  Deno.test(`dump: ${make.slice(0, 20)} comes back whole, with its end`, () => {
    const keys = new Keys();
    keys.say(make);
    keys.say("lpush list 1");
    const before = keys.say(read);
    const payload = keys.dumpOf("k");
    assert.deepEqual(keys.say("restore k 5000", payload, utf8("replace")), {
      kind: "simple",
      text: "OK",
    });
    assert.deepEqual(keys.say(read), before);
    assert.deepEqual(keys.say("pttl k"), { kind: "integer", value: 5000 });
    // No byte of it may be another.
    for (let i = 0; i < payload.length; i += Math.ceil(payload.length / 50)) {
      const broken = payload.with(i, payload[i]! ^ 1);
      assert.equal(keys.say("restore other 0", broken).kind, "error");
    }
    assert.deepEqual(keys.say("exists other"), { kind: "integer", value: 0 });
  });
}

Deno.test("dump: a value becomes the bytes that a Redis has read", () => {
  const golden = Deno.readTextFileSync(new URL("golden/dump.txt", import.meta.url)).split("\n");
  const keys = new Keys();
  const made = golden.filter((line) => / own:/.test(line));
  assert.equal(made.length, 6);
  for (const line of made) {
    keys.say(line);
    const payload = wordsOf(golden[golden.indexOf(line) + 1]!)[3]!;
    assert.deepEqual(keys.dumpOf(line.split(" ")[1]!), payload, line);
  }
});

Deno.test("dump: whatever stands behind a right checksum is read or refused", () => {
  const keys = new Keys();
  let refused = 0;
  for (let form = 0; form < 26; form++) {
    for (let seed = 0; seed < 200; seed++) {
      const size = 1 + seed % 23;
      const body = Uint8Array.from({ length: size + 3 }, (_, i) => (seed * 31 + i * i * 7) & 0xff);
      body[0] = form;
      body.set([9, 0], size + 1);
      const sum = new DataView(new ArrayBuffer(8));
      sum.setBigUint64(0, redisCrc64(body), true);
      const payload = new Uint8Array([...body, ...new Uint8Array(sum.buffer)]);
      const reply = keys.say("restore k 0", payload, utf8("replace"));
      if (reply.kind === "error") refused++;
      else assert.deepEqual(reply, { kind: "simple", text: "OK" });
    }
  }
  assert.ok(refused > 4000);
});

Deno.test("dump: a field that is there twice, and a value of a module, are refused", () => {
  const keys = new Keys();
  const refusalOf = (body: readonly number[]) => {
    const all = Uint8Array.from([...body, 9, 0]);
    const sum = new DataView(new ArrayBuffer(8));
    sum.setBigUint64(0, redisCrc64(all), true);
    return keys.say("restore k 0", new Uint8Array([...all, ...new Uint8Array(sum.buffer)]));
  };
  assert.deepEqual(refusalOf([4, 2, 1, 97, 1, 98, 1, 97, 1, 98]), {
    kind: "error",
    text: "ERR Bad data format",
  });
  assert.match((refusalOf([7, 0]) as { text: string }).text, /a module, which is not supported/);
});

Deno.test("dump: a small payload that becomes millions of elements is refused", () => {
  const elements = 3_000_000;
  const head = new DataView(new ArrayBuffer(8));
  head.setUint32(0, 2, true);
  head.setUint32(4, elements, true);
  // A set of integers as LZF has it: its first bytes, one zero, and copies of the byte before.
  const packed = [7, ...new Uint8Array(head.buffer), 0, 0];
  let left = 2 * elements - 1;
  for (; left >= 264; left -= 264) packed.push(0xe0, 0xff, 0);
  for (; left > 0; left--) packed.push(0, 0);
  const long = (value: number) => [0x80, 0, value >> 16, (value >> 8) & 0xff, value & 0xff];
  const body = Uint8Array.from([
    ...[11, 0xc3, ...long(packed.length), ...long(8 + 2 * elements)],
    ...[...packed, 8, 0],
  ]);
  const sum = new DataView(new ArrayBuffer(8));
  sum.setBigUint64(0, redisCrc64(body), true);
  const payload = concatBytes([body, new Uint8Array(sum.buffer)]);
  assert.ok(payload.length < 100_000);
  assert.deepEqual(new Keys().say("restore k 0", payload), {
    kind: "error",
    text: "ERR the value has more than 300000 elements",
  });
});

Deno.test("dump: a value restored in batches is invisible until the last one, and yields to another writer", () => {
  const items = Array.from({ length: 8 }, (_, i) => new Uint8Array(500_000).fill(i));
  const source = new Keys();
  source.context.run({ name: "rpush", args: [utf8("k"), ...items] });
  const args = [utf8("k"), utf8("5000"), source.say("dump k").value];
  const calls = planRestore(args, () => 2n ** 63n);
  assert.ok(calls.length > 2);
  const keys = new Keys();
  for (const call of calls) {
    assert.deepEqual(keys.say("llen k"), { kind: "integer", value: 0 });
    assert.equal(keys.context.run(call).kind, "simple");
  }
  assert.deepEqual(keys.dumpOf("k"), args[2]);
  assert.deepEqual(keys.say("pttl k"), { kind: "integer", value: 5000 });
  assert.match((keys.context.run(calls[0]!) as { text: string }).text, /^BUSYKEY/);

  const other = new Keys();
  other.context.run(calls[0]!);
  other.say("rpush k mine");
  assert.match((other.context.run(calls[1]!) as { text: string }).text, /^TRYAGAIN/);
  assert.deepEqual(other.say("llen k"), { kind: "integer", value: 1 });
});

Deno.test("dump: a hash with field TTLs is restored from a payload of Valkey 9.1", () => {
  const keys = new Keys();
  const payload = fromHex(
    "16020161c00100409452a30300000162c002ffffffffffffffff5000d7c8efad4b632bce",
  )!;
  assert.deepEqual(keys.say("restore k 0", payload), { kind: "simple", text: "OK" });
  const times = keys.say("hpexpiretime k fields 2 a b").items.map(({ value }) => value);
  assert.deepEqual(times, [4e12, -1]);
});
