// Where named subscriptions stand in the partitions that are led here. A place is a hold on the log, so all members know it
// and keep what is behind it, up to a bound. Invariants: a place only moves forward; it is believed as any other position, and
// only as long as no other cluster has taken the writes since; a beginning or an end is answered when every member has it on
// disk; a partition has a bounded number of them.
// docs/develop/change-data-capture.md, "Named subscriptions".

import { Err } from "../../../../src/base/errors.ts";
import { indexOf, type PartitionId } from "../../../../src/base/ids.ts";
import type { IncomingCall, RpcServer } from "../../../../src/rpc/contract.ts";
import { mayContinue, type Principal, Right } from "../../../../src/schema/access.ts";
import {
  FORMER_ID,
  formerHold,
  hasLedSince,
  isFormer,
  type LogHold,
  NOT_BEGUN,
  SUBSCRIPTION,
  SUBSCRIPTIONS_MAX,
} from "../../../../src/schema/log_hold.ts";
import type { LogPosition } from "../../../../src/schema/log_position.ts";
import { FormerSubscriptions, Subscription } from "../../../../src/schema/messages/changes_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import { CHILD_DECREE_GAP } from "../../../../src/schema/partition_config.ts";
import { readRoleRow, type RoleRow } from "../../../../storage/rows/dup_rows.ts";
import { positionOf, readChanges } from "../../copies/changes.ts";
import { heldAs, holdLog, releaseLog } from "../../copies/log_holds.ts";
import type { LeaseGate } from "../../link/control_link.ts";
import type { Replica } from "../../replica.ts";
import type { ShardHost } from "../../service.ts";

/** Log that is kept for each, unless the table's `changes.keep` is more. */
const LOG_BYTES = 1024 ** 3;
const NAME_MAX = 65;
/** Meta hears after so long which partitions have not stored what it told, ms. */
const FORMER_MS = 5000;

type Request = RequestOf<typeof Subscription>;
type Reply = ResponseOf<typeof Subscription>;
type Answer = Omit<Reply, "isFirst"> & { readonly isFirst?: boolean };

/** What they need of their shard. */
export interface SubscriptionHost extends Pick<ShardHost, "clock" | "drivers"> {
  readonly lease: Pick<LeaseGate, "covers">;
}

/** On whose behalf changes are read. */
export interface Subscriber {
  readonly name: string;
  /** Generation; 0 = any. */
  readonly id: number;
  readonly who: Principal | undefined;
}

interface Refusal {
  readonly error: number;
  readonly detail: string;
}

/** Something that every member must have on disk before it is answered. */
interface Unkept {
  readonly driver: Replica;
  /** Monotonic ms. */
  readonly until: number;
  /** @param isKept False: this server does not lead any more, or time is over. */
  readonly done: (isKept: boolean) => void;
}

/** See the file comment. One per shard. */
export class Subscriptions {
  readonly #host: SubscriptionHost;
  readonly #unkept = new Set<Unkept>();

  constructor(host: SubscriptionHost) {
    this.#host = host;
  }

  register(server: RpcServer): void {
    server.handle(Subscription, (request, call) => this.#take(request, call));
    server.handle(FormerSubscriptions, ({ partitions, former }, call) => {
      this.#remember(partitions, former).then((answer) => call.reply(answer));
    });
  }

  /** Time passes: answers what every member knows by now. */
  tick(): void {
    const { mono } = this.#host.clock.now();
    for (const one of this.#unkept) {
      const leads = this.#leads(one.driver);
      const isKept = leads && one.driver.core.areHoldsKept !== false;
      if (!isKept && leads && mono < one.until) continue;
      this.#unkept.delete(one);
      one.done(isKept);
    }
  }

  close(): void {
    for (const { done } of this.#unkept) done(false);
    this.#unkept.clear();
  }

  #leads({ partition, core }: Replica): boolean {
    const { drivers, lease } = this.#host;
    return drivers.get(partition)?.core === core && core.status === "primary" && core.readable &&
      lease.covers(core);
  }

  /** The core may take what it was told a moment later, so this waits for the next tick at least. */
  #untilKept(driver: Replica, until: number): Promise<boolean> {
    return new Promise((done) => this.#unkept.add({ driver, until, done }));
  }

  // ---- requests about subscriptions -----------------------------------------------------------------------------------

  #take(request: Request, call: IncomingCall<Reply>): void {
    const { partition, count, after, name, step, term } = request;
    const { drivers } = this.#host;
    const driver = drivers.get(partition);
    if (driver === undefined) {
      // As long as the table is being split its partition may not be born.
      const half = count / 2;
      const parent = drivers.get(partition - half);
      const isUnborn = indexOf(partition) >= half && parent?.guard.count === half;
      if (isUnborn) {
        return call.reply({ state: "unborn", after, count: half, id: 0, isFirst: undefined });
      }
      return call.fail(Err.OBJECT_NOT_FOUND);
    }
    const forbidden = driver.guard.forbids(call.who, Subscription.rights) ??
      (step === "look" ? undefined : refusalOf(driver, name, call.who));
    if (forbidden !== undefined) return call.fail(forbidden.error, forbidden.detail);
    if (!this.#leads(driver)) return call.fail(Err.INVALID_STATE);
    if (term > (roleOf(driver)?.role.term ?? 0)) return call.fail(Err.TRY_AGAIN, UNHEARD);
    // With routes from before a split, the client would overlook the subscription's position in the child.
    if (count < driver.guard.count) return call.fail(Err.PARENT_PARTITION_MISUSED);
    const answer = {
      look: () => this.#look(driver, request),
      set: () => this.#set(driver, request, call),
      end: () => this.#end(driver, request, call),
    }[step]();
    answer.then((given) =>
      given === undefined
        ? call.fail(Err.INVALID_STATE)
        : call.reply({ isFirst: undefined, ...given })
    )
      .catch((error: unknown) => {
        if (error === TOO_MANY) return call.fail(Err.BUSY, TOO_MANY);
        call.fail(Err.INTERNAL, "The log cannot be read");
      });
  }

  async #look(driver: Replica, { name, after }: Request): Promise<Answer> {
    const { count } = driver.guard;
    const known = heldAs(driver, SUBSCRIPTION + name);
    // The master's consumers have no reason to come here, unless this cluster has been the master since it stored their names.
    const isNone = known === undefined ||
      (isFormer(known) && driver.guard.isOneOfSeveral && !hasLedSince(known, ledSince(driver)));
    if (isNone) return { state: "unknown", after, count, id: 0 };
    const isFirst = name.endsWith(NOT_BEGUN) && isAtSplit(driver, known);
    const { decree, timestampUs = 0 } = isFirst
      ? driver.store.base
      : { ...known, decree: known.from };
    const place = { decree, timestampUs };
    // Its program may have followed another cluster since, and have begun anew there.
    const isLost = isFormer(known) || place.timestampUs < ledSince(driver);
    const state = isLost ? "changed" : await stateAt(driver, place);
    const id = isFormer(known) ? FORMER_ID : known.id ?? 0;
    return { state, after: place, count, id, ...isFirst && { isFirst } };
  }

  /** @returns `undefined` if this server does not lead any more @throws {string} TOO_MANY */
  async #set(
    driver: Replica,
    { name, after, taken, id }: Request,
    { who, deadline }: IncomingCall<Reply>,
  ): Promise<Answer | undefined> {
    // It stands before a mutation that it has taken in part.
    const before = taken > 0 ? await positionOf(driver, after.decree - 1) : undefined;
    // Every run of a consumer has a later generation, which takes the place of the one before.
    const former = heldAs(driver, SUBSCRIPTION + name);
    const owner = former?.owner || (who?.name ?? "");
    const begun = { id: id || Math.floor(this.#host.clock.now().wall), owner };
    const isOlder = former?.id !== undefined && !isFormer(former) && former.id < id;
    if (isOlder) releaseLog(driver, SUBSCRIPTION + name);
    // A later one stays where it is: a late message must not move it.
    const isOther = isAnother(driver, name, id);
    if (!isOther && !keepPlace(driver, name, before ?? after, begun)) throw TOO_MANY;
    if (!await this.#untilKept(driver, deadline)) return undefined;
    const known = heldAs(driver, SUBSCRIPTION + name);
    const state = await stateAt(driver, after);
    return { state, after, count: driver.guard.count, id: known?.id ?? 0 };
  }

  /** @returns `undefined` if this server does not lead any more */
  async #end(
    driver: Replica,
    { name, after, id }: Request,
    { deadline }: IncomingCall<Reply>,
  ): Promise<Answer | undefined> {
    if (!isAnother(driver, name, id)) releaseLog(driver, SUBSCRIPTION + name);
    if (!await this.#untilKept(driver, deadline)) return undefined;
    return { state: "unknown", after, count: driver.guard.count, id: 0 };
  }

  /** Names that are here, and those that were followed under the name of this table before. */
  async #remember(
    partitions: readonly PartitionId[],
    former: readonly string[],
  ): Promise<ResponseOf<typeof FormerSubscriptions>> {
    const until = this.#host.clock.now().mono + FORMER_MS;
    const names = new Set<string>();
    const known: PartitionId[] = [];
    await Promise.all(partitions.map(async (partition) => {
      const driver = this.#host.drivers.get(partition);
      if (driver === undefined || !this.#leads(driver)) return;
      for (const name of namesIn(driver)) names.add(name);
      const strange = former.filter((name) => beginningOf(driver, name) === undefined);
      for (const name of strange) holdLog(driver, formerHold(name, ledSince(driver)));
      // A retry finds the names in memory, although the other members may not have stored them yet.
      if (former.length === 0 || await this.#untilKept(driver, until)) known.push(partition);
    }));
    return { names: [...names], known };
  }

  // ---- followers ------------------------------------------------------------------------------------------------------

  /** Why changes are not read any more on behalf of a subscription; `undefined` = they are. Only a primary knows. */
  refusal(driver: Replica, { name, id, who }: Subscriber): "ended" | Refusal | undefined {
    if (!this.#leads(driver)) return undefined;
    const hold = beginningOf(driver, name);
    if (hold !== undefined && isFormer(hold)) return "ended";
    const hasEnded = hold === undefined || isAnother(driver, name, id);
    return id !== 0 && hasEnded ? "ended" : refusalOf(driver, name, who);
  }

  /** A follower that asks on behalf of a subscription has taken what was before. */
  move(driver: Replica, { name, id, who }: Subscriber, after: LogPosition): void {
    // An interrupted initial scan needs the log from where it began.
    if (name.endsWith(NOT_BEGUN) && heldAs(driver, SUBSCRIPTION + name) !== undefined) return;
    const begun = { id: id === 0 ? undefined : id, owner: who?.name };
    if (this.#leads(driver)) keepPlace(driver, name, after, begun);
  }
}

const UNHEARD = "The partition does not know yet which cluster accepts writes for its table";
const TOO_MANY = `The table has ${SUBSCRIPTIONS_MAX} subscriptions already`;

/** Whether a subscription is here: as it stands, or as one that has not begun in this partition. */
function beginningOf(driver: Replica, name: string): LogHold | undefined {
  const other = name.endsWith(NOT_BEGUN) ? name.slice(0, -NOT_BEGUN.length) : name + NOT_BEGUN;
  return heldAs(driver, SUBSCRIPTION + name) ?? heldAs(driver, SUBSCRIPTION + other);
}

/** Whether the subscription of this name is of another generation; 0 = any. */
function isAnother(driver: Replica, name: string, id: number): boolean {
  const known = heldAs(driver, SUBSCRIPTION + name);
  if (known === undefined || isFormer(known)) return false;
  return id !== 0 && known.id !== undefined && known.id !== id;
}

/** Why a user may neither move nor end a subscription; `undefined` if they may. */
function refusalOf(
  driver: Replica,
  name: string,
  who: Principal | undefined,
): Refusal | undefined {
  const { owner = "" } = beginningOf(driver, name) ?? {};
  if (who === undefined || mayContinue(owner, who.name)) return undefined;
  if (driver.guard.forbids(who, Right.ADMIN) === undefined) return undefined;
  const text =
    `Subscription "${name.replace(NOT_BEGUN, "")}" belongs to user "${owner}": only that user ` +
    "and administrators of the table may use or remove it; choose another name";
  return { error: Err.ACL_DENY, detail: text };
}

/** Whether a hold is at the first mutation of a partition that a split has created. */
function isAtSplit({ store: { base } }: Pick<Replica, "store">, { from }: LogHold): boolean {
  return base.isFirst === true && base.decree >= CHILD_DECREE_GAP && from <= base.decree;
}

function subscriptionOf({ name }: LogHold): string {
  return name.slice(SUBSCRIPTION.length).replace(NOT_BEGUN, "");
}

/** Includes subscriptions in their initial scan, whose consumers already have some rows. */
function namesIn({ core: { holds = [] } }: Pick<Replica, "core">): string[] {
  return holds.filter(({ name }) => name.startsWith(SUBSCRIPTION)).map(subscriptionOf);
}

/** How far a subscription is behind in a partition that is led here. */
export interface SubscriptionLag {
  readonly partition: PartitionId;
  readonly name: string;
  /** Age of the oldest write that it has not taken; of the last one that it took if that is long ago. */
  readonly seconds: number;
}

/** @param wall Unix ms. */
export function* lagsOf(
  drivers: Iterable<Pick<Replica, "partition" | "core" | "store">>,
  wall: number,
): Iterable<SubscriptionLag> {
  for (const driver of drivers) {
    const { partition, core } = driver;
    if (core.status !== "primary") continue;
    for (const hold of core.holds ?? []) {
      const { name, from, timestampUs = 0 } = hold;
      if (!name.startsWith(SUBSCRIPTION) || isFormer(hold)) continue;
      // The rows that an initial scan has yet to deliver are at least as old as its position.
      const isScanning = name.endsWith(NOT_BEGUN) && timestampUs > 0 && !isAtSplit(driver, hold);
      const oldestUs = isScanning ? timestampUs : core.timestampOf?.(from + 1) ?? timestampUs;
      const isCurrent = !isScanning && from >= core.committed;
      const seconds = isCurrent ? 0 : Math.max(0, wall - oldestUs / 1000) / 1000;
      yield { partition, name: subscriptionOf(hold), seconds };
    }
  }
}

/** Which clusters take the writes, as the partition has heard last. */
function roleOf({ engine }: Replica): RoleRow | undefined {
  return engine === undefined ? undefined : readRoleRow(engine);
}

/** When the partition took the writes over from another cluster last, microseconds; 0 = it never did. */
function ledSince(driver: Replica): number {
  return roleOf(driver)?.ledUs ?? 0;
}

/** Whether the log can be read on from a place. */
async function stateAt(driver: Replica, place: LogPosition): Promise<Answer["state"]> {
  const { kind } = await readChanges(driver, place, { bytesMax: 0, mutationsMax: 0 });
  const isHere = kind === "mutations" || kind === "coming";
  return isHere ? "here" : kind === "gone" ? "gone" : "changed";
}

/**
 * A subscription has taken everything up to a place.
 *
 * @param begun What it is if it begins now.
 * @returns False if there are too many
 */
function keepPlace(
  driver: Replica,
  name: string,
  { decree, timestampUs }: LogPosition,
  begun: { readonly id: number | undefined; readonly owner: string | undefined },
): boolean {
  const { holds = [] } = driver.core;
  const [known, half] = [heldAs(driver, SUBSCRIPTION + name), beginningOf(driver, name)]
    .map((hold) => hold !== undefined && isFormer(hold) ? undefined : hold);
  const isNew = known === undefined;
  // It has begun since that was sent.
  if (isNew && half !== undefined && name.endsWith(NOT_BEGUN)) return true;
  const count =
    holds.filter((hold) => hold.name.startsWith(SUBSCRIPTION) && !isFormer(hold)).length;
  if (isNew && (count >= SUBSCRIPTIONS_MAX || name.length > NAME_MAX)) return false;
  const bytesMax = Math.max(LOG_BYTES, driver.guard.envs.changes.bytes);
  const id = isNew ? begun.id ?? half?.id : known.id;
  const owner = half?.owner ?? begun.owner;
  const place = { from: decree, bytesMax, timestampUs };
  holdLog(driver, { name: SUBSCRIPTION + name, ...place, id, owner });
  if (!name.endsWith(NOT_BEGUN)) releaseLog(driver, SUBSCRIPTION + name + NOT_BEGUN);
  return true;
}
