// Who asks over HTTP: a user with their password for the cluster, or a caller with the admin token. The same users
// and ranks as over the network (src/rpc/identity/access_book.ts). Invariants: a header is proven on another thread, one
// at a time and 20 a second at most, so that guessing takes nothing from the data path; what was proven once is
// remembered by its hash, and counts for as long as the user's password is the same. docs/operate/security/authentication.md, "HTTP".

import { Buffer } from "node:buffer";
import { createHash, timingSafeEqual } from "node:crypto";
import { sleep } from "../../../src/base/async.ts";
import { fromUtf8, toHex, utf8 } from "../../../src/base/bytes.ts";
import { AccessBook, type Admitted, type AuthMode } from "../../../src/rpc/identity/access_book.ts";
import { isPassword, randomPlain, sameBytes } from "../../../src/rpc/identity/scram.ts";
import {
  CLUSTER_USER,
  type Principal,
  Rank,
  TRUSTED,
  type Verifier,
} from "../../../src/schema/access.ts";

/** Shortest time from one proof to the next, ms; one takes 7 ms. */
const PROOF_MS = 50;
/** Proven headers remembered. */
const PROVEN_MAX = 100;

/** A caller that showed nothing where authentication is on: no rank. */
export const STRANGER: Principal = { name: "", rank: 0 };

/** A caller of this machine who gives it a name that is not its own: perhaps a page from elsewhere in a browser. */
export const MISLED: Principal = { name: "", rank: 0 };

/** A caller with the admin token. */
export const TOKEN_HOLDER: Principal = { name: "@token", rank: Rank.ADMIN };

/** User and password as HTTP's basic authentication shows them. */
export interface Shown {
  /** Both, as they came. */
  readonly encoded: string;
  readonly name: string;
  readonly password: string;
}

/** Reads a header; `undefined` if it is of another authentication. */
export function readBasic(authorization: string): Shown | undefined {
  const [, encoded] = /^Basic +([A-Za-z0-9+/=]+)$/i.exec(authorization) ?? [];
  if (encoded === undefined) return undefined;
  const text = fromUtf8(Buffer.from(encoded, "base64"));
  const colon = text.indexOf(":");
  if (colon < 1) return undefined;
  return { encoded, name: text.slice(0, colon), password: text.slice(colon + 1) };
}

/**
 * Checks a password for a process that does not know the users.
 *
 * @param needsAdmin Otherwise an administrator may get the rank of a user.
 * @returns `undefined` if the password is wrong, or the reason if it cannot be checked now.
 */
export type LoginDelegate = (
  name: string,
  password: string,
  needsAdmin: boolean,
) => Promise<Principal | string | undefined>;

/** See the file comment. */
export class HttpLogin {
  delegate: LoginDelegate | undefined;
  readonly #auth: AuthMode;
  readonly #book: AccessBook;
  readonly #expected: Uint8Array;
  readonly #salt = toHex(randomPlain(16));
  /** Verifier by hash of the header that proved it. */
  readonly #proven = new Map<string, Verifier>();
  /** Proofs that wait or run. */
  readonly #running = new Map<string, Promise<boolean>>();
  #line: Promise<unknown> = Promise.resolve();
  /** When the last proof began, monotonic ms. */
  #proofAt = -Infinity;

  /** @param adminToken "" = there is none. */
  constructor(adminToken = "", auth: AuthMode = "off", book: AccessBook = new AccessBook()) {
    this.#auth = auth;
    this.#book = book;
    this.#expected = utf8(adminToken === "" ? "" : `Bearer ${adminToken}`);
  }

  /** Whether there is a token. */
  get hasToken(): boolean {
    return this.#expected.length > 0;
  }

  /** Whether the header brings the admin token. */
  isToken(authorization: string): boolean {
    const given = utf8(authorization);
    return this.hasToken && given.length === this.#expected.length &&
      timingSafeEqual(given, this.#expected);
  }

  /** Whether everybody may do everything; a password that is shown must be right all the same, unless authentication is off. */
  get isOpen(): boolean {
    return this.#auth !== "required";
  }

  /** Whether a caller is let in without having proven anything by this header. */
  isUnproven(authorization: string): boolean {
    if (this.#auth === "off") return !this.isToken(authorization);
    return this.#auth === "optional" && authorization === "";
  }

  /** Whether the header has a password that cannot be checked before the server has loaded the users. */
  isPremature(authorization: string): boolean {
    if (this.#auth === "off" || this.#book.isLoaded) return false;
    const name = readBasic(authorization)?.name;
    return name !== undefined && name !== CLUSTER_USER;
  }

  /** Who asks; `undefined` if what he shows is wrong. */
  async whoIs(authorization: string): Promise<Principal | undefined> {
    if (this.#auth === "off") return TRUSTED;
    if (authorization === "") return this.#auth === "optional" ? TRUSTED : STRANGER;
    if (this.isToken(authorization)) return TOKEN_HOLDER;
    return (await this.admit(authorization))?.principal;
  }

  /** Like {@link whoIs}, but it asks the delegate if there is one. @returns A text if the password cannot be checked now */
  identify(authorization: string, needsAdmin: boolean): Promise<Principal | string | undefined> {
    const shown = this.#auth === "off" ? undefined : readBasic(authorization);
    return this.delegate === undefined || shown === undefined || shown.name === CLUSTER_USER
      ? this.whoIs(authorization)
      : this.delegate(shown.name, shown.password, needsAdmin);
  }

  /** Brings an admitted caller up to date. @returns Why it has to leave; `undefined` if it may stay. */
  recheck(admitted: Admitted): string | undefined {
    return this.#book.recheck(admitted, this.#auth);
  }

  /** The user of a shown password; `undefined` if it is wrong, or no users are known here. */
  async admit(authorization: string): Promise<Admitted | undefined> {
    const shown = readBasic(authorization);
    if (shown === undefined || this.isPremature(authorization)) return undefined;
    const { encoded, name, password } = shown;
    const { verifier, known } = this.#book.verifierOf(name);
    const hash = createHash("sha256").update(this.#salt).update(encoded).digest("hex");
    const isProven = this.#isRemembered(hash, verifier) ||
      await this.#once(
        `${hash} ${toHex(verifier.storedKey)}`,
        name,
        () => this.#prove(hash, verifier, password),
      );
    return isProven && known ? this.#book.admit(name, verifier, this.#auth) : undefined;
  }

  /** What was wrong with a header that {@link whoIs} knows no user by, for the audit. */
  complaint(authorization: string): string {
    const name = readBasic(authorization)?.name;
    if (name === undefined) return "Expected a user and password, or the admin token";
    return `Wrong user or password for ${JSON.stringify(name.slice(0, 64))}`;
  }

  /** A page asks for many files at once: its password is proven once. */
  #once(key: string, user: string, prove: () => Promise<boolean>): Promise<boolean> {
    const running = this.#running.get(key);
    if (running !== undefined) return running;
    const proof = this.#whenDue(user, prove).finally(() => this.#running.delete(key));
    this.#running.set(key, proof);
    return proof;
  }

  /** After wrong ones of late it waits, and not in the line, where others would wait behind it. */
  async #whenDue(user: string, prove: () => Promise<boolean>): Promise<boolean> {
    const { throttle } = this.#book;
    const claim = { user, remote: "" };
    const waitMs = throttle.begin(claim, performance.now());
    if (waitMs === undefined) return false;
    let isRight = false;
    try {
      if (waitMs > 0) await sleep(waitMs);
      isRight = await this.#inTurn(prove);
    } finally {
      throttle.end(claim, isRight, performance.now());
    }
    return isRight;
  }

  #inTurn(prove: () => Promise<boolean>): Promise<boolean> {
    const proof = this.#line.then(prove);
    this.#line = proof.catch(() => false);
    return proof;
  }

  #isRemembered(hash: string, { storedKey }: Verifier): boolean {
    const proven = this.#proven.get(hash);
    return proven !== undefined && sameBytes(proven.storedKey, storedKey);
  }

  async #prove(hash: string, verifier: Verifier, password: string): Promise<boolean> {
    const waitMs = this.#proofAt + PROOF_MS - performance.now();
    if (waitMs > 0) await sleep(waitMs);
    this.#proofAt = performance.now();
    if (!await isPassword(verifier, password)) return false;
    if (this.#proven.size >= PROVEN_MAX) this.#proven.clear();
    this.#proven.set(hash, verifier);
    return true;
  }
}
