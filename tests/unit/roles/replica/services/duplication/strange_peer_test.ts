// Another cluster that answers with errors, with nonsense or not at all: nothing here ends or is given up, clients go on, and
// the stream follows as soon as the answers have sense. docs/internals/duplication.md, D15.

import { redisPolicyOf } from "../../../../../../src/schema/redis_policy.ts";
import assert from "node:assert/strict";
import { EMPTY } from "../../../../../../src/base/bytes.ts";
import { Err, type StoreError } from "../../../../../../src/base/errors.ts";
import { errorTable } from "../../../../../support/error_table.ts";
import type { Prng } from "../../../../../../src/base/prng.ts";
import { TcpRpcServer } from "../../../../../../src/rpc/rpc_server.ts";
import type { Field } from "../../../../../../src/schema/codec/field.ts";
import { dupEnv, type DupRecord, ROLE_ENV } from "../../../../../../src/schema/dup_records.ts";
import { DupAsk, DupCompare, DupShip } from "../../../../../../src/schema/messages/dup_rpc.ts";
import { QueryConfig } from "../../../../../../src/schema/messages/meta_rpc.ts";
import type { Rpc } from "../../../../../../src/schema/messages/rpc.ts";
import { tableInfo } from "../../../../../support/table_info.ts";
import { type Cluster, withCluster } from "../../group_fixture.ts";
import { waitFor } from "../../../../../support/wait.ts";
import { seeded } from "../../../../../support/seed.ts";

const MASTERS = { term: 1, masters: [1] };
const DUP: DupRecord = {
  cluster: 2,
  table: "t",
  state: "running",
  failMode: "slow",
  begin: "rows",
  createdAt: 0,
};

/** How often each kind of answer comes. */
const TIMES = 3;
const ERRORS = errorTable().flatMap(({ code }) => code === Err.OK ? [] : [code]);

/** Written and read as it is. */
const anything: Field<unknown> = { write: (value) => value, read: (plain) => plain };

/** A value that can be packed, of no particular shape. */
function nonsense(chance: Prng, depth = 0): unknown {
  const kinds = [
    () => chance.below(3),
    () => chance.pick([-1, 0.5, 2 ** 32, 2 ** 53 - 1, Number.NaN]),
    () => null,
    () => chance.chance(0.5),
    () => "x".repeat(chance.below(40)),
    () => Uint8Array.from({ length: chance.below(30) }, () => chance.below(256)),
    () => Array.from({ length: chance.below(8) }, () => nonsense(chance, depth + 1)),
  ];
  return chance.pick(depth > 2 ? kinds.slice(0, -1) : kinds)();
}

/** What a target may say of itself by its types, and never does. */
function target(chance: Prng) {
  const number = () => chance.pick([0, 1, 2, 3, 1000, 2 ** 53 - 1]);
  const flip = () => chance.chance(0.5);
  return {
    position: { decree: number(), timestampUs: number() },
    isKnown: flip(),
    isComparing: flip(),
    walk: chance.below(4),
    compared: chance.pick([EMPTY, new Uint8Array([0xff, 0xff, 0xff]), new Uint8Array(3)]),
    isQuiet: flip(),
    wantsTime: flip(),
    sinceUs: number(),
  };
}

const ANSWERS = {
  [DupAsk.name]: (chance: Prng) => DupAsk.response.write({ target: target(chance) }),
  [DupShip.name]: (chance: Prng) => {
    const state = chance.pick(["taken", "elsewhere", "changed"] as const);
    return DupShip.response.write({ state, lost: chance.below(9), target: target(chance) });
  },
  [DupCompare.name]: (chance: Prng) => {
    const wanted = Array.from({ length: chance.below(5) }, () => chance.pick([0, 7, 2 ** 32 - 1]));
    const found = { isEqual: chance.chance(0.5), hasNone: chance.chance(0.5), wanted };
    return DupCompare.response.write({ ...found, dropped: 1, others: [], target: target(chance) });
  },
};

/** Stands before the servers of a cluster, and may answer for them. */
class Strange {
  readonly server = new TcpRpcServer({ identity: { cluster: "east", node: "", role: "replica" } });
  address = "";
  /** By request: what it has not answered yet, and how often it will. */
  readonly #left = new Map<string, Map<string, number>>();
  readonly #chance: Prng;

  constructor(readonly east: Cluster, seed: string) {
    this.#chance = seeded(seed);
    this.#answer(QueryConfig, () => {
      const { config } = east.meta;
      const partitions = [{ ...config, primary: this.address }];
      const rest = {
        nodes: [],
        asOf: undefined,
        store: "east",
        redisPolicy: redisPolicyOf(new Map()),
        isSlotted: false,
        writesGoTo: [],
        otherNamedAt: undefined,
        term: 0,
        revision: 0,
      };
      return Promise.resolve({ tableId: 1, partitionCount: 1, partitions, ...rest });
    });
    for (const rpc of [DupAsk, DupShip, DupCompare] as Rpc<unknown, unknown>[]) {
      this.#answer(rpc, (request) => east.client.call(east.addresses[0]!, rpc, request, 5000));
    }
  }

  /** From now on all answers are those of the servers behind it. */
  get isThrough(): boolean {
    return [...this.#left.values()].every((left) => left.size === 0);
  }

  #answer<Q, A>(rpc: Rpc<Q, A>, truth: (request: Q) => Promise<A>): void {
    const chance = this.#chance;
    const own = ANSWERS[rpc.name];
    const left = new Map([["error", TIMES], ["nonsense", TIMES]]);
    if (own !== undefined) left.set("answer", 2 * TIMES);
    this.#left.set(rpc.name, left);
    this.server.handle({ ...rpc, response: anything }, (request, call) => {
      // Failures in a row make pauses longer; but a comparison that has ended is the last one.
      if (left.size === 0 || (rpc.name !== DupCompare.name && chance.chance(0.5))) {
        truth(request).then(
          (answer) => call.reply(rpc.response.write(answer)),
          ({ code, detail }) => call.fail(code, detail),
        );
        return;
      }
      const [kind, times] = chance.pick([...left]);
      if (times === 1) left.delete(kind);
      else left.set(kind, times - 1);
      if (kind === "error") call.fail(chance.pick(ERRORS), "strange");
      else call.reply(kind === "answer" ? own!(chance) : nonsense(chance));
    });
  }
}

const clusters = (self: number, metas: string[]) =>
  [{ name: "west", id: 1 }, { name: "east", id: 2 }].map((one) => {
    return { ...one, metas, self: one.id === self };
  });

/** Both have the table, and west ships it to the server that answers at an address. */
async function share(west: Cluster, east: Cluster, address: string): Promise<void> {
  const role = (self: number) => [ROLE_ENV, JSON.stringify({ ...MASTERS, self })] as const;
  east.meta.table = tableInfo({ envs: new Map([role(2)]) });
  east.meta.clusters = clusters(2, ["127.0.0.1:1"]);
  await east.assign();
  await west.assign();
  for (let i = 0; i < 50; i++) await west.put(0, `before${i}`, "v");
  west.meta.clusters = clusters(1, [address]);
  west.meta.table = tableInfo({ envs: new Map([role(1), [dupEnv(1), JSON.stringify(DUP)]]) });
}

function unlessReady(error: StoreError): void {
  if (error.code !== Err.TRY_AGAIN) throw error;
}

Deno.test("Shipping outlives whatever the other cluster answers, and goes on when that has sense", () =>
  withCluster(1, (west) =>
    withCluster(1, async (east) => {
      const strange = new Strange(east, "strange peer");
      try {
        strange.address = await strange.server.listen("127.0.0.1:0");
        await share(west, east, strange.address);
        for (let i = 0; !strange.isThrough; i++) {
          // None is taken before the log has the role.
          await west.put(0, `k${i % 100}`, String(i)).catch(unlessReady);
          // Rows are compared when nothing is to be shipped.
          await new Promise((resolve) => setTimeout(resolve, 100));
        }
        await west.put(0, "last", "v");
        assert.equal(west.core(0)!.status, "primary");
        const keys = ["last", "before0", "before49", "k0", "k9"];
        const areThere = async () => {
          const pairs = keys.map((key) => Promise.all([west.get(0, key), east.get(0, key)]));
          return (await Promise.all(pairs)).every(([ours, theirs]) => ours === theirs);
        };
        await waitFor("the other cluster has all rows", areThere);
      } finally {
        await strange.server.close(0);
      }
    })));
