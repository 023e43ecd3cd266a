// The coordinator over a real ZooKeeper: the suite of all coordinators, and what only several processes and a
// store of its own can do to each other: hand-over, frozen and restarted servers, late writes.
// One server for all tests, each below a root of its own, except where the server itself is hurt.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import type {
  Coordinator,
  LeadershipEvent,
  StoreOp,
} from "../../../src/coordination/coordinator.ts";
import { ZooKeeperCoordinator } from "../../../src/coordination/zookeeper.ts";
import { ZkClient } from "../../../src/coordination/zookeeper_client.ts";
import type { ZkOptions } from "../../../src/coordination/zookeeper_connection.ts";
import { TestZooKeeper } from "../../support/zookeeper.ts";
import { coordinatorSuite, create, elected, set } from "../../conformance/coordinator_suite.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";

/** Long enough for a busy machine: a reign ends after two seconds of silence. */
const SESSION_MS = 3000;
/** No test waits so long unless something is broken. */
const LIMIT_MS = 15_000;

let roots = 0;

/** A candidate that remembers what it heard. */
class Candidate {
  readonly store: ZooKeeperCoordinator;
  readonly events: LeadershipEvent[] = [];
  /** Monotonic ms of each event. */
  readonly heardAt: number[] = [];
  readonly name: string;
  readonly #log: string[] = [];

  constructor(name: string, server: string, root: string, sessionMs = SESSION_MS) {
    this.name = name;
    this.store = new ZooKeeperCoordinator({
      address: `zookeeper://${server}${root}`,
      sessionMs,
      log: (level, message, details) =>
        this.#log.push(`${level} ${message} ${JSON.stringify(details ?? {})}`),
    });
    this.store.campaign(name, (event) => {
      this.events.push(event);
      this.heardAt.push(performance.now());
    });
  }

  /** The newest reign's number; 0 if the last word was another one. */
  get epoch(): number {
    const last = this.events.at(-1);
    return last?.kind === "elected" ? last.epoch : 0;
  }

  async leads(): Promise<number> {
    await this.until(() => this.epoch > 0);
    return this.epoch;
  }

  async follows(leader: string): Promise<void> {
    await this.until(() => {
      const last = this.events.at(-1);
      return last?.kind === "following" && last.leader === leader;
    });
  }

  async until(condition: () => boolean): Promise<void> {
    await waitFor(() => `${this.name}: ${JSON.stringify(this.events)} ${this.#log}`, condition);
  }
}

function rawClient(server: string, options: Partial<ZkOptions> = {}): ZkClient {
  const [host, port] = server.split(":");
  return new ZkClient({
    servers: [{ host: host!, port: Number(port) }],
    sessionMs: SESSION_MS,
    onConnected: () => {},
    onDisconnected: () => {},
    onEnd: () => {},
    ...options,
  });
}

async function text(store: Coordinator, path: string): Promise<string | undefined> {
  const node = await store.get(path);
  return node === undefined ? undefined : fromUtf8(node.value);
}

function register(shared: TestZooKeeper): void {
  coordinatorSuite({
    name: "ZooKeeperCoordinator",
    create: async () => {
      const address = `zookeeper://${shared.address}/suite/${roots++}`;
      const opened: Coordinator[] = [];
      return {
        open: async () => {
          const store = new ZooKeeperCoordinator({ address, sessionMs: SESSION_MS });
          opened.push(store);
          return store;
        },
        destroy: async () => {
          for (const store of opened) await store.close();
        },
      };
    },
  });
  registerHandOver(shared);
  registerWrites(shared);
  registerLimits(shared);
  registerLittle(shared);
  registerReconnects(shared);
  registerDeadServer();
  registerFaults();
  registerRestarts();
}

/** A test with candidates, which are closed at its end. */
function testWith(
  shared: TestZooKeeper | undefined,
  name: string,
  body: (
    candidate: (name: string, sessionMs?: number) => Candidate,
    server: TestZooKeeper,
    root: string,
  ) => Promise<void>,
): void {
  Deno.test(`ZooKeeperCoordinator ${name}`, async () => {
    const server = shared ?? await TestZooKeeper.start();
    const root = `/test${roots++}/deep`;
    const candidates: Candidate[] = [];
    try {
      await body(
        (name, sessionMs) => {
          candidates.push(new Candidate(name, server.address, root, sessionMs));
          return candidates.at(-1)!;
        },
        server,
        root,
      );
    } finally {
      await Promise.all(candidates.map(({ store }) => store.close()));
      if (shared === undefined) await server.destroy();
    }
  });
}

function registerHandOver(shared: TestZooKeeper): void {
  testWith(shared, "compares candidates, and lets a leader give way", async (candidate) => {
    const first = candidate("h:1", 30_000);
    const epoch = await first.leads();
    const second = candidate("h:2", 30_000);
    await second.follows("h:1");
    const most = async (wanted: number) => {
      let heard = -1;
      while (heard !== wanted) heard = await first.store.askRivals();
    };
    assert.equal(await first.store.askRivals(), 0);
    second.store.tellRivals(3);
    await most(3);
    second.store.tellRivals(2);
    first.store.tellRivals(7);
    // What a candidate tells itself is no rival's.
    await most(2);
    first.store.giveWay();
    assert.ok(await second.leads() > epoch);
    await first.follows("h:2");
    second.store.tellRivals(0);
    await most(0);
  });

  testWith(shared, "hands over at once when the leader closes", async (candidate) => {
    // With a session of 30 s a hand-over within the limit can only come from the close.
    const first = candidate("h:1", 30_000);
    const epoch = await first.leads();
    await first.store.multi([create("/a", "1")], epoch);
    const second = candidate("h:2", 30_000);
    await second.follows("h:1");
    const third = candidate("h:3", 30_000);
    await third.follows("h:1");
    assert.equal(second.store.leaderUntil(), -Infinity);
    await first.store.close();
    assert.equal(first.store.leaderUntil(), -Infinity);
    assert.ok(await second.leads() > epoch);
    assert.equal(await text(second.store, "/a"), "1");
    await third.follows("h:2");
    assert.equal(first.events.length, 1, "A closed coordinator reports nothing");
  });

  testWith(shared, "passes the leadership over a candidate that left", async (candidate) => {
    const first = candidate("h:1", 30_000);
    await first.leads();
    const second = candidate("h:2", 30_000);
    await second.follows("h:1");
    const third = candidate("h:3", 30_000);
    await third.follows("h:1");
    await second.store.close();
    await first.store.close();
    await third.leads();
  });

  testWith(shared, "takes the place of its own last process", async (candidate, server, root) => {
    const crashed = rawClient(server.address);
    for (const path of [root.replace(/\/deep$/, ""), root, `${root}/lock`]) {
      await crashed.create(path, utf8(""), false);
    }
    await crashed.create(`${root}/lock/candidate-`, utf8("h:1"), true);
    const other = candidate("h:2", 30_000);
    await other.follows("h:1");
    const restarted = candidate("h:1", 30_000);
    await other.leads();
    await restarted.follows("h:2");
    await crashed.end("done");
  });
}

/** Takes the place of the leader away. */
async function removeFirst(admin: ZkClient, root: string): Promise<void> {
  const number = (name: string) => Number(name.slice(name.lastIndexOf("-") + 1));
  const queue = await admin.children(`${root}/lock`);
  const [first] = queue.toSorted((x, y) => number(x) - number(y));
  await admin.remove(`${root}/lock/${first}`);
}

function registerWrites(shared: TestZooKeeper): void {
  testWith(shared, "refuses a late write of an old leader", async (candidate, server, root) => {
    const old = candidate("h:1", 30_000);
    const oldEpoch = await old.leads();
    await old.store.multi([create("/a", "old")], oldEpoch);
    const next = candidate("h:2", 30_000);
    await next.follows("h:1");
    // The old leader's place is taken away without its knowledge: it still believes.
    const admin = rawClient(server.address);
    await removeFirst(admin, root);
    const epoch = await next.leads();
    assert.equal(epoch, oldEpoch + 1);
    assert.equal(old.epoch, oldEpoch);
    const late: StoreOp[] = [set("/a", "late", 0)];
    await assert.rejects(old.store.multi(late, oldEpoch), { kind: "notLeader" });
    // It heard that it lost before it heard that the write was refused.
    assert.equal(old.events.at(-1)?.kind, "lost");
    assert.equal(old.store.leaderUntil(), -Infinity);
    assert.deepEqual(await next.store.get("/a"), { path: "/a", value: utf8("old"), version: 0 });
    await next.store.multi([set("/a", "new", 0)], epoch);
    await old.follows("h:2");
    await admin.end("done");
  });

  testWith(shared, "notices that its place was taken away", async (candidate, server, root) => {
    const leader = candidate("h:1");
    const epoch = await leader.leads();
    const admin = rawClient(server.address);
    await removeFirst(admin, root);
    await leader.until(() => leader.events.some(({ kind }) => kind === "lost"));
    assert.ok(await leader.leads() > epoch);
    await admin.end("done");
  });

  testWith(shared, "holds version 0 against a changed node", async (candidate) => {
    const leader = candidate("h:1");
    const { store } = leader;
    const epoch = await leader.leads();
    await store.multi([create("/a", "0")], epoch);
    await store.multi([set("/a", "1", 0)], epoch);
    for (
      const op of [
        set("/a", "2", 0),
        { op: "check", path: "/a", version: 0 },
        { op: "delete", path: "/a", version: 0 },
      ] as const
    ) {
      await assert.rejects(store.multi([op], epoch), { kind: "badVersion" }, op.op);
    }
    assert.equal(await text(store, "/a"), "1");
  });
}

function registerLimits(shared: TestZooKeeper): void {
  testWith(shared, "ends a reign when a newer campaign begins", async (candidate) => {
    const leader = candidate("h:1");
    const epoch = await leader.leads();
    // One session has ended and the next is not there yet: a read waits for it.
    const [next, node] = await Promise.all([elected(leader.store), leader.store.get("/none")]);
    assert.ok(next > epoch && node === undefined);
    assert.equal(leader.events.at(-1)?.kind, "lost");
    await assert.rejects(leader.store.multi([create("/a")], epoch), { kind: "notLeader" });
  });

  testWith(shared, "refuses what ZooKeeper cannot store and goes on", async (candidate) => {
    const leader = candidate("h:1");
    const epoch = await leader.leads();
    const big: StoreOp = { op: "create", path: "/big", value: new Uint8Array(1_000_000) };
    await assert.rejects(leader.store.multi([big], epoch), { kind: "refused" });
    await assert.rejects(leader.store.multi([create("/a\0b")], epoch), { kind: "refused" });
    const fits: StoreOp = { op: "create", path: "/big", value: new Uint8Array(999_000).fill(7) };
    await leader.store.multi([fits], epoch);
    assert.deepEqual((await leader.store.get("/big"))?.value, fits.value);
    assert.equal(leader.events.length, 1);
  });
}

function registerReconnects(shared: TestZooKeeper): void {
  Deno.test("ZkClient authenticates before it sends the requests that waited for a connection", async () => {
    const reread = Promise.withResolvers<unknown>();
    const client: ZkClient = rawClient(shared.address, {
      sessionMs: 20_000,
      security: { credentials: "user:password" },
      onDisconnected: () => reread.resolve(client.get("/private")),
    });
    try {
      await client.create("/private", utf8("secret"), false);
      assert.deepEqual([await client.isPublic("/private"), await client.isPublic("/")], [
        false,
        true,
      ]);
      client.redial("the test");
      assert.deepEqual(await reread.promise, {
        path: "/private",
        value: utf8("secret"),
        version: 0,
      });
    } finally {
      await client.end("done");
    }
  });

  Deno.test("ZkClient keeps its ephemeral nodes over a reconnect, and wakes its watchers", async () => {
    const client = rawClient(shared.address, { sessionMs: 20_000 });
    try {
      const path = await client.create("/ephemeral-", utf8(""), true);
      let calls = 0;
      assert(await client.exists(path, () => calls++));
      client.redial("the test");
      await waitFor("the watcher after the reconnect", () => calls === 1);
      assert(await client.exists(path, () => calls++));
      await client.remove(path);
      await waitFor("the watcher after the delete", () => calls === 2);
    } finally {
      await client.end("done");
    }
    await assert.rejects(client.get("/"), { kind: "unknown" });
  });
}

function registerLittle(shared: TestZooKeeper): void {
  testWith(
    shared,
    "fails a write over the quota with its reason",
    async (candidate, server, root) => {
      const leader = candidate("h:1");
      const epoch = await leader.leads();
      await server.limitBytes(root, 2000);
      const large = create("/a", "x".repeat(3000));
      await assert.rejects(leader.store.multi([large], epoch), {
        kind: "refused",
        message: /quota/,
      });
      // Signs of life need no room, and there is still some.
      await leader.store.multi([create("/b", "small")], epoch);
      assert.equal(await text(leader.store, "/b"), "small");
      assert.deepEqual(leader.events, [{ kind: "elected", epoch }]);
    },
  );

  testWith(
    undefined,
    "has little to log while nothing changes",
    async (candidate, server, root) => {
      const leader = candidate("10.0.0.1:34601");
      const epoch = await leader.leads();
      const admin = rawClient(server.address);
      const [name] = await admin.children(`${root}/lock`);
      let signs = 0;
      const count = async () => signs = (await admin.get(`${root}/lock/${name}`))!.version;
      const first = await count();
      const before = server.loggedBytes();
      const limit = performance.now() + LIMIT_MS;
      while (signs < first + 5) {
        await count();
        assert.ok(performance.now() < limit && leader.epoch === epoch, `${signs} signs of life`);
      }
      const each = (server.loggedBytes() - before) / (await count() - first);
      assert.ok(each < 150, `A sign of life takes ${each} bytes of ZooKeeper's log`);
      await admin.end("done");
    },
  );
}

/** An address whose machine does not answer: its queue of connections is full. */
async function unreachable(): Promise<{ port: number; close(): void }> {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = listener.addr;
  const queue: Deno.Conn[] = [];
  for (;;) {
    const next = Deno.connect({ hostname: "127.0.0.1", port });
    let timer: ReturnType<typeof setTimeout> | undefined;
    const late = new Promise<undefined>((done) => {
      timer = setTimeout(() => done(undefined), 300);
    });
    const connection = await Promise.race([next, late]);
    clearTimeout(timer);
    if (connection !== undefined) {
      queue.push(connection);
      continue;
    }
    const close = () => {
      listener.close();
      for (const one of queue) one.close();
      next.then((last) => last.close(), () => {});
    };
    return { port, close };
  }
}

function registerDeadServer(): void {
  testWith(
    undefined,
    "keeps the connection that it found after a dead server",
    async (_, server) => {
      const dead = await unreachable();
      const [host, port] = server.address.split(":") as [string, string];
      const { random } = Math;
      // The dead one comes first.
      Math.random = () => 0;
      const sessionMs = 2400;
      const dialedAt = performance.now();
      let lost = 0;
      const client = new ZkClient({
        servers: [{ host, port: dead.port }, { host, port: Number(port) }],
        sessionMs,
        onConnected: () => {},
        onDisconnected: () => lost++,
        onEnd: () => {},
      });
      Math.random = random;
      await client.get("/");
      const losses = lost;
      // The library gives each of two servers half a session to connect.
      while (performance.now() < dialedAt + sessionMs) assert.ok(await client.get("/"));
      assert.equal(lost, losses, "The healthy connection was cut");
      await client.end("done");
      dead.close();
    },
  );
}

function registerFaults(): void {
  testWith(undefined, "gives up before a frozen store can elect", async (candidate, server) => {
    const leader = candidate("h:1");
    const epoch = await leader.leads();
    await leader.store.multi([create("/a", "1")], epoch);
    await server.freeze();
    const frozenAt = performance.now();
    const lateWrite = leader.store.multi([set("/a", "2", 0)], epoch);
    const outcome = assert.rejects(lateWrite, { kind: "unknown" });
    const promised = leader.store.leaderUntil();
    await leader.until(() => leader.events.at(-1)?.kind === "lost");
    const lostAt = leader.heardAt.at(-1)!;
    // The store counts a session's time from a word it got, and it got none after it was frozen. A third is kept
    // for what an ensemble's leader does not know yet; 1 ms for rounding.
    assert.ok(
      promised <= frozenAt + SESSION_MS * 2 / 3 + 1,
      `Promised ${promised - frozenAt} ms after the freeze`,
    );
    assert.ok(lostAt < frozenAt + SESSION_MS, `Lost ${lostAt - frozenAt} ms after the freeze`);
    assert.ok(lostAt >= promised);
    assert.equal(leader.store.leaderUntil(), -Infinity);
    await outcome;
    await assert.rejects(leader.store.get("/a"), { kind: "unknown" });
    server.thaw();
    const next = await leader.leads();
    assert.ok(next > epoch);
    // The write was on its way when the server froze: read again, it is there or it is not, and stays so.
    const node = (await leader.store.get("/a"))!;
    assert.ok(["1 0", "2 1"].includes(`${fromUtf8(node.value)} ${node.version}`));
    await leader.store.multi([set("/a", "3", node.version)], next);
    assert.equal(await text(leader.store, "/a"), "3");
  });

  testWith(undefined, "keeps its reign over a short silence", async (candidate, server) => {
    const leader = candidate("h:1", 6000);
    const epoch = await leader.leads();
    const before = leader.store.leaderUntil();
    await server.freeze();
    const write = leader.store.multi([create("/a", "1")], epoch);
    const settled = await Promise.race([
      write,
      new Promise((resolve) => setTimeout(resolve, 1500)),
    ]);
    assert.equal(settled, undefined, "A frozen server answered");
    server.thaw();
    await write;
    await leader.until(() => leader.store.leaderUntil() > before);
    assert.deepEqual(leader.events, [{ kind: "elected", epoch }]);
  });
}

function registerRestarts(): void {
  testWith(
    undefined,
    "goes on in its reign when the server restarts",
    async (candidate, server) => {
      // The session must outlast a start of the JVM on a busy machine.
      const leader = candidate("h:1", 40_000);
      const epoch = await leader.leads();
      await leader.store.multi([create("/a", "1")], epoch);
      const follower = candidate("h:2", 40_000);
      await follower.follows("h:1");
      await server.kill();
      const cut = leader.store.multi([set("/a", "2", 0)], epoch).then(
        () => "done",
        (error) => error.kind,
      );
      await server.start();
      // Not yet sent, it is sent when the connection is back; sent and cut off, it stays open.
      const outcome = await cut;
      assert.ok(["done", "unknown"].includes(outcome), outcome);
      const node = (await leader.store.get("/a"))!;
      await leader.store.multi([set("/a", "3", node.version)], epoch);
      assert.equal(await text(leader.store, "/a"), "3");
      assert.deepEqual(leader.events, [{ kind: "elected", epoch }]);
      await leader.store.close();
      assert.ok(await follower.leads() > epoch);
      assert.equal(await text(follower.store, "/a"), "3");
    },
  );

  testWith(undefined, "campaigns again after an outage", async (candidate, server) => {
    const leader = candidate("h:1");
    const epoch = await leader.leads();
    await leader.store.multi([create("/a", "1")], epoch);
    await server.kill();
    await leader.until(() => leader.events.at(-1)?.kind === "lost");
    await assert.rejects(leader.store.multi([set("/a", "2", 0)], epoch), { kind: "notLeader" });
    const early = candidate("h:2");
    await server.start();
    const both = [leader, early];
    await leader.until(() => both.some((one) => one.epoch > epoch));
    const next = both.find((one) => one.epoch > epoch)!;
    await next.store.multi([set("/a", "2", 0)], next.epoch);
    assert.equal(await text(next.store, "/a"), "2");
  });
}

Deno.test("ZooKeeperCoordinator refuses an address that is none", () => {
  for (
    const [address, why] of [
      ["zookeeper:/h:1/r", /does not start with/],
      ["zookeeper://h:1", /no root/],
      ["zookeeper://h:1/", /no root/],
      ["zookeeper://h/r", /"h" is not HOST:PORT/],
      ["zookeeper://h:1,/r", /"" is not HOST:PORT/],
      ["zookeeper://h:70000/r", /not HOST:PORT/],
      ["zookeeper://h:1/zookeeper/x", /reserves/],
      ["zookeeper://h:1/a/../b", /reserves/],
    ] as const
  ) {
    assert.throws(() => new ZooKeeperCoordinator({ address }), why, address);
  }
});

const zooKeeper = needs("zookeeper");
if (!zooKeeper.ignore) {
  const shared = await TestZooKeeper.start();
  globalThis.addEventListener("unload", () => shared.destroyNow());
  register(shared);
} else {
  Deno.test("ZooKeeperCoordinator conforms to the coordinator interface", zooKeeper, () => {});
}
