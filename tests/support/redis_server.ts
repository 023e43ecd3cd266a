// A real Redis or Valkey server that ends with its test.

import { reservePort } from "./ports.ts";
import { findProgram, PROGRAMS } from "./requirements.ts";
import { waitFor } from "./wait.ts";
import { Connection } from "../external/redis_differential/connection.ts";

export async function startRedis(
  program: "redis" | "redis8" | "valkey",
  flags: readonly string[] = [],
) {
  const port = reservePort();
  const address = `127.0.0.1:${port}`;
  const dir = Deno.makeTempDirSync({ prefix: "redis-" });
  const server = new Deno.Command(findProgram(PROGRAMS[program].files[0])!, {
    args: ["--bind", "127.0.0.1", "--port", `${port}`, "--dir", dir, "--save", "", ...flags],
    stdout: "null",
  }).spawn();
  let isRunning = true;
  void server.status.then(() => isRunning = false);
  const stop = async () => {
    if (isRunning) server.kill("SIGKILL");
    await server.status;
    Deno.removeSync(dir, { recursive: true });
  };
  (await waitFor(program, () => Connection.open(address).catch(() => undefined)))[Symbol.dispose]();
  return { address, port, dir, [Symbol.asyncDispose]: stop };
}
