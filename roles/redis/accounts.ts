// Who uses tables through the front: a connection to the cluster of his own for each user, so that servers decide what he
// may do and the front needs no secret of theirs. Invariants: a password is kept as a keyed hash only; many who log in at
// once with the same one are one question to the cluster; strangers with wrong ones cannot keep the event loop busy.
// docs/develop/redis.md, "Users".

import { createHmac } from "node:crypto";
import { sleep } from "../../src/base/async.ts";
import { toHex } from "../../src/base/bytes.ts";
import { type Cluster, Err, StoreError } from "../../src/client/mod.ts";
import { background } from "../../src/observe/background.ts";
import { DATABASES } from "../../src/redis/evaluator/values/databases.ts";
import type { Account, Keyspace, ListedUser } from "../../src/redis/gateway/host.ts";
import { LoginThrottle } from "../../src/rpc/identity/login_throttle.ts";
import { type Prover, randomPlain } from "../../src/rpc/identity/scram.ts";
import { mayUse, Rank, Right, roleKey, tableRights } from "../../src/schema/access.ts";
import { ClusterKeyspace, type OwnShard } from "./cluster_keyspace.ts";
import { DisplacedKeys } from "./displaced_keys.ts";
import { NodeKeyspace } from "./node_keyspace.ts";
import { SharedDatabase } from "./shared_database.ts";
import { checkLogin } from "./without_meta.ts";

/** Passwords that the cluster is asked about at the same time: each costs this thread some milliseconds. */
const ASKED_MAX = 2;
/** A password that was right is asked about again after so long, ms: it may have been changed (docs/SECURITY.md). */
const SURE_MS = 1000;
/** The password of open connections is checked as often, but a gateway sends only one check in this time on average, in ms. */
const CHECK_MS_PER_USER = 20;
/** The server of an embedded gateway reports a changed password itself, so there the check is only a fallback. */
const EMBEDDED_CHECK_MS = 60_000;
const PRELOAD_MS = 1000;
/** The user that Redis has without being told. */
const REDIS_USER = "default";
/** The refusal of a wrong password. */
export const WRONG = "WRONGPASS invalid username-password pair or user is disabled.";

/** What a user works with. */
export interface Opened {
  readonly cluster: Cluster;
  /** Where the front stands. @default in a process of its own */
  readonly shard?: OwnShard | undefined;
  /** Proves the user's password to the servers. */
  readonly prover?: Pick<Prover, "lastSalt"> | undefined;
}

type Outcome = { readonly account: ClusterAccount } | { readonly refusal: string };

/** What accounts are made of. */
export interface AccountOptions {
  /** Tables by database number. */
  readonly tables: readonly string[];
  readonly timeoutMs: number;
  /** The user that a password alone means. */
  readonly defaultUser: string;
  /** Whether clients must say who they are. */
  readonly isRequired: boolean;
  /** Connects as a user, or without a name. */
  readonly open: (auth?: { readonly user: string; readonly password: string }) => Opened;
}

/** A user who was let in. */
export class ClusterAccount implements Account {
  /** When the cluster last let him in, monotonic ms. */
  provenAt = -Infinity;
  /** When the last check for open connections started, in monotonic ms. */
  checkedAt = -Infinity;
  readonly hasEnded: () => boolean;
  #hasEnded = false;
  readonly name: string;
  readonly keyspaces: readonly ClusterKeyspace[];
  readonly cluster: Cluster;
  /** The same user where cluster clients are sent to. */
  readonly node: Account;
  readonly identity: () => string;
  readonly opened: Opened;
  readonly #nodeKeyspace: NodeKeyspace | undefined;
  /** The databases without a table of their own that have been used, by their numbers. */
  readonly #shared: SharedDatabase[] = [];

  /** @param cleared See {@link DisplacedKeys}. @param check Starts a check of the password if one is due. */
  constructor(
    name: string,
    connection: Opened,
    { tables, timeoutMs }: AccountOptions,
    cleared: Set<number>,
    check: () => void = () => {},
  ) {
    const { cluster, shard, prover } = this.opened = connection;
    this.name = name;
    this.identity = () => `${name} ${toHex(prover?.lastSalt ?? new Uint8Array())}`;
    this.cluster = cluster;
    this.hasEnded = () => {
      if (!this.#hasEnded) check();
      return this.#hasEnded;
    };
    const opened = tables.map((table) => cluster.table(table, { timeoutMs }));
    this.keyspaces = opened.map((table, database) => {
      const displaced = database > 0 && database < DATABASES
        ? new DisplacedKeys(database, opened[0]!, table, cleared)
        : undefined;
      return new ClusterKeyspace(cluster, table, shard, displaced);
    });
    const first = this.#nodeKeyspace = shard && new NodeKeyspace(cluster, opened[0]!, shard);
    this.node = {
      name,
      identity: this.identity,
      hasEnded: this.hasEnded,
      keyspaces: this.keyspaces,
      database: (index) => index === 0 ? first : undefined,
      users: (database) => this.users(database),
    };
  }

  /** Whether the server of an embedded gateway has revoked the login. */
  get isRevoked(): boolean {
    return (this.opened.shard?.refusal ?? "") !== "";
  }

  database(index: number): Keyspace | undefined {
    const [first] = this.keyspaces;
    if (index < this.keyspaces.length || index >= DATABASES) return this.keyspaces[index];
    return this.#shared[index] ??= new SharedDatabase(first!, index);
  }

  async users(database: number): Promise<readonly ListedUser[]> {
    const { admin } = this.cluster;
    const [listed, { tables }] = await Promise.all([
      admin.users.list(),
      admin.listTables("available"),
    ]);
    const table = tables.find(({ name }) =>
      name === (this.keyspaces[database] ?? this.keyspaces[0]!).table
    );
    const rights = tableRights(table?.envs ?? new Map());
    return listed.map(({ name, admin, hasPassword, roles }) => {
      const who = { name, rank: admin ? Rank.ADMIN : Rank.USER, roles: roles.map(roleKey) };
      const may = (right: number) => mayUse(rights, who, right);
      return { name, hasPassword, mayRead: may(Right.READ), mayWrite: may(Right.WRITE) };
    });
  }

  /** The password is no longer valid. Commands fail from now on, and connections close so that their clients log in again. */
  async end(): Promise<void> {
    this.#hasEnded = true;
    for (const one of [...this.keyspaces, this.#nodeKeyspace]) {
      one?.end("The password has changed");
    }
    await this.cluster.close();
  }
}

/** See the file comment. */
export class Accounts {
  readonly anyone: ClusterAccount | undefined;
  readonly #options: AccountOptions;
  readonly #key = randomPlain(32);
  readonly #throttle = new LoginThrottle();
  /** By user: the hash of his password, and what it opened. */
  readonly #known = new Map<string, { readonly proof: string; readonly account: ClusterAccount }>();
  /** Log-ins on their way, by hash. */
  readonly #asked = new Map<string, Promise<Outcome>>();
  readonly #waiting: (() => void)[] = [];
  readonly #cleared = new Set<number>();
  #asking = 0;

  constructor(options: AccountOptions) {
    this.#options = options;
    if (!options.isRequired) {
      this.anyone = new ClusterAccount(REDIS_USER, options.open(), options, this.#cleared);
    }
  }

  /** Loads routes before the first client comes, so that a meta outage does not find the gateway without any. */
  async preload(signal: AbortSignal): Promise<void> {
    const { cluster } = this.anyone ?? {};
    while (cluster !== undefined && !signal.aborted) {
      // The table may not exist yet.
      const routes = cluster.table(this.#options.tables[0]!).loadRoutes();
      if (await routes.then(() => cluster.servers.addresses.length > 0, () => false)) return;
      await sleep(PRELOAD_MS, signal);
    }
  }

  #proofOf(name: string, password: string): string {
    return createHmac("sha256", this.#key).update(JSON.stringify([name, password])).digest(
      "base64",
    );
  }

  /** Whether the cluster has accepted this password, and not refused it since. */
  isKnown(name: string, password: string): boolean {
    return this.#known.get(name)?.proof === this.#proofOf(name, password);
  }

  async login(user: string, password: string, remote: string): Promise<Outcome> {
    const name = user === "" ? this.#options.defaultUser : user;
    // Redis' own user has no password without authentication.
    if (this.anyone !== undefined && name === REDIS_USER) return { account: this.anyone };
    const proof = this.#proofOf(name, password);
    const known = this.#known.get(name);
    const account = known?.proof === proof ? known.account : undefined;
    if (account?.isRevoked === false && performance.now() - account.provenAt < SURE_MS) {
      return { account };
    }
    return await this.#askOnce(
      proof,
      () => account ? this.#askAgain(account) : this.#ask(name, password, proof, remote),
    );
  }

  async #askOnce(proof: string, ask: () => Promise<Outcome>): Promise<Outcome> {
    const asked = this.#asked.get(proof);
    if (asked !== undefined) return await asked;
    const asking = ask();
    this.#asked.set(proof, asking);
    try {
      return await asking;
    } finally {
      this.#asked.delete(proof);
    }
  }

  /** Checks the password of a user who has open connections, if that is due. */
  #checkIfDue(account: ClusterAccount, proof: string): void {
    const intervalMs = account.opened.shard === undefined
      ? Math.max(SURE_MS, CHECK_MS_PER_USER * this.#known.size)
      : account.isRevoked
      ? SURE_MS
      : EMBEDDED_CHECK_MS;
    const now = performance.now();
    if (now - Math.max(account.provenAt, account.checkedAt) < intervalMs) return;
    account.checkedAt = now;
    void background("check_redis_login", () => this.#askOnce(proof, () => this.#askAgain(account)));
  }

  /** Checks that a password which was right still is. */
  async #askAgain(account: ClusterAccount): Promise<Outcome> {
    try {
      await checkLogin(account.cluster);
      await account.opened.shard?.logIn();
      if (account.isRevoked) {
        return { refusal: "TRYAGAIN The server has not loaded the user's password yet" };
      }
      account.provenAt = performance.now();
      return { account };
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      if (error.code !== Err.UNAUTHENTICATED) return { refusal: `TRYAGAIN ${error.detail}` };
      if (this.#known.get(account.name)?.account === account) this.#known.delete(account.name);
      await account.end();
      return { refusal: WRONG };
    }
  }

  async #ask(
    user: string,
    password: string,
    proof: string,
    remote: string,
  ): Promise<Outcome> {
    const claim = { user, remote };
    const waitMs = this.#throttle.begin(claim, performance.now());
    if (waitMs === undefined) return { refusal: WRONG };
    if (waitMs > 0) await sleep(waitMs);
    if (this.#asking >= ASKED_MAX) await new Promise<void>((next) => this.#waiting.push(next));
    this.#asking++;
    let isRight: boolean | undefined;
    const opened = this.#options.open({ user, password });
    const { cluster } = opened;
    try {
      const known = [this.anyone, ...[...this.#known.values()].map(({ account }) => account)];
      const servers = known.flatMap((account) => account?.cluster.servers.addresses ?? []);
      cluster.servers.learn(servers.map((node) => ({ node })));
      await checkLogin(cluster);
      isRight = true;
      const check = (): void => this.#checkIfDue(account, proof);
      const account: ClusterAccount = new ClusterAccount(
        user,
        opened,
        this.#options,
        this.#cleared,
        check,
      );
      account.provenAt = performance.now();
      const before = this.#known.get(user);
      this.#known.set(user, { proof, account });
      await before?.account.end();
      return { account };
    } catch (error) {
      await cluster.close();
      if (!(error instanceof StoreError)) throw error;
      if (error.code !== Err.UNAUTHENTICATED) return { refusal: `TRYAGAIN ${error.detail}` };
      isRight = false;
      return { refusal: WRONG };
    } finally {
      this.#asking--;
      this.#waiting.shift()?.();
      this.#throttle.end(claim, isRight, performance.now());
    }
  }

  /** The open connections to the cluster, one for each user. */
  get clusters(): Cluster[] {
    const clusters = [...this.#known.values()].map(({ account }) => account.cluster);
    if (this.anyone !== undefined) clusters.unshift(this.anyone.cluster);
    return clusters;
  }

  async close(): Promise<void> {
    await Promise.all(this.clusters.map((cluster) => cluster.close()));
  }
}
