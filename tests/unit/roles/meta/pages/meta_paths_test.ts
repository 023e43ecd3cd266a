// A meta server that does not lead sends callers on, or says why it cannot.

import assert from "node:assert/strict";
import { metaHandlers, metaReadiness } from "../../../../../roles/meta/pages/meta_paths.ts";
import { Router } from "../../../../../roles/server/http/route.ts";
import { META_ROUTES } from "../../../../../roles/server/http/routes.ts";
import type { LeaderTasks } from "../../../../../roles/meta/leader_tasks.ts";
import type { MetaAsk, MetaReply } from "../../../../../roles/meta/watch/meta_ask.ts";
import { askOf } from "../../../../../roles/meta/watch/meta_ask.ts";
import { Err } from "../../../../../src/base/errors.ts";
import type {
  MetaAnswer,
  MetaBody,
  MetaRequest,
  MetaRequestName,
} from "../../../../../src/meta/state/io.ts";
import type { MetaCore } from "../../../../../src/meta/meta.ts";
import type { IncomingCall } from "../../../../../src/rpc/contract.ts";
import { NOTHING_WATCHED } from "../watch/fake_watching.ts";

function refusing(error: number, detail: string): MetaAsk {
  return <Name extends MetaRequestName>() =>
    Promise.resolve<MetaReply<Name>>({ error, detail, answer: undefined });
}

const NO_TASKS: LeaderTasks["ask"] = () =>
  Promise.resolve({ error: Err.FORWARD_TO_OTHERS, detail: "", answer: undefined });

async function ask(meta: MetaAsk, target: string, httpPort = 0, tasks = NO_TASKS) {
  const router = new Router();
  const asked: string[] = [];
  const httpPortOf = (address: string) => {
    asked.push(address);
    return Promise.resolve(httpPort);
  };
  router.add(
    META_ROUTES,
    metaHandlers({
      ask: meta,
      httpPortOf,
      watching: NOTHING_WATCHED,
      tasks: { ask: tasks },
      remote: () => Promise.resolve(""),
    }),
  );
  const { status, headers, json } = await router.answer("GET", new URL(target, "http://h"), "");
  return {
    status,
    location: headers?.["location"],
    error: (json as { error?: string }).error,
    json,
    asked,
  };
}

Deno.test("a standby meta server redirects to the leader's HTTP server, with the query", async () => {
  const standby = refusing(Err.FORWARD_TO_OTHERS, "10.0.0.2:34601");
  const answer = await ask(standby, "/meta/app?name=a%20b&detail", 8080);
  assert.equal(answer.status, 307);
  assert.equal(answer.location, "//10.0.0.2:8080/meta/app?name=a%20b&detail");
  assert.deepEqual(answer.asked, ["10.0.0.2:34601"]);
});

Deno.test("a standby meta server that cannot send callers on says why", async () => {
  const standby = refusing(Err.FORWARD_TO_OTHERS, "10.0.0.2:34601");
  const silent = await ask(standby, "/meta/nodes");
  assert.deepEqual([silent.status, silent.error], [
    503,
    "The meta leader 10.0.0.2:34601 has no HTTP address",
  ]);
  const lost = await ask(refusing(Err.FORWARD_TO_OTHERS, ""), "/meta/nodes", 8080);
  assert.deepEqual([lost.status, lost.error], [503, "The meta leader is unknown"]);
  const loading = await ask(refusing(Err.SERVICE_NOT_ACTIVE, ""), "/meta/nodes", 8080);
  assert.deepEqual([loading.status, loading.error], [503, "The meta leader is still starting"]);
});

Deno.test("policies of backups are told by name, several at once", async () => {
  const policy = {
    name: "nightly",
    store: "east",
    tables: ["users"],
    intervalSeconds: 86_400,
    startMinute: 120,
    keepCount: 14,
    keepDaily: 0,
    keepMonthly: 0,
    enabled: true,
    archiveSeconds: 0,
    verify: "no" as const,
  };
  const asked: unknown[] = [];
  const tasks = ((_rpc: unknown, body: { names: string[] }) => {
    asked.push(body.names);
    const answer = { policies: [{ policy, nextAt: 5, newestAt: 4, healthy: true, backups: [] }] };
    return Promise.resolve(
      body.names.includes("none")
        ? { error: Err.OBJECT_NOT_FOUND, detail: 'There is no policy "none"', answer: undefined }
        : { error: Err.OK, detail: "", answer },
    );
  }) as unknown as LeaderTasks["ask"];
  const meta = refusing(Err.INTERNAL, "");
  const { json } = await ask(meta, "/meta/backup_policy?name=nightly,often", 0, tasks);
  const told = (json as Record<string, Record<string, unknown>>)["nightly"]!;
  assert.deepEqual([told["backup_provider_type"], told["status"], told["healthy"]], [
    "east",
    "enabled",
    true,
  ]);
  assert.equal((await ask(meta, "/meta/backup_policy?name=none", 0, tasks)).status, 404);
  await ask(meta, "/meta/backup_policy", 0, tasks);
  assert.deepEqual(asked, [["nightly", "often"], ["none"], []]);
  assert.equal((await ask(meta, "/meta/backup_policy")).error, "The meta leader is unknown");
});

Deno.test("metaReadiness() wants a leader, here or elsewhere", async () => {
  const readiness = (meta: MetaAsk) => metaReadiness({ ask: meta });
  assert.equal(await readiness(refusing(Err.FORWARD_TO_OTHERS, "10.0.0.2:34601")), "");
  assert.equal(await readiness(refusing(Err.FORWARD_TO_OTHERS, "")), "The meta leader is unknown");
  assert.match(await readiness(refusing(Err.SERVICE_NOT_ACTIVE, "")), /still starting/);
});

Deno.test("metaReadiness() wants the leader to have its store, not only to tell about the cluster", async () => {
  const hold = "10.0.0.1:34801 hold data that belongs to another metadata store and are not used";
  const lost: MetaAsk = (name) =>
    name === "clusterInfo"
      ? Promise.resolve({ error: Err.OK, detail: "", answer: {} as MetaAnswer<typeof name> })
      : refusing(Err.UNDER_RECOVERY, hold)(name, {} as MetaBody<typeof name>);
  assert.equal(await metaReadiness({ ask: lost }), hold);
});

Deno.test("askOf() gives the answer or the refusal of the core", async () => {
  const requests: MetaRequest[] = [];
  const meta = askOf({
    core: {} as MetaCore,
    request: (request, call) => {
      requests.push(request);
      if (request.name === "listNodes") (call as IncomingCall<unknown>).reply({ nodes: [] });
      else call.fail(Err.APP_NOT_EXIST, "No such table");
    },
  });
  assert.deepEqual(await meta("listNodes", {}), { error: 0, detail: "", answer: { nodes: [] } });
  assert.deepEqual(await meta("queryConfig", { table: "t", indices: [], known: undefined }), {
    error: Err.APP_NOT_EXIST,
    detail: "No such table",
    answer: undefined,
  });
  assert.deepEqual(requests.map(({ name }) => name), ["listNodes", "queryConfig"]);
});
