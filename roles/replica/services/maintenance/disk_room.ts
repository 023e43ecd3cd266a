// Whether a shard has room for writes, on its disks and for the files it must open. A server stops taking writes while
// there is still room for what is in flight and for what makes room: flushes, manifests, compactions. Invariants:
// where something was refused counts as full until nothing was for a while; between full and not full lies a gap, so
// that a disk at the bound does not flap. docs/internals/storage.md, "Full disks".

import type { Clock } from "../../../../src/base/clock.ts";
import type { PartitionId } from "../../../../src/base/ids.ts";
import type { Logger } from "../../../../src/observe/logger.ts";
import type { ReplicaEvent } from "../../../../src/replication/io.ts";
import type { DiskSpaceLevel } from "../../../../src/schema/messages/health_rpc.ts";
import type { DataDir } from "../../../../storage/replicas/data_dir.ts";
import type { Ballast } from "../../../../storage/fs/ballast.ts";
import { deviceOf, type DiskSpace, diskSpaceOf } from "../../../../storage/fs/disk_space.ts";
import type { ReplicaDisk } from "../../../../storage/replicas/replica_store.ts";

/** What a room is made from. */
export interface DiskRoomOptions {
  readonly dataDirs: readonly DataDir[];
  /** Where the shared logs are. */
  readonly logDir: string;
  /** A disk with less free space is full. A small disk needs less: see {@link boundOf}. */
  readonly stopBytes: number;
  /** The size of the largest replica, which a compaction may have to write again. @default 0 */
  readonly largestReplicaBytes?: () => number;
  readonly clock: Clock;
  /** Looks at the disk of a path. @default The disk of this machine */
  readonly space?: (path: string) => DiskSpace;
  /** What paths on one disk have in common: it is looked at once. @default The device, as this machine says */
  readonly device?: (path: string) => number | string;
  /** The ballast in a data directory. Only the first directory on each disk has one. @default None has */
  readonly ballastIn?: (path: string) => Ballast;
  /** Whether this shard creates the ballast. Every shard releases it. @default false */
  readonly growsBallast?: boolean;
}

/** Distance of two looks, ms; a look takes 3 us per disk, and 80 in a process that is idle otherwise. */
const LOOK_MS = 500;
/** The same on a disk with so little free space that it has a ballast. Writes can use up its reserve in half a second. */
const NEAR_LOOK_MS = 80;
/** A disk that refused a write is full for so long, whatever it says of itself, ms. */
const REFUSED_MS = 1000;
/** More than the bound must be free before writes go on, and so much at least (or a twentieth of the disk). */
const RESUME = 1.25;
const RESUME_BYTES_MIN = 16 * 1024 * 1024;
/** Below so many times the bound the log that others want is given back, before writes would be refused for it. */
const SCARCE = 3;
/** Below this part of the space at which writes resume, deletes are refused too. */
const EXHAUSTED = 1 / 4;
/** Below this part, TTL changes are refused, because they free nothing. A released ballast is larger. */
const LOW = 3 / 8;
/** A ballast is as large as the bound, up to this size, which is enough for any automatic compaction. */
const BALLAST_BYTES_MAX = 160 * 1024 * 1024;
/** It is created only on a disk with less than this multiple of its size free, because writing it takes time. */
const BALLAST_RANGE = 20;
/** This part of it stays on a full disk, so that a database can reopen after a compaction has run out of space. */
const BALLAST_REST = 1 / 8;
/** The program that fills a disk must run out of space first, or it would take the ballast's space too. */
const BALLAST_DELAY_MS = 1500;
/** Servers that share a disk would otherwise take turns releasing and recreating theirs. */
const BALLAST_PAUSE_MS = 30_000;

/** Writes that were admitted before a disk was found full can take this much in the logs and databases. */
const IN_FLIGHT_BYTES = 16 * 1024 * 1024;

/** The free space below which a disk is full: 5% of a small disk, or up to a third for a compaction and the writes in flight. */
function boundOf(stopBytes: number, totalBytes: number, replicaBytes = 0): number {
  const workingBytes = replicaBytes + Math.min(replicaBytes, IN_FLIGHT_BYTES);
  return Math.min(stopBytes, Math.max(totalBytes / 20, Math.min(workingBytes, totalBytes / 3)));
}

/** Whether a disk may be full or nearly so, for code that knows neither its replicas nor its ballast. */
export function mayBeScarce({ totalBytes, freeBytes }: DiskSpace, stopBytes: number): boolean {
  const largest = boundOf(stopBytes, totalBytes, Infinity);
  return totalBytes > 0 && freeBytes < largest + (SCARCE - 1) * boundOf(stopBytes, totalBytes);
}

/** One look at a disk. */
interface Look extends DiskSpace {
  /** The size that its ballast should have; 0 = it needs none. */
  readonly ballastBytes: number;
  /** What would be free if the ballast had that size. Releasing the ballast therefore admits no writes. */
  readonly spareBytes: number;
}

interface Place {
  readonly path: string;
  /** The same for all on one disk. */
  readonly device: number | string;
  full: boolean;
  isScarce: boolean;
  /** What can be written before it is scarce. */
  spareBytes: number;
  /** What can be written from when it is scarce until it is full. */
  headroomBytes: number;
  /** It has almost no free space, whatever `stopBytes` is and whether or not a write was refused. */
  isAlmostOut: boolean;
  /** Only deletes may use the remaining space. */
  isLow: boolean;
  /** Not even deletes fit. */
  isExhausted: boolean;
  /** At the last look, less what was reserved since. */
  freeBytes: number;
  /** When it was last full, monotonic ms. */
  fullAt: number;
  /** When it became full, monotonic ms. */
  fullSince?: number | undefined;
  /** Monotonic ms. */
  refusedAt: number;
  /** Why it was full last. */
  reason: string;
}

/** See the file comment. */
export class DiskRoom {
  readonly #options: DiskRoomOptions;
  readonly #space: (path: string) => DiskSpace;
  readonly #dirs = new Map<string, Place>();
  readonly #log: Place;
  readonly #ballasts = new Map<Place["device"], Ballast>();
  #lookAt = -Infinity;
  #isNews = false;

  constructor(options: DiskRoomOptions) {
    this.#options = options;
    this.#space = options.space ?? diskSpaceOf;
    for (const dir of options.dataDirs) this.add(dir);
    this.#log = this.#place(options.logDir);
  }

  #place(path: string): Place {
    const device = (this.#options.device ?? deviceOf)(path);
    return {
      path,
      device,
      full: false,
      isScarce: false,
      spareBytes: Infinity,
      headroomBytes: 0,
      isAlmostOut: false,
      isLow: false,
      isExhausted: false,
      freeBytes: Infinity,
      fullAt: -Infinity,
      refusedAt: -Infinity,
      reason: "",
    };
  }

  /** Looks after one more data directory. */
  add({ tag, path }: DataDir): void {
    const place = this.#place(path);
    this.#dirs.set(tag, place);
    const ballast = this.#ballasts.get(place.device) ?? this.#options.ballastIn?.(path);
    if (ballast !== undefined) this.#ballasts.set(place.device, ballast);
  }

  /** Whether a replica in this directory can take no writes: its own disk is full, or that of the log. */
  isFull(tag: string): boolean {
    return this.#log.full || this.#dirs.get(tag)?.full === true;
  }

  /** Whether it cannot take TTL changes. */
  isLow(tag: string): boolean {
    return this.#log.isLow || this.#dirs.get(tag)?.isLow === true;
  }

  /** Whether it cannot take deletes either. */
  isExhausted(tag: string): boolean {
    return this.#log.isExhausted || this.#dirs.get(tag)?.isExhausted === true;
  }

  /** Whether any disk is full or close to that. A lack of file descriptors does not count. */
  get isScarce(): boolean {
    const isShort = ({ isAlmostOut, isScarce }: Place): boolean => isAlmostOut || isScarce;
    return isShort(this.#log) || this.#dirs.values().some(isShort);
  }

  /** Paths whose disks are full. */
  get fullPaths(): string[] {
    return [...new Set(this.#full.map(({ path }) => path))];
  }

  /** Why they are. */
  get fullReasons(): string[] {
    return [...new Set(this.#full.map(({ reason }) => reason))];
  }

  /** The room for writes below a data directory. */
  of(path: string): ReplicaDisk & {
    readonly isFull: boolean;
    /** Sets bytes aside until the next look, for work that frees space. @returns False if they do not fit */
    reserve(bytes: number): boolean;
    refused(error: unknown): void;
  } {
    const [tag, place] = [...this.#dirs].find(([, { path: dir }]) => path.startsWith(`${dir}/`)) ??
      ["", this.#log];
    const isFull = () => this.isFull(tag);
    return {
      get isFull() {
        return isFull();
      },
      get isScarce() {
        return place.full || place.isScarce;
      },
      device: place.device,
      get spareBytes() {
        // A disk that refuses writes despite its free space, as under a quota, does not show how much it lacks.
        return place.full && place.spareBytes >= 0 ? -Infinity : place.spareBytes;
      },
      get headroomBytes() {
        return place.headroomBytes;
      },
      reserve(bytes) {
        if (bytes > place.freeBytes) return false;
        place.freeBytes -= bytes;
        return true;
      },
      refused: (error) => this.refused(tag, error),
    };
  }

  /**
   * Something in a directory was refused for want of room, on its disk or for an open file.
   *
   * @param tag "" = where the shared log is.
   */
  refused(tag: string, error: unknown): void {
    const place = tag === "" ? this.#log : this.#dirs.get(tag);
    if (place === undefined) return;
    place.refusedAt = this.#options.clock.now().mono;
    place.reason = String(error);
    place.freeBytes = 0;
    this.#set(place, true, 0);
  }

  /** Looks at the disks, now and then. @returns Whether something has changed since it was last asked. */
  look(): boolean {
    const now = this.#options.clock.now().mono;
    if (now >= this.#lookAt) {
      const seen = new Map<Place["device"], Look>();
      for (const place of [...this.#dirs.values(), this.#log]) {
        const isFirst = !seen.has(place.device);
        if (isFirst) seen.set(place.device, this.#measure(place));
        this.#judge(place, seen.get(place.device)!, now);
        if (isFirst) this.#adjustBallast(place, seen.get(place.device)!, now);
      }
      const isNear = seen.values().some(({ ballastBytes }) => ballastBytes > 0);
      this.#lookAt = now + (isNear ? NEAR_LOOK_MS : LOOK_MS);
    }
    const isNews = this.#isNews;
    this.#isNews = false;
    return isNews;
  }

  #measure({ path, device }: Place): Look {
    const space = this.#space(path);
    const ballast = this.#ballasts.get(device);
    const size = Math.min(boundOf(this.#options.stopBytes, space.totalBytes), BALLAST_BYTES_MAX);
    if (ballast === undefined || space.freeBytes >= BALLAST_RANGE * size) {
      return { ...space, ballastBytes: 0, spareBytes: space.freeBytes };
    }
    return { ...space, ballastBytes: size, spareBytes: space.freeBytes + ballast.bytes - size };
  }

  #judge(place: Place, { totalBytes, freeBytes, spareBytes }: Look, now: number): void {
    place.isAlmostOut = freeBytes < Math.min(RESUME_BYTES_MIN, totalBytes / 20);
    if (now - place.refusedAt < REFUSED_MS) return;
    place.freeBytes = totalBytes === 0 ? Infinity : freeBytes;
    // Nothing is known: a write will tell.
    if (totalBytes === 0) return this.#set(place, false, 1);
    const { stopBytes, largestReplicaBytes } = this.#options;
    const bound = boundOf(stopBytes, totalBytes);
    const resume = Math.max(bound * RESUME, Math.min(RESUME_BYTES_MIN, totalBytes / 20));
    const forCompaction = bound === stopBytes
      ? 0
      : boundOf(stopBytes, totalBytes, largestReplicaBytes?.()) - bound;
    place.reason = "the disk is nearly full";
    place.spareBytes = spareBytes - forCompaction - SCARCE * bound;
    place.headroomBytes = (SCARCE - 1) * bound;
    place.isScarce = place.spareBytes < 0;
    const full = spareBytes - forCompaction < (place.full ? resume : bound);
    this.#set(place, full, freeBytes / resume);
  }

  #adjustBallast(place: Place, { ballastBytes, freeBytes }: Look, now: number): void {
    const ballast = this.#ballasts.get(place.device);
    if (!place.full) place.fullSince = undefined;
    if (ballast === undefined || ballastBytes === 0) return;
    if (place.full) {
      place.fullAt = now;
      place.fullSince ??= now;
      if (now - place.fullSince < BALLAST_DELAY_MS) return;
      const rest = BALLAST_REST * ballastBytes;
      // The rest goes only if releasing the larger part was not enough.
      const isRestNeeded = freeBytes < rest && ballast.bytes <= rest;
      ballast.shrinkTo(isRestNeeded ? 0 : rest);
    } else if (this.#options.growsBallast && now - place.fullAt >= BALLAST_PAUSE_MS) {
      ballast.growTowards(ballastBytes);
    }
  }

  get #full(): Place[] {
    return [...this.#dirs.values(), this.#log].filter((place) => place.full);
  }

  /** @param part The free space, relative to that at which writes resume. */
  #set(place: Place, full: boolean, part: number): void {
    const [isLow, isExhausted] = [full && part < LOW, full && part < EXHAUSTED];
    if (place.full === full && place.isLow === isLow && place.isExhausted === isExhausted) return;
    place.isLow = isLow;
    place.full = full;
    place.isExhausted = isExhausted;
    this.#isNews = true;
  }
}

/**
 * The room as an engine sees it whose batch was refused. A database that also refuses the last retry is reopened, so on a
 * full disk that retry waits until there is space for that.
 */
export function roomForRetry(
  room: ReturnType<DiskRoom["of"]>,
  bytesToReopen: () => number,
  clock: Clock,
): Pick<ReturnType<DiskRoom["of"]>, "refused" | "reserve" | "isFull"> {
  let measuredAt = -Infinity;
  return {
    refused: room.refused,
    reserve: room.reserve,
    get isFull() {
      if (!room.isFull) return false;
      const now = clock.now().mono;
      if (now - measuredAt < REFUSED_MS) return true;
      measuredAt = now;
      return !room.reserve(bytesToReopen());
    },
  };
}

const OUT_OF_SPACE = "Out of disk space: writes are rejected until some is freed";

/** Tells the replicas of a shard how their disks stand. */
export class RoomTeller {
  readonly #room: DiskRoom | undefined;
  readonly #host: RoomHost;
  #loggedPaths = "";
  #space: DiskSpaceLevel = "ample";

  /** @param room Absent: there is always room. */
  constructor(room: DiskRoom | undefined, host: RoomHost) {
    this.#room = room;
    this.#host = host;
  }

  /** Disks without room. */
  get fullCount(): number {
    return this.#room?.fullPaths.length ?? 0;
  }

  isFull(partition: PartitionId): boolean {
    return this.#room?.isFull(this.#host.locate(partition)) === true;
  }

  /** A replica had no room for something; the shared log, if no replica is given. */
  refused(error: unknown, partition?: PartitionId): void {
    this.#room?.refused(partition === undefined ? "" : this.#host.locate(partition), error);
    this.tick();
  }

  /** A replica is there that knows nothing yet. */
  opened(driver: RoomListener): void {
    if (this.isFull(driver.partition)) this.#tell(driver);
  }

  tick(): void {
    if (this.#room === undefined) return;
    const hasChanged = this.#room.look();
    this.#reportSpace(this.#room);
    if (!hasChanged) return;
    const paths = this.#room.fullPaths.join(", ");
    const reason = this.#room.fullReasons.join(", ");
    const { logger } = this.#host;
    if (paths !== this.#loggedPaths) {
      if (paths === "") logger.info("Disk space is available again: accepting writes");
      else logger.error(OUT_OF_SPACE, { paths, reason });
      this.#loggedPaths = paths;
    }
    for (const driver of this.#host.drivers.values()) this.#tell(driver);
  }

  #reportSpace(room: DiskRoom): void {
    // A full data directory without replicas refuses no writes.
    const refusesWrites = (): boolean =>
      this.fullCount > 0 &&
      (room.isFull("") || this.#host.drivers.keys().some((id) => this.isFull(id)));
    const space = !room.isScarce ? "ample" : refusesWrites() ? "full" : "scarce";
    // A shortage is repeated, because shards start before the thread that sends heartbeats is ready.
    if (space !== "ample" || space !== this.#space) this.#host.onSpace?.(space, room.fullPaths);
    this.#space = space;
  }

  #tell(driver: RoomListener): void {
    const tag = this.#host.locate(driver.partition);
    const full = this.#room!.isFull(tag);
    driver.deliver({
      kind: "disk",
      full,
      takesDeletes: full && !this.#room!.isExhausted(tag),
      refusesTtls: this.#room!.isLow(tag),
    });
  }
}

interface RoomListener {
  readonly partition: PartitionId;
  deliver(event: ReplicaEvent): void;
}

/** What a teller needs of its shard. */
export interface RoomHost {
  readonly drivers: ReadonlyMap<PartitionId, RoomListener>;
  readonly logger: Logger;
  /** Tag of the directory a replica is in. */
  readonly locate: (partition: PartitionId) => string;
  /** Receives the level of free space, for the heartbeats. */
  readonly onSpace?: (space: DiskSpaceLevel, fullPaths: readonly string[]) => void;
}
