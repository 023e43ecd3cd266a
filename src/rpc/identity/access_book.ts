// What an accepting end knows of users: their verifiers and ranks, as meta told last, and the secret
// of the cluster. One per listener's thread. Invariant: a principal that was handed out follows the
// book: who loses a rank or a role loses it on connections that stand, who is dropped or gets another password
// is cut off. docs/internals/wire-protocol.md, "Authentication".

import {
  CLUSTER_USER,
  type KnownUser,
  type Principal,
  Rank,
  TRUSTED,
  type Verifier,
} from "../../schema/access.ts";
import { LoginThrottle } from "./login_throttle.ts";
import { fakeVerifier, randomPlain, sameBytes, secretVerifier } from "./scram.ts";

/** Whether an accepting end asks who is there. `optional`: asks, and lets everybody do everything. */
export type AuthMode = "off" | "optional" | "required";

/** A user who came in, and what let them in. */
export interface Admitted {
  readonly principal: Principal;
  /** The verifier he proved; absent: a certificate or ticket. */
  readonly proven: Verifier | undefined;
  /** When what he showed ends, Unix ms; Infinity = never. */
  readonly until: number;
  /** What ends then. */
  readonly shown: "certificate" | "ticket";
}

/** The user of callers that need not log in. */
export const UNASKED: Admitted = {
  principal: TRUSTED,
  proven: undefined,
  until: Infinity,
  shown: "certificate",
};

/** The reason for refusing a login while {@link AccessBook.isLoaded} is false. The client should retry. */
export const USERS_NOT_LOADED = "The server has not loaded the cluster's users yet; retry shortly";

/** See the file comment. */
export class AccessBook {
  /** Slows down who guesses passwords, over HTTP as well. */
  readonly throttle = new LoginThrottle();
  readonly #secret: Verifier | undefined;
  readonly #users = new Map<string, KnownUser>();
  readonly #fakeKey = randomPlain(32);
  readonly #listeners = new Set<() => void>();
  #isLoaded = false;

  /** @param clusterSecret "" = servers come with certificates, or are not asked. */
  constructor(clusterSecret = "") {
    this.#secret = clusterSecret === "" ? undefined : secretVerifier(clusterSecret);
  }

  /**
   * False until the first update. Before it, every password would appear wrong and every user would lack their roles,
   * and clients treat both errors as permanent.
   */
  get isLoaded(): boolean {
    return this.#isLoaded;
  }

  /** Takes what meta says. */
  update(users: readonly KnownUser[]): void {
    this.#isLoaded = true;
    this.#users.clear();
    for (const user of users) this.#users.set(user.name, user);
    for (const listener of this.#listeners) listener();
  }

  /** Runs after every change. @returns Stops it. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** What a dialer who calls himself `name` has to prove. Unknown names get a question like any other. */
  verifierOf(name: string): { readonly verifier: Verifier; readonly known: boolean } {
    const own = name === CLUSTER_USER ? this.#secret : this.#users.get(name)?.verifier;
    return { verifier: own ?? fakeVerifier(this.#fakeKey, name), known: own !== undefined };
  }

  /** A user who has proven to be `name`. */
  admit(
    name: string,
    proven: Verifier | undefined,
    mode: AuthMode,
    until: number = Infinity,
    shown: Admitted["shown"] = "certificate",
  ): Admitted {
    const { roles = [], createdAt: madeAt } = this.#users.get(name) ?? {};
    const principal = { name, rank: this.#rankOf(name, mode), roles, madeAt };
    return { principal, proven, until, shown };
  }

  /** Brings an admitted principal up to date. @returns Why he has to leave; `undefined` if he may stay. */
  recheck({ principal, proven }: Admitted, mode: AuthMode): string | undefined {
    const { name } = principal;
    if (name === CLUSTER_USER || name === "") return undefined;
    const known = this.#users.get(name);
    if (proven !== undefined) {
      if (known === undefined) return `User "${name}" was dropped`;
      const now = known.verifier?.storedKey;
      if (now === undefined || !sameBytes(now, proven.storedKey)) {
        return `The password of user "${name}" was changed`;
      }
    }
    principal.rank = this.#rankOf(name, mode);
    principal.roles = known?.roles ?? [];
    principal.madeAt = known?.createdAt;
    return undefined;
  }

  #rankOf(name: string, mode: AuthMode): number {
    // While authentication is being switched on, names are known and nothing is forbidden.
    if (mode !== "required" || name === CLUSTER_USER) return Rank.SERVER;
    return this.#users.get(name)?.admin === true ? Rank.ADMIN : Rank.USER;
  }
}
