// What the fault benchmark needs from a store: servers on hosts of their own, and a client.

import type { Admin } from "../../../src/client/admin.ts";
import type { SmallDisk } from "../../support/small_disk.ts";
import type { FakeClock } from "../../support/fake_clock.ts";
import type { FaultyDisk } from "../../support/faults/faulty_disk.ts";
import type { Hosts } from "../../support/faults/hosts.ts";
import type { SlowDisk } from "../../support/faults/slow_disk.ts";

/** The host of the pegasus meta server. */
export const META = "m1";
/** The host of the second meta server, where there is ZooKeeper. */
export const STANDBY = "m2";
/** The deadline of every request, which is the default of the pegasus client. */
export const TIMEOUT_MS = 5000;

/** Where a store runs. */
export interface Site {
  readonly dir: string;
  readonly hosts: Hosts;
  /** The hosts of the servers that hold data. */
  readonly servers: readonly string[];
  /** The disk of each of those servers. */
  readonly disks: ReadonlyMap<string, SlowDisk>;
}

/** Requests reject when they fail or reach {@link TIMEOUT_MS}. */
export interface Client {
  get(key: string): Promise<string | undefined>;
  put(key: string, value: string): Promise<void>;
  /** A write that is not idempotent, so that a duplicate shows in {@link Client.count}. */
  increment(key: string): Promise<void>;
  count(key: string): Promise<number>;
}

/** A Redis gateway in its own process. */
export interface Gateway {
  readonly client: Client;
  /** Sends one SET on a connection of its own. @returns The reply or the error. */
  setLarge(bytes: number): Promise<string>;
  restart(): Promise<void>;
}

/** What a fault needs of pegasus beyond the usual cluster. */
export interface Setup {
  /** The victim has a movable clock, and the rows a TTL that a wrong clock could end early. */
  readonly movesClock?: boolean;
  /** Two meta servers on ZooKeeper. */
  readonly zooKeeper?: boolean;
  /** The server whose data is on a disk that can be filled. */
  readonly smallDisk?: string;
  /** The victim has a data disk apart from its log disk, and each get also reads a hash key from SST files. */
  readonly dataDisk?: boolean;
  /** The load goes through a Redis gateway in its own process. */
  readonly gateway?: boolean;
}

/** A running store. */
export interface System {
  readonly client: Client;
  /** All servers, in the order of a rolling restart. */
  readonly servers: readonly string[];
  /** The wall clock of the victim, if the store was started with a movable one. */
  readonly clock?: { readonly fake: FakeClock; readonly offsetSeconds: () => Promise<number> };
  /** Only pegasus has these, and the last three only if its {@link Setup} asks for them. */
  readonly admin?: Admin;
  readonly smallDisk?: SmallDisk | undefined;
  readonly dataDisk?: FaultyDisk | undefined;
  readonly gateway?: Gateway | undefined;
  /** The server that gets the fault, and the peer that it loses in a partial partition. */
  victims(): Promise<readonly [victim: string, peer: string]>;
  pidOf(server: string): number;
  kill(server: string): Promise<void>;
  /** Shuts a server down gracefully. */
  stop(server: string): Promise<void>;
  start(server: string): Promise<void>;
  /** Waits until every server is a full member. */
  waitUntilHealthy(): Promise<void>;
}
