// The steps of the memory benchmark that load a process other than the replica server: the proxy, the Redis gateway,
// and kvrocks for comparison.

import { startKvrocks } from "../../../roles/tools/bench/peers/kvrocks_server.ts";
import { RespClient } from "../../../roles/tools/bench/peers/resp_client.ts";
import { readyAddress } from "../../../roles/tools/onebox/local_cluster.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { parseAddress } from "../../../src/rpc/tcp_transport.ts";
import type { ControlGroup } from "./control_group.ts";
import {
  CLIENTS,
  closedLoop,
  LARGE_BYTES,
  LARGE_ROWS,
  pause,
  type Tally,
  valueOf,
} from "./load.ts";

const MAIN = new URL("../../../roles/main.ts", import.meta.url).pathname;
const SLOW_READERS = 10;

/** Runs a role in a cgroup for as long as `use` runs. */
export async function withRole<T>(
  group: ControlGroup,
  words: readonly string[],
  use: (address: string) => Promise<T>,
): Promise<T> {
  const [program, ...args] = [...group.command, Deno.execPath(), "run", "-qA", MAIN, ...words];
  args.push("--listen=127.0.0.1:0", "--http=none", "--log-level=error");
  const child = new Deno.Command(program!, { args, stdout: "piped" }).spawn();
  try {
    let output = "";
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) {
      if ((output += text).includes("\n")) break;
    }
    return await use(readyAddress(output)!);
  } finally {
    if (group.oomKills === 0) child.kill("SIGTERM");
    await child.status;
  }
}

/** Many Redis clients pipeline reads of large values, while some others ask for as many and read nothing. */
export async function redisReaders(address: string): Promise<Tally> {
  const connect = () => RespClient.connect(address);
  const clients = await Promise.all(Array.from({ length: CLIENTS }, connect));
  for (let i = 0; i < LARGE_ROWS; i++) {
    await clients[0]!.command("SET", `k${i}`, valueOf(i, LARGE_BYTES));
  }
  const { host: hostname, port } = parseAddress(address);
  const slow = await Promise.all(Array.from({ length: SLOW_READERS }, async () => {
    const socket = await Deno.connect({ hostname, port });
    await socket.write(utf8("*2\r\n$3\r\nGET\r\n$2\r\nk1\r\n".repeat(100)));
    return socket;
  }));
  await pause(1000);
  const tally = await closedLoop(
    16 * CLIENTS,
    (i) => i < 32 * CLIENTS,
    (i, worker) =>
      clients[worker % CLIENTS]!.command("GET", `k${i % LARGE_ROWS}`).catch((error) => {
        throw new StoreError(Err.INTERNAL, String(error));
      }),
  );
  for (const client of [...clients, ...slow]) client.close();
  return tally;
}

/** The same load on kvrocks under the same limit. */
export async function kvrocksReaders(group: ControlGroup, mebibytes: number): Promise<string> {
  const kvrocks = await startKvrocks("single", undefined, mebibytes);
  try {
    group.take(kvrocks.pids![0]!);
    const result = await redisReaders(kvrocks.addresses[0]!).catch(String);
    return `peak ${group.takePeak()} of ${mebibytes} MiB; ${result}; OOM kills: ${group.oomKills}`;
  } finally {
    await kvrocks.stop();
  }
}
