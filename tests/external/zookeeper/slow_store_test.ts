// A ZooKeeper that answers late, as one does that has just started and is asked by everybody at once: the leader goes on.
// docs/internals/meta.md, "ZooKeeper".

import assert from "node:assert/strict";
import { connect, createServer, type Socket } from "node:net";
import { ZooKeeperCoordinator } from "../../../src/coordination/zookeeper.ts";
import { TestZooKeeper } from "../../support/zookeeper.ts";
import { needs } from "../../support/requirements.ts";

const SESSION_MS = 12_000;
/** More than a sixth of a session, less than a third. */
const LATE_MS = 2500;

/** What passes on whatever is said, answers late by `lateMs`. */
class SlowWay {
  lateMs = 0;
  readonly #sockets = new Set<Socket>();
  readonly #server = createServer((near) => {
    const far = connect(Number(this.#target.split(":")[1]), this.#target.split(":")[0]!);
    for (const socket of [near, far]) {
      this.#sockets.add(socket);
      socket.on("error", () => {}).on("close", () => {
        near.destroy();
        far.destroy();
      });
    }
    near.on("data", (bytes) => far.write(bytes));
    far.on("data", (bytes) => setTimeout(() => near.write(bytes), this.lateMs));
  });
  readonly #target: string;

  constructor(target: string) {
    this.#target = target;
  }

  async open(): Promise<string> {
    await new Promise<void>((resolve) => this.#server.listen(0, "127.0.0.1", resolve));
    return `127.0.0.1:${(this.#server.address() as { port: number }).port}`;
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }
}

Deno.test(
  "ZooKeeperCoordinator leads on while the store answers late",
  needs("zookeeper"),
  async () => {
    const server = await TestZooKeeper.start();
    const way = new SlowWay(server.address);
    const address = `zookeeper://${await way.open()}/r`;
    const store = new ZooKeeperCoordinator({ address, sessionMs: SESSION_MS });
    const events: string[] = [];
    await new Promise<void>((resolve) =>
      store.campaign("a:1", ({ kind }) => {
        events.push(kind);
        resolve();
      })
    );
    way.lateMs = LATE_MS;
    await new Promise((resolve) => setTimeout(resolve, SESSION_MS));
    assert.deepEqual(events, ["elected"]);
    assert.ok(store.leaderUntil() > performance.now());
    way.lateMs = 0;
    await store.close();
    await way.close();
    await server.destroy();
  },
);
