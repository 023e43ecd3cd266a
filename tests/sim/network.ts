// The network of a simulated world: one link per direction and pair. A run is in one of two modes. "tcp":
// messages of a connection arrive in order or, when the connection breaks, not at all, and both ends hear of
// the break. "lossy": messages are dropped, delayed with a heavy tail, duplicated and reordered, also across
// a restart of the receiver. In both, what one server sends to another may arrive long after its connection was
// given up. Safety must hold in both (docs/internals/testing.md, "Simulator").

import { decode, encode } from "../../src/schema/codec/codec.ts";
import type { NodeId } from "../../src/base/ids.ts";
import type { Prng } from "../../src/base/prng.ts";
import { Changes } from "../../src/schema/messages/changes_rpc.ts";
import type { AnyRpc } from "../../src/schema/messages/rpc.ts";
import { between, type Chance, heavyTail, logUniform } from "./chance.ts";
import type { Scheduler } from "./scheduler.ts";

/** What travels: a one-way message, a request or an answer. `id` pairs the last two. */
export interface Envelope {
  readonly kind: "message" | "request" | "response";
  readonly rpc: AnyRpc;
  readonly id: number;
  /** Error of an answer, with a detail for people. */
  readonly error: number;
  readonly detail: string;
  readonly body: unknown;
  /** Of a request: when its caller's time is over, ms of the scheduler. */
  readonly deadline?: number;
  /** Of a request: whether its caller still waits for the answer. */
  readonly isAwaited?: () => boolean;
}

/** A process that can be reached. */
export interface Endpoint {
  /** Owner of the process's happenings in the scheduler. */
  readonly process: object;
  receive(from: NodeId, envelope: Envelope): void;
  /** A connection with `peer` broke ("reconnected"), or could not be made for call `refusedId` ("down"). */
  onPeer(peer: NodeId, event: "down" | "reconnected", refusedId: number): void;
  /** The system of `peer` has closed the connections of a process that is gone. */
  onEnded?(peer: NodeId, incarnation: number): void;
}

/** Rates of one run; see swarm.ts. */
export interface NetworkRates {
  readonly mode: "tcp" | "lossy";
  /** Typical and largest delay of a message, ms. */
  readonly delayTypicalMs: number;
  readonly delayMaxMs: number;
  /** Probability per message, lossy mode. */
  readonly drop: number;
  readonly duplicate: number;
  /** Probability per message that its connection breaks, tcp mode. */
  readonly reset: number;
  /** Whether bodies pass through their bytes. */
  readonly throughBytes: boolean;
  /**
   * Probability per request to a meta server that it arrives when its sender has long given the connection up, repeated the
   * request and gone on; a fiftieth of that for everything else but answers. @default 0
   */
  readonly late?: number;
}

/** How late such a message is, ms. */
const LATE_MIN_MS = 300;
const LATE_MAX_MS = 20_000;
/** Of other messages there are many more. */
const OTHER_SHARE = 1 / 50;

interface Link {
  /** Earliest arrival of the next message, tcp mode. */
  earliest: number;
  /** Connection epoch: messages of an older one are lost. */
  epoch: number;
  /** The sender, while it has not heard that its connection broke. */
  untold?: Endpoint | undefined;
  cut: boolean;
  cloggedUntil: number;
  /** So many messages of one kind get through, then none. */
  quota: { readonly code: number; left: number } | undefined;
  /** Takes what does not arrive before it is released. */
  detain: ((envelope: Envelope) => boolean) | undefined;
}

/** All links and endpoints. */
export class Network {
  readonly #scheduler: Scheduler;
  readonly #chance: Prng;
  readonly #lateness: Prng;
  #rates: NetworkRates;
  readonly #endpoints = new Map<NodeId, Endpoint>();
  readonly #links = new Map<string, Link>();
  /** The same links by sender and receiver, which spares each message the building of a key. */
  readonly #linksFrom = new Map<NodeId, Map<NodeId, Link>>();
  /** Extra delay of everything to and from a node, ms. */
  readonly #slow = new Map<NodeId, number>();
  #nextId = 1;
  /** What the way between two nodes takes longer, ms. */
  distanceMs: (from: NodeId, to: NodeId) => number = () => 0;
  /** What a message takes longer on its way, ms, because of others or its size; `Infinity` = its connection breaks. */
  lineMs: (from: NodeId, to: NodeId, envelope: Envelope) => number = () => 0;
  /** Whether a cut refuses connections in the name of who lives behind it, as firewalls do; tcp mode. */
  isRefusing = false;
  /** Counts what the network did, by name. */
  readonly onCount: (name: string) => void;

  constructor(
    scheduler: Scheduler,
    chance: Chance,
    rates: NetworkRates,
    onCount: (name: string) => void,
  ) {
    this.#scheduler = scheduler;
    this.#chance = chance.stream("network");
    this.#lateness = chance.stream("network.late");
    this.#rates = rates;
    this.onCount = onCount;
  }

  /** A number for a call that no other call of this world has. */
  nextId(): number {
    return this.#nextId++;
  }

  /** Makes a process reachable under an address; replaces an earlier one. */
  attach(address: NodeId, endpoint: Endpoint): void {
    this.#scheduler.name(endpoint.process, address);
    this.#endpoints.set(address, endpoint);
  }

  /** The process is gone: its connections break. */
  detach(address: NodeId): void {
    this.#endpoints.delete(address);
    if (this.#rates.mode !== "tcp") return;
    for (const [key, link] of this.#links) {
      const [from, to] = key.split(">") as [string, string];
      if (from !== address && to !== address) continue;
      link.epoch++;
      link.earliest = 0;
    }
  }

  /** Late messages that are still on their way never arrive. */
  losesLate = false;

  /** Sends; whether and when it arrives is the network's business. */
  send(from: NodeId, to: NodeId, envelope: Envelope): void {
    const link = this.#link(from, to);
    const isEncoded = this.#rates.throughBytes || isClientAnswer(envelope);
    const sent = isEncoded ? throughBytes(envelope) : envelope;
    if (link.cut) {
      this.onCount("net.cut");
      if (this.isRefusing) this.#tellRefused(from, to, envelope.id, () => link.cut);
      return;
    }
    if (link.quota?.code === envelope.rpc.code && --link.quota.left < 0) {
      return this.onCount("net.quota");
    }
    if (link.detain?.(sent) === true) return;
    if (this.#isLate(sent)) {
      this.#sendLate(from, to, sent);
      if (this.#rates.mode === "tcp") return this.#break(from, to);
      if (isClientRequest(sent)) return;
    }
    const lineMs = this.lineMs(from, to, sent);
    if (this.#rates.mode === "tcp") this.#sendInOrder(from, to, link, sent, lineMs);
    else if (lineMs < Infinity) this.#sendLossy(from, to, link, sent, lineMs);
  }

  #isLate(envelope: Envelope): boolean {
    const { late = 0 } = this.#rates;
    if (late === 0 || envelope.kind === "response") return false;
    // A late confirmation moves a subscription that has gone back behind it meanwhile: no rule forbids that yet.
    if (isClientRequest(envelope) && envelope.rpc.code >= Changes.code) return false;
    return this.#lateness.chance(isForMeta(envelope) ? late : late * OTHER_SHARE);
  }

  /** A connection leads to one process: after its end nothing arrives, but for a lossy network. */
  #sendLate(from: NodeId, to: NodeId, envelope: Envelope): void {
    const receiver = this.#endpoints.get(to);
    const ms = logUniform(this.#lateness, LATE_MIN_MS, LATE_MAX_MS);
    this.#scheduler.after(ms, "late", undefined, () => {
      if (this.losesLate) return;
      if (this.#rates.mode === "tcp" && this.#endpoints.get(to) !== receiver) return;
      this.onCount("net.late");
      this.#deliver(from, to, envelope);
    }, to);
  }

  #sendInOrder(from: NodeId, to: NodeId, link: Link, envelope: Envelope, lineMs: number): void {
    if (lineMs === Infinity) return this.#break(from, to);
    if (this.#chance.chance(this.#rates.reset)) {
      this.onCount("net.reset");
      this.#break(from, to);
      return;
    }
    const arrival = Math.max(
      link.earliest,
      link.cloggedUntil,
      this.#scheduler.now + this.#slowness(from, to) + lineMs +
        this.#delayMs(50 * this.#rates.delayTypicalMs),
    );
    link.earliest = arrival;
    const epoch = link.epoch;
    this.#scheduler.after(arrival - this.#scheduler.now, "net", undefined, () => {
      if (link.epoch === epoch) this.#deliver(from, to, envelope);
    }, to);
  }

  #sendLossy(from: NodeId, to: NodeId, link: Link, envelope: Envelope, lineMs: number): void {
    const twice = this.#chance.chance(this.#rates.duplicate) && !isClientRequest(envelope);
    const copies = twice ? 2 : 1;
    if (copies === 2) this.onCount("net.duplicate");
    for (let i = 0; i < copies; i++) {
      if (this.#chance.chance(this.#rates.drop)) {
        this.onCount("net.drop");
        continue;
      }
      const clogged = Math.max(0, link.cloggedUntil - this.#scheduler.now);
      // A second copy may come when everything has moved on.
      const late = i > 0 && this.#chance.chance(0.3) ? between(this.#chance, 100, 4000) : 0;
      const delay = clogged + late + this.#slowness(from, to) + lineMs +
        this.#delayMs(this.#rates.delayMaxMs);
      const deliver = () => {
        if (late === 0 || !this.losesLate) this.#deliver(from, to, envelope);
      };
      this.#scheduler.after(delay, "net", undefined, deliver, to);
    }
  }

  /** Slows everything to and from a node; 0 ends it. */
  setSlow(node: NodeId, ms: number): void {
    this.#slow.set(node, ms);
  }

  /** Ends the slowness of all nodes. Unlike other faults, it does not end by itself. */
  endSlowness(): void {
    this.#slow.clear();
  }

  /** The longest way there and back, but for messages that are late by themselves, ms. */
  get roundTripMs(): number {
    const [first = 0, second = 0] = [...this.#slow.values()].sort((a, b) => b - a);
    return 2 * (first + second);
  }

  #slowness(from: NodeId, to: NodeId): number {
    return (this.#slow.get(from) ?? 0) + (this.#slow.get(to) ?? 0) + this.distanceMs(from, to);
  }

  #delayMs(maxMs: number): number {
    return heavyTail(this.#chance, this.#rates.delayTypicalMs, maxMs);
  }

  #deliver(from: NodeId, to: NodeId, envelope: Envelope): void {
    const endpoint = this.#endpoints.get(to);
    if (endpoint === undefined) return this.#refuse(from, to, envelope.id);
    if (!this.#scheduler.isHeld(endpoint.process)) return endpoint.receive(from, envelope);
    this.#scheduler.after(0, "net", endpoint.process, () => endpoint.receive(from, envelope));
  }

  /** No server listens at `to`: the sender's machine may learn that by a refused connection. */
  #refuse(from: NodeId, to: NodeId, id: number): void {
    if (this.#link(to, from).cut) return;
    this.#tellRefused(from, to, id, () => !this.#endpoints.has(to));
  }

  #tellRefused(from: NodeId, to: NodeId, id: number, isStill: () => boolean): void {
    const sender = this.#endpoints.get(from);
    if (this.#rates.mode !== "tcp" || sender === undefined) return;
    this.#scheduler.after(this.#delayMs(100), "refused", sender.process, () => {
      if (isStill()) sender.onPeer(to, "down", id);
    });
  }

  /** A process has ended on a machine that goes on: who had a connection to it hears of its end. */
  ended(address: NodeId, incarnation: number): void {
    for (const [other, endpoint] of this.#endpoints) {
      if (this.isReachable(other, address)) endpoint.onEnded?.(address, incarnation);
    }
  }

  /** Whether neither direction is cut. */
  isReachable(a: NodeId, b: NodeId): boolean {
    return !this.isCut(a, b) && !this.isCut(b, a);
  }

  /** Whether a connection to an address is refused: its machine answers, but no server listens. */
  refuses(from: NodeId, to: NodeId): boolean {
    return this.isReachable(from, to) && !this.#endpoints.has(to);
  }

  /** Breaks the connection between two processes: what is in flight is lost, both ends hear of it. */
  #break(a: NodeId, b: NodeId): void {
    for (const [from, to] of [[a, b], [b, a]] as const) {
      const link = this.#link(from, to);
      link.epoch++;
      link.earliest = 0;
      const endpoint = this.#endpoints.get(from);
      // One notice stands for all breaks before it. Otherwise each message that is sent again could bring another notice, and
      // with it all messages again, without end.
      if (endpoint === undefined || link.untold === endpoint) continue;
      link.untold = endpoint;
      this.#scheduler.after(this.#delayMs(200), "reset", endpoint.process, () => {
        if (link.untold === endpoint) link.untold = undefined;
        if (this.#endpoints.get(from) === endpoint) endpoint.onPeer(to, "reconnected", 0);
      });
    }
  }

  /** Whether one direction is a black hole. */
  isCut(from: NodeId, to: NodeId): boolean {
    return this.#link(from, to).cut;
  }

  /** Makes one direction a black hole, or heals it. */
  setCut(from: NodeId, to: NodeId, cut: boolean): void {
    const link = this.#link(from, to);
    if (link.cut === cut) return;
    link.cut = cut;
    if (!cut && this.#rates.mode === "tcp") this.#break(from, to);
  }

  /** Lets `count` more messages of a kind through in one direction, then none; undefined ends that. */
  setQuota(from: NodeId, to: NodeId, rpc: AnyRpc, count: number | undefined): void {
    this.#link(from, to).quota = count === undefined ? undefined : { code: rpc.code, left: count };
  }

  /**
   * From now on messages of a kind stay on their way in one direction.
   *
   * @returns Ends that, and gives each message that was taken as a function that lets it arrive.
   */
  detain(from: NodeId, to: NodeId, rpc: AnyRpc): () => (() => void)[] {
    const taken: Envelope[] = [];
    const link = this.#link(from, to);
    const detain = link.detain = (envelope: Envelope) => {
      if (envelope.rpc.code !== rpc.code) return false;
      taken.push(envelope);
      return true;
    };
    return () => {
      if (link.detain === detain) link.detain = undefined;
      return taken.map((envelope) => () => this.#deliver(from, to, envelope));
    };
  }

  /** Whether no link holds anything back. */
  get isFree(): boolean {
    const { now } = this.#scheduler;
    return [...this.#links.values()].every(({ cut, cloggedUntil, quota, detain }) =>
      !cut && cloggedUntil <= now && quota === undefined && detain === undefined
    );
  }

  /** Delays everything of one direction until `untilMs`. */
  clog(from: NodeId, to: NodeId, untilMs: number): void {
    const link = this.#link(from, to);
    link.cloggedUntil = Math.max(link.cloggedUntil, untilMs);
  }

  /** Ends every fault and makes the network fast and reliable. */
  heal(): void {
    this.endSlowness();
    for (const key of this.#links.keys()) {
      const [from, to] = key.split(">") as [string, string];
      this.setCut(from, to, false);
      const link = this.#link(from, to);
      link.cloggedUntil = 0;
      link.quota = link.detain = undefined;
    }
    this.#rates = { ...this.#rates, drop: 0, duplicate: 0, reset: 0, late: 0, delayMaxMs: 50 };
  }

  /** A delay for answers that come from the own machine's network stack. */
  localDelayMs(): number {
    return between(this.#chance, 0.05, 0.5);
  }

  #link(from: NodeId, to: NodeId): Link {
    let own = this.#linksFrom.get(from);
    if (own === undefined) this.#linksFrom.set(from, own = new Map());
    let link = own.get(to);
    if (link === undefined) {
      const free = { quota: undefined, detain: undefined };
      link = { earliest: 0, epoch: 0, cut: false, cloggedUntil: 0, ...free };
      own.set(to, link);
      this.#links.set(`${from}>${to}`, link);
    }
    return link;
  }
}

/** A client's request: its connection delivers it at most once, and "not done" answers rest on that. */
function isClientRequest(envelope: Envelope): boolean {
  return envelope.kind === "request" && envelope.rpc.code < 200;
}

/** An answer to a client: its rows may lie in a buffer that the server fills again, so it is always copied, as by a socket. */
function isClientAnswer(envelope: Envelope): boolean {
  return envelope.kind === "response" && envelope.rpc.code < 200;
}

function isForMeta({ kind, rpc }: Envelope): boolean {
  return kind === "request" && rpc.code >= 300 && rpc.code < 400;
}

/** What the receiver would decode from the sender's bytes. */
function throughBytes(envelope: Envelope): Envelope {
  if (envelope.body === undefined) return envelope;
  const { rpc } = envelope;
  const field = envelope.kind === "response" ? rpc.response : rpc.request;
  return { ...envelope, body: decode(field, encode(field, envelope.body), rpc.name) };
}
