// What a table does with data structures: Redis' commands on keys that live together, and waiting for a key. Fronts of
// Redis' protocol are built on it. docs/internals/redis-format.md.

import type { SentTexts } from "../../redis/evaluator/commands/scripts/texts.ts";
import type { CallSpec, Target } from "../calls/call.ts";
import * as requests from "../calls/requests.ts";
import type * as structures from "./structures.ts";
import { checkOptions } from "../option_names.ts";
import type { CallOptions, StaleHead } from "../options.ts";
import { withRedis } from "./loader.ts";
import type { RedisSupport } from "./support.ts";
import type { RouteMap } from "../routes/route_map.ts";

type KeyedCall = structures.CommandCall & {
  readonly key: Uint8Array;
  readonly wantsAge?: boolean | undefined;
};
type Placement = Pick<RouteMap, "partitionCount" | "isSlotted" | "colocation">;

/** See the file comment. */
export abstract class StructureTable {
  /** Scripts that its servers have. */
  #texts: SentTexts | undefined;

  protected abstract read<Q, A, T>(
    spec: CallSpec<Q, A, T>,
    request: (head: StaleHead) => Q,
    target: requests.ReadTarget,
    options: CallOptions | undefined,
  ): Promise<T>;

  protected abstract write<Q, A, T>(
    spec: CallSpec<Q, A, T>,
    request: Q,
    target: Target,
    options: CallOptions | undefined,
  ): Promise<T>;

  /**
   * Where which keys are, if that is known for certain; else {@link loadRoutes} asks. The hash key of a Redis key depends on
   * it (src/redis/evaluator/formats/heads.ts).
   * @internal
   */
  abstract get routes(): RouteMap | undefined;

  /** The routes that were loaded last, even if they need confirmation. */
  protected abstract get knownRoutes(): RouteMap | undefined;

  /**
   * @param isFresh Asks although it is known. @throws {StoreError}
   *
   * @internal
   */
  abstract loadRoutes(isFresh?: boolean): Promise<RouteMap>;

  /**
   * Redis' commands on a key, in order, all in one write or at one moment. Their names and replies are Redis'
   * (src/redis/evaluator/commands/command_table.ts).
   *
   * @param hashKey Of the key (src/redis/evaluator/formats/heads.ts).
   * @param watched Keys that must be as {@link watchStructure} saw them.
   * @param mayPublish Scripts may publish: the caller sends what the replies of kind "sending" have.
   * @param mayLeave The result is `NEEDS_TRANSACTION` if a command needs a key of another partition.
   * @returns One reply each; `undefined`: one of the watched keys has changed, and nothing was done.
   * @throws {StoreError}
   * @internal
   */
  structure(
    hashKey: Uint8Array,
    calls: readonly structures.CommandCall[],
    watched: readonly structures.WatchedKey[] = [],
    options?: CallOptions,
    mayPublish = false,
    mayLeave = false,
  ): Promise<readonly structures.Reply[] | undefined> {
    const colocation = this.knownRoutes?.colocation;
    return withRedis((redis) => {
      checkOptions("structure", options, { timeoutMs: true, signal: true });
      const target = requests.groupTarget(hashKey);
      const keys = [redis.structures.headKey(target.hashKey)];
      const body = redis.structures.structureBody(keys, calls, watched, false, colocation);
      return this.#send(redis, target, body, options, mayPublish, mayLeave);
    });
  }

  /**
   * Independent commands on keys of one partition, in order. Their scripts may publish.
   *
   * @param calls Each names one of its keys.
   * @param routes With which the keys share a partition.
   * @param isPipeline The server may execute only the first commands, or none.
   * @param mayLeave As in {@link structure}. A pipeline ends before such a command.
   * @returns The replies of the commands that were executed.
   * @throws {StoreError} PARENT_PARTITION_MISUSED: the table has other partitions now, and nothing was done.
   * @internal
   */
  structurePart(
    calls: readonly KeyedCall[],
    routes: Placement,
    isPipeline: boolean,
    mayLeave = false,
  ): Promise<structures.AgedReplies> {
    return withRedis((redis) => {
      const keys = calls.map(({ key }) => redis.structures.headKeyFor(key, routes));
      const { hashKey, sortKey, head } = requests.groupTarget(keys[0]!.subarray(2));
      // A single command follows its key through a split.
      const count = calls.length > 1 ? routes.partitionCount : undefined;
      const body = redis.structures.structureBody(keys, calls, [], isPipeline, routes.colocation);
      const target = { hashKey, sortKey, head, partitionCount: count };
      const wantsAges = calls.some(({ wantsAge }) => wantsAge);
      return this.#send(redis, target, body, undefined, true, mayLeave, wantsAges) as Promise<
        structures.Reply[]
      >;
    });
  }

  #send(
    { structures, SentTexts }: RedisSupport,
    target: requests.ReadTarget,
    { isWrite, isPipeline, keys, commands, watched, rowsMax }: structures.StructureBody,
    options: CallOptions | undefined,
    mayPublish: boolean,
    mayLeave: boolean,
    wantsAges = false,
  ): Promise<readonly structures.Reply[] | undefined> {
    const { length } = commands;
    // Only gateways publish, and only they retry after KEY_BUSY.
    const waitsForIndex = mayPublish;
    if (isWrite) {
      const body = {
        keys,
        commands,
        watched,
        mayPublish,
        scripts: [],
        isPipeline,
        mayLeave,
        rowsMax,
        waitsForIndex,
      };
      const form = (this.#texts ??= new SentTexts()).formOf(commands);
      const spec = structures.writeSpec(length, isPipeline, form);
      return this.write(spec, Object.assign(requests.writeHead(), body), target, options);
    }
    return this.read(
      structures.readSpec(length, isPipeline),
      ({ stale, stalenessMaxMs }) => {
        const tracksAbsence = false;
        return {
          partition: 0,
          stale,
          keys,
          commands,
          stalenessMaxMs,
          tracksAbsence,
          isPipeline,
          mayLeave,
          wantsAges,
          existenceOnly: undefined,
          holdMs: undefined,
          rowsMax,
          waitsForIndex,
        };
      },
      target,
      options,
    );
  }

  /**
   * What a key of a data structure is now, to be compared later; `undefined`: there is none.
   *
   * @param tracksAbsence An absent key has a value too, which changes if the key is created, even if it is deleted again.
   * @param existenceOnly The read needs the permission `write` instead of `read`.
   * @internal
   */
  watchStructure(
    hashKey: Uint8Array,
    options?: CallOptions,
    tracksAbsence = false,
    existenceOnly?: "write",
  ): Promise<Uint8Array | undefined> {
    return withRedis(({ structures }) => {
      checkOptions("watchStructure", options, { timeoutMs: true, signal: true });
      const keys = [structures.headKey(hashKey)];
      return this.read(
        structures.VERSION,
        (head) => ({
          partition: 0,
          ...head,
          keys,
          commands: [],
          ...structures.PLAIN_READ,
          tracksAbsence,
          existenceOnly,
        }),
        requests.groupTarget(hashKey),
        options,
      );
    });
  }

  /**
   * Waits until one of some keys is there, or might be. A client that pops from an empty list calls it and tries again; others may
   * have been quicker.
   *
   * @param hashKeys All live in one partition.
   * @param options `timeoutMs`: servers answer after 10 s at most, and half a second before the end.
   * @param seen What {@link watchStructure} gave for each: as long as a key is that, it does not count.
   * @param isSoon A write counts before it can be read: what the client writes next comes behind it.
   * @returns False: the time was over before.
   * @internal
   */
  awaitStructure(
    hashKeys: readonly Uint8Array[],
    options?: CallOptions,
    seen: readonly (Uint8Array | undefined)[] = [],
    isSoon = false,
  ): Promise<boolean> {
    const spec = (redis: RedisSupport) => redis.structures.PRESENCE;
    return this.#wait("awaitStructure", spec, hashKeys, options, seen, isSoon, []);
  }

  /**
   * Waits as {@link awaitStructure} does, and reads before the next write is applied.
   *
   * @param commands They only read, and only these keys.
   * @returns Their replies; false: the time was over before; true: the server has not read.
   * @internal
   */
  readStructureOnChange(
    hashKeys: readonly Uint8Array[],
    seen: readonly (Uint8Array | undefined)[],
    commands: readonly structures.CommandCall[],
    options?: CallOptions,
  ): Promise<readonly structures.Reply[] | boolean> {
    const spec = (redis: RedisSupport) => redis.structures.changeSpec(commands.length);
    return this.#wait("readStructureOnChange", spec, hashKeys, options, seen, false, commands);
  }

  #wait<T>(
    name: string,
    specOf: (redis: RedisSupport) => structures.WaitSpec<T>,
    hashKeys: readonly Uint8Array[],
    options: CallOptions | undefined,
    seen: readonly (Uint8Array | undefined)[],
    isSoon: boolean,
    calls: readonly structures.CommandCall[],
  ): Promise<T> {
    return withRedis((redis) => {
      const { structures } = redis;
      checkOptions(name, options, { timeoutMs: true, signal: true });
      requests.needSome(hashKeys, "hash keys");
      const keys = hashKeys.map((key) => structures.headKey(key));
      const commands = calls.map((call) => ({ name: call.name, args: [...call.args] }));
      const versions = seen.map(structures.versionFrom);
      return this.read(
        specOf(redis),
        (head) => ({ partition: 0, ...head, keys, versions, isSoon, commands }),
        requests.groupTarget(hashKeys[0]!),
        options,
      );
    });
  }
}
