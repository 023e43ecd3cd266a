// The fronts for Redis clients in a shard. Two kinds of ports: one for every client, in the first shard, which finds all keys;
// and one in each shard that cluster clients are sent to, for the partitions that the shard leads. Requests for this shard reach
// its handlers without a socket, and pass the same checks as those of any other client.
// docs/develop/redis.md, "Embedded gateway".

import { sleep } from "../../../../src/base/async.ts";
import { systemClock } from "../../../../src/base/clock.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { RedisPort } from "../../../../src/redis/gateway/listener.ts";
import { callbackOf } from "../../../../src/observe/logger.ts";
import { clientDialSecurity } from "../../../../src/rpc/identity/security.ts";
import { rpcContext } from "../../../../src/rpc/options.ts";
import { OwnClient } from "../../../../src/rpc/own_client.ts";
import type { GatewayLoad } from "../../../../src/schema/messages/load_rpc.ts";
import type { Opened } from "../../../redis/accounts.ts";
import { Front } from "../../../redis/front.ts";
import { frontSettings } from "../../../redis/front_settings.ts";
import type { ShardHost } from "../../service.ts";

/** So long a front that leads nothing any more goes on to send cluster clients away, ms. */
const FAREWELL_MS = 1000;

/** See the file comment. */
export class ShardFront {
  readonly #host: ShardHost;
  readonly #front: Front;
  readonly #ports: RedisPort[] = [];
  #closing: Promise<void> | undefined;
  /** Where cluster clients find the shard. */
  #address = "";
  /** Where all other clients connect. Only the first shard has it. */
  #sharedAddress = "";

  constructor(host: ShardHost) {
    this.#host = host;
    const { clock, settings, security, metrics } = host;
    const own = frontSettings(settings, security);
    this.#front = new Front(own, metrics.redis, (auth) => this.#open(auth), clock, host.logger);
  }

  /** `undefined` until it listens. */
  get load(): GatewayLoad | undefined {
    const connections = this.#ports.reduce((sum, { size }) => sum + size, 0);
    const address = this.#sharedAddress || this.#address;
    return address === "" ? undefined : this.#front.loadAt(address, connections);
  }

  /** @returns The port that cluster clients are sent to. @throws {Error} If one is taken */
  async listen(): Promise<number> {
    const { address, logger, shard, settings: { redisListener: { redisListen: listen } } } =
      this.#host;
    const colon = listen.lastIndexOf(":");
    const first = Number(listen.slice(colon + 1));
    const at = (behind: number) => `${listen.slice(0, colon)}:${first === 0 ? 0 : first + behind}`;
    const node = await this.#listenAt(at(1 + shard), true);
    const named = (port: number) => `${address.slice(0, address.lastIndexOf(":"))}:${port}`;
    this.#address = named(node);
    if (shard === 0) {
      const port = await this.#listenAt(at(0), false);
      this.#sharedAddress = named(port);
      logger.info("Redis clients are served", { address: named(port), cluster: this.#address });
    }
    return node;
  }

  /** @param isNode Cluster clients are sent there. @returns The port */
  async #listenAt(listen: string, isNode: boolean): Promise<number> {
    const { address, tls: book, logger, settings: { process: { cluster }, rpc: settings } } =
      this.#host;
    const identity = { cluster, node: "", role: "redis" };
    const context = rpcContext({ identity, settings, log: callbackOf(logger) });
    const host = address.slice(0, address.lastIndexOf(":"));
    let own = "";
    const port = new RedisPort(this.#front.host(() => own, isNode, isNode), context);
    const bound = await port.listen(listen, book);
    this.#ports.push(port);
    const number = Number(bound.slice(bound.lastIndexOf(":") + 1));
    own = `${host}:${number}`;
    return number;
  }

  /** The cluster for a user, with the short way to this shard. */
  #open(auth?: { readonly user: string; readonly password: string }): Opened {
    const { address, server, drivers, tls: book, logger, dialMap, settings } = this.#host;
    const { process: { cluster }, rpc, replicaServer: { meta } } = settings;
    const { admission, clock } = this.#host;
    // Without our own certificate, which would say that a server comes.
    const tls = book && { cert: "", key: "", ca: book.material.ca };
    const dial = clientDialSecurity(auth, tls);
    const options = {
      settings: rpc,
      identity: { cluster, node: "", role: "redis" },
      dial,
      dialMap,
      log: callbackOf(logger),
    };
    const short = new OwnClient(options, address, () => server.openOwn(auth));
    const shownAddress = () => this.#address;
    return {
      cluster: new Cluster(short, { meta, servers: [address] }, systemClock),
      prover: dial.prover,
      shard: {
        get redis() {
          return shownAddress();
        },
        get refusal() {
          return short.own?.refusal ?? "";
        },
        logIn: () => short.logIn(),
        leads: (partition) => drivers.get(partition)?.core.status === "primary",
        copies: (partition) => admission.copies(partition, clock.now()),
      },
    };
  }

  #leadsAny(): boolean {
    return this.#host.drivers.values().some(({ core }) => core.status === "primary");
  }

  /**
   * Answers what runs, and ends. What others lead by now cluster clients hear from MOVED, and leave by themselves: who finds
   * his connection closed may look for the new server only after seconds. Idempotent.
   */
  close(graceMs: number): Promise<void> {
    return this.#closing ??= this.#close(graceMs);
  }

  async #close(graceMs: number): Promise<void> {
    const [node] = this.#ports;
    const until = performance.now() + FAREWELL_MS;
    while (node !== undefined && node.size > 0 && !this.#leadsAny()) {
      if (performance.now() >= until) break;
      await sleep(FAREWELL_MS / 20);
    }
    await Promise.all(this.#ports.map((port) => port.close(graceMs)));
    await this.#front.close();
  }
}
