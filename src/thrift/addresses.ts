// From "host:port" to an address of the original, which has room for IPv4 alone. Numbers are packed at once; the address
// behind a name comes out of a book that is filled and brought up to date apart from requests. docs/internals/clients.md, "Thrift routes".

import { messageOf } from "../base/errors.ts";
import type { Logger } from "../observe/logger.ts";

/** Names that are kept; more make room by forgetting all, which costs one look-up each. */
const HOSTS_MAX = 10_000;
/** A name that was not asked for during so many refreshes, an hour, is forgotten. */
const IDLE_MAX = 360;

/** What a book needs. */
export interface AddressBookOptions {
  /** IPv4 addresses of a host, none if it has no such; it may throw. Names only: numbers are never asked for. */
  readonly resolve: (host: string) => Promise<readonly string[]>;
  /** "host:port" of servers that answers will name: looked up before anybody asks for them. */
  readonly expected?: () => Iterable<string>;
  readonly logger: Logger;
}

interface Host {
  /** IPv4 address as a number; -1 = not known. */
  ip: number;
  /** Why it has none, as last logged. */
  problem: string;
  /** Refreshes since it was asked for. */
  idle: number;
}

/** See the file comment. */
export class AddressBook {
  /** How often {@link refresh} is to be called, ms. */
  static readonly REFRESH_MS = 10_000;
  readonly #options: AddressBookOptions;
  /** Packed addresses that are numbers: routes of a large table name each some hundred times. */
  readonly #numbers = new Map<string, bigint>();
  readonly #hosts = new Map<string, Host>();
  #isRefreshing = false;

  constructor(options: AddressBookOptions) {
    this.#options = options;
  }

  /** The address as the protocol packs it; 0n if it is not known yet, or has no IPv4 address. */
  packed(address: string): bigint {
    const known = this.#numbers.get(address);
    if (known !== undefined) return known;
    const colon = address.lastIndexOf(":");
    const port = Number(address.slice(colon + 1));
    const name = address.slice(0, colon);
    if (colon <= 0 || !(port >= 0 && port <= 65535)) return 0n;
    const number = parseIpv4(name);
    const ip = number >= 0 ? number : this.#hostOf(name).ip;
    const packed = ip < 0 ? 0n : (BigInt(ip) << 32n) | BigInt(port * 65536 + 1);
    if (number >= 0) this.#remember(address, packed);
    return packed;
  }

  /** Looks all names up again that are expected or were asked for lately. */
  async refresh(): Promise<void> {
    if (this.#isRefreshing) return;
    this.#isRefreshing = true;
    for (const address of this.#options.expected?.() ?? []) this.packed(address);
    await Promise.all([...this.#hosts].map(([name, host]) => {
      return ++host.idle > IDLE_MAX ? this.#hosts.delete(name) : this.#resolve(name, host);
    }));
    this.#isRefreshing = false;
  }

  #remember(address: string, packed: bigint): void {
    if (this.#numbers.size >= HOSTS_MAX) this.#numbers.clear();
    this.#numbers.set(address, packed);
  }

  #hostOf(name: string): Host {
    let host = this.#hosts.get(name);
    if (host === undefined) {
      if (this.#hosts.size >= HOSTS_MAX) this.#hosts.clear();
      this.#hosts.set(name, host = { ip: -1, problem: "", idle: 0 });
      void this.#resolve(name, host);
    }
    host.idle = 0;
    return host;
  }

  /** An address that was known stays until there is another one. */
  async #resolve(name: string, host: Host): Promise<void> {
    let problem = "it has no IPv4 address";
    try {
      const found = isIpv6(name) ? [] : await this.#options.resolve(name);
      const numbers = found.map(parseIpv4).filter((ip) => ip >= 0);
      // Several: the same one as before, so that clients keep their connections.
      if (!numbers.includes(host.ip)) host.ip = numbers[0] ?? host.ip;
    } catch (error) {
      problem = messageOf(error);
    }
    if (host.ip >= 0 || problem === host.problem) return;
    host.problem = problem;
    this.#options.logger.warn("A server has no IPv4 address for Apache Pegasus clients", {
      host: name,
      reason: problem,
    });
  }
}

/** A packed address as people write it. */
export function unpacked(packed: bigint): string {
  const bytes = [56n, 48n, 40n, 32n].map((bits) => (packed >> bits) & 0xffn);
  return `${bytes.join(".")}:${(packed >> 16n) & 0xffffn}`;
}

function isIpv6(name: string): boolean {
  return name.includes(":");
}

/** "10.0.0.1" as a number; -1 if it is none. */
function parseIpv4(text: string): number {
  const match = /^(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})$/.exec(text);
  if (match === null) return -1;
  let ip = 0;
  for (let i = 1; i <= 4; i++) {
    const part = Number(match[i]);
    if (part > 255) return -1;
    ip = ip * 256 + part;
  }
  return ip;
}
