// The named subscription of the simulator's follower: asks the primaries of all partitions where it stands, as the client
// library does (src/client/feed/subscription.ts), until each has answered.

import { Err } from "../../src/base/errors.ts";
import { NO_NODE, partitionId } from "../../src/base/ids.ts";
import type { FeedPlace } from "../../src/client/feed/position.ts";
import { placesOf } from "../../src/client/feed/subscription.ts";
import type { RouteMap } from "../../src/client/routes/route_map.ts";
import { NOT_BEGUN } from "../../src/schema/log_hold.ts";
import { LOG_BEGIN, type LogPosition } from "../../src/schema/log_position.ts";
import { Subscription } from "../../src/schema/messages/changes_rpc.ts";
import type { RequestOf, ResponseOf } from "../../src/schema/messages/rpc.ts";
import type { Env } from "./env.ts";
import type { SimRpc } from "./rpc.ts";

const NAME = "index";
const ASK_MS = 3000;
const PAUSE_MS = 100;

interface Step {
  readonly index: number;
  readonly name: string;
  readonly step: RequestOf<typeof Subscription>["step"];
  readonly after: LogPosition;
  readonly taken: number;
}

type Told = ResponseOf<typeof Subscription> & { readonly index: number };

/** What a subscription needs of its follower. */
export interface SubscriptionOwner {
  readonly env: Env;
  readonly rpc: SimRpc;
  readonly map: () => RouteMap | undefined;
  /** Routes are wrong. */
  readonly lookAgain: () => void;
}

/** See the file comment. */
export class SimSubscription {
  /** Generation; 0 = it has not begun. */
  id = 0;
  readonly name = NAME;
  readonly #owner: SubscriptionOwner;

  constructor(owner: SubscriptionOwner) {
    this.#owner = owner;
  }

  /** Begins at these places. @param done Hears whether the log reaches back to them */
  begin(places: readonly FeedPlace[], done: (isHere: boolean) => void): void {
    this.id++;
    const asked = places.map(({ index, decree, timestampUs, taken }): Step => {
      return { index, name: NAME, step: "set", after: { decree, timestampUs }, taken };
    });
    this.#all(asked, (told) => {
      const isHere = told.every(({ state }) => state === "here");
      this.#keepHalves(places, countOf(told), () => done(isHere));
    });
  }

  /** Registers in the other partitions. Like the client library, it starts again if one of them has been split meanwhile. */
  #keepHalves(places: readonly FeedPlace[], count: number, done: () => void): void {
    const others = indexesOf(count).filter((one) => places.every(({ index }) => index !== one));
    this.#all(others.map((index) => stepOf(index, NAME + NOT_BEGUN, "set")), (told) => {
      if (countOf(told) > count) this.#keepHalves(places, countOf(told), done);
      else done();
    });
  }

  /** Its follower will not come back. */
  end(done: () => void): void {
    const { partitionCount } = this.#owner.map()!;
    const names = [NAME, NAME + NOT_BEGUN];
    const all = indexesOf(partitionCount);
    this.#all(all.flatMap((index) => names.map((name) => stepOf(index, name, "end"))), done);
  }

  /** Where it stands; `undefined` = not known. */
  look(done: (places: readonly FeedPlace[] | "gone" | "changed" | undefined) => void): void {
    const { partitionCount } = this.#owner.map()!;
    this.#all(indexesOf(partitionCount).map((index) => stepOf(index, NAME, "look")), (told) => {
      if (this.#owner.map()!.partitionCount !== partitionCount) return this.look(done);
      const lost = told.find(({ state }) => state === "gone" || state === "changed");
      if (lost !== undefined) return done(lost.state as "gone" | "changed");
      if (told.every(({ state }) => state !== "here")) return done(undefined);
      done(placesOf(told, partitionCount) ?? "gone");
    });
  }

  #all(steps: readonly Step[], done: (told: Told[]) => void): void {
    const told: Told[] = [];
    if (steps.length === 0) return done(told);
    for (const step of steps) {
      this.#ask(step, (answer) => {
        told.push({ ...answer, index: step.index });
        if (told.length === steps.length) done(told);
      });
    }
  }

  #ask(step: Step, done: (answer: ResponseOf<typeof Subscription>) => void): void {
    const { env, rpc, map, lookAgain } = this.#owner;
    const again = () => {
      lookAgain();
      env.scheduler.after(PAUSE_MS, "subscription", this, () => this.#ask(step, done));
    };
    const { tableId, partitionCount, routes } = map()!;
    const { index, ...rest } = step;
    const primary = routes[index]?.primary ?? NO_NODE;
    // A partition that is not born is its parent's.
    const address = primary === NO_NODE ? routes[index % (partitionCount / 2)]?.primary : primary;
    if (address === undefined || address === NO_NODE) return again();
    const request = {
      ...{ ...rest, partition: partitionId(tableId, index) },
      ...{ count: partitionCount, id: this.id, term: 0 },
    };
    rpc.start(address, Subscription, request, ASK_MS, (error, answer) => {
      if (error !== Err.OK) return again();
      if (step.step !== "look") env.watch.onMoment?.(address, "subscribed");
      done(answer!);
    });
  }
}

/** The highest partition count in some responses. */
function countOf(told: readonly Told[]): number {
  return Math.max(...told.map(({ count }) => count));
}

function indexesOf(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index);
}

function stepOf(index: number, name: string, step: Step["step"]): Step {
  return { index, name, step, after: { ...LOG_BEGIN }, taken: 0 };
}
