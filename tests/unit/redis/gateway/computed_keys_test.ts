// Which scripts are known to use only their declared keys.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { COMMANDS } from "../../../../src/redis/evaluator/command_table.ts";
import { mayComputeKeys } from "../../../../src/redis/gateway/execution/computed_keys.ts";

const computes = (script) => mayComputeKeys(COMMANDS.get("eval"), [utf8(script)]);

Deno.test("Scripts that evidently use only KEYS run concurrently in a pipeline", () => {
  for (
    const script of [
      "return 1",
      "redis.call('set', KEYS[1], 0, 'EX', ARGV[2], 'NX') return redis.call('INCRBY', KEYS[1], ARGV[1])",
      'if redis.call("get", KEYS[1]) == ARGV[1] then return redis.pcall("del", KEYS[1]) end',
      "local key = KEYS[1]\nlocal now = redis.call('time')\nredis.call('zadd', key, now[1], ARGV[1])",
      "for i, key in ipairs(KEYS) do redis.call('pexpire', key, ARGV[1]) end return redis.status_reply('OK')",
    ]
  ) assert.equal(computes(script), false, script);
});

Deno.test("Any other script may use undeclared keys", () => {
  for (
    const script of [
      "return redis.call('get', ARGV[1])",
      "return redis.call('get', 'fixed')",
      "return redis.call('get', KEYS[1] .. ':id')",
      "return redis.call('del', KEYS[1], ARGV[1])",
      "return redis.call(unpack(ARGV))",
      "local call = redis.call return call('get', 'a')",
      "local key = KEYS[1] .. ':id'\nreturn redis.call('get', key)",
      "local key = KEYS[1]\nkey = ARGV[1]\nreturn redis.call('get', key)",
      "local key = KEYS[1]\nlocal function f(key) return redis.call('get', key) end",
      "local key = KEYS[1]\nfor _, key in ipairs(ARGV) do redis.call('get', key) end",
      "KEYS[2] = ARGV[1] return redis.call('get', KEYS[2])",
      "return redis.call('sort', KEYS[1], 'by', 'weight:*')",
    ]
  ) assert.equal(computes(script), true, script);
});
