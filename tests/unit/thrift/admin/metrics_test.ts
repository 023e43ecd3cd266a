// The metrics requests of the C++ shell of Apache Pegasus 2.6, as it sent them, on a real socket with stub handlers.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { AccessBook } from "../../../../src/rpc/identity/access_book.ts";
import { acceptSecurity, OPEN } from "../../../../src/rpc/identity/security.ts";
import { TcpRpcServer } from "../../../../src/rpc/rpc_server.ts";
import { ReplicaLoad } from "../../../../src/schema/messages/load_rpc.ts";
import { RemoteCommand } from "../../../../src/schema/messages/meta_rpc.ts";
import { httpFronts } from "../../../../src/thrift/http_redirect.ts";
import { ManualTimers, MemoryLog, optionsOf, SERVER } from "../../rpc/fixture.ts";

const MIB = 1024 * 1024;
const METRICS = "/metrics?with_metric_fields=value,name";
const COUNT_DATA = `${METRICS}&types=replica&attributes=table_id,2&metrics=rdb_estimated_keys`;
const APP_DISK =
  `${METRICS}&types=replica&attributes=table_id,2&metrics=rdb_total_sst_files,rdb_total_sst_size_mb`;
const SERVER_STAT = `${METRICS}&types=server&metrics=virtual_mem_usage_mb,resident_mem_usage_mb`;

const OUTPUT: Record<string, string> = {
  "estimate-rows 2":
    'shard 0: {"partition":"2.0","rows":40}\nshard 1: {"partition":"2.1","rows":50}',
  disks: JSON.stringify({ tag: "a", path: "/données", totalBytes: 9 * MIB, freeBytes: 4 * MIB }),
};

function replicaHandlers(server: TcpRpcServer): void {
  const partitions = [2, 3].map((table) => ({
    partition: partitionId(table, 0),
    bytes: table * MIB,
    requests: [7, 1, 2],
    readUnits: 11,
    writeUnits: 0,
  }));
  const load = { operations: ["get", "get_scanner", "scan"], partitions };
  server.handle(ReplicaLoad, (_request, call) => call.reply(load as never));
  server.handle(RemoteCommand, ({ command, args }, call) => {
    const output = OUTPUT[[command, ...args].join(" ")];
    queueMicrotask(() =>
      output === undefined ? call.fail(Err.TRY_AGAIN, "Not now") : call.reply({ output })
    );
  });
}

async function get(target: string, role = "replica", auth: "off" | "required" = "off") {
  const accept = acceptSecurity({ ...OPEN, auth }, new AccessBook("secret"));
  const options = optionsOf(SERVER, {}, new ManualTimers(), new MemoryLog());
  const server = new TcpRpcServer({ ...options, accept });
  if (role === "replica") replicaHandlers(server);
  const side = { port: 1, host: "127.0.0.1", rpcPort: 2, residentBytes: 200 * MIB };
  server.fronts.push(...httpFronts(() => side));
  const address = await server.listen("127.0.0.1:0");
  try {
    const conn = await Deno.connect({ hostname: "127.0.0.1", port: Number(address.split(":")[1]) });
    await conn.write(utf8(`GET ${target} HTTP/1.1\r\nHost: ${address}\r\nAccept: */*\r\n\r\n`));
    const [head, body] = (await new Response(conn.readable).text()).split("\r\n\r\n");
    assert.equal(Number(/content-length: (\d+)/.exec(head!)![1]), utf8(body!).length);
    const status = Number(head!.split(" ")[1]);
    return { status, document: status === 200 ? JSON.parse(body!) : undefined };
  } finally {
    await server.close(0);
  }
}

/** The values of a response by entity ID and metric name. */
async function valuesOf(target: string, role?: string) {
  const { document } = await get(target, role);
  const entities: { id: string; metrics: { name: string; value: number }[] }[] = document.entities;
  return Object.fromEntries(
    entities.map((
      { id, metrics },
    ) => [id, Object.fromEntries(metrics.map((m) => [m.name, m.value]))]),
  );
}

Deno.test("Metrics for the C++ shell: app_disk gets the replicas of one table", async () => {
  const { document: { timestamp_ns, ...document } } = await get(APP_DISK);
  assert.ok(Number.isInteger(timestamp_ns));
  assert.deepEqual(document, {
    cluster: "",
    role: "replica",
    host: "127.0.0.1",
    port: 2,
    entities: [{
      type: "replica",
      id: "replica@2.0",
      attributes: { table_id: "2", partition_id: "0" },
      metrics: [{ name: "rdb_total_sst_size_mb", value: 2 }],
    }],
  });
});

Deno.test("Metrics for the C++ shell: count_data gets the estimates of this shard only", async () => {
  assert.deepEqual(await valuesOf(COUNT_DATA), { "replica@2.0": { rdb_estimated_keys: 40 } });
  assert.equal((await get(COUNT_DATA.replace("table_id,2", "table_id,3"))).status, 503);
});

Deno.test("Metrics for the C++ shell: request counters, memory and disks", async () => {
  const names =
    "get_requests,scan_requests,read_capacity_units,resident_mem_usage_mb,disk_capacity_avail_mb";
  const requests = { get_requests: 7, scan_requests: 3, read_capacity_units: 11 };
  assert.deepEqual(await valuesOf(`${METRICS}&types=server,replica,disk&metrics=${names}`), {
    server: { resident_mem_usage_mb: 200 },
    "replica@2.0": requests,
    "replica@3.0": requests,
    "disk@a": { disk_capacity_avail_mb: 4 },
  });
});

Deno.test("Metrics for the C++ shell: a meta server reports its role and memory", async () => {
  assert.equal((await get(SERVER_STAT, "meta")).document.role, "meta");
  assert.deepEqual(await valuesOf(SERVER_STAT, "meta"), { server: { resident_mem_usage_mb: 200 } });
});

Deno.test("Metrics for the C++ shell: refused if authentication is required, and Prometheus is redirected", async () => {
  assert.equal((await get(APP_DISK, "replica", "required")).status, 403);
  assert.equal((await get("/metrics")).status, 307);
});
