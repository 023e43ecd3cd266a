// What a transaction sends, and in which order.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { TableState } from "../../../../src/client/calls/call.ts";
import type { Executor } from "../../../../src/client/calls/execute.ts";
import type { Resolver } from "../../../../src/client/routes/resolver.ts";
import { write } from "../../../../src/client/transactions/transaction.ts";
import { Transactor } from "../../../../src/client/transactions/transactor.ts";
import type {
  TransactionPart,
  TransactionResult,
} from "../../../../src/schema/messages/transaction_records.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

interface Request {
  readonly place?: { readonly session: number; readonly sequence: number };
  readonly voters?: readonly { readonly hashKey: Uint8Array; readonly sequence: number }[];
  readonly parts?: readonly TransactionPart[];
}

type Step = { readonly request: Request & { readonly hashKey?: Uint8Array }; session: unknown };

/**
 * Tables "a" and "b" whose servers agree to everything, or say what a test wants.
 *
 * @param say What becomes of a step; absent = done.
 * @returns Requests as text: what is locked, and then the home
 */
function stage(
  say: (what: string) => Partial<TransactionResult> | StoreError | undefined,
  stores = ["s", "s"],
) {
  const sent: string[] = [];
  let sequences = 0;
  const gated = new Map<unknown, () => void>();
  const executor = {
    now: () => 0,
    wall: () => 0,
    goOn: (call: unknown) => gated.get(call)!(),
    cancel: () => {},
    run: async (
      call: Step & { gate?: () => void; sequence: number; spec: { rpc: { name: string } } },
    ) => {
      if (call.gate !== undefined) {
        call.session = { id: 7 };
        call.sequence = ++sequences;
        await new Promise<void>((resolve) => {
          gated.set(call, resolve);
          call.gate!();
        });
      }
      const { parts, voters, hashKey } = call.request;
      const all = parts ?? [{ hashKey: hashKey! }];
      const keys = all.map((one) => fromUtf8(one.hashKey)).join();
      const what = `${call.spec.rpc.name.replace("transaction_", "")} ${keys}`;
      const places = (voters ?? []).map((one) => `${fromUtf8(one.hashKey)} ${one.sequence}`);
      sent.push([what, ...places].join(" + "));
      const said = say(what);
      if (said instanceof StoreError) throw said;
      return { state: "done", part: 0, index: 0, values: [], ...said };
    },
  } as unknown as Executor;
  const tables = new Map(["a", "b"].map((name, i) => {
    const routes = [{ primary: "r1" }];
    const map = { store: stores[i], moves: 0, tableId: i + 1, partitionCount: 1, routes };
    const resolver = { load: () => Promise.resolve(map) } as unknown as Resolver;
    return [name, new TableState(name, resolver)] as const;
  }));
  const home = {
    transactor: new Transactor(executor),
    timeoutMs: 1000,
    table: (name: string) => tables.get(name)!,
  };
  return { sent, home };
}

const changes = [{ put: "s", value: "" }];
const parts = [{ table: "b", hashKey: "y", changes }, { table: "a", hashKey: "x", changes }];
const stepsOf = (sent: readonly string[]) => sent.filter((one) => !one.startsWith("read"));
const turn = () => new Promise((resolve) => setTimeout(resolve, 0));

virtualTest(
  "A first try locks all hash keys in one round, and the home knows the place of each lock",
  async () => {
    const { sent, home } = stage(() => undefined);
    await write(home, parts);
    await turn();
    assert.deepEqual(sent, ["lock x + y 2", "lock y", "confirm x"]);
  },
);

virtualTest("After a refusal nothing stays locked, and the next try takes two rounds", async () => {
  let isRefused = false;
  const { sent, home } = stage((what) => {
    if (what !== "lock y" || isRefused) return undefined;
    isRefused = true;
    return { state: "locked" };
  });
  await write(home, parts);
  assert.deepEqual(sent.slice(0, 3), ["lock x + y 2", "lock y", "release x"]);
  assert.deepEqual(stepsOf(sent.slice(3)), ["lock y", "commit x"]);
});

virtualTest(
  "A part without an answer leaves the outcome open, and nothing is released",
  async () => {
    const { sent, home } = stage((what) =>
      what === "lock y" ? new StoreError(Err.TIMEOUT, "late") : undefined
    );
    const error = await write(home, parts).then(() => undefined, (error) => error);
    assert.equal(error.outcome, "unknown");
    await turn();
    assert.deepEqual(sent, ["lock x + y 2", "lock y"]);
  },
);

virtualTest(
  "A table without transactions refuses one as not done, and no lock stays",
  async () => {
    const { sent, home } = stage((what) =>
      what === "lock x" ? new StoreError(Err.OPERATION_DISABLED) : undefined
    );
    await assert.rejects(write(home, parts), { code: Err.OPERATION_DISABLED, outcome: "not done" });
    assert.deepEqual(sent, ["lock x + y 2", "lock y", "release y"]);
  },
);

virtualTest(
  "Hash keys are locked in the order of all clients, and a busy one is not locked",
  async () => {
    const { sent, home } = stage(() => undefined);
    await write(home, [parts[1]!, { ...parts[0]!, busy: true }]);
    assert.deepEqual(stepsOf(sent), ["lock x", "commit y"]);
  },
);

virtualTest("Routes from a meta outage name no store, and fit those of any cluster", async () => {
  await write(stage(() => undefined, ["s", ""]).home, parts);
  await assert.rejects(write(stage(() => undefined, ["s", "t"]).home, parts), /different clusters/);
});

virtualTest("The changes of one partition are limited", async () => {
  const changes = Array.from({ length: 100_001 }, (_, i) => ({ put: `${i}`, value: "" }));
  const large = [{ ...parts[0], changes }, parts[1]];
  const { home } = stage(() => undefined);
  await write(home, large);
  const tooMany = [{ ...parts[0], changes: [...changes, ...changes] }];
  await assert.rejects(write(home, tooMany), /200002 changes in one partition, at most 200000/);
});
