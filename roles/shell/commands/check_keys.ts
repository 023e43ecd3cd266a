// check_redis_keys: finds Redis keys whose rows contradict each other, and repairs them on request.

import { counted } from "../../../src/base/format.ts";
import { isInternal } from "../../../src/redis/evaluator/key_rows/names.ts";
import { StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import { jsonBytes } from "../../rows/json_values.ts";
import { type Command, option } from "../declare.ts";
import { jsonName, showKey } from "../redis/key_report.ts";
import { KeyWriter } from "../redis/key_writer.ts";
import { namedUnits } from "./key_selection.ts";
import { KEY_FLAGS, notRedis } from "./scan_flags.ts";
import { layoutOf } from "../redis/key_reader.ts";
import { encodingProblem } from "../../../src/redis/evaluator/key_rows/encodings.ts";

export const CHECK_KEYS_COMMAND: Command = {
  name: "check_redis_keys",
  isLong: true,
  changes: true,
  group: "bulk",
  brief: "Find inconsistent Redis keys, and repair them on request",
  details: [
    "Compares the size, indexes, field TTLs and consumer groups of every key with its elements.",
    "--repair keeps the elements and derives the rest from them again. It is safe while clients",
    "use the table. The exit status is 1 if an inconsistent key remains.",
    "It also finds and converts keys in an encoding that the table no longer allows.",
    'See docs/operate/redis-tables.md, "Checking and repairing".',
  ],
  examples: ["check_redis_keys", "check_redis_keys -h prefix -x cart: --repair"],
  result: [{
    database: "int",
    key: "bytes",
    hash_key: "bytes",
    type: "text",
    problem: "text",
    repaired: "bool",
  }],
  flags: [...KEY_FLAGS, option("--repair", "bool", "Repair the inconsistent keys")],
  needsTable: true,
  async run(context, args) {
    // A follower stores whatever encodings its master writes.
    const isMaster = (await context.table.loadRoutes()).writesGoTo.length === 0;
    const layout = await layoutOf(context.cluster, context.tableName);
    if (layout === undefined) throw notRedis(context, "check_redis_keys");
    const { cluster, table, signal } = context;
    const writer = args.has("repair") ? new KeyWriter(cluster, table, layout) : undefined;
    const list = context.openRows();
    let [keys, repairs, isComplete] = [0, 0, false];
    try {
      for await (const units of namedUnits(context, args, layout, false)) {
        for (const key of units) {
          if (!(key instanceof StoredKey) || signal.aborted) continue;
          if (!key.existsAt(table.now()) && key.expiryProblem === undefined) continue;
          if (!isInternal(key.name)) keys++;
          const inconsistency = key.repairableProblem ?? key.placementProblem(layout);
          const problem = inconsistency ?? (isMaster ? encodingProblem(key, layout) : undefined);
          if (problem === undefined) continue;
          const obstacle = inconsistency === undefined
            ? await writer?.convert(key.hashKey)
            : await writer?.repair(key.hashKey);
          const repaired = writer !== undefined && obstacle === undefined;
          if (repaired) repairs++;
          const text = obstacle === undefined
            ? problem
            : `${problem}; not repaired, because ${obstacle}`;
          await list.item(
            {
              ...jsonName(key.name),
              hash_key: jsonBytes(key.hashKey),
              type: key.type,
              problem: text,
              repaired,
            },
            `${showKey(context, key)}: ${text}${repaired ? "; repaired" : ""}`,
          );
        }
      }
      isComplete = !signal.aborted;
    } finally {
      context.isNegative = !isComplete || repairs < list.count;
      const action = writer
        ? `, ${repairs} repaired`
        : list.count > 0
        ? "; add --repair to repair them"
        : "";
      const ending = isComplete ? "" : "; stopped before the end";
      await list.end(
        `${counted(keys, "key")} checked: ${list.count} inconsistent${action}${ending}`,
        isComplete,
      );
    }
  },
};
