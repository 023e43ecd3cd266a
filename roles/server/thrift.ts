// What a server needs besides its messages to be understood by clients of Apache Pegasus: its own address, and the IPv4
// addresses of the servers that its answers name. docs/develop/pegasus-clients.md.

import { lookup } from "node:dns/promises";
import { thriftFronts } from "../../src/thrift/connection.ts";
import { httpFronts } from "../../src/thrift/http_redirect.ts";
import { AddressBook } from "../../src/thrift/addresses.ts";
import type { Answerer } from "../../src/thrift/message.ts";
import type { Logger } from "../../src/observe/logger.ts";
import { everyBeat } from "../../src/runtime/beat.ts";
import type { Front } from "../../src/rpc/serving/door.ts";

/** What a server is to these clients. */
export interface ThriftSideOptions {
  readonly logger: Logger;
  /** Where its pages are: tools ask for them at the port of everything else. 0 = it has none. */
  readonly httpPort: number;
  /** Addresses of servers that answers will name. @default those that answers have named */
  readonly expected?: () => Iterable<string>;
}

/** The fronts of one listener. */
export class ThriftSide implements Answerer {
  /** "host:port" of this server; known once it listens. */
  server = "";
  readonly #book: AddressBook;
  readonly #stop: () => void;
  readonly fronts: readonly Front[];

  constructor({ httpPort, ...options }: ThriftSideOptions) {
    const resolve = async (host: string) => {
      const found = await lookup(host, { family: 4, all: true });
      return found.map(({ address }) => address);
    };
    this.#book = new AddressBook({ ...options, resolve });
    const side = () => {
      const colon = this.server.lastIndexOf(":");
      const [host, rpcPort] = [this.server.slice(0, colon), Number(this.server.slice(colon + 1))];
      return { port: httpPort, host, rpcPort, residentBytes: Deno.memoryUsage().rss };
    };
    this.fronts = [
      ...thriftFronts(this),
      ...httpFronts(side),
    ];
    this.#stop = everyBeat(AddressBook.REFRESH_MS, () => void this.#book.refresh());
  }

  packed(address: string): bigint {
    return this.#book.packed(address);
  }

  close(): void {
    this.#stop();
  }
}
