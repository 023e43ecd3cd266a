// The directory that `pegasus init` creates on the operator's machine: the plan of a cluster, its two CAs, its secrets, and
// one bundle for each host. Invariant: a CA or secret that exists is never replaced, so every command can be repeated.

import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { path } from "../../../src/config/field.ts";
import { issue, type KeyPair, type Subject } from "../../process/x509.ts";

/** The flag that names the directory. */
export const DIR_FLAG = path({
  default: "pegasus-cluster",
  doc: "Directory for the CA, the secrets and the bundles of the hosts",
});

/** Days for which the certificates of servers and users are valid unless `--days` says otherwise. */
export const CERTIFICATE_DAYS = 825;
const CA_DAYS = 3650;
const PLAN = "cluster.json";

/** What the operator has chosen. */
export interface Plan {
  readonly cluster: string;
  readonly hosts: readonly string[];
  /** The first hosts, which also run ZooKeeper and a meta server. */
  readonly coordinators: readonly string[];
  readonly backupDirectory: string;
}

/** ZooKeeper has a CA of its own, so that a user's certificate does not open its ports. */
export type Authority = "ca" | "zookeeper-ca";

/** Reads and writes files by their paths within the directory. */
export class ClusterDirectory {
  readonly root: string;

  constructor(root: string) {
    this.root = resolve(root);
  }

  path(name: string): string {
    return join(this.root, name);
  }

  has(name: string): boolean {
    return existsSync(this.path(name));
  }

  read(name: string): string {
    return Deno.readTextFileSync(this.path(name));
  }

  /** Replaces the file atomically. Only the owner can read it, unless `mode` says otherwise. */
  write(name: string, text: string, mode = 0o600): void {
    const target = this.path(name);
    Deno.mkdirSync(dirname(target), { recursive: true, mode: 0o700 });
    Deno.writeTextFileSync(`${target}.part`, text, { mode });
    Deno.renameSync(`${target}.part`, target);
  }

  /** `undefined` before the first `pegasus init`. */
  get plan(): Plan | undefined {
    return this.has(PLAN) ? JSON.parse(this.read(PLAN)) : undefined;
  }

  savePlan(plan: Plan): void {
    this.write(PLAN, `${JSON.stringify(plan, null, 2)}\n`);
  }

  /** Creates the CAs and secrets of a new cluster. */
  async createSecrets(cluster: string): Promise<void> {
    for (const name of ["ca", "zookeeper-ca"] satisfies Authority[]) {
      if (this.has(`ca/${name}.pem`)) continue;
      const commonName = `pegasus ${name} ${cluster}`.slice(0, 64);
      this.#writePair(`ca/${name}`, await issue({ commonName, kind: "ca", days: CA_DAYS }));
    }
    const prefixes = { "cluster.secret": "", "zookeeper.auth": "pegasus:" };
    for (const [name, prefix] of Object.entries(prefixes)) {
      const file = `secrets/${name}`;
      if (!this.has(file)) this.write(file, `${prefix}${randomBytes(32).toString("hex")}\n`);
    }
  }

  /** Writes `stem`.pem and `stem`.key. */
  async issue(stem: string, subject: Subject, authority: Authority = "ca"): Promise<KeyPair> {
    const issuer = {
      cert: this.read(`ca/${authority}.pem`),
      key: this.read(`ca/${authority}.key`),
    };
    const pair = await issue(subject, issuer);
    this.#writePair(stem, pair);
    return pair;
  }

  /** Issues new certificates into the bundle of a host. */
  async issueForHost(plan: Plan, host: string, days: number): Promise<void> {
    const etc = `hosts/${host}/etc`;
    // The loopback names are for health checks and SSH tunnels.
    const hosts = [...new Set([host, "localhost", "127.0.0.1"])];
    await this.issue(`${etc}/server`, {
      commonName: "pegasus-server",
      kind: "server",
      hosts,
      days,
    });
    if (!plan.coordinators.includes(host)) return;
    const subject = { commonName: "pegasus-zookeeper", kind: "server", hosts, days } as const;
    const { cert, key } = await this.issue(`${etc}/zookeeper`, subject, "zookeeper-ca");
    this.write(`hosts/${host}/zookeeper/keystore.pem`, key + cert);
  }

  /** The key comes first, because the certificate is what marks the pair as complete. */
  #writePair(stem: string, { cert, key }: KeyPair): void {
    this.write(`${stem}.key`, key);
    this.write(`${stem}.pem`, cert, 0o644);
  }
}
