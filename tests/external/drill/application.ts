// The application of the drill. It writes through one native client and one Redis connection, neither of which it ever reopens,
// and checks that it can read every acknowledged write.

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { sleep } from "../../../src/base/async.ts";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import { type Cluster, openCluster } from "../../../src/client/mod.ts";
import { SLOW } from "../../support/installed/machines.ts";
import { waitFor } from "../../support/wait.ts";

const PAUSE_MS = 200;
export const USER = { user: "app", password: "a long password" };

/** The keys of the acknowledged writes, by protocol. Each value equals its key. */
export type Acknowledged = Record<"native" | "redis", string[]>;

export class Application {
  readonly acknowledged: Acknowledged = { native: [], redis: [] };
  readonly cluster: Cluster;
  readonly redis: Redis;
  readonly #ca: string;
  #isStopped = false;
  #lastError: unknown;

  /** @param library The entry point of the client library that the application was built with */
  constructor(dir: string, library = openCluster) {
    this.#ca = Deno.readTextFileSync(`${dir}/pegasus-cluster/ca/ca.pem`);
    this.cluster = this.open(library);
    this.redis = this.#connect();
  }

  /** Opens another native client, by default with this version's library. */
  open(library = openCluster): Cluster {
    const meta = ["db1", "db2", "db3"].map((name) => `${name}:34601`);
    return library({ meta, tls: { ca: this.#ca }, auth: USER, timeoutMs: 10_000 });
  }

  #connect(): Redis {
    const login = { username: USER.user, password: USER.password };
    const tls = { ca: this.#ca, servername: "db3" };
    return new Redis({ host: "db3", tls, ...login }).on(
      "error",
      (error) => this.#lastError = error,
    );
  }

  /** Logs in on another connection, as a pool does. Returns the first error. */
  async failedLogin(): Promise<string> {
    const other = this.#connect();
    try {
      return await new Promise((resolve) => {
        other.once("error", ({ message }) => resolve(message)).once("ready", () => resolve(""));
      });
    } finally {
      other.disconnect();
    }
  }

  startWriting(): void {
    void this.#write("native", (key) => this.cluster.table("users").set(key, "", key));
    void this.#write("redis", (key) => this.redis.set(key, key));
  }

  async #write(protocol: keyof Acknowledged, set: (key: string) => Promise<unknown>) {
    for (let number = 0; !this.#isStopped; number++) {
      const key = `${protocol}-${number}`;
      await set(key).then(() => this.acknowledged[protocol].push(key), (e) => this.#lastError = e);
      await sleep(PAUSE_MS);
    }
  }

  /** Waits for new writes through both protocols, and then reads all earlier ones. Returns what it has read. */
  async verify(): Promise<Acknowledged> {
    const before = structuredClone(this.acknowledged);
    const { native, redis } = this.acknowledged;
    await waitFor(
      () => `new writes; the last error was ${this.#lastError}`,
      () => native.length > before.native.length + 1 && redis.length > before.redis.length + 1,
      SLOW,
    );
    const all = structuredClone(this.acknowledged);
    await this.expect(all);
    return all;
  }

  /** A read may fail during a failover and is then repeated, but it may never return anything else. */
  async expect({ native, redis }: Acknowledged): Promise<void> {
    const table = this.cluster.table("users");
    const read = async () => ({
      native: await Promise.all(native.map(async (key) => {
        const value = await table.get(key, "");
        return value && fromUtf8(value);
      })),
      redis: await this.redis.mget(redis),
    });
    let found: unknown;
    await waitFor(() => `the reads; the last error was ${this.#lastError}`, async () => {
      found = await read().catch((error) => void (this.#lastError = error));
      return found !== undefined;
    }, SLOW);
    assert.deepEqual(found, { native, redis });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.redis.disconnect();
    await this.cluster.close();
  }
}
