// The memory budget of a server process. The limit is divided evenly among the threads that serve requests, and each
// thread divides its part among consumers in fixed proportions. A consumer that exceeds its share relieves itself (it
// flushes, evicts, pauses a reader or responds with BUSY), so consumers never wait for each other. The shares add up to
// less than the limit because the runtime, garbage that awaits collection and the page cache need the rest.

import { type CacheShares, divideCaches } from "./cache_shares.ts";

const MIB = 1024 * 1024;

/** Memory of a process that serves nothing. */
const PROCESS_BYTES = 128 * MIB;
/** Memory of each further serving thread: its heap and its copy of the code. */
const THREAD_BYTES = 48 * MIB;
/** Memory of an open replica that is in no share: its state, its log buffer and an empty LevelDB. */
const REPLICA_BYTES = 256 * 1024;
/** Part of the usable memory that open replicas may take at {@link REPLICA_BYTES} each. */
const REPLICAS_PART = 0.2;

/** Parts of the usable memory in a process that stores data. */
const STORAGE_PARTS = {
  memtables: 0.2,
  block_cache: 0.08,
  indexes: 0.25,
  row_cache: 0.04,
  write_behind: 0.03,
  mutation_cache: 0.03,
  sessions: 0.01,
  scans: 0.02,
  feeds: 0.02,
  requests: 0.04,
  responses: 0.05,
  scripts: 0.03,
  caches: 0.03,
  key_tables: 0.02,
} as const;

/** The additional parts of a thread that serves Redis clients. Its other parts shrink to make room for them. */
const GATEWAY_PARTS = { redis_commands: 0.03, redis_replies: 0.03 } as const;
const SCALE_BESIDE_GATEWAY = 0.9;
/** The part that one Lua script may fill. It is not a share, because nothing of it outlasts the script's synchronous run. */
const SCRIPT_PART = 0.1;

/** What draws from the budget. The names are label values of metrics. */
export type Consumer = keyof typeof STORAGE_PARTS | keyof typeof GATEWAY_PARTS;

/** Parts in a process that only forwards or coordinates: meta server, Redis gateway and proxy. */
const NETWORK_PARTS: Readonly<Partial<Record<Consumer, number>>> = {
  requests: 0.1,
  responses: 0.1,
  scripts: 0.1,
  caches: 0.15,
};

const PARTS = { storage: STORAGE_PARTS, network: NETWORK_PARTS, control: {} } as const;

/** Any share holds a few of the largest writes, however small the limit is. */
const SHARE_BYTES_MIN = 4 * MIB;

/** Consumers that cannot give memory back. */
const FIXED: ReadonlySet<string> = new Set<Consumer>([
  "block_cache",
  "indexes",
  "row_cache",
  "scripts",
  "caches",
  "key_tables",
]);

/** The allocations between two checks of the memory pressure, each of which costs more than a row lookup. */
const CHECK_BYTES = 2 * MIB;

/** The heap memory of a row or a reply item, besides its bytes: an object and two views. */
export const ROW_OBJECT_BYTES = 256;

/** The share of one consumer in one thread. */
export class MemoryAccount {
  limitBytes: number;
  usedBytes = 0;
  /** Returns the memory that is really in use, for a consumer whose `usedBytes` is a reservation or an upper bound. */
  measure: (() => number) | undefined;

  constructor(limitBytes: number) {
    this.limitBytes = limitBytes;
  }

  get isExceeded(): boolean {
    return this.usedBytes > this.limitBytes;
  }

  /** Whether the share is so far exceeded that even work which is under way is cut short. */
  get isOverrun(): boolean {
    return this.usedBytes > 3 * this.limitBytes;
  }

  /** Whether relief has fallen so far behind that new work has to wait. */
  get isExhausted(): boolean {
    return this.usedBytes > 1.5 * this.limitBytes;
  }
}

/** What a budget is computed from. */
export interface MemoryPlan {
  /** Memory that the whole process may use. */
  readonly limitBytes: number;
  /** Number of threads that serve requests. */
  readonly threads: number;
  /** `control` is the main thread of a replica server, which has no consumers unless it also runs the only shard. */
  readonly kind: keyof typeof PARTS;
}

/** Applies until a server configures its thread: in tools, in the client library and in tests. */
const DEFAULT_PLAN: MemoryPlan = { limitBytes: 8192 * MIB, threads: 1, kind: "storage" };

function usableBytes({ limitBytes, threads }: Omit<MemoryPlan, "kind">): number {
  return Math.max(limitBytes - PROCESS_BYTES - (threads - 1) * THREAD_BYTES, limitBytes / 4);
}

/** The number of replicas that a replica server can hold within its limit. */
export function replicaCapacity(limitBytes: number, threads: number): number {
  return Math.floor(REPLICAS_PART * usableBytes({ limitBytes, threads }) / REPLICA_BYTES);
}

/** The shares of one thread. */
export class MemoryBudget {
  /** The objects stay the same when the budget is configured again, so consumers may keep them. */
  readonly accounts: Readonly<Record<Consumer, MemoryAccount>>;
  /** The subdivisions of the accounts `scripts`, `caches` and `key_tables`. */
  readonly caches: CacheShares;
  /** Compares the memory of the process with its limit. A server sets it. */
  checkPressure: () => void = () => {};
  /** The memory that the tables of a Lua script may hold. */
  scriptBytesMax = 0;
  #plan = DEFAULT_PLAN;
  #hasGateway = false;
  #scale = 1;
  #uncheckedBytes = 0;

  constructor(plan: MemoryPlan = DEFAULT_PLAN) {
    const entries = Object.keys({ ...STORAGE_PARTS, ...GATEWAY_PARTS }).map((
      name,
    ) => [name, new MemoryAccount(0)]);
    this.accounts = Object.fromEntries(entries);
    this.caches = divideCaches(this.accounts);
    this.configure(plan);
  }

  get plan(): MemoryPlan {
    return this.#plan;
  }

  /** The consumers that exist in this kind of process. */
  get consumers(): Consumer[] {
    return Object.keys({
      ...PARTS[this.#plan.kind],
      ...this.#hasGateway && GATEWAY_PARTS,
    }) as Consumer[];
  }

  /** Makes room for the consumers of a Redis gateway in this thread. */
  addGateway(): void {
    this.#hasGateway = true;
    this.configure(this.#plan);
  }

  get scale(): number {
    return this.#scale;
  }

  /** Multiplies the shares that can shrink by a factor of at most 1. */
  rescale(scale: number): void {
    if (scale === this.#scale) return;
    this.#scale = scale;
    this.configure(this.#plan);
  }

  /** Reports buffers that will soon be garbage. A timer alone would notice a burst of them too late. */
  allocated(bytes: number): void {
    if ((this.#uncheckedBytes += bytes) < CHECK_BYTES) return;
    this.#uncheckedBytes = 0;
    this.checkPressure();
  }

  configure(plan: MemoryPlan): void {
    this.#plan = plan;
    const parts: typeof NETWORK_PARTS = PARTS[plan.kind];
    const threadBytes = usableBytes(plan) / plan.threads;
    const gatewayParts: typeof NETWORK_PARTS = GATEWAY_PARTS;
    const ownScale = this.#hasGateway ? SCALE_BESIDE_GATEWAY : 1;
    this.scriptBytesMax = Math.floor(SCRIPT_PART * threadBytes);
    for (const [name, account] of Object.entries(this.accounts)) {
      const part = gatewayParts[name as Consumer] ?? ownScale * (parts[name as Consumer] ?? 0);
      const scale = FIXED.has(name) ? 1 : this.#scale;
      account.limitBytes = Math.floor(scale * Math.max(SHARE_BYTES_MIN, part * threadBytes));
    }
  }
}
