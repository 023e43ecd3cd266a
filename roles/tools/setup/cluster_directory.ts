// The directory that `pegasus init` creates on the operator's machine: the plan of a cluster, its CAs, its secrets, and
// one bundle for each host. Invariant: a CA's key or a secret that exists is replaced only by a rotation, so every command can be repeated.

import { randomBytes, X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { path } from "../../../src/config/field.ts";
import { canRenewCertificates } from "../../../src/rpc/tcp_transport.ts";
import { UsageError } from "../../process/command_line.ts";
import { readText } from "../../process/saved_text.ts";
import { issue, type KeyPair, reissue, revocationList, type Subject } from "../../process/x509.ts";
import { createDirectory, removePath, replaceFile } from "../../../storage/fs/durable_file.ts";

/** The flag that names the directory. */
export const DIR_FLAG = path({
  default: "pegasus-cluster",
  doc: "Directory for the CA, the secrets and the bundles of the hosts",
});

/** Days for which the certificates of servers and users are valid unless `--days` says otherwise. */
export const CERTIFICATE_DAYS = 825;
const CA_DAYS = 3650;
const DAY_MS = 86_400_000;
const PLAN = "cluster.json";
const LEDGER = "ca/issued.json";
const SETTINGS = "pegasus.toml";
/** The revocation list, which exists once a certificate has been revoked. */
export const CRL = "ca/revoked.pem";
/** The hosts that were revoked after the newest secrets were generated, and so may know them. */
export const EXPOSED = "secrets/exposed.json";
/** The state of an unfinished rotation. */
export const ROTATION = "secrets/rotation.json";
const ALTERNATE_CA = "ca/zookeeper-alternate.pem";
const INSTALLED_CRL = "/etc/pegasus/revoked.pem";

/** A certificate that the main CA has issued. It stays valid after a renewal, so a revocation must find it. */
interface Issued {
  readonly stem: string;
  readonly serial: string;
  /** Unix ms; 0 while it is valid. */
  readonly revokedAt: number;
}

/** What the operator has chosen. */
export interface Plan {
  readonly cluster: string;
  readonly hosts: readonly string[];
  /** The first three hosts, at which servers and clients look for the meta leader. */
  readonly coordinators: readonly string[];
  /** The one of them that runs the meta server on the embedded store. Absent: all three run a meta server and ZooKeeper. */
  readonly embeddedHost?: string;
  readonly backupDirectory: string;
  /** The former hosts whose removal is not complete. */
  readonly removing?: readonly string[];
}

/** The hosts that run a meta server. */
export function metaHosts({ coordinators, embeddedHost }: Plan): readonly string[] {
  return embeddedHost === undefined ? coordinators : [embeddedHost];
}

/** Returns the named hosts, or all if none is named. @throws {UsageError} If one is unknown. */
export function checkHosts({ hosts }: Plan, names: readonly string[]): readonly string[] {
  const unknown = names.find((name) => !hosts.includes(name));
  if (unknown === undefined) return names.length > 0 ? names : hosts;
  throw new UsageError(`"${unknown}" is not a host of this cluster, which has ${hosts.join(", ")}`);
}

/** The hosts that run ZooKeeper. */
export function zooKeeperHosts({ coordinators, embeddedHost }: Plan): readonly string[] {
  return embeddedHost === undefined ? coordinators : [];
}

/** The CAs of a cluster. */
export function authoritiesOf(plan: Plan): Authority[] {
  return zooKeeperHosts(plan).length > 0 ? ["ca", "zookeeper-ca"] : ["ca"];
}

/** ZooKeeper has a CA of its own, so that a user's certificate does not open its ports. */
export type Authority = "ca" | "zookeeper-ca";

function caSubject({ cluster }: Plan, name: Authority, tag = ""): Subject {
  return { commonName: `pegasus ${name}${tag} ${cluster}`.slice(0, 64), kind: "ca", days: CA_DAYS };
}

/** The names in a host's certificates. The loopback names are for health checks and SSH tunnels. */
function namesOf(host: string): string[] {
  return [...new Set([host, "localhost", "127.0.0.1"])];
}

/** Reads and writes files by their paths within the directory. */
export class ClusterDirectory {
  readonly root: string;
  /** The CAs whose early expiry has been reported. */
  readonly #reported = new Set<Authority>();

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
    return readText(this.path(name));
  }

  /** Replaces the file atomically. Only the owner can read it, unless `mode` says otherwise. */
  write(name: string, text: string, mode = 0o600): void {
    const target = this.path(name);
    createDirectory(dirname(target), 0o700);
    replaceFile(target, text, mode);
  }

  /** `undefined` before the first `pegasus init`. */
  get plan(): Plan | undefined {
    return this.has(PLAN) ? JSON.parse(this.read(PLAN)) : undefined;
  }

  /** @throws {UsageError} If there is none. */
  needPlan(): Plan {
    const { plan } = this;
    if (plan !== undefined) return plan;
    throw new UsageError(
      `"${this.root}" was not written by "pegasus init"; name the directory with --dir`,
    );
  }

  /** Deletes a file or a directory, if it exists. */
  remove(name: string): void {
    removePath(this.path(name));
  }

  /** The line of the hosts' settings that sets a key. */
  settingLine(key: string): string | undefined {
    return new RegExp(`^[ \\t]*["']?${key}["']?[ \\t]*=.*\\r?\\n?`, "m").exec(
      readText(this.path(SETTINGS)),
    )?.[0];
  }

  /** Sets or removes one of the hosts' settings, and leaves the other lines alone. */
  setSetting(key: string, value: string | undefined): void {
    const text = readText(this.path(SETTINGS));
    const old = this.settingLine(key);
    const others = text.split(/(?<=\n)/).filter((line) => line !== old).join("").trimEnd();
    this.write(
      SETTINGS,
      `${others}\n${value === undefined ? "" : `${key} = ${JSON.stringify(value)}\n`}`,
    );
  }

  /** Revokes every certificate that was issued as `stem`.pem. @throws {Error} If the operator keeps another revocation list. */
  revoke(stem: string): void {
    if (this.settingLine("tls-crl")?.includes(INSTALLED_CRL) === false) {
      throw new Error(
        `${SETTINGS} sets "tls-crl" to a list of your own: copy that list to "${
          this.path("ca/own-crl.pem")
        }", ` +
          "where it is included, and remove the setting",
      );
    }
    const revokedAt = Date.now();
    const ledger = this.#ledgerWith(stem).map((one) =>
      one.stem === stem && one.revokedAt === 0 ? { ...one, revokedAt } : one
    );
    this.write(LEDGER, JSON.stringify(ledger, null, 2));
    if (canRenewCertificates()) return this.setSetting("tls-crl", INSTALLED_CRL);
    console.error(
      "Warning: this executable supports neither client certificates nor revocation lists. " +
        `If the hosts run another one, add to ${SETTINGS}: tls-crl = "${INSTALLED_CRL}"`,
    );
  }

  /** Signs the list of the revoked certificates, if there are any. */
  async writeRevocationList(): Promise<void> {
    const revoked = this.#ledger.filter(({ revokedAt }) => revokedAt > 0);
    if (revoked.length === 0) return;
    const list = await revocationList(
      this.#authority("ca"),
      revoked,
    );
    this.write(CRL, list + (this.has("ca/own-crl.pem") ? this.read("ca/own-crl.pem") : ""), 0o644);
  }

  get #ledger(): Issued[] {
    return this.has(LEDGER) ? JSON.parse(this.read(LEDGER)) : [];
  }

  /** The ledger, including the present `stem`.pem, which an earlier build may have issued. */
  #ledgerWith(stem: string): Issued[] {
    const ledger = this.#ledger;
    if (!this.has(`${stem}.pem`)) return ledger;
    const serial = new X509Certificate(this.read(`${stem}.pem`)).serialNumber;
    return ledger.some((one) => one.serial === serial)
      ? ledger
      : [...ledger, { stem, serial, revokedAt: 0 }];
  }

  /** Whether a certificate was ever issued as `stem`.pem. */
  hasIssued(stem: string): boolean {
    return this.#ledgerWith(stem).some((one) => one.stem === stem);
  }

  savePlan(plan: Plan): void {
    this.write(PLAN, `${JSON.stringify(plan, null, 2)}\n`);
  }

  /** Creates the CAs and secrets of a new cluster. */
  async createSecrets(plan: Plan): Promise<void> {
    for (const name of authoritiesOf(plan)) {
      if (!this.has(`ca/${name}.pem`)) {
        this.#writePair(`ca/${name}`, await issue(caSubject(plan, name)));
      }
    }
    const zooKeeper = zooKeeperHosts(plan).length > 0 ? { "zookeeper.auth": "pegasus:" } : {};
    const prefixes = { "cluster.secret": "", ...zooKeeper };
    for (const [name, prefix] of Object.entries(prefixes)) {
      const file = `secrets/${name}`;
      if (!this.has(file)) this.write(file, `${prefix}${randomBytes(32).toString("hex")}\n`);
    }
  }

  /**
   * Extends the validity of the CAs. Each keeps its name and key, so its old and new certificates accept the same peers.
   *
   * @throws {Error} If the operator has put another CA in place of one.
   */
  async renewAuthorities(plan: Plan): Promise<void> {
    for (const name of authoritiesOf(plan)) {
      const [subject, stem] = [this.#ownSubject(plan, name), `ca/${name}`];
      if (subject === undefined) {
        throw new Error(
          `"${
            this.path(`${stem}.pem`)
          }" was not written by "pegasus init"; renew it with its own tools`,
        );
      }
      this.write(`${stem}.pem`, await reissue(subject, this.#authority(name)), 0o644);
    }
  }

  #authority(name: Authority): KeyPair {
    return { cert: this.read(`ca/${name}.pem`), key: this.read(`ca/${name}.key`) };
  }

  /** The subject of a CA; `undefined` if the operator has put another CA in its place. */
  #ownSubject(plan: Plan, name: Authority): Subject | undefined {
    const cert = this.read(`ca/${name}.pem`);
    const { subject } = new X509Certificate(cert);
    const own = caSubject(plan, name, /(?<=^CN=pegasus [\w-]+)\.\w+/.exec(subject)?.[0]);
    const isSingle = cert.split("BEGIN CERTIFICATE").length === 2;
    return isSingle && subject === `CN=${own.commonName}` ? own : undefined;
  }

  /** The content of {@link EXPOSED}. */
  get exposedHosts(): string[] {
    return this.has(EXPOSED) ? JSON.parse(this.read(EXPOSED)) : [];
  }

  /** The certificates of the CAs that ZooKeeper and its clients accept. */
  get zooKeeperTrust(): string {
    return this.read("ca/zookeeper-ca.pem") +
      (this.has(ALTERNATE_CA) ? this.read(ALTERNATE_CA) : "");
  }

  /** ZooKeeper's present CA and a successor; `undefined` if the CA is the operator's own. */
  async planZooKeeperCa(plan: Plan): Promise<{ old: KeyPair; next: KeyPair } | undefined> {
    if (this.#ownSubject(plan, "zookeeper-ca") === undefined) {
      return void console.error(
        `Warning: "${
          this.path("ca/zookeeper-ca.pem")
        }" was not written by "pegasus init". A revoked host can use ZooKeeper until you replace that CA.`,
      );
    }
    // ZooKeeper's trust store keeps only one certificate of each name.
    const subject = caSubject(plan, "zookeeper-ca", `.${randomBytes(4).toString("hex")}`);
    return { old: this.#authority("zookeeper-ca"), next: await issue(subject) };
  }

  /** Makes `ca` the issuer of ZooKeeper's certificates, and accepts those of `alternate` too. */
  async useZooKeeperCa(plan: Plan, ca: KeyPair, alternate: KeyPair | undefined): Promise<void> {
    if (alternate === undefined) this.remove(ALTERNATE_CA);
    else this.write(ALTERNATE_CA, alternate.cert, 0o644);
    this.#writePair("ca/zookeeper-ca", ca);
    for (const host of zooKeeperHosts(plan)) await this.#issueForZooKeeper(host, CERTIFICATE_DAYS);
  }

  /** @throws {Error} If a CA has expired. */
  checkAuthorities(plan: Plan): void {
    for (const authority of authoritiesOf(plan)) this.#daysLeft(authority);
  }

  /** The number of days until a CA expires. @throws {Error} If it has expired. */
  #daysLeft(authority: Authority): number {
    const file = `ca/${authority}.pem`;
    const expiresAt = new Date(new X509Certificate(this.read(file)).validTo);
    const days = (expiresAt.getTime() - Date.now()) / DAY_MS;
    if (days > 0) return days;
    throw new Error(
      `The CA "${this.path(file)}" expired on ${
        expiresAt.toISOString().slice(0, 10)
      }, so nothing would ` +
        'accept its certificates: run "pegasus cert renew-ca" first',
    );
  }

  /** Writes `stem`.pem and `stem`.key. The certificate expires with its CA at the latest. @throws {Error} If the CA has expired. */
  async issue(stem: string, subject: Subject, authority: Authority = "ca"): Promise<KeyPair> {
    const issuer = this.#authority(authority);
    const days = Math.min(subject.days, this.#daysLeft(authority));
    if (days < subject.days - 1 && !this.#reported.has(authority)) {
      this.#reported.add(authority);
      console.error(
        `Warning: the CA "${this.path(`ca/${authority}.pem`)}" expires in ${
          Math.floor(days)
        } days, ` +
          'and the new certificates expire with it. "pegasus cert renew-ca" extends it.',
      );
    }
    const pair = await issue({ ...subject, days }, issuer);
    if (authority === "ca") {
      const issued = { stem, serial: new X509Certificate(pair.cert).serialNumber, revokedAt: 0 };
      this.write(LEDGER, JSON.stringify([...this.#ledgerWith(stem), issued], null, 2));
    }
    this.#writePair(stem, pair);
    return pair;
  }

  /** Issues new certificates into the bundle of a host. */
  async issueForHost(plan: Plan, host: string, days: number): Promise<void> {
    // An expired CA must be noticed before half of a bundle is replaced.
    this.checkAuthorities(plan);
    await this.issue(`hosts/${host}/etc/server`, {
      commonName: "pegasus-server",
      kind: "server",
      hosts: namesOf(host),
      days,
    });
    if (zooKeeperHosts(plan).includes(host)) await this.#issueForZooKeeper(host, days);
  }

  async #issueForZooKeeper(host: string, days: number): Promise<void> {
    const hosts = namesOf(host);
    const subject = { commonName: "pegasus-zookeeper", kind: "server", hosts, days } as const;
    const { cert, key } = await this.issue(`hosts/${host}/etc/zookeeper`, subject, "zookeeper-ca");
    this.write(`hosts/${host}/zookeeper/keystore.pem`, key + cert);
  }

  /** The key comes first, because the certificate is what marks the pair as complete. */
  #writePair(stem: string, { cert, key }: KeyPair): void {
    this.write(`${stem}.key`, key);
    this.write(`${stem}.pem`, cert, 0o644);
  }
}
