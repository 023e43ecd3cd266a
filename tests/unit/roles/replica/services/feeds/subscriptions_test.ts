// Whose a named subscription is, and what its follower hears when that ends: asked as users of a table with rights, at real
// replicas.

import assert from "node:assert/strict";
import { utf8 } from "../../../../../../src/base/bytes.ts";
import { systemClock } from "../../../../../../src/base/clock.ts";
import { Err, StoreError } from "../../../../../../src/base/errors.ts";
import { SILENT } from "../../../../../../src/observe/logger.ts";
import type { Handler, RpcServer } from "../../../../../../src/rpc/contract.ts";
import { type Principal, Rank } from "../../../../../../src/schema/access.ts";
import type { LogPosition } from "../../../../../../src/schema/log_position.ts";
import {
  Changes,
  FormerSubscriptions,
  type ReachedPlace,
  Subscription,
} from "../../../../../../src/schema/messages/changes_rpc.ts";
import { TakeRole } from "../../../../../../src/schema/messages/dup_rpc.ts";
import type {
  AnyRpc,
  RequestOf,
  ResponseOf,
  Rpc,
} from "../../../../../../src/schema/messages/rpc.ts";
import { FeedDesk } from "../../../../../../roles/replica/services/feeds/feed_desk.ts";
import { type Cluster, P, withCluster } from "../../group_fixture.ts";
import { waitFor } from "../../../../../support/wait.ts";

const RIGHTS = "replica_access_controller.";

/** A desk over the replicas of a server, without authentication: its callers are named here. */
class Desk {
  readonly feeds: FeedDesk;
  readonly #cluster: Cluster;
  // deno-lint-ignore no-explicit-any
  readonly #handlers = new Map<AnyRpc, Handler<any, any>>();
  readonly #ticking: ReturnType<typeof setInterval>;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    const { drivers, tables } = cluster.nodes[0]!.inbox;
    const host = {
      clock: systemClock,
      logger: SILENT,
      drivers,
      tables,
      lease: { covers: () => true },
    };
    this.feeds = new FeedDesk(host);
    const handle = (rpc: AnyRpc, handler: Handler<unknown, unknown>) => {
      this.#handlers.set(rpc, handler);
    };
    this.feeds.register({ handle } as unknown as RpcServer);
    this.#ticking = setInterval(() => this.feeds.tick(), 20);
  }

  /** Who may use the table from now on. */
  async grant(rights: Readonly<Record<string, string>>): Promise<void> {
    const { meta, nodes } = this.#cluster;
    const envs = new Map(Object.entries(rights).map(([name, users]) => [RIGHTS + name, users]));
    const { guard } = nodes[0]!.inbox.drivers.get(P)!;
    const before = guard.envs;
    meta.table = { ...meta.table, envs, revision: meta.table.revision + 1 };
    await waitFor("the server has heard of the rights", () => guard.envs !== before);
  }

  ask<Q, A>(rpc: Rpc<Q, A>, request: Q, user: string): Promise<A> {
    const who: Principal = { name: user, rank: user === "" ? Rank.SERVER : Rank.USER };
    return new Promise((reply, refuse) => {
      const fail = (code: number, detail = "") => refuse(new StoreError(code, detail));
      const deadline = systemClock.now().mono + 60_000;
      this.#handlers.get(rpc)!(request, { who, deadline, reply, fail, peer: "" } as never);
    });
  }

  subscription(
    step: RequestOf<typeof Subscription>["step"],
    user: string,
    after: LogPosition = { decree: 0, timestampUs: 0 },
    id = 0,
    term = 0,
  ): Promise<ResponseOf<typeof Subscription>> {
    const request = { partition: P, name: "index", step, after, count: 1, taken: 0, id, term };
    return this.ask(Subscription, request, user);
  }

  async follow(user: string, after: LogPosition, waitMs: number, id = 0): Promise<ReachedPlace> {
    const request = {
      places: [{ partition: P, at: "behind" as const, after, taken: 0 }],
      filter: { kind: "all" as const, key: utf8("") },
      ...{ wantsOld: false, bytesMax: 1e6, waitMs, subscription: "index", subscriptionId: id },
    };
    return (await this.ask(Changes, request, user)).places[0]!;
  }

  async newest(): Promise<LogPosition> {
    const { decree, timestampUs } = await (async () => {
      const place = { partition: P, at: "newest" as const, taken: 0 };
      const filter = { kind: "all" as const, key: utf8("") };
      const { places: [found] } = await this.ask(Changes, {
        places: [{ ...place, after: { decree: 0, timestampUs: 0 } }],
        ...{ filter, wantsOld: false, bytesMax: 1e6, waitMs: 0 },
        ...{ subscription: "", subscriptionId: 0 },
      }, "");
      return found!.after;
    })();
    return { decree, timestampUs };
  }

  close(): void {
    clearInterval(this.#ticking);
    this.feeds.stopServing();
  }
}

function withDesk(story: (desk: Desk, cluster: Cluster) => Promise<void>, servers = 1) {
  return withCluster(servers, async (cluster) => {
    await cluster.assign();
    for (let i = 1; i < servers; i++) await cluster.add(i);
    await cluster.put(0, "first", "x");
    const desk = new Desk(cluster);
    try {
      await story(desk, cluster);
    } finally {
      desk.close();
    }
  });
}

const DENIED = { code: Err.ACL_DENY };

Deno.test("A subscription is moved and ended by its owner and administrators of the table, not by other readers", () =>
  withDesk(async (desk) => {
    await desk.grant({ read_users: "app,reader", admin_users: "boss" });
    const after = await desk.newest();
    await desk.subscription("set", "app", after);
    await assert.rejects(desk.subscription("end", "reader"), { ...DENIED, detail: /"app"/ });
    await assert.rejects(desk.subscription("set", "reader", after), DENIED);
    await assert.rejects(desk.follow("reader", after, 0), DENIED);
    assert.equal((await desk.subscription("look", "reader")).state, "here");
    assert.equal((await desk.follow("app", after, 0)).state, "read");
    await desk.subscription("end", "app");
    assert.equal((await desk.subscription("look", "app")).state, "unknown");
    await desk.subscription("set", "app", after);
    await desk.subscription("end", "boss");
    assert.equal((await desk.subscription("look", "app")).state, "unknown");
  }));

Deno.test("A follower hears that its subscription has ended, also if another one has begun under the name", () =>
  withDesk(async (desk) => {
    const after = await desk.newest();
    const { id } = await desk.subscription("set", "", after, 7);
    assert.equal(id, 7);
    const waiting = desk.follow("", after, 60_000, 7);
    await desk.subscription("end", "");
    // It is answered, and hears the rest when it comes back.
    await waiting;
    assert.equal((await desk.follow("", after, 60_000, 7)).state, "changed");
    assert.equal((await desk.subscription("look", "")).state, "unknown", "its place stays gone");
    await desk.subscription("set", "", after, 8);
    assert.equal((await desk.follow("", after, 60_000, 7)).state, "changed");
    assert.equal((await desk.follow("", after, 0, 8)).state, "read");
    assert.equal((await desk.follow("", after, 0)).state, "read", "an older client names none");
  }));

Deno.test("Who waits for changes is refused soon after the right to read was taken away", () =>
  withDesk(async (desk, cluster) => {
    await desk.grant({ read_users: "app" });
    const after = await desk.newest();
    await desk.subscription("set", "app", after);
    const waiting = desk.follow("app", after, 60_000);
    const refused = assert.rejects(waiting, DENIED);
    await desk.grant({ read_users: "-" });
    await cluster.put(0, "secret", "x");
    await refused;
  }));

Deno.test("Who comes back for a subscription of the table that had the name before has lost its place", () =>
  withDesk(async (desk, cluster) => {
    const after = await desk.newest();
    const tell = (former: string[]) => {
      return desk.ask(FormerSubscriptions, { partitions: [P], former }, "");
    };
    await desk.subscription("set", "", after);
    assert.deepEqual(await tell(["index", "search"]), { names: ["index"], known: [P] });
    assert.equal((await desk.subscription("look", "")).state, "here", "it has a place here");
    assert.deepEqual(await tell([]), { names: ["index", "search"], known: [P] });
    await desk.subscription("end", "");
    await tell(["index"]);
    assert.equal((await desk.subscription("look", "")).state, "changed");
    assert.deepEqual(desk.feeds.counters.lags, [], "it needs no log");
    // As long as another cluster takes the writes its followers do not come, and those of this one begin.
    const role = { term: 1, self: 1, masters: [2] };
    const { guard } = cluster.nodes[0]!.inbox.drivers.get(P)!;
    guard.takeRole(role);
    assert.equal((await desk.subscription("look", "")).state, "unknown");
    guard.takeRole({ ...role, masters: [1] });
    assert.equal((await desk.subscription("look", "")).state, "changed");
    assert.equal((await desk.subscription("set", "", after, 9)).id, 9);
    assert.equal((await desk.subscription("look", "")).state, "here");
    await desk.subscription("end", "");
    assert.equal((await desk.subscription("look", "")).state, "unknown");
  }, 2));

/** Tells the partition of cluster 1 which clusters take the writes. */
async function takeRole(cluster: Cluster, term: number, masters: number[]): Promise<void> {
  const role = JSON.stringify({ term, self: 1, masters });
  const request = { partitions: [P], role, waitMs: 60_000 };
  const { taken } = await cluster.client.call(cluster.addresses[0]!, TakeRole, request, 60_000);
  assert.equal(taken[0]!.problem, "");
}

Deno.test("A consumer that follows a switch gets a lost position even after the next switch", () =>
  withDesk(async (desk, cluster) => {
    const tell = () => desk.ask(FormerSubscriptions, { partitions: [P], former: ["index"] }, "");
    const look = async () => {
      const { state, id } = await desk.subscription("look", "");
      return { state, id };
    };
    await takeRole(cluster, 1, [2]);
    // In the second round, this cluster was the master before it stores the name.
    for (const term of [2, 4]) {
      await tell();
      assert.deepEqual(await look(), { state: "unknown", id: 0 });
      await takeRole(cluster, term, [1]);
      await takeRole(cluster, term + 1, [3]);
      await tell();
      assert.deepEqual(await look(), { state: "changed", id: 1 });
      await desk.subscription("end", "");
    }
  }));

Deno.test("A subscription from before another cluster had the writes has lost its place: its program may have begun anew there", () =>
  withDesk(async (desk, cluster) => {
    const lead = (term: number, masters: number[]) => takeRole(cluster, term, masters);
    const none = { decree: 0, timestampUs: 0 };
    const stateNow = async (term = 0) => {
      return (await desk.subscription("look", "", none, 0, term)).state;
    };
    await lead(1, [1]);
    const after = await desk.newest();
    await desk.subscription("set", "", after);
    await lead(2, [2]);
    assert.equal(await stateNow(), "here", "programs may follow a copy");
    // Meta has told the program of a switch that the partition has not heard of.
    await assert.rejects(stateNow(3), { code: Err.TRY_AGAIN });
    await lead(3, [1]);
    assert.equal(await stateNow(3), "changed");
    // One that went on following the copy has missed nothing.
    assert.equal((await desk.follow("", after, 0)).state, "read");
    await desk.follow("", await desk.newest(), 0);
    assert.equal(await stateNow(), "here");
    await desk.subscription("end", "");
    assert.equal(await stateNow(), "unknown");
  }));

Deno.test("a later generation takes the place of one that a late message began again", async () => {
  await withDesk(async (desk) => {
    const after = await desk.newest();
    await desk.subscription("end", "", after, 8);
    // It was sent before the end, and is followed by the next generation.
    await desk.subscription("set", "", after, 8);
    assert.equal((await desk.subscription("set", "", after, 9)).id, 9);
    assert.equal((await desk.subscription("set", "", after, 8)).id, 9, "and stays");
  });
});

Deno.test("A subscription request with routes from before a split is refused", () =>
  withDesk(async (desk, cluster) => {
    await desk.subscription("set", "", await desk.newest());
    const { guard } = cluster.nodes[0]!.inbox.drivers.get(P)!;
    Object.defineProperty(guard, "count", { value: 2 });
    for (const step of ["look", "set", "end"] as const) {
      await assert.rejects(desk.subscription(step, ""), { code: Err.PARENT_PARTITION_MISUSED });
    }
  }));

Deno.test("A retried transfer of subscription names is not acknowledged before all members have stored them", () =>
  withDesk(async (desk) => {
    const transfer = (former: string[]) =>
      desk.ask(FormerSubscriptions, { partitions: [P], former }, "");
    const responses = Promise.all([transfer(["index"]), transfer(["index"]), transfer([])]);
    // No I/O has completed yet, so the name exists only in the primary's memory.
    desk.feeds.stopServing();
    const [first, retry, listing] = await responses;
    assert.deepEqual(first.known, []);
    assert.deepEqual(retry, { names: ["index"], known: [] });
    assert.deepEqual(listing.known, [P], "listing the names does not wait");
  }, 2));
