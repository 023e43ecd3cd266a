// Who asks meta servers waits for an answer, and not for a server that is not there.

import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import { CLUSTER_FROZEN } from "../../../../src/base/frozen_texts.ts";
import { MetaClient } from "../../../../src/client/routes/meta_client.ts";
import type { CallDone, RpcClient } from "../../../../src/rpc/contract.ts";
import { ListTables, QueryConfig, RenameTable } from "../../../../src/schema/messages/meta_rpc.ts";
import { NO_TABLE } from "../../../../src/schema/messages/rpc.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

virtualTest("an answer may take longer than finding the server that gives it", async () => {
  const world = { now: 0, code: Err.OK as number, tookMs: 30_000, asked: 0 };
  const start = (
    _to: string,
    _rpc: unknown,
    _request: unknown,
    ms: number,
    done: CallDone<unknown>,
  ) => {
    assert(ms > 50_000, "it may take all of the time");
    world.asked++;
    world.now += world.tookMs;
    done(world.code, {}, "");
  };
  const clock = { now: () => ({ mono: world.now, wall: 0 }) };
  const meta = new MetaClient({ start } as unknown as RpcClient, ["m:1"], clock, () => {});
  const ask = () => meta.call(ListTables, {} as never, { timeoutMs: 60_000, findMs: 5000 });
  await ask();
  Object.assign(world, { code: Err.CONNECT_FAILED, tookMs: 2000, asked: 0 });
  await assert.rejects(ask(), /CONNECT_FAILED: .*5000 ms/);
  assert.equal(world.asked, 3);
});

virtualTest("a refusal that answers the question is not waited out", async () => {
  let asked = 0;
  const start = (
    _to: string,
    _rpc: unknown,
    _request: unknown,
    _ms: number,
    done: CallDone<unknown>,
  ) => {
    const code = ++asked < 3 ? Err.BUSY_DROPPING : Err.OK;
    done(code, {}, "");
  };
  const clock = { now: () => ({ mono: 0, wall: 0 }) };
  const meta = new MetaClient({ start } as unknown as RpcClient, ["m:1"], clock, () => {});
  const options = { timeoutMs: 60_000, isRead: true };
  const answers = new Set([Err.BUSY_DROPPING]);
  await assert.rejects(
    meta.call(ListTables, {} as never, { ...options, answers }),
    { codeName: "BUSY_DROPPING" },
  );
  assert.equal(asked, 1);
  await meta.call(ListTables, {} as never, options);
  assert.equal(asked, 3);
});

virtualTest(
  "what an operator forbids is refused at once, and a frozen cluster is waited for",
  async () => {
    let now = 0;
    let asked = 0;
    let detail = "The function level is freezed; set_meta_level steady lifts this restriction";
    const start = (
      _to: string,
      _rpc: unknown,
      _q: unknown,
      _ms: number,
      done: CallDone<unknown>,
    ) => {
      asked++;
      now += 100;
      done(Err.STATE_FREEZED, undefined, detail);
    };
    const clock = { now: () => ({ mono: now, wall: 0 }) };
    const meta = new MetaClient({ start } as unknown as RpcClient, ["m:1"], clock, () => {});
    const ask = () => meta.call(ListTables, {} as never, { timeoutMs: 300 });
    await assert.rejects(ask(), { message: `STATE_FREEZED: ${detail}` });
    assert.equal(asked, 1);
    detail = `${CLUSTER_FROZEN}: 1 of 3 known replica servers are alive`;
    await assert.rejects(ask(), { codeName: "STATE_FREEZED" });
    assert.equal(asked, 4);
  },
);

virtualTest("a change of a table says which one it means, or that it knows none", async () => {
  const asked: unknown[] = [];
  let code: number = Err.OK;
  const start = (_to: string, rpc: unknown, q: unknown, _ms: number, done: CallDone<unknown>) => {
    if (rpc === QueryConfig) return done(code, { tableId: 7, revision: 3 }, "");
    asked.push(q);
    done(Err.OK, {}, "");
  };
  const clock = { now: () => ({ mono: 0, wall: 0 }) };
  const meta = new MetaClient({ start } as unknown as RpcClient, ["m:1"], clock, () => {});
  const rename = { oldName: "a", newName: "b" };
  for (code of [Err.OK, Err.APP_NOT_EXIST, Err.ACL_DENY]) {
    await meta.call(RenameTable, rename, { timeoutMs: 300 });
  }
  const unknown = { ...rename, meant: NO_TABLE, revision: 0 };
  assert.deepEqual(asked, [{ ...rename, meant: 7, revision: 3 }, unknown, unknown]);
});

virtualTest(
  "a change that another one came before is asked for again, but of no other table",
  async () => {
    const asked: unknown[] = [];
    let revision = 3;
    const start = (
      _to: string,
      rpc: unknown,
      request: { readonly revision: number },
      _ms: number,
      done: CallDone<unknown>,
    ) => {
      if (rpc === QueryConfig) return done(Err.OK, { tableId: 7 + revision, revision }, "");
      asked.push(request);
      // Others change the table twice meanwhile.
      if (revision < 5) revision++;
      done(request.revision === revision ? Err.OK : Err.CONFLICT, {}, "");
    };
    const clock = { now: () => ({ mono: 0, wall: 0 }) };
    const meta = new MetaClient({ start } as unknown as RpcClient, ["m:1"], clock, () => {});
    const rename = { oldName: "a", newName: "b" };
    await meta.call(RenameTable, rename, { timeoutMs: 300 });
    assert.deepEqual(asked, [3, 4, 5].map((seen) => ({ ...rename, meant: 10, revision: seen })));
  },
);

virtualTest(
  "a meta server with an outdated store does not keep a client from the next one",
  async () => {
    const codes: Record<string, number> = { "old:1": Err.UNDER_RECOVERY, "new:1": Err.OK };
    const start = (to: string, _rpc: unknown, _request: unknown, _ms: number, done) =>
      done(codes[to], {}, "");
    let mono = 0;
    const clock = { now: () => ({ mono: mono += 10, wall: 0 }) };
    const meta = new MetaClient(
      { start } as unknown as RpcClient,
      Object.keys(codes),
      clock,
      () => {},
    );
    await meta.call(ListTables, {} as never, { timeoutMs: 1000 });
    codes["new:1"] = Err.CONNECT_FAILED;
    for (const timeoutMs of [1000, 1010]) {
      await assert.rejects(meta.call(ListTables, {} as never, { timeoutMs }), /UNDER_RECOVERY/);
    }
  },
);
