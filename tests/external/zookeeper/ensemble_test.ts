// Failover between the members of a real three-member ensemble, one of which hangs (SIGSTOP): its port accepts connections,
// and nothing responds. docs/internals/meta.md, "ZooKeeper".

import assert from "node:assert/strict";
import { ZooKeeperCoordinator } from "../../../src/coordination/zookeeper.ts";
import { create } from "../../conformance/coordinator_suite.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";
import { TestZooKeeper } from "../../support/zookeeper.ts";

/** A leader has a sixth of this to reconnect, which must suffice on a busy machine. */
const SESSION_MS = 12_000;

/** A candidate that knows the ensemble by one name. `members` gives the addresses of that name at each lookup. */
function candidate(root: string, members: () => TestZooKeeper[]) {
  const log: { message: string; server: string; leaderUntil: number }[] = [];
  const store: ZooKeeperCoordinator = new ZooKeeperCoordinator({
    address: `zookeeper://ensemble:2181/${root}`,
    sessionMs: SESSION_MS,
    resolve: async () =>
      members().map(({ address }) => ({ host: "127.0.0.1", port: Number(address.split(":")[1]) })),
    log: (_level, message, details) =>
      log.push({ message, server: String(details?.server), leaderUntil: store.leaderUntil() }),
  });
  const state = { epoch: 0, events: [] as string[] };
  store.campaign("a:1", (event) => {
    state.events.push(event.kind);
    state.epoch = event.kind === "elected" ? event.epoch : 0;
  });
  const logged = (start: string, { address }: TestZooKeeper) =>
    log.findLast(({ message, server }) =>
      message.startsWith(start) && server.includes(`(${address})`)
    );
  const writes = (path: string) =>
    waitFor(
      () => `a write: ${JSON.stringify(log)}`,
      () =>
        store.multi([create(path, "x")], state.epoch).then(() => true, (e) =>
          e.kind === "nodeExists"),
    );
  return { store, state, logged, writes, [Symbol.asyncDispose]: () => store.close() };
}

Deno.test("ZooKeeperCoordinator with a hung member", needs("zookeeper"), async (t) => {
  // A long tick keeps the ensemble together on a busy machine.
  const members = await TestZooKeeper.ensemble({ tickMs: 1000 });
  try {
    const modes = await waitFor("the ensemble's election", async () => {
      const modes = await Promise.all(members.map((member) => member.mode()));
      return !modes.includes("") && modes;
    });
    const leader = members[modes.indexOf("leader")]!;
    const hung = members[modes.indexOf("follower")]!;
    let addresses = [hung];
    await using first = candidate("first", () => addresses);
    await first.writes("/before");
    addresses = members;

    await t.step("the leader moves to another member and keeps its epoch", async () => {
      await hung.freeze();
      // The deadline is read when the disconnect is logged, because the reconnect may be complete before the next poll.
      const { leaderUntil: deadline } = await waitFor(
        "the disconnect",
        () => first.logged("Connection to ZooKeeper lost", hung),
      );
      await first.writes("/during");
      // The heartbeat on the new connection was sent before this read, and responses come in order.
      await first.store.get("/during");
      // Both responses may arrive in one packet, so the callbacks of the heartbeat must run first.
      await new Promise((resolve) => setTimeout(resolve));
      assert.ok(first.store.leaderUntil() > deadline);
      assert.deepEqual(first.state.events, ["elected"]);
    });

    await t.step(
      "a new candidate logs the hung address of the name, and uses another",
      async () => {
        let lookups = 0;
        await using second = candidate("second", () => lookups++ === 0 ? [hung] : members);
        await second.writes("/new");
        assert.ok(second.logged("Cannot connect", hung));
      },
    );

    await t.step("writes resume after the ensemble's own leader hangs", async () => {
      hung.thaw();
      // A member that is still rejoining would wait `initLimit` for the hung leader, and ZooKeeper's election backoff would
      // then leave the ensemble without a quorum for up to a minute more. A write through the member shows that it has rejoined.
      await using third = candidate("third", () => [hung]);
      await third.writes("/rejoined");
      await leader.freeze();
      await first.writes("/after");
      await waitFor(
        "the read",
        () => first.store.children("/").then((names) => names.length === 3, () => false),
      );
    });
  } finally {
    await Promise.all(members.map((member) => member.destroy()));
  }
});
