// The clusters a shell can talk to: the one it talks to now, and the others it knows by name. Names come from a
// file of lines "NAME HOST:PORT,HOST:PORT", `#` begins a comment, and from the cluster itself, which knows those that
// share tables with it. An address list does wherever a name does. Behind the
// addresses may stand how to log in there, in the words of the shell's options: "user=ada password-file=PATH".

import { type Cluster, Err, StoreError } from "../../src/client/mod.ts";
import { suggestion } from "../../src/config/suggest.ts";
import type { SecurityFlags } from "../process/client_security.ts";
import { SECURITY_NAMES } from "./flags.ts";

/** Opens a cluster by the addresses of its meta servers. */
export type OpenCluster = (metas: readonly string[]) => Cluster;

/** A known cluster. */
export interface KnownCluster {
  readonly name: string;
  readonly metas: readonly string[];
  /** How to log in there; absent: as everywhere. */
  readonly login?: Partial<SecurityFlags>;
}

/** Opens a cluster that has a login of its own. @throws {Error} If a file of it cannot be used */
export type LogIn = (cluster: KnownCluster) => Promise<Cluster>;

/** Takes a new password for a cluster that is open. @returns Whether the shell is that user there */
export type Renew = (
  metas: readonly string[],
  auth: { readonly user: string; readonly password: string },
) => boolean;

/** See the file comment. */
export class Connections {
  readonly known: readonly KnownCluster[];
  readonly #open: OpenCluster;
  readonly #logIn: LogIn | undefined;
  readonly #renew: Renew | undefined;
  #cluster: Cluster;
  #metas: readonly string[];

  constructor(
    open: OpenCluster,
    metas: readonly string[],
    known: readonly KnownCluster[],
    logIn?: LogIn,
    renew?: Renew,
  ) {
    this.#open = open;
    this.#logIn = logIn;
    this.#renew = renew;
    this.known = known;
    this.#metas = metas;
    this.#cluster = open(metas);
  }

  /** The cluster of the next command. */
  get cluster(): Cluster {
    return this.#cluster;
  }

  /** Its meta servers, as given. */
  get metas(): readonly string[] {
    return this.#metas;
  }

  /** Its name in the file, if it has one. */
  get name(): string | undefined {
    return this.known.find(({ metas }) => metas.join() === this.#metas.join())?.name;
  }

  /** Clusters with names: those of the file, and others that the current one knows. */
  async named(): Promise<KnownCluster[]> {
    // A cluster that does not answer, or that tells nothing to this user, knows no names.
    const others = await this.#cluster.admin.regions.list().catch(() => []);
    const told = others.map(({ name, metas, self }) => ({
      name,
      metas: self ? this.#metas : metas,
    }));
    const isNew = ({ name, metas }: KnownCluster) =>
      this.known.every((one) => one.name !== name && one.metas.join() !== metas.join());
    return [...this.known, ...told.filter(isNew)];
  }

  /** Addresses behind a name or an address list. @throws {Error} If it is neither. */
  async #metasOf(text: string): Promise<readonly string[]> {
    const found = this.known.find(({ name }) => name === text);
    if (found !== undefined) return found.metas;
    const metas = readAddresses(text);
    if (metas !== undefined) return metas;
    const other = (await this.named()).find(({ name }) => name === text);
    if (other !== undefined) return other.metas;
    const hint = suggestion(text, this.known.map(({ name }) => name)) ||
      "; register it with add_cluster or in the clusters file, or give host:port,host:port";
    throw new Error(`Unknown cluster "${text}"${hint}`);
  }

  /** Another cluster beside the current one; the caller closes it. */
  async openOther(text: string): Promise<Cluster> {
    const metas = await this.#metasOf(text);
    const found = this.known.find((known) => known.metas.join() === metas.join());
    if (found?.login === undefined || this.#logIn === undefined) return this.#open(metas);
    return await this.#logIn(found);
  }

  /** Talks to another cluster from now on, if it answers. @throws {StoreError} If it does not. */
  async change(text: string): Promise<void> {
    const metas = await this.#metasOf(text);
    const next = await this.openOther(metas.join());
    try {
      await next.admin.clusterInfo();
    } catch (error) {
      await next.close();
      throw this.explain(error);
    }
    const before = this.#cluster;
    this.#cluster = next;
    this.#metas = metas;
    await before.close();
  }

  /** A user of the current cluster has another password now: if the shell is that user, it goes on with it. */
  async changedPassword(user: string, password: string): Promise<void> {
    if (this.#renew?.(this.#metas, { user, password }) !== true) return;
    const before = this.#cluster;
    this.#cluster = this.#open(this.#metas);
    await before.close();
  }

  /** Clusters have users of their own: who is refused by another one is told where its login can stand. */
  explain(error: unknown): unknown {
    if (!(error instanceof StoreError) || error.code !== Err.UNAUTHENTICATED) return error;
    const hint = 'login options for that cluster can be set in the clusters file: see "help cc"';
    return new StoreError(error.code, `${error.detail}; ${hint}`, { cause: error });
  }

  close(): Promise<void> {
    return this.#cluster.close();
  }
}

/** "host:port,host:port" as a list; `undefined` if it is none. */
export function readAddresses(text: string): string[] | undefined {
  const list = text.split(",").map((part) => part.trim()).filter((part) => part !== "");
  return list.length > 0 && list.every((part) => /^.+:\d{1,5}$/.test(part)) ? list : undefined;
}

/** Clusters of a file. @throws {Error} With the number of a line that is wrong. */
export function readClusters(text: string): KnownCluster[] {
  const known: KnownCluster[] = [];
  for (const [index, line] of text.split("\n").entries()) {
    const plain = line.replace(/#.*/, "").trim();
    if (plain === "") continue;
    const [, name = "", list = "", rest = ""] = /^([^\s=]+)[\s=]+([^\s=]+)(.*)$/.exec(plain) ??
      [];
    const metas = readAddresses(list);
    const login = readLogin(rest);
    if (metas === undefined || login === undefined) {
      const options = "optionally followed by user=NAME password-file=PATH or other login options";
      throw new Error(
        `Line ${index + 1} of the clusters file: expected NAME HOST:PORT,HOST:PORT, ${options}`,
      );
    }
    known.push(Object.keys(login).length === 0 ? { name, metas } : { name, metas, login });
  }
  return known;
}

/** Options of a line, as in user=ada; `undefined` if they are none. */
function readLogin(text: string): Partial<SecurityFlags> | undefined {
  const login: Record<string, string> = {};
  for (const word of text.split(/\s+/).filter((one) => one !== "")) {
    const [, option = "", value = ""] = /^([^=]+)=(.+)$/.exec(word) ?? [];
    const name = SECURITY_NAMES.get(`--${option}`);
    if (name === undefined) return undefined;
    login[name] = value;
  }
  return login;
}
