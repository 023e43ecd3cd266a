// Which writes a full disk still accepts.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { isWriteCall } from "../../../../src/redis/evaluator/commands/command_table.ts";
import { WRITE_TRAITS } from "../../../../storage/rows/ops.ts";

const key = utf8("key");

Deno.test("A full disk accepts a composite write only if every part of it removes or reads data", () => {
  const commands = (...names: string[]) => {
    const calls = names.map((name) => ({ name, args: [key] }));
    return { kind: "structure", commands: calls, isWriteCall };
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
