// Processor time that a replica server spends on one get of a client of Apache Pegasus and on one of ours: the same rows
// over one connection each, in turns, so that whatever else the machine does meets both. tests/bench/README.md.
// Run: deno run -A tests/bench/original_gets.ts [gets per turn] [turns]

import { once } from "node:events";
import { connect } from "node:net";
import { concatBytes, EMPTY, utf8 } from "../../src/base/bytes.ts";
import { partitionId } from "../../src/base/ids.ts";
import { ThriftReader } from "../../src/thrift/binary.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { encodeKey } from "../../src/schema/key_format.ts";
import { Get } from "../../src/schema/messages/client_rpc.ts";
import { openCluster } from "../../src/client/mod.ts";
import { withCluster } from "../support/harness.ts";
import { requestBytes, requestKind } from "../support/original_client.ts";
import { median } from "./median.ts";

const ROWS = 10_000;
const VALUE = new Uint8Array(100).fill(7);
const TIMEOUT_MS = 10_000;
const TICKS_PER_SECOND = 100;
/** What a server's compiler needs before its figures mean anything. */
const WARM_UP = 150_000;

/** Makes so many gets with `window` of them outstanding. */
type Gets = (count: number, window: number) => Promise<void>;

const KEYS = Array.from({ length: ROWS }, (_, i) => encodeKey(utf8(`hash${i}`), utf8("sort")));

/** Sends what is due after a read in one write, as the Java client's event loop does. */
async function theirGets(address: string, tableId: number): Promise<Gets & { close(): void }> {
  const head = { tableId, partitionIndex: 0, timeoutMs: TIMEOUT_MS, partitionHash: 0n };
  const requests = KEYS.map((key, i) =>
    requestBytes(1, head, "RPC_RRDB_RRDB_GET", i, requestKind("GET"), key)
  );
  const [host, port] = address.split(":");
  const socket = connect({ host: host!, port: Number(port), noDelay: true });
  await once(socket, "connect");
  let sent = 0;
  let answered = 0;
  let left = 0;
  let over = () => {};
  const send = (count: number) => {
    const due = Array.from({ length: Math.min(count, left) }, () => requests[sent++ % ROWS]!);
    left -= due.length;
    if (due.length > 0) socket.write(concatBytes(due));
  };
  let held: Uint8Array = EMPTY;
  socket.on("data", (chunk: Uint8Array) => {
    held = held.length === 0 ? chunk : concatBytes([held, chunk]);
    const from = new ThriftReader(held);
    const before = answered;
    while (held.length - from.at >= 4) {
      const at = from.at;
      const length = from.i32();
      if (held.length - at < length) {
        from.at = at;
        break;
      }
      if (length < VALUE.length) throw new Error("A get was refused, or found nothing");
      from.at = at + length;
      answered++;
    }
    held = held.subarray(from.at);
    send(answered - before);
    if (answered === sent && left === 0) over();
  });
  const gets: Gets = (count, window) =>
    new Promise((resolve) => {
      over = resolve;
      left = count;
      send(window);
    });
  return Object.assign(gets, { close: () => void socket.destroy() });
}

function ourGets(client: TcpRpcClient, address: string, tableId: number): Gets {
  const partition = partitionId(tableId, 0);
  let sent = 0;
  return (count, window) =>
    new Promise((resolve, reject) => {
      let left = count;
      let running = 0;
      const next = () => {
        left--;
        running++;
        const request = { partition, stale: false, key: KEYS[sent++ % ROWS]!, stalenessMaxMs: 0 };
        client.start(address, Get, request, TIMEOUT_MS, (error, response, detail) => {
          running--;
          if (error !== 0 || response!.value === undefined) return reject(new Error(detail));
          if (left > 0) next();
          else if (running === 0) resolve();
        });
      };
      for (let i = 0; i < window; i++) next();
    });
}

/** Processor time that a process has used, us. */
function processorUs(pid: number): number {
  const fields = Deno.readTextFileSync(`/proc/${pid}/stat`).split(") ")[1]!.split(" ");
  return (Number(fields[11]) + Number(fields[12])) * 1_000_000 / TICKS_PER_SECOND;
}

const [gets = 200_000, turns = 7] = Deno.args.map(Number);

await withCluster(
  { replicas: 1, settings: { "thrift": true, "log-level": "info" } },
  async (cluster) => {
    await cluster.createTable("gets", 1, 1);
    const store = openCluster({ meta: cluster.metas });
    for (let i = 0; i < ROWS; i += 100) {
      const some = Array.from({ length: 100 }, (_, k) => `hash${i + k}`);
      await Promise.all(some.map((hashKey) => store.table("gets").set(hashKey, "sort", VALUE)));
    }
    const { tableId } = await store.admin.tableConfig("gets");
    await store.close();
    const [pid, address] = [cluster.pidOf("r1"), cluster.addressOf("r1")];
    const client = new TcpRpcClient({ identity: { cluster: "test", node: "", role: "client" } });
    const theirs = await theirGets(address, tableId);
    const ours = ourGets(client, address, tableId);
    for (const window of [32, 1]) {
      const count = window === 1 ? gets / 5 : gets;
      const costs = { theirs: [] as number[], ours: [] as number[] };
      await theirs(WARM_UP, 32);
      await ours(WARM_UP, 32);
      for (let turn = 0; turn < turns; turn++) {
        for (const [name, run] of [["theirs", theirs], ["ours", ours]] as const) {
          const before = processorUs(pid);
          await run(count, window);
          costs[name].push((processorUs(pid) - before) / count);
        }
      }
      const [a, b] = [median(costs.theirs), median(costs.ours)];
      const texts = [a, b].map((us) => us.toFixed(2));
      console.log(
        `outstanding=${window} theirs=${texts[0]}us ours=${texts[1]}us ratio=${(a / b).toFixed(2)}`,
      );
    }
    theirs.close();
    await client.close();
  },
);
