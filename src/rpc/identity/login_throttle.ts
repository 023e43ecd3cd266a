// How long a user waits before their password is looked at, after wrong ones of late for the same user or from the same
// address. Invariants: no user is locked out, the longest wait is shorter than a client's patience; a right password
// waits as long as a wrong one, so that being quick tells nothing; who has shown the right one from an address is slowed
// only by wrong ones for the same user from there; names that strangers make up take no memory.
// docs/operate/security/authentication.md, "Login throttling".

import { createHash } from "node:crypto";
import { backoffMs } from "../../base/clock.ts";
import { randomPlain } from "./scram.ts";

/** So many wrong ones cost nothing: people mistype. */
const FREE = 3;
const WAIT_MS_MIN = 50;
/** Half of what a client has for a connection. */
const WAIT_MS_MAX = 1000;
/** More are not counted, so that the waits end some minutes after the guesses. */
const COUNT_MAX = 12;
/** Half of the wrong ones are forgotten after this time, ms. */
const HALF_LIFE_MS = 60_000;
/** Those who wait at the same time for one user from one address: a guesser has no more tries for being many. */
const WAITING_MAX = 4;
/** Places of the counters. Two names that share both of theirs share their waits. */
const CELLS = 1024;
const ROWS = 2;
/** Users with their addresses that are remembered for a right password. */
const PROVEN_MAX = 10_000;

/** The name that a caller gives, and where it comes from. */
export interface Claim {
  readonly user: string;
  /** "host:port"; "" = not known. */
  readonly remote: string;
}

/** Half of an IPv6 address names one site, and a machine that has one has all of it. */
function siteOf(remote: string): string {
  const host = remote.slice(0, remote.lastIndexOf(":")).replace(/^\[(.*)\]$/, "$1");
  const v4 = /^::ffff:([\d.]+)$/i.exec(host);
  if (v4 !== null) return v4[1]!;
  if (!host.includes(":")) return host;
  const [head, tail] = host.split("::").map((part) => part.split(":").filter((one) => one !== ""));
  const zeros = tail === undefined ? 0 : 8 - head!.length - tail.length;
  const groups = [...head!, ...Array<string>(Math.max(0, zeros)).fill("0"), ...tail ?? []];
  return groups.slice(0, 4).join(":");
}

/** Wrong passwords, fading. */
interface Count {
  readonly wrong: number;
  /** Monotonic ms. */
  readonly at: number;
}

const NONE: Count = { wrong: 0, at: 0 };

function faded({ wrong, at }: Count, now: number): number {
  return wrong * 2 ** ((at - now) / HALF_LIFE_MS);
}

function oneMore(count: Count, now: number): Count {
  return { wrong: Math.min(COUNT_MAX, faded(count, now) + 1), at: now };
}

/** See the file comment. One per accepting end; times are monotonic ms. */
export class LoginThrottle {
  readonly #salt = randomPlain(16);
  /** By user and by site. */
  readonly #cells: Count[] = Array<Count>(ROWS * CELLS).fill(NONE);
  /** By user and site together, once a right password came from there; the one that is unused longest goes first. */
  readonly #proven = new Map<string, Count>();
  readonly #waiting = new Map<string, number>();

  /**
   * A caller wants a password looked at; `end` must follow.
   *
   * @returns How long he waits, ms; `undefined` = others wait in his place, and his is not looked at.
   */
  begin(claim: Claim, now: number): number | undefined {
    const { pair, shared } = keysOf(claim);
    const proven = this.#proven.get(pair);
    const counts = proven === undefined
      ? shared.map((key) => this.#count(key, now))
      : [faded(proven, now)];
    const wrong = Math.round(Math.max(...counts));
    const ms = wrong < FREE ? 0 : backoffMs(wrong - FREE, WAIT_MS_MIN, WAIT_MS_MAX);
    const waiting = this.#waiting.get(pair) ?? 0;
    if (ms > 0 && waiting >= WAITING_MAX) return undefined;
    this.#waiting.set(pair, waiting + 1);
    return ms;
  }

  /** Records the result of a check. @param isRight `undefined` if no server could check the password */
  end(claim: Claim, isRight: boolean | undefined, now: number): void {
    const { pair, shared } = keysOf(claim);
    const left = this.#waiting.get(pair)! - 1;
    if (left === 0) this.#waiting.delete(pair);
    else this.#waiting.set(pair, left);
    if (isRight === undefined) return;
    const proven = this.#proven.get(pair);
    if (isRight) {
      this.#proven.delete(pair);
      this.#proven.set(pair, proven ?? NONE);
      if (this.#proven.size > PROVEN_MAX) this.#proven.delete(this.#proven.keys().next().value!);
      return;
    }
    if (proven !== undefined) this.#proven.set(pair, oneMore(proven, now));
    for (const cell of shared.flatMap((key) => this.#cellsOf(key))) {
      this.#cells[cell] = oneMore(this.#cells[cell]!, now);
    }
  }

  /** What is counted under a key, or more if others share its places. */
  #count(key: string, now: number): number {
    return Math.min(...this.#cellsOf(key).map((cell) => faded(this.#cells[cell]!, now)));
  }

  #cellsOf(key: string): number[] {
    const hash = createHash("sha256").update(this.#salt).update(key).digest();
    const places = Array.from({ length: ROWS }, (_, row) => hash.readUInt32LE(4 * row) % CELLS);
    return places.map((place, row) => row * CELLS + place);
  }
}

/** Names under which a wrong password counts. */
function keysOf({ user, remote }: Claim): { pair: string; shared: string[] } {
  const site = siteOf(remote);
  // Longer ones are no user's, and must not make a longer key.
  const name = JSON.stringify(user.slice(0, 100));
  return { pair: `${name} ${site}`, shared: site === "" ? [name] : [name, site] };
}
