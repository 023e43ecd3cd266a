// Which writes a full disk still accepts.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { spaceCostOf } from "../../../../src/redis/evaluator/commands/command_table.ts";
import { WRITE_TRAITS } from "../../../../storage/rows/ops.ts";

const key = utf8("key");

Deno.test("A full disk accepts a composite write only if every part of it removes or reads data", () => {
  const commands = (...names: string[]) => {
    const calls = names.map((line) => {
      const [name, ...words] = line.split(" ");
      return { name, args: words.length > 0 ? words.map(utf8) : [key] };
    });
    return { kind: "structure", commands: calls, spaceCostOf };
  };
  const transaction = (...kinds: string[]) => {
    const parts = [{ hashKey: key, changes: kinds.map((kind) => ({ kind, sortKey: key })) }];
    return { kind: "transaction", step: { kind: "lock", parts } };
  };
  const mutate = (...mutations: object[]) => ({ kind: "checkAndMutate", mutations });
  for (
    const [accepted, refused] of [
      [commands("del", "HDEL"), commands("del", "hset")],
      [commands("del@1", "hdel@15"), commands("set@1")],
      [commands("delex", "hgetdel", "hexpire", "xdelex"), commands("hpersist")],
      [commands("getex k EX 5", "hgetex k PX 5 FIELDS 1 f"), commands("getex k PERSIST")],
      [commands("hgetex k FIELDS 1 f"), commands("hgetex k PERSIST FIELDS 1 f")],
      [commands("xgroup DESTROY k g", "xgroup delconsumer k g c"), commands("xgroup CREATE k g 0")],
      [commands("ltrim"), commands("eval")],
      [commands("GET", "del", "hgetall@2"), commands("get", "del", "SET")],
      [commands("eval_ro", "sort_ro", "del"), commands("sort", "del")],
      [transaction("remove", "remove"), transaction("remove", "put")],
      [{ kind: "transaction", step: { kind: "settle" } }, transaction("incr")],
      [mutate({ key, remove: true }), mutate({ key, remove: true }, { key, value: key })],
      [{ kind: "sweep" }, { kind: "put" }],
    ]
  ) {
    assert.deepEqual(
      [accepted, refused].map((op) => WRITE_TRAITS.freesSpace(op, false)),
      [true, false],
      accepted.kind,
    );
  }
});
