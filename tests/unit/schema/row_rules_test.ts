// The variable `user_specified_compaction` as users of the original write it, and what it refuses.

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { readRowRules } from "../../../src/schema/row_rules.ts";
import { envProblem, parseTableEnvs } from "../../../src/schema/table_envs.ts";
import { EPOCH_2016_SECONDS } from "../../../src/schema/value_format.ts";

/** As the original's tools write it. */
const KNOWN_GOOD = JSON.stringify({
  ops: [
    {
      type: "COT_DELETE",
      params: "",
      rules: [{
        type: "FRT_HASHKEY_PATTERN",
        params: '{"pattern":"hashkey","match_type":"SMT_MATCH_PREFIX"}',
      }],
    },
    {
      type: "COT_UPDATE_TTL",
      params: '{"type":"UTOT_FROM_NOW","value":10000}',
      rules: [
        {
          type: "FRT_HASHKEY_PATTERN",
          params: '{"pattern":"hashkey","match_type":"SMT_MATCH_ANYWHERE"}',
        },
        {
          type: "FRT_SORTKEY_PATTERN",
          params: '{"pattern":"sortkey","match_type":"SMT_MATCH_POSTFIX"}',
        },
        { type: "FRT_TTL_RANGE", params: '{"start_ttl":0,"stop_ttl":2000}' },
      ],
    },
  ],
});

/** One operation; its parts can be replaced. */
function text(operation: Record<string, unknown>): string {
  const rules = [{ type: "FRT_TTL_RANGE", params: '{"start_ttl":0,"stop_ttl":0}' }];
  return JSON.stringify({ ops: [{ type: "COT_DELETE", params: "", rules, ...operation }] });
}

const rule = (type: string, params: unknown) => text({ rules: [{ type, params }] });
const end = (params: string) => text({ type: "COT_UPDATE_TTL", params });

Deno.test("readRowRules reads what the original's tools write", () => {
  const rules = readRowRules(KNOWN_GOOD);
  assert(typeof rules !== "string", String(rules));
  assert.deepEqual(rules.operations, [
    {
      action: { kind: "remove" },
      rules: [{ on: "hashKey", pattern: utf8("hashkey"), match: "prefix" }],
    },
    {
      action: { kind: "fromNow", seconds: 10_000 },
      rules: [
        { on: "hashKey", pattern: utf8("hashkey"), match: "anywhere" },
        { on: "sortKey", pattern: utf8("sortkey"), match: "postfix" },
        { on: "life", min: 0, max: 2000 },
      ],
    },
  ]);
  assert.notEqual(rules.signature, 0);
});

Deno.test("readRowRules reads every way to set an end, and a list without operations", () => {
  const action = (params: string) => {
    const rules = readRowRules(end(params));
    assert(typeof rules !== "string", String(rules));
    return rules.operations[0]!.action;
  };
  const at = EPOCH_2016_SECONDS + 5;
  assert.deepEqual(action('{"type":"UTOT_FROM_CURRENT","value":0}'), {
    kind: "fromCurrent",
    seconds: 0,
  });
  assert.deepEqual(action(`{"type":"UTOT_TIMESTAMP","value":${at}}`), { kind: "at", seconds: 5 });
  assert.deepEqual(readRowRules('{"ops":[]}'), { operations: [], signature: 0 });
});

Deno.test("readRowRules refuses all of a text of which a part cannot be read, and names the place", () => {
  const key = "FRT_HASHKEY_PATTERN";
  const cases: [text: string, problem: RegExp][] = [
    ["", /^the value is not JSON: /],
    ["[]", /^the value is not an object with the field "ops"/],
    ["{}", /^the value has no field "ops": expected a list/],
    ['{"ops":{}}', /^ops is \{\}: expected a list/],
    ['{"ops":[7]}', /^ops\[0\] is not an object/],
    [
      text({ type: "delete" }),
      /^ops\[0\]\.type is "delete": expected COT_DELETE or COT_UPDATE_TTL/,
    ],
    [text({ rules: [] }), /^ops\[0\]\.rules is empty: expected at least one rule/],
    [text({ type: "COT_UPDATE_TTL" }), /^ops\[0\]\.params is not JSON: /],
    [end('{"type_xxx":"UTOT_FROM_NOW","value":1}'), /^ops\[0\]\.params has no field "type"/],
    [end('{"type":"UTOT_FROM_NOW"}'), /^ops\[0\]\.params has no field "value": expected seconds/],
    [end('{"type":"UTOT_FROM_NOW","value":-1}'), /^ops\[0\]\.params\.value is -1: expected/],
    [end('{"type":"UTOT_TIMESTAMP","value":86400}'), /expected Unix seconds after 2016-01-01/],
    [
      rule("FRT_KEY", "{}"),
      /^ops\[0\]\.rules\[0\]\.type is "FRT_KEY": expected FRT_HASHKEY_PATTERN, /,
    ],
    [rule(key, { pattern: "a" }), /rules\[0\]\.params is .*: expected a string that contains JSON/],
    [
      rule(key, '{"pattern":"a","match_type":"prefix"}'),
      /match_type is "prefix": .*SMT_MATCH_PREFIX/,
    ],
    [rule(key, '{"pattern":"","match_type":"SMT_MATCH_PREFIX"}'), /pattern is empty: no row could/],
    [rule("FRT_TTL_RANGE", '{"start_ttl":9,"stop_ttl":0}'), /start_ttl 9 is above stop_ttl 0/],
    [rule("FRT_TTL_RANGE", '{"start_ttl":9}'), /rules\[0\]\.params has no field "stop_ttl"/],
  ];
  for (const [given, problem] of cases) {
    const rules = readRowRules(given);
    assert(typeof rules === "string", `taken: ${given}`);
    assert.match(rules, problem);
  }
});

Deno.test("The variable is refused when it is set, and counts as not set where an older version let it in", () => {
  const name = "user_specified_compaction";
  assert.equal(envProblem(name, KNOWN_GOOD), undefined);
  const bad = text({ rules: [] });
  assert.match(
    envProblem(name, bad)!,
    /^Table setting "user_specified_compaction": ops\[0\]\.rules/,
  );
  assert.match(envProblem(name, `{"ops":[${" ".repeat(20_000)}]}`)!, /at most 16384 characters/);
  assert.equal(parseTableEnvs(new Map([[name, bad]])).rowRules.operations.length, 0);
  assert.equal(parseTableEnvs(new Map([[name, KNOWN_GOOD]])).rowRules.operations.length, 2);
});
