// Tools of Apache Pegasus against real servers: the life of a table by their messages, what single servers tell, moves,
// and standby meta servers that name their leader.

import assert from "node:assert/strict";
import { unpacked } from "../../src/thrift/addresses.ts";
import { type Kind, list, type Of, struct, text } from "../../src/thrift/fields.ts";
import { makeSet } from "../support/bulk_set.ts";
import { OriginalClient } from "../support/original_client.ts";
import { SHAPES } from "../unit/thrift/admin_shapes.ts";
import { TestZooKeeper } from "../support/zookeeper.ts";
import { makeStore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const SERVERS = 3;
const SHARDS = 2;

type Shapes = typeof SHAPES;

/** A tool, connected to one server. */
class Tool {
  readonly client: OriginalClient;

  private constructor(client: OriginalClient) {
    this.client = client;
  }

  static async connect(address: string): Promise<Tool> {
    return new Tool(await OriginalClient.connect(address, 0));
  }

  /** The response to a message; fields of the request may be left out. */
  async call<Name extends keyof Shapes>(
    name: Name,
    what: Partial<Of<Shapes[Name][0]>> = {},
  ): Promise<Of<Shapes[Name][1]>> {
    const [request, response] = SHAPES[name] as unknown as [Kind<unknown>, Kind<unknown>];
    const fields = { ...request.absent() as Record<string, unknown>, ...what };
    const answer = await this.client.ask(name, {}, request, fields, response);
    assert.equal(answer.frame, "ERR_OK", name);
    return answer.response as Of<Shapes[Name][1]>;
  }

  /** The same, which has to succeed. */
  async ok<Name extends keyof Shapes>(name: Name, what: Partial<Of<Shapes[Name][0]>> = {}) {
    const response = await this.call(name, what);
    assert.equal((response as { readonly err: string }).err, "ERR_OK", name);
    return response;
  }

  /** What a remote command prints. */
  async run(cmd: string, ...args: string[]): Promise<string> {
    const request = struct({ cmd: [1, text], arguments: [2, list(text)] });
    const fields = { cmd, arguments: args };
    return (await this.client.ask("RPC_CLI_CLI_CALL", {}, request, fields, text)).response;
  }
}

/** Partitions of a table once each has all its members, as tools wait for them. */
async function wholeTable(meta: Tool, app_name: string) {
  const name = "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX";
  let partitions: Of<Shapes[typeof name][1]>["partitions"] = [];
  const isWhole = async () => {
    const answer = await meta.call(name, { app_name });
    if (answer.err !== "ERR_OK") return false;
    partitions = answer.partitions;
    return partitions.every((one) => one.primary !== 0n && one.secondaries.length === SERVERS - 1);
  };
  await waitFor(() => `${app_name} lacks members`, isWhole);
  return partitions;
}

async function lifeOfTable(meta: Tool): Promise<void> {
  const options = {
    partition_count: 4,
    replica_count: SERVERS,
    success_if_exist: false,
    app_type: "pegasus",
    is_stateful: true,
    envs: new Map(),
  };
  const { appid: app_id } = await meta.ok("RPC_CM_CREATE_APP", { app_name: "one", options });
  await wholeTable(meta, "one");
  const set = { op: 1, keys: ["default_ttl"], values: ["77"] };
  await meta.ok("RPC_CM_UPDATE_APP_ENV", { app_name: "one", ...set });
  await meta.ok("RPC_CM_RENAME_APP", { old_app_name: "one", new_app_name: "two" });
  const { infos } = await meta.ok("RPC_CM_LIST_APPS", { status: 1 });
  const [info] = infos.filter((one) => one.app_id === app_id);
  assert.deepEqual([info!.app_name, info!.envs], ["two", new Map([["default_ttl", "77"]])]);

  await meta.ok("RPC_CM_START_MANUAL_COMPACT", { app_name: "two" });
  const isCompact = async () => {
    const { progress } = await meta.ok("RPC_CM_QUERY_MANUAL_COMPACT_STATUS", { app_name: "two" });
    return progress === 100;
  };
  await waitFor("The compaction does not end", isCompact);

  const gone = { success_if_not_exist: false, reserve_seconds: 600 };
  await meta.ok("RPC_CM_DROP_APP", { app_name: "two", options: gone });
  const name = "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX";
  assert.equal((await meta.call(name, { app_name: "two" })).err, "ERR_OBJECT_NOT_FOUND");
  const isBack = async () =>
    (await meta.call("RPC_CM_RECALL_APP", { app_id, new_app_name: "three" })).err === "ERR_OK";
  await waitFor("The table cannot be recalled", isBack);
  await wholeTable(meta, "three");
}

/** Passes the lead of a partition on, by the steps that admin-cli sends. */
async function moveOfPrimary(meta: Tool): Promise<void> {
  const [partition] = await wholeTable(meta, "three");
  const { pid: gpid, primary: from, secondaries: [to] } = partition!;
  const downgrade = { target: from, node: from, type: 5 };
  const action_list = [downgrade, { target: to!, node: to!, type: 2 }];
  await meta.ok("RPC_CM_PROPOSE_BALANCER", { gpid, action_list });
  const hasMoved = async () => (await wholeTable(meta, "three"))[0]!.primary === to;
  await waitFor("The lead stays where it was", hasMoved);
}

async function singleServers(meta: Tool): Promise<void> {
  const { infos } = await meta.ok("RPC_CM_LIST_NODES", { status: 1 });
  assert.equal(infos.length, SERVERS * SHARDS);
  const nodes = infos.map(({ node }) => node);
  const partitions = await wholeTable(meta, "three");
  const named = partitions.flatMap(({ primary, secondaries }) => [primary, ...secondaries]);
  assert.ok(named.every((address) => nodes.includes(address)), "A route names no node");
  let stored = 0;
  for (const node of nodes) {
    const tool = await Tool.connect(unpacked(node));
    const { replicas } = await tool.ok("RPC_QUERY_REPLICA_INFO");
    stored += replicas.length;
    const disks = await tool.ok("RPC_QUERY_DISK_INFO", { app_name: "three" });
    assert.ok(disks.total_capacity_mb > 0);
    assert.match(await tool.run("server-info"), /^replica /);
    assert.equal((await tool.call("RPC_CM_LIST_APPS")).err, "ERR_HANDLER_NOT_FOUND");
    await tool.client.close();
  }
  assert.equal(stored, named.length);
  const [{ pid, primary }] = partitions as [typeof partitions[0]];
  const leader = await Tool.connect(unpacked(primary));
  await leader.ok("RPC_DETECT_HOTKEY", { type: 0, action: 0, pid });
  assert.equal((await leader.call("RPC_DETECT_HOTKEY", { action: 2, pid })).err, "ERR_BUSY");
  await leader.ok("RPC_DETECT_HOTKEY", { action: 1, pid });
  await leader.client.close();
}

/** Pages are asked for at the port that routes name. */
async function pages(meta: Tool, address: string): Promise<void> {
  const text = await (await fetch(`http://${address}/meta/apps`)).text();
  assert.match(text, /"three"/);
  const { infos: [node] } = await meta.ok("RPC_CM_LIST_NODES", { status: 1 });
  const answer = await fetch(`http://${unpacked(node!.node)}/config?name=log-level`);
  assert.ok(answer.redirected);
  assert.equal((await answer.json()).value, "debug");
}

/** A set is loaded from where its tools put one, and the table backed up into the same store. */
async function loadAndBackup(meta: Tool, objects: string): Promise<void> {
  const app_name = "three";
  const rows = Array.from({ length: 50 }, (_, i) => [`user${i}`, "f", "v"] as const);
  await makeSet(`${objects}/bulk/night/c1/${app_name}`, 4, rows, Date.now());
  const from = { cluster_name: "c1", file_provider_type: "here", remote_root_path: "/night" };
  const { hint_msg } = await meta.ok("RPC_CM_START_BULK_LOAD", { app_name, ...from });
  assert.match(hint_msg, /^50 rows/);
  const isLoaded = async () => {
    const { app_status } = await meta.ok("RPC_CM_QUERY_BULK_LOAD_STATUS", { app_name });
    return app_status === 4;
  };
  await waitFor("The load does not end", isLoaded);
  assert.equal(
    (await meta.call("RPC_CM_CONTROL_BULK_LOAD", { app_name, type: 0 })).err,
    "ERR_INVALID_STATE",
  );

  const { infos } = await meta.ok("RPC_CM_LIST_APPS", { status: 1 });
  const { app_id } = infos.find((one) => one.app_name === app_name)!;
  const to = { app_id, backup_provider_type: "here" };
  const { backup_id } = await meta.ok("RPC_CM_START_BACKUP_APP", to);
  const isMade = async () => {
    const what = { app_id, backup_id };
    const { backup_items } = await meta.ok("RPC_CM_QUERY_BACKUP_STATUS", what);
    assert.equal(backup_items![0]!.is_backup_failed, false);
    return backup_items![0]!.end_time_ms > 0;
  };
  await waitFor("The backup does not end", isMade);
  const { backup_items } = await meta.ok("RPC_CM_QUERY_BACKUP_STATUS", { app_id });
  assert.deepEqual(backup_items!.map((one) => one.backup_id), [backup_id]);
  const elsewhere = await meta.call("RPC_CM_START_BACKUP_APP", {
    app_id,
    backup_provider_type: "hdfs",
  });
  assert.equal(elsewhere.err, "ERR_INVALID_PARAMETERS");
  assert.match(elsewhere.hint_message, /here/);

  assert.equal(await meta.run("flush-log"), "OK");

  const policy_name = "nightly";
  const when = { backup_interval_seconds: 86_400, start_time: "02:00" };
  const keep = { backup_history_count_to_keep: 7, app_ids: [app_id] };
  const policy = { policy_name, backup_provider_type: "here", ...when, ...keep };
  await meta.ok("RPC_CM_ADD_BACKUP_POLICY", policy);
  await meta.ok("RPC_CM_MODIFY_BACKUP_POLICY", { policy_name, is_disable: true });
  const { policys } = await meta.ok("RPC_CM_QUERY_BACKUP_POLICY", { policy_names: [policy_name] });
  assert.deepEqual([policys[0]!.app_ids, policys[0]!.is_disable], [[app_id], true]);
}

const SETTINGS = { thrift: true, shards: SHARDS };

Deno.test("Tools of Apache Pegasus create, change, move, load, back up and drop a table", async () => {
  const { dir, settings } = makeStore();
  try {
    const options = { replicas: SERVERS, settings: { ...SETTINGS, ...settings } };
    await withCluster(options, async (cluster) => {
      const meta = await Tool.connect(cluster.metas[0]!);
      await lifeOfTable(meta);
      await moveOfPrimary(meta);
      await singleServers(meta);
      await pages(meta, cluster.metas[0]!);
      await loadAndBackup(meta, `${dir}/objects`);
      await meta.client.close();
    });
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});

/** Every meta server tells the routes, or who does. */
async function askAll(metas: readonly string[]): Promise<void> {
  const name = "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX";
  const leaders = new Set<string>();
  for (const address of metas) {
    const tool = await Tool.connect(address);
    const { err, is_stateful, partitions } = await tool.call(name, { app_name: "t" });
    assert.equal(is_stateful, err === "ERR_OK");
    if (err === "ERR_OK") leaders.add(address);
    else {
      assert.equal(err, "ERR_FORWARD_TO_OTHERS");
      assert.equal((await tool.call("RPC_CM_LIST_NODES")).err, "ERR_FORWARD_TO_OTHERS");
      leaders.add(unpacked(partitions[0]!.primary));
    }
    await tool.client.close();
    // A C++ client reads it in the frame, whatever it has asked.
    const cpp = await OriginalClient.connect(address, "RDSN");
    const [request, response] = SHAPES.RPC_CM_CLUSTER_INFO;
    const { frame } = await cpp.ask("RPC_CM_CLUSTER_INFO", {}, request, {}, response);
    assert.equal(frame, err);
    await cpp.close();
  }
  assert.equal(leaders.size, 1, "They name different leaders");
}

async function standbys(): Promise<void> {
  const store = await TestZooKeeper.start();
  const coordinator = `zookeeper://${store.address}/pegasus/test`;
  try {
    await withCluster(
      { metas: 2, replicas: 1, coordinator, settings: SETTINGS },
      async (cluster) => {
        await cluster.createTable("t", 2, 1);
        await askAll(cluster.metas);
      },
    );
  } finally {
    await store.destroy();
  }
}

Deno.test("A tool sees that a partition has no primary, while a data client is routed to the likely next one", () =>
  withCluster({ replicas: 1, settings: { thrift: true } }, async (cluster) => {
    await cluster.createTable("t", 1, 1);
    await cluster.kill("r1");
    await waitFor(async () => (await cluster.probe.configs("t"))[0].primary === "");
    const tool = await Tool.connect(cluster.metas[0]);
    const primary = async () =>
      (await tool.call("RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX", { app_name: "t" })).partitions[0]
        .primary;
    try {
      assert.notEqual(await primary(), 0n);
      await tool.ok("RPC_CM_LIST_APPS");
      assert.equal(await primary(), 0n);
    } finally {
      await tool.client.close();
    }
  }));

Deno.test(
  "Standby meta servers send clients of Apache Pegasus to their leader",
  needs("zookeeper"),
  standbys,
);
