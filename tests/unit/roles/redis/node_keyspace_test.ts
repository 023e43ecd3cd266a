// Where a front in a server sends cluster clients while the server of their keys changes.

import { assertEquals } from "@std/assert";
import type { OwnShard } from "../../../../roles/redis/cluster_keyspace.ts";
import { NodeKeyspace } from "../../../../roles/redis/node_keyspace.ts";
import type { Cluster, Table } from "../../../../src/client/mod.ts";

/** A shard at "a" that leads nothing, and believes "b" to lead the one partition; `questions` are those to meta. */
async function setUp() {
  const routesOf = (redis: string) => ({
    tableId: 1,
    partitionCount: 1,
    isSlotted: true,
    routes: [{ redis }],
  });
  const questions: PromiseWithResolvers<unknown>[] = [];
  const loadRoutes = () => {
    const question = Promise.withResolvers<unknown>();
    questions.push(question);
    return question.promise;
  };
  const table = { name: "t", routes: routesOf("b"), loadRoutes } as unknown as Table;
  const shard: OwnShard = {
    redis: "a",
    refusal: "",
    leads: () => false,
    copies: () => undefined,
  };
  const keys = new NodeKeyspace({} as Cluster, table, shard);
  await keys.open();
  return {
    keys,
    questions,
    answer: (redis: string) => questions.shift()!.resolve(routesOf(redis)),
  };
}

Deno.test("a front that is sent back again and again waits for what meta says", async () => {
  const { keys, questions, answer } = await setUp();
  assertEquals([keys.movedTo(7), keys.movedTo(7)], ["b", "b"]);
  assertEquals(questions.length, 1);
  const [third, fourth] = [keys.movedTo(7), keys.movedTo(7)];
  assertEquals(keys.movedTo(8), "b", "no command of another slot has come back");
  assertEquals(questions.length, 1, "they share the question");
  answer("a");
  assertEquals([await third, await fourth], [undefined, undefined], "it is served here");
  assertEquals(keys.movedTo(7), undefined);
});

Deno.test("without meta clients are sent where they were sent before", async () => {
  const { keys, questions } = await setUp();
  keys.movedTo(7);
  keys.movedTo(7);
  assertEquals(await keys.movedTo(7), "b");
  assertEquals(questions.length, 1);
  questions[0]!.reject(new Error("too late"));
  assertEquals(keys.movedTo(7), "b");
});
