// What no recorded Redis says of scripts (golden/scripts.txt): that each of them ends, and what one that fails leaves.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../src/base/bytes.ts";
import { MapContext } from "../map_context.ts";
import { respOf } from "../resp.ts";

function runner() {
  const context = new MapContext();
  return (script: string, ...args: string[]) => {
    const words = [script, String(args.length), ...args].map(utf8);
    return respOf(context.run({ name: "eval", args: words }), 2).trim();
  };
}

Deno.test("scripts: whatever does not end is ended, and cannot go on by itself", () => {
  const run = runner();
  for (
    const script of [
      "while true do end",
      "repeat until false",
      "for i = 1, 1, 0 do end",
      "while true do loadstring(('x = 1 '):rep(1000)) end",
      "return setmetatable({}, {__index = function(t, k) return t[k] .. '' end}).x",
      "while true do struct.pack('c0', ('x'):rep(1e6)) end",
      "while true do pcall(function() while true do end end) end",
      "local function f(n) return n < 2 and n or f(n - 1) + f(n - 2) end return f(90)",
      "local t = {} while true do t[#t + 1] = #t end",
      "local s = '' while true do s = s .. 'xxxxxxxx' end",
      "return ('a'):rep(30000):find(('a?'):rep(30) .. ('a'):rep(30) .. 'b')",
      "while true do redis.call('incr', KEYS[1]) end",
      "while true do string.format('%99d', 1) end",
      "unpack({}, math.huge, math.huge) string.rep('', math.huge) while true do end",
      "while true do local x = 1.5e300 .. '' end",
      "cjson.encode_sparse_array(false, 0) return cjson.encode({[1e12] = 1})",
    ]
  ) {
    const reply = run(script, "n");
    assert.match(reply, /^-ERR .*(aborted after|overflow|too complex)/, script);
  }
  assert.equal(run("return redis.call('exists', KEYS[1])", "n"), ":0", "nothing is done");
});

Deno.test("scripts: long texts and large tables are paid for by every script that goes over them", () => {
  const run = runner();
  const text = "local a = ('1'):rep(4000000) ";
  const table = "local t = {} for i = 1, 50000 do t['k' .. i] = 1 end ";
  for (
    const script of [
      `${text} for i = 1, 20 do redis.sha1hex(a) end`,
      `${text} for i = 1, 20 do redis.call('echo', a) end`,
      `${text} local b = a:sub(2) .. '1' for i = 1, 200 do if a ~= b then return 1 end end`,
      `${text} local t = {} for i = 1, 20 do t[i] = a end return t`,
      `${table} for i = 1, 200 do next(t, 'k40000') next(t, 'k30000') end`,
      "redis.call('set', KEYS[1], ('1'):rep(1000000)) for i = 1, 40 do redis.call('get', KEYS[1]) end",
      "local t, u = {}, {} for i = 1, 1100 do t[i] = 1 u[i] = t end return u",
      "redis.call('set', KEYS[1], ('1'):rep(3000)) for i = 1, 20 do redis.call('lcs', KEYS[1], KEYS[1]) end",
      "return (('a'):rep(30000) .. 'b'):find('^(a*)%1c')",
    ]
  ) assert.match(run(script, "n"), /^-ERR the script was aborted/, script);
  assert.equal(run("return tonumber(('1'):rep(4000000))"), "$-1");
});

Deno.test("scripts: a text may grow piece by piece, and a table become empty", () => {
  const run = runner();
  assert.equal(run("local s = '' for i = 1, 20000 do s = s .. 'x' end return #s"), ":20000");
  assert.equal(run("return #(('x'):rep(20000):gsub('x', 'yy'))"), ":40000");
  const table = "local t = {} for i = 1, 30000 do t['k' .. i] = 1 end ";
  assert.equal(run(`${table} for k in pairs(t) do t[k] = nil end return next(t) == nil`), ":1");
  assert.equal(
    run(`${table} for i = 1, 30000 do if next(t) == nil then return 0 end end return 1`),
    ":1",
  );
});

Deno.test("scripts: functions within functions, and tables within tables, are bounded", () => {
  const run = runner();
  assert.match(run("local function f() return 1 + f() end return f()"), /stack overflow/);
  assert.match(run(`return ${"(".repeat(5000)}1${")".repeat(5000)}`), /too many syntax levels/);
  assert.match(run("local t = {} for i = 1, 20 do t = {t} end return t"), /stack limit/);
  const locals = (count: number) => "local a = 1 ".repeat(count);
  assert.equal(run(`do ${locals(200)} end ${locals(200)} return a`), ":1");
  assert.match(run(locals(201)), /more than 200 local variables/);
  assert.match(run("local t = {} t[1] = t return cjson.encode(t)"), /excessive depth/);
  const wide = `${"(".repeat(80)}f(n - 1)${"+ 1)".repeat(80)}`;
  const deep = `local function f(n) if n == 0 then return 0 end return ${wide} end return f(170)`;
  assert.match(run(deep), /^-ERR the script was aborted, and nothing was written/);
  assert.match(run("return cjson.decode(('['):rep(5000))"), /nested/);
});

Deno.test("scripts: one that fails has changed nothing, one that says so has", () => {
  const run = runner();
  assert.match(run("redis.call('set', KEYS[1], 1) error('late')", "k"), /^-ERR .*late/);
  assert.match(run("redis.call('set', KEYS[1], 1) redis.call('lpush', KEYS[1], 1)", "k"), /WRONGT/);
  assert.equal(run("return redis.call('get', KEYS[1])", "k"), "$-1");
  assert.equal(run("redis.call('set', KEYS[1], 1) return redis.error_reply('NO')", "k"), "-ERR NO");
  assert.equal(run("return redis.call('get', KEYS[1])", "k"), "$1\r\n1");
  // A command that fails within one that goes on has changed nothing either.
  run("redis.call('rpush', KEYS[1], 'x') redis.pcall('lset', KEYS[1], 5, 'y')", "l");
  assert.equal(run("return redis.call('lrange', KEYS[1], 0, -1)", "l"), "*1\r\n$1\r\nx");
});

Deno.test("scripts: random numbers differ each time, unless the script says where they begin", () => {
  const run = runner();
  const script = "return tostring(math.random()) .. tostring(math.random())";
  assert.equal(new Set(Array.from({ length: 20 }, () => run(script))).size, 20);
  const seeded = `math.randomseed(7) ${script}`;
  assert.equal(run(seeded), run(seeded));
  assert.equal(run("return redis.error_reply('')"), "-ERR");
  assert.equal(run("return {{big_number='12'}}"), "*1\r\n$2\r\n12");
  assert.equal(run("return {double=0/0}"), "$3\r\nnan");
  assert.equal(run("return {verbatim_string={format='txt', string='a'}}"), "$1\r\na");
  for (const command of ["'slowlog', 'len'", "'role'", "'subscribe', 'a'"]) {
    assert.match(run(`return redis.call(${command})`, "l"), /not allowed from script/);
  }
  assert.equal(run("cjson.encode_keep_buffer(false) return cjson.encode({1})"), "$3\r\n[1]");
});

/** Needs so many calls within each other, as a database may. */
function callsWithin(count: number): number {
  return count === 0 ? 0 : 1 + callsWithin(count - 1);
}

Deno.test("scripts: one that is too deep ends between commands, never within one", () => {
  let cuts = 0;
  class DeepContext extends MapContext {
    override view(hashKey: Uint8Array) {
      const view = super.view(hashKey);
      const get = (sortKey: Uint8Array) => {
        try {
          callsWithin(200);
        } catch (error) {
          cuts++;
          throw error;
        }
        return view.get(sortKey);
      };
      return { ...view, get };
    }
  }
  const context = new DeepContext();
  const nested = (inner: string, levels: number) =>
    "(".repeat(levels) + inner + "+ 1)".repeat(levels);
  for (let calls = 40; calls < 178; calls++) {
    for (const levels of [0, 20, 40]) {
      const text = `local function f(n)
        if n == 0 then return ${nested("redis.call('incr', KEYS[1])", levels)} end
        return ${nested("f(n - 1)", 60)}
      end return f(${calls})`;
      const args = [text, "1", "k"].map(utf8);
      context.run({ name: "eval", args });
    }
  }
  assert.equal(cuts, 0);
});

Deno.test("scripts: a scan of members has numbers for cursors, in this run and in the next one", () => {
  const context = new MapContext();
  const run = (name: string, ...args: string[]) =>
    respOf(context.run({ name, args: args.map(utf8) }), 2).trim();
  const fields = Array.from({ length: 650 }, (_, i) => `f${i}`);
  run("hset", "h", ...fields.flatMap((field) => [field, "v"]));
  const all = "local cursor, count = '0', 0 repeat " +
    "local page = redis.call('hscan', KEYS[1], cursor, 'count', 100) " +
    "cursor = page[1] count = count + #page[2] / 2 until cursor == '0' return count";
  assert.equal(run("eval", all, "1", "h"), ":650");
  const page = "local page = redis.call('hscan', KEYS[1], ARGV[1], 'count', 100) " +
    "return page[1] .. ' ' .. page[2][1]";
  const seen = new Set<string>();
  let [cursor, pages] = ["0", 0];
  do {
    const [next, first] = run("eval", page, "1", "h", cursor).split("\r\n")[1]!.split(" ");
    assert.match(next!, /^\d{1,16}$/);
    seen.add(first!);
    cursor = next!;
  } while (cursor !== "0" && ++pages < 10);
  assert.equal(seen.size, 7);
});

Deno.test("scripts: the settings of cjson last for one script", () => {
  const run = runner();
  assert.equal(run("return cjson.encode_number_precision(3)"), ":3");
  assert.equal(run("return cjson.encode_number_precision()"), ":14");
});

Deno.test("scripts: there are steps for the work on each argument, and on each element of the longest reply", () => {
  const context = new MapContext();
  const run = (...words: string[]) =>
    respOf(context.run({ name: "eval", args: words.map(utf8) }), 2).trim();
  const ids = Array.from({ length: 1000 }, (_, i) => String(i));
  context.run({ name: "rpush", args: ["list", ...ids].map(utf8) });
  // This is a tenth more than a script gets without them.
  const work = "for i = 1, 1100000 do end return 1";
  assert.match(run(work, "0"), /aborted after 1000\d{3} steps/);
  assert.equal(run(work, "0", ...ids), ":1");
  const read = "redis.call('lrange', KEYS[1], 0, -1)";
  assert.equal(run(`${read} ${work}`, "1", "list"), ":1");
  assert.match(run(`while true do ${read} end`, "1", "list"), /aborted after 1200\d{3} steps/);
});

Deno.test("scripts: acl_check_cmd fails for a permission that the script cannot know", () => {
  const run = runner();
  assert.equal(run("return redis.acl_check_cmd('set', 'k', 'v')"), ":1");
  for (const name of ["CONFIG", "acl", "publish", "flushall"]) {
    assert.match(run(`return redis.acl_check_cmd('${name}')`), /^-ERR .*cannot check/, name);
  }
});
