// A real cluster in this process, with authentication and a Redis gateway for the tables "first" and "second".

import assert from "node:assert/strict";
import { type Cluster, openCluster } from "../../../../src/client/mod.ts";
import type { RightName } from "../../../../src/schema/access.ts";
import { waitFor } from "../../../support/wait.ts";
import { RawClient } from "../../redis/gateway/raw_client.ts";
import { SecuredCluster } from "../secured_cluster.ts";

export class Gateway implements AsyncDisposable {
  readonly cluster: Cluster;
  readonly #servers: SecuredCluster;
  readonly #clients: RawClient[] = [];

  private constructor(servers: SecuredCluster) {
    this.#servers = servers;
    this.cluster = this.open("admin");
  }

  /** The client library, as a user. */
  open(user: string): Cluster {
    const auth = { user, password: `${user} password` };
    return openCluster({ meta: [this.#servers.addresses.meta], auth, timeoutMs: 60_000 });
  }

  /** "first" has four partitions and "second" has one. Only users who were granted something may use them. */
  static async start(redisClients = {}): Promise<Gateway> {
    const gateway = new Gateway(
      await SecuredCluster.start({ redisTables: ["first", "second"], sweeps: true, redisClients }),
    );
    const { admin } = gateway.cluster;
    for (const [name, partitionCount] of [["first", 4], ["second", 1]] as const) {
      const envs = { "redis.types": "all" };
      await admin.createTable(name, { partitionCount, replicaCount: 1, envs });
    }
    return gateway;
  }

  get metas(): string[] {
    return [this.#servers.addresses.meta];
  }

  get address(): string {
    return this.#servers.redis.all;
  }

  /** Creates a user with permissions on "first", and returns once the replica server has applied them. */
  async createUser(name: string, rights: readonly RightName[], admin = false): Promise<RawClient> {
    const { users } = this.cluster.admin;
    await users.create(name, { password: `${name} password`, admin });
    if (rights.length > 0) await users.grant(name, rights, "first");
    const client = await this.connect(name);
    const probe = `${rights.includes("write") ? "DEL" : "EXISTS"} a b c d e f g h`;
    if (rights.length > 0) {
      await waitFor("the grant", async () => !(await client.say(probe)).startsWith("-"));
    }
    return client;
  }

  async connect(user = "admin", database = 0, address = this.address): Promise<RawClient> {
    const client = await RawClient.connect(address);
    this.#clients.push(client);
    const login = `AUTH ${user} "${user} password"`;
    await waitFor(`${user} to log in`, async () => await client.say(login) === "+OK");
    assert.equal(await client.say(`SELECT ${database}`), "+OK");
    return client;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#clients) client[Symbol.dispose]();
    await this.cluster.close();
    await this.#servers.close();
  }
}
