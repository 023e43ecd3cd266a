// Commands on tables that live in several clusters. docs/operate/cross-region-replication.md.

import { messageOf } from "../../../src/base/errors.ts";
import { counted } from "../../../src/base/format.ts";
import { withTimeout } from "../../../src/base/async.ts";
import { type DupStatusOfTable, Err, StoreError, type UserThere } from "../../../src/client/mod.ts";
import { listNames } from "../../../src/base/name_list.ts";
import { OriginalCluster } from "../../../src/thrift/clusters/original_cluster.ts";
import { decisionOf } from "../../../src/meta/regions/handover.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, option } from "../declare.ts";
import { formatBytes, formatSeconds, type Json, renderTable, rowObjects } from "../render.ts";
import { UsageProblem } from "../words.ts";
import { COMPARE_DUP, DUP, namedDup } from "./compare_dup.ts";
import { checkReverseTarget } from "./migration.ts";
import { readAddresses } from "../connections.ts";
import { matchesName, TABLE } from "./common.ts";
import { convertKeys } from "../redis/key_conversion.ts";
import { layoutOf } from "../redis/key_reader.ts";

/** For so long another cluster is asked whether it ships, ms. */
const ASK_MS = 5000;

const CLUSTER = argument("<cluster>", "text", "Remote cluster");

const addCluster: Command = {
  name: "add_cluster",
  changes: true,
  group: "regions",
  brief: "Register a remote cluster or set this cluster's ID; without arguments, list the clusters",
  details: [
    "A cluster ID (1 to 127) is stored in rows, so it is permanent and must be the same in all",
    "clusters. Registering a cluster again replaces its meta server addresses.",
  ],
  examples: ["add_cluster west 1 --self", "add_cluster east 2 -m e1:34601,e2:34601"],
  positionals: [
    argument("[name]", "text", "Name of the cluster"),
    argument("[id]", "int", "Cluster ID"),
  ],
  flags: [
    option("--self", "bool", "Register this cluster itself"),
    option(
      "-m, --meta",
      "text",
      "Comma-separated meta server addresses (host:port); with --self, as other clusters reach them",
    ),
  ],
  async run(context, args) {
    const name = args.text("name");
    const { regions } = context.admin;
    if (name !== undefined) {
      const id = args.int("id");
      if (id === undefined) throw new UsageProblem("The cluster needs an id, from 1 to 127");
      const metas = args.text("meta");
      const addresses = metas === undefined ? [] : readAddresses(metas);
      if (addresses === undefined) throw new UsageProblem("--meta: expected host:port,host:port");
      await regions.add(name, id, addresses, args.has("self"));
    }
    const head = ["id", "cluster", "meta_servers"];
    const rows = (await regions.list()).map(({ id, name, metas, self }) => {
      return [id, name, self && metas.length === 0 ? "this cluster" : metas.join(",")];
    });
    context.answer(rowObjects(head, rows), context.renderTable(head, rows));
  },
};

const addDup: Command = {
  name: "add_dup",
  changes: true,
  isLong: true,
  group: "regions",
  brief:
    "Duplicate a table to a remote cluster: create it there, copy its rows and replicate writes",
  details: ["The table stays online. The command is safe to retry."],
  examples: ["add_dup orders east", "add_dup orders east -p 64 -w"],
  positionals: [TABLE, CLUSTER],
  flags: [
    option("-s, --sst", "bool", "Has no effect; existing rows are copied by default"),
    option("-a, --remote_app_name", "text", "Table name in the remote cluster", {
      default: "the same name",
    }),
    option("-r, --remote_replica_count", "int", "Replica count in the remote cluster", {
      default: "the local count",
    }),
    option("-p, --remote_partition_count", "int", "Partition count in the remote cluster", {
      default: "the local count",
    }),
    option("--peer", "bool", "Accept writes in both clusters (active-active)"),
    option(
      "--no_copy",
      "bool",
      "Skip the initial copy because the remote cluster already has the rows",
    ),
    option(
      "--thrift",
      "text",
      "The remote cluster runs Apache Pegasus. in: accept the writes that its add_dup sends. both: also send writes to it",
      { choices: ["in", "both"] },
    ),
    option("-w, --wait", "bool", "Wait until the remote cluster has caught up"),
  ],
  async run(context, args) {
    const table = args.needText("table");
    const cluster = args.needText("cluster");
    const wished = {
      remoteTable: args.text("remote_app_name") ?? "",
      remoteReplicas: args.int("remote_replica_count") ?? 0,
      remotePartitions: args.int("remote_partition_count") ?? 0,
    };
    if (args.text("thrift") === "both") {
      await checkReverseTarget(context, cluster, wished.remoteTable || table);
    }
    const layout = await layoutOf(context.cluster, table).catch(() => undefined);
    const { dup, isOld, users, ...there } = await context.admin.regions.share(table, cluster, {
      ...wished,
      peer: args.has("peer"),
      noCopy: args.has("no_copy"),
      thrift: (args.text("thrift") ?? "no") as "no" | "in" | "both",
    });
    if (layout?.hasCollections && layout.formats?.mayExtend) {
      await convertForDup(context, table, dup);
    }
    if (args.has("wait")) await untilFollowing(context, table, dup);
    const state = args.has("wait") ? "has caught up" : isOld ? "already exists" : "has started";
    const text = args.text("thrift") === "in"
      ? `OK, duplication ${dup}: writes from ${cluster} are accepted`
      : `OK, duplication ${dup} to ${cluster} ${state}`;
    const remote = wished.remoteTable || table;
    const hints = [
      ...await othersText(context, table, cluster),
      ...sizeText(wished, there, remote, cluster),
      ...usersText(users, remote, cluster),
    ];
    context.answer({ dup_id: dup, users }, [text, ...hints].join("\n"));
  },
};

/** Converts the Redis keys that the other cluster of a new duplication could not read or merge. The duplication stays if that fails. */
async function convertForDup(context: Context, table: string, dup: number): Promise<void> {
  try {
    const layout = await layoutOf(context.cluster, table);
    if (layout === undefined || layout.formats?.mayExtend) return;
    context.note("Converting Redis keys to the encodings that this duplication needs");
    // A primary keeps writing the newer encodings until it knows of the duplication.
    await context.poll(
      () => context.admin.regions.status(table),
      (all) =>
        !all.some((one) => one.dup === dup && stateOf(one) === "DS_INIT" && !hasAllPartitions(one)),
    );
    context.note(`Converted ${counted(await convertKeys(context, table, layout), "Redis key")}`);
  } catch (error) {
    context.isNegative = true;
    context.warn(
      `Not all Redis keys were converted: ${messageOf(error)}. ` +
        `Before clients use the other cluster, run: use ${table}; check_redis_keys --repair`,
    );
  }
}

/** With several masters: where the cluster has to be added as well. */
async function othersText(context: Context, table: string, added: string): Promise<string[]> {
  const dups = await context.admin.regions.status(table).catch(() => []);
  const names = dups.filter((one) => one.cluster !== added && one.masters.includes(one.cluster))
    .map((one) => one.cluster);
  return names.length === 0 ? [] : [
    `Each cluster that accepts writes ships its own: run add_dup for ${added} in ` +
    `${listNames(names)}, too`,
  ];
}

interface Size {
  readonly remotePartitions: number;
  readonly remoteReplicas: number;
}

/** A table that was there already keeps its numbers, whatever is asked for. */
function sizeText(wished: Size, there: Size, table: string, cluster: string): string[] {
  const kinds = [["remotePartitions", "partitions"], ["remoteReplicas", "replicas"]] as const;
  return kinds.flatMap(([kind, noun]) => {
    const count = there[kind];
    if (wished[kind] === 0 || count === 0 || wished[kind] === count) return [];
    return [`${table} was in ${cluster} already, and keeps its ${count} ${noun}`];
  });
}

/** What is to be done before that cluster takes the writes. */
function usersText(users: readonly UserThere[], table: string, cluster: string): string[] {
  const hints: Readonly<Record<UserThere["there"], string>> = {
    unknown: `Users that ${cluster} does not know: NAMES. After a switch it refuses them; there: ` +
      "create_user NAME",
    barred: `Users without their permissions on the table in ${cluster}: NAMES. After a switch ` +
      `it refuses them; there: grant NAME read,write ${table}`,
    untold: `${cluster} does not list its users: check that list_users there shows NAMES`,
  };
  return (["unknown", "barred", "untold"] as const).flatMap((there) => {
    const names = users.filter((one) => one.there === there).map(({ name }) => name);
    return names.length === 0 ? [] : [hints[there].replace("NAMES", () => listNames(names))];
  });
}

async function untilFollowing(context: Context, table: string, dup: number): Promise<void> {
  const progress = context.progress(1);
  await context.poll(() => context.admin.regions.status(table), (all) => {
    const status = all.find((one) => one.dup === dup);
    if (status === undefined) throw new Error(`Duplication ${dup} of "${table}" no longer exists`);
    progress.waitsFor(hindranceOf(status));
    return stateOf(status) === "DS_LOG";
  });
  if (context.signal.aborted) {
    throw new StoreError(Err.OUTCOME_UNKNOWN, "Interrupted; the duplication continues");
  }
}

/** Why a copy does not come along; "" = nothing is known to hold it up. */
function hindranceOf({ table, dup, cluster, state, problem, streams }: DupStatusOfTable): string {
  if (state === "paused") return `an operator: start_dup ${table} ${dup} resumes it`;
  if (problem !== "") return `${cluster}: ${problem}`;
  const stuck = streams.find(({ detail }) => detail !== "");
  return stuck === undefined
    ? ""
    : `partition ${stuck.partition % 65_536} (${stuck.state}): ${stuck.detail}`;
}

function hasAllPartitions({ streams, partitions }: DupStatusOfTable): boolean {
  return new Set(streams.map(({ partition }) => partition)).size >= partitions;
}

/** In the words of the original. */
function stateOf(status: DupStatusOfTable): string {
  const { state, streams, thrift } = status;
  if (thrift === "in") return "TAKES";
  if (streams.some((one) => one.state === "broken") || status.divergence === "stopped") {
    return "DS_DIVERGED";
  }
  if (state === "paused") return "DS_PAUSE";
  if (!hasAllPartitions(status) || streams.some((one) => one.state === "asking")) return "DS_INIT";
  if (streams.some((one) => one.state === "refused")) return "DS_REFUSED";
  return streams.every((one) => one.state === "following") ? "DS_LOG" : "DS_APP";
}

const HEAD = [
  ...["dup_id", "cluster", "table", "status", "role", "lag", "behind", "log_kept"],
  ...["round_trip", "compared"],
];

/** The streams of a duplication taken together. */
function sumOf({ streams }: DupStatusOfTable) {
  const sum = (of: (stream: typeof streams[number]) => number) =>
    streams.reduce((total, stream) => total + of(stream), 0);
  const most = (of: (stream: typeof streams[number]) => number) => Math.max(0, ...streams.map(of));
  const compared = Math.min(...streams.map(({ comparedAt }) => comparedAt || Infinity));
  return {
    lag_ms: most((one) => one.lagMs),
    behind_bytes: sum((one) => one.lagBytes),
    log_kept_bytes: sum((one) => one.keptBytes),
    round_trip_ms: most((one) => one.roundTripMs),
    /** Unix ms, when the oldest of the last comparisons ended; 0 = there is none. */
    compared_at: Number.isFinite(compared) ? compared : 0,
    late_rows: sum((one) => one.late),
    outdated_rows: sum((one) => one.outdated),
    /** Rows that both clusters had changed, with the newer version from here, and when the last one came, Unix ms. */
    conflicts: sum((one) => one.conflicts),
    last_conflict_at: most((one) => one.conflictAt),
  };
}

/** For programs. */
function dataOf(status: DupStatusOfTable): Json {
  const { dup, table, cluster, remoteTable, role, masters, problem, silentMs } = status;
  const names = { app_name: table, dup_id: dup, cluster, table: remoteTable };
  return {
    ...names,
    status: stateOf(status),
    role,
    masters,
    problem,
    silent_ms: silentMs,
    ...sumOf(status),
  };
}

/** @param at Unix ms; 0 = never */
function agoOf(at: number): string {
  return at === 0 ? "-" : `${formatSeconds(Math.max(0, Date.now() - at) / 1000)} ago`;
}

/** For people. */
function lineOf(status: DupStatusOfTable): Json[] {
  const { dup, cluster, remoteTable, role } = status;
  const sum = sumOf(status);
  return [
    ...[dup, cluster, remoteTable, stateOf(status), role, `${(sum.lag_ms / 1000).toFixed(2)} s`],
    ...[formatBytes(sum.behind_bytes), formatBytes(sum.log_kept_bytes)],
    ...[`${sum.round_trip_ms} ms`, agoOf(sum.compared_at)],
  ];
}

const queryDup: Command = {
  name: "query_dup",
  group: "regions",
  brief: "Show a table's duplications and their replication lag",
  examples: ["query_dup orders", "query_dup orders -d"],
  positionals: [TABLE],
  flags: [option("-d, --detail", "bool", "Also show each partition")],
  async run(context, args) {
    const table = args.needText("table");
    const dups = await context.admin.regions.status(table);
    if (args.has("detail")) {
      return context.answer(dups as unknown as Json, dups.map(detailOf).join("\n\n"));
    }
    const none = dups.length === 0 ? await aloneText(context, table) : "";
    answerLines(context, dups, HEAD, dups.map(lineOf), none);
  },
};

/** Of a table without duplications: it may have been a copy, and still take no writes. */
async function aloneText({ admin }: Context, table: string): Promise<string> {
  const { writesGoTo } = await admin.tableConfig(table);
  if (writesGoTo.length === 0) return `Table "${table}" exists in this cluster only`;
  const self = (await admin.regions.list()).find((one) => one.self)?.name;
  return `Table "${table}" was a follower, no longer follows any cluster, and accepts no writes: ` +
    `switch_dup ${table} ${self} --force makes it an independent table`;
}

/** What a table with several masters lacks here. */
function unlinkedNotes([first]: readonly DupStatusOfTable[]): string[] {
  return (first?.unlinked ?? []).map(({ name }) =>
    `${name} also accepts writes but receives none from here, so deletes are kept for it: ` +
    `add_dup ${first!.table} ${name} --peer, or, if it has left, remove_dup ${first!.table} ` +
    `${name}`
  );
}

function notesOf(status: DupStatusOfTable): string[] {
  const { cluster, problem, silentMs } = status;
  const sum = sumOf(status);
  const { late_rows: late, outdated_rows: outdated, conflicts } = sum;
  const notes: string[] = [];
  if (problem !== "") {
    notes.push(`${cluster} has not responded for ${formatSeconds(silentMs / 1000)}: ${problem}`);
  }
  const stuck = status.streams.find(({ state, detail }) => state !== "following" && detail !== "");
  if (stuck !== undefined) {
    notes.push(`Partition ${stuck.partition % 65_536} to ${cluster}: ${stuck.detail}`);
  }
  if (status.divergence === "discarding" || status.divergence === "merging") {
    notes.push(`settle_dup has not finished ${status.divergence} a clone's rows in ${cluster}`);
  }
  const skipped = status.streams.reduce((rows, one) => rows + one.skipped, 0);
  if (skipped > 0) notes.push(`Skipped and not sent to ${cluster}: ${counted(skipped, "row")}`);
  if (late > 0) {
    const some = outdated === 0 ? "" : `, ${outdated} of them older than what was here`;
    notes.push(`${cluster} sent ${counted(late, "late row")}${some}`);
  }
  // Late rows have been told.
  if (conflicts > outdated) {
    notes.push(
      `${
        counted(conflicts, "row")
      } of ${cluster} conflicted with a newer version here, the last one ` +
        `${agoOf(sum.last_conflict_at)}: query_dup ${status.table} -d has the partitions`,
    );
  }
  return notes;
}

function answerLines(
  context: Context,
  dups: readonly DupStatusOfTable[],
  head: readonly string[],
  rows: Json[][],
  none: string,
): void {
  const [first] = dups;
  const masters = first === undefined ? "" : first.masters.join(" and ");
  const tables = Map.groupBy(dups, ({ table }) => table);
  const notes = [...dups.flatMap(notesOf), ...[...tables.values()].flatMap(unlinkedNotes)];
  const text = dups.length === 0 ? none : renderTable(head, rows);
  context.answer(dups.map(dataOf), [text, ...notes].join("\n"));
  if (first !== undefined && !head.includes("app_name")) {
    context.note(`${masters} ${first.masters.length === 1 ? "accepts" : "accept"} the writes`);
  }
}

const STREAM_HEAD = [
  "partition",
  "state",
  "confirmed",
  "committed",
  "lag_ms",
  "retries",
  "skipped",
  "conflicts",
  "last_conflict",
  "detail",
];

function detailOf(status: DupStatusOfTable): string {
  const { dup, cluster, term, masters, failMode, streams } = status;
  const rows = streams.map((one) => [
    one.partition % 65_536,
    ...[one.state, one.confirmed, one.committed, one.lagMs, one.retries, one.skipped],
    ...[one.conflicts, agoOf(one.conflictAt), one.detail],
  ]).sort((a, b) => Number(a[0]) - Number(b[0]));
  const role = `${masters.join(" and ")} by decision ${decisionOf(term)}`;
  return `${dup} to ${cluster}: ${role}, fail mode ${failMode}\n${renderTable(STREAM_HEAD, rows)}`;
}

const MATCH = option("-m, --match_type", "text", "How the pattern is matched against names", {
  choices: ["anywhere", "prefix", "postfix", "exact", "all"],
  default: "all",
});

const dups: Command = {
  name: "dups",
  group: "regions",
  brief: "List the tables that are duplicated to other clusters",
  examples: ["dups", "dups -a orders -m prefix"],
  flags: [
    option("-a, --app_name_pattern", "text", "Only tables whose name matches this pattern"),
    MATCH,
    option("-p, --list_partitions", "bool", "Also show each partition"),
    option(
      "-g, --progress_gap",
      "int",
      "Only duplications with a partition that lags by at least this many decrees",
    ),
    option("-u, --show_unfinishing_only", "bool", "Only duplications that are lagging"),
  ],
  async run(context, args) {
    const pattern = args.text("app_name_pattern");
    const gap = args.int("progress_gap") ?? (args.has("show_unfinishing_only") ? 1 : 0);
    const gapOf = ({ streams }: DupStatusOfTable) =>
      Math.max(0, ...streams.map(({ committed, confirmed }) => committed - confirmed));
    const found = (await context.admin.regions.status()).filter((status) =>
      matchesName(status.table, pattern, args.text("match_type")) && gapOf(status) >= gap
    );
    if (args.has("list_partitions")) {
      const text = found.map((one) => `${one.table}: ${detailOf(one)}`).join("\n\n");
      return context.answer(found as unknown as Json, text);
    }
    const rows = found.map((status) => [status.table, ...lineOf(status)]);
    const none = "No table is duplicated to another cluster";
    answerLines(context, found, ["app_name", ...HEAD], rows, none);
  },
};

/** A change of one duplication. */
function change(
  name: string,
  brief: string,
  action: (args: Args) => "start" | "pause" | "remove" | "slow" | "skip",
  more: Partial<Command> = {},
): Command {
  return {
    name,
    changes: true,
    group: "regions",
    brief,
    positionals: [TABLE, DUP],
    ...more,
    async run(context, args) {
      const [table, dup] = await namedDup(context, args);
      const left = await context.admin.regions.change(table, dup, action(args));
      context.answer("OK", "OK");
      if (left !== "") context.note(left);
    },
  };
}

const removeDup: Command = {
  ...change(
    "remove_dup",
    "Remove a duplication; the remote cluster keeps its table",
    () => "remove",
  ),
  details: [
    "The remote table rejects writes until you run switch_dup --force in its cluster. The command",
    "waits up to 5 seconds for earlier writes to be replicated. It refuses if some are left, or if",
    "an Apache Pegasus cluster still sends its writes here.",
  ],
  flags: [option("--force", "bool", "Remove it even then, and discard those writes")],
  examples: ["remove_dup orders 1"],
  async run(context, args) {
    const { regions } = context.admin;
    const named = args.needText("dup_id");
    const before = await regions.status(args.needText("table"));
    const unlinked = before[0]?.unlinked.find(({ name }) => name === named);
    if (unlinked !== undefined) {
      await regions.change(args.needText("table"), unlinked.id, "dismiss");
      return context.answer("OK", "OK");
    }
    const [table, dup] = await namedDup(context, args);
    const ended = before.find((one) => one.dup === dup);
    const force = args.has("force");
    if (ended !== undefined && ended.thrift !== "no" && !force) {
      await refuseShipping(context, ended);
    }
    const left = await regions.change(table, dup, "remove", { force });
    context.answer("OK", "OK");
    if (left !== "") context.note(left);
    if (ended?.divergence !== undefined) {
      context.warn(`${ended.cluster} has rows of a clone: drop its table before another add_dup`);
    }
  },
};

/** What a cluster of Apache Pegasus ships after the removal would be refused, and its log would grow forever. */
async function refuseShipping(
  context: Context,
  { cluster, remoteTable }: DupStatusOfTable,
): Promise<void> {
  const known = await context.admin.regions.list();
  const metas = known.find(({ name }) => name === cluster)?.metas ?? [];
  const self = known.find((one) => one.self)?.name;
  if (metas.length === 0 || self === undefined) return;
  const source = new OriginalCluster(metas);
  try {
    const all = await withTimeout(source.duplications(remoteTable).catch(() => undefined), ASK_MS);
    const ships = all?.some((one) => one.cluster === self);
    if (ships === false) return;
    const verb = ships === undefined ? "may still ship" : "still ships";
    throw new StoreError(
      Err.INVALID_STATE,
      `${cluster} ${verb} the writes of "${remoteTable}" here. They would be refused, and it ` +
        `would keep its log indefinitely. First run in its own shell: query_dup ${remoteTable}, ` +
        `and remove_dup ${remoteTable} with the dup_id to ${self}. Or add --force`,
    );
  } finally {
    await source.close();
  }
}

const FAIL_MODE = argument(
  "<fail_mode>",
  "text",
  "slow: retry forever. skip: retry ten times in a minute, then skip and count the rows; writes from Apache Pegasus that can never be applied are saved to a file",
  { choices: ["slow", "skip"] },
);

const switchDup: Command = {
  name: "switch_dup",
  changes: true,
  isLong: true,
  group: "regions",
  brief: "Switch a table's writes to another cluster (switchover or forced failover)",
  details: [
    "Writes pause for about a second, and none are lost. Clients that use a proxy follow",
    "automatically.",
    "If the master cluster is lost, run the command with --force in the cluster that is to take",
    "over. Writes that had not been replicated are merged when the old master returns.",
    "See docs/operate/cross-region-replication.md.",
  ],
  examples: ["switch_dup orders east", "switch_dup orders east --force --yes"],
  positionals: [TABLE, { ...CLUSTER, brief: "Cluster that is to accept the writes" }],
  flags: [
    option("--force", "bool", "Fail over although the current master does not respond"),
    option(
      "--allow_incomplete",
      "bool",
      "With --force: fail over although the first copy has not finished",
    ),
    option(
      "--allow_ttl_change",
      "bool",
      "Switch although the clusters have a different default_ttl",
    ),
  ],
  confirm: (args) =>
    args.has("force")
      ? "Writes that were not shipped yet are missing until the other cluster is back. Continue?"
      : undefined,
  async run(context, args) {
    const { regions } = context.admin;
    const [table, cluster] = [args.needText("table"), args.needText("cluster")];
    const text = await regions.switchTo(table, cluster, args.has("force"), {
      allowIncomplete: args.has("allow_incomplete"),
      allowTtlChange: args.has("allow_ttl_change"),
    });
    context.answer(text, `OK, ${text}`);
  },
};

const settleDup: Command = {
  name: "settle_dup",
  changes: true,
  isLong: true,
  group: "regions",
  brief: "Resume a duplication that stopped because a clone wrote to the remote cluster",
  details: [
    "Stop the clone first. The command compares all rows, and replaces the clone's writes with the",
    "rows of this cluster. If it is interrupted, run it again.",
    "See docs/operate/cross-region-replication.md.",
  ],
  examples: ["settle_dup orders east", "settle_dup orders east --merge"],
  positionals: [TABLE, DUP],
  flags: [option("--merge", "bool", "Keep the clone's writes: the newer version of each row wins")],
  confirm: (args) =>
    args.has("merge")
      ? "The clone's writes will overwrite older rows in this cluster. Continue?"
      : "The clone's writes will be removed from the remote cluster. Continue?",
  async run(context, args) {
    const { admin: { regions }, signal } = context;
    const [table, dup] = await namedDup(context, args);
    const merges = args.has("merge");
    await regions.change(table, dup, merges ? "merge" : "discard");
    await untilFollowing(context, table, dup);
    const wholeHashKeys = (await layoutOf(context.cluster, table))?.hasCollections === true;
    let repaired = 0;
    for (let isDue = !merges; isDue;) {
      const found = await regions.compare(table, dup, { repair: true, wholeHashKeys, signal });
      if (signal.aborted) throw new StoreError(Err.OUTCOME_UNKNOWN, "Interrupted; run it again");
      repaired += found.mended;
      isDue = found.isCut && found.mended > 0;
    }
    await regions.change(table, dup, "settled");
    const result = merges
      ? "the clone's rows are being copied here"
      : `${counted(repaired, "row")} repaired`;
    context.answer({ repaired }, `OK, replication has resumed; ${result}`);
  },
};

/** See the file comment. */
export const REGION_COMMANDS: readonly Command[] = [
  addCluster,
  addDup,
  queryDup,
  dups,
  change("pause_dup", "Pause a duplication; the log is retained up to its limit", () => "pause", {
    examples: [
      "pause_dup orders 1",
      "pause_dup orders east  # by remote cluster instead of dup_id",
    ],
  }),
  change("start_dup", "Resume a paused duplication", () => "start", {
    examples: ["start_dup orders 1"],
  }),
  removeDup,
  change(
    "set_dup_fail_mode",
    "Set how a duplication handles rows that the remote cluster rejects",
    (args) => args.needText("fail_mode") as "slow" | "skip",
    { positionals: [TABLE, DUP, FAIL_MODE], examples: ["set_dup_fail_mode orders 1 skip"] },
  ),
  switchDup,
  COMPARE_DUP,
  settleDup,
];
