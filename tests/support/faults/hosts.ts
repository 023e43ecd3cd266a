// Hosts of a run: network namespaces on one bridge, with a firewall in front of each. Every host has an address of its
// own, and one for the driver's questions, which no firewall stops. Must run inside of sandbox.ts. Invariant: a rule
// stands at the receiving host and names the sending one, so that one direction of one pair can be cut and nothing
// else. Page: tests/chaos/README.md.

const IP = "/usr/sbin/ip";
const NFT = "/usr/sbin/nft";
const NETWORK = "10.77.0";
const DRIVER_NETWORK = "10.77.1";

/** The host of the process that makes the others: it has the bridge. */
export const CLIENT = "client";

/**
 * What a firewall does with what comes from a host.
 *
 * - `drop`: nothing, the sender hears no answer.
 * - `refuse`: it answers for the host that its port is closed; open connections fall silent.
 * - `reset`: the same, and it ends open connections with a reset.
 */
export type Firewall = "drop" | "refuse" | "reset";

const VERDICTS: Readonly<Record<Firewall, string>> = {
  drop: "drop",
  refuse: "reject with icmp port-unreachable",
  reset: "reject with tcp reset",
};

/** See the file comment. */
export class Hosts {
  readonly #addresses: Map<string, string>;
  /** Verdicts by the receiving and the sending host. */
  readonly #rules = new Map<string, Map<string, Firewall>>();
  /** The hosts that have a rule for packet loss. One host at a time can lose packets. */
  readonly #lossy = new Set<string>();

  /** Makes a host for each name. @throws {Error} Outside of a sandbox, or without the right to. */
  constructor(names: readonly string[]) {
    this.#addresses = new Map([CLIENT, ...names].map((name, i) => [name, `${NETWORK}.${i + 1}`]));
    run(IP, ["-batch", "-"], [
      "link add name lan type bridge",
      ...this.#addressLines(CLIENT),
      ...names.flatMap((name) => [
        `netns add ${name}`,
        `link add name to-${name} type veth peer name lan netns ${name}`,
        `link set to-${name} master lan up`,
      ]),
    ]);
    for (const name of names) {
      run(IP, ["-n", name, "-batch", "-"], [
        "link set lo up",
        ...this.#addressLines(name),
      ]);
      // Servers listen on their own address only.
      this.#firewall(name, "driver", "{ type nat hook prerouting priority -100; }", [
        `ip daddr ${this.driverAddressOf(name)} dnat to ${this.addressOf(name)}`,
      ]);
    }
    // Whether a server can listen on its address is looked at from here, where no interface has that address.
    Deno.writeTextFileSync("/proc/sys/net/ipv4/ip_nonlocal_bind", "1");
  }

  /** IP address of a host. */
  addressOf(name: string): string {
    return this.#addresses.get(name)!;
  }

  /** Writes the names of all hosts where every program of the run looks them up. */
  writeNames(): void {
    const lines = [...this.#addresses].map(([name, address]) => `${address} ${name}\n`);
    Deno.writeTextFileSync("/etc/hosts", `127.0.0.1 localhost\n${lines.join("")}`);
  }

  /** A host falls silent at once, and open connections to it hear nothing, as when its machine is lost. */
  unplug(name: string): void {
    run(IP, ["-n", name, "-batch", "-"], ["link set lan down"]);
  }

  /** An unplugged host is back under its name with another address. */
  move(name: string): void {
    const last = Math.max(
      ...[...this.#addresses.values()].map((one) => Number(one.split(".").at(-1))),
    );
    this.#addresses.set(name, `${NETWORK}.${last + 1}`);
    run(IP, ["-n", name, "-batch", "-"], ["addr flush dev lan", ...this.#addressLines(name)]);
    this.writeNames();
  }

  /** Where the driver reaches a host whatever is cut. */
  driverAddressOf(name: string): string {
    return this.addressOf(name).replace(NETWORK, DRIVER_NETWORK);
  }

  /** The words before a command that make it run on a host. */
  on(name: string): string[] {
    return name === CLIENT ? [] : [IP, "netns", "exec", name];
  }

  /** Nothing gets from one host to another any more; the other direction is untouched. */
  block(from: string, to: string, how: Firewall = "drop"): void {
    const rules = this.#rules.get(to) ?? new Map<string, Firewall>();
    this.#rules.set(to, rules.set(from, how));
    this.#apply(to);
  }

  /**
   * Cuts a host off from others. One that refuses does so for what comes in, the answers to what it sends as well;
   * on the way out nothing stops it, or its refusals would get lost.
   */
  cut(name: string, others: readonly string[], how: Firewall = "drop"): void {
    for (const other of others) {
      if (other === name) continue;
      this.block(other, name, how);
      if (how === "drop") this.block(name, other);
    }
  }

  /** Drops a random percentage of the packets that a host receives, and of those that it sends. */
  losePackets(name: string, percent: number): void {
    this.#drop(name, `numgen random mod 100 < ${percent}`, "both");
  }

  /** Drops the packets above a size that a host receives, as a link with a wrong MTU does. */
  dropLargePackets(name: string, bytesMax: number): void {
    this.#drop(name, `meta length > ${bytesMax}`, "received");
  }

  /** Counts the packets that a host's present rules have dropped or rejected, which proves that they apply. */
  droppedPackets(name: string): number {
    const [program, ...args] = [...this.on(name), NFT, "list", "ruleset"];
    const counters = run(program!, args, []).matchAll(/counter packets (\d+)/g);
    return [...counters].reduce((sum, [, count]) => sum + Number(count), 0);
  }

  #drop(name: string, match: string, direction: "received" | "both"): void {
    const rule = (to: string) => `${to} ${this.addressOf(name)} ${match} counter drop`;
    const hook = "{ type filter hook prerouting priority -300; }";
    this.#lossy.add(name);
    this.#firewall(name, "loss", hook, [rule("ip daddr")]);
    if (direction === "received") return;
    // The receivers drop what it sends. Its own firewall would report the loss, and TCP would resend at once.
    for (const other of this.#addresses.keys()) {
      if (other === name) continue;
      this.#lossy.add(other);
      this.#firewall(other, "loss", hook, [rule("ip saddr")]);
    }
  }

  /** Every host reaches every other one, and no packet is lost. */
  heal(): void {
    for (const name of this.#lossy) {
      const [program, ...args] = [...this.on(name), NFT, "-f", "-"];
      run(program!, args, ["delete table ip loss"]);
    }
    this.#lossy.clear();
    for (const [to, rules] of this.#rules) {
      rules.clear();
      this.#apply(to);
    }
  }

  #addressLines(name: string): string[] {
    const addresses = [this.addressOf(name), this.driverAddressOf(name)];
    return [...addresses.map((address) => `addr add ${address}/24 dev lan`), "link set lan up"];
  }

  #apply(to: string): void {
    const rules = [...this.#rules.get(to) ?? []].map(([from, how]) =>
      `ip saddr ${this.addressOf(from)} counter ${VERDICTS[how]}`
    );
    this.#firewall(to, "cuts", "{ type filter hook input priority 0; }", rules);
  }

  /** Replaces a table of a host's firewall in one transaction: no moment without the rules that stay. */
  #firewall(name: string, table: string, hook: string, rules: readonly string[]): void {
    const [program, ...args] = [...this.on(name), NFT, "-f", "-"];
    run(program!, args, [
      ...["add", "delete", "add"].map((verb) => `${verb} table ip ${table}`),
      `add chain ip ${table} incoming ${hook}`,
      ...rules.map((rule) => `add rule ip ${table} incoming ${rule}`),
    ]);
  }
}

function run(program: string, args: readonly string[], input: readonly string[]): string {
  const script = `${program} ${args.join(" ")} <<'END'\n${input.join("\n")}\nEND\n`;
  const { success, stdout, stderr } = new Deno.Command("/bin/sh", { args: ["-c", script] })
    .outputSync();
  if (success) return new TextDecoder().decode(stdout);
  throw new Error(`Cannot run ${program}: ${new TextDecoder().decode(stderr).trim()}`);
}
