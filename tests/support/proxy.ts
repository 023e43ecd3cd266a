// A proxy as a process of its own, for tests with several clusters.

import { readyAddress } from "../../roles/tools/onebox/local_cluster.ts";
import { MAIN } from "./program.ts";

/** Allows changes of settings over HTTP. */
const TOKEN = "token-of-the-tests-proxy";

type Login = { readonly user: string; readonly password: string };

/** A running proxy. */
export interface TestProxy {
  /** What clients name instead of meta servers. */
  readonly address: string;
  /** "http://host:port". */
  readonly http: string;
  readonly pid: number;
  /** Changes a setting as an operator would. */
  set(name: string, value: string): Promise<void>;
  /** What a path answers. */
  ask(path: string): Promise<unknown>;
}

/**
 * Starts a proxy, runs `story` and ends it.
 *
 * @param clusters Meta servers by the names of clusters.
 */
export async function withProxy(
  clusters: Readonly<Record<string, readonly string[]>>,
  flags: readonly string[],
  story: (proxy: TestProxy) => Promise<void>,
  auth?: Login,
  ca?: string,
): Promise<void> {
  const tokenFile = Deno.makeTempFileSync({ prefix: "pegasus-proxy-" });
  Deno.writeTextFileSync(tokenFile, TOKEN);
  const named = Object.entries(clusters).map(([name, metas]) => `--clusters=${name}=${metas}`);
  const own = ["--listen=127.0.0.1:0", `--admin-token-file=${tokenFile}`, "--thrift", ...named];
  const child = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--no-prompt", "-A", MAIN, "proxy", ...own, ...flags],
    env: { NO_COLOR: "1" },
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  const log = new Response(child.stderr).text();
  try {
    const address = await readyLine(child.stdout);
    if (address === undefined) throw new Error(`The proxy does not start: ${await log}`);
    const http = await httpOf(address, auth, ca);
    const call = async (path: string, init?: RequestInit) => {
      const response = await fetch(`${http}${path}`, init);
      const text = await response.text();
      if (!response.ok) throw new Error(`${path}: ${response.status} ${text}`);
      return JSON.parse(text) as unknown;
    };
    await story({
      address,
      http,
      pid: child.pid,
      async set(name, value) {
        const headers = { authorization: `Bearer ${TOKEN}` };
        const args = new URLSearchParams({ [name]: value });
        await call(`/updateConfig?${args}`, { method: "POST", headers });
      },
      ask: (path) => call(path),
    });
  } finally {
    try {
      child.kill("SIGTERM");
    } catch {
      // It has ended.
    }
    await child.status;
    await log;
    Deno.removeSync(tokenFile);
  }
}

/** The address in the first line. The rest is read, so that the process never waits for a reader. */
async function readyLine(output: ReadableStream<Uint8Array>): Promise<string | undefined> {
  const [first, rest] = output.tee();
  void rest.pipeTo(new WritableStream());
  let text = "";
  for await (const chunk of first.pipeThrough(new TextDecoderStream())) {
    text += chunk;
    const address = readyAddress(text);
    if (address !== undefined) return address;
  }
  return undefined;
}

async function httpOf(address: string, auth?: Login, ca?: string): Promise<string> {
  const { openCluster } = await import("../../src/client/mod.ts");
  await using cluster = openCluster({
    meta: [address],
    ...auth && { auth },
    ...ca && { tls: { ca } },
  });
  const { httpPort } = await cluster.admin.serverInfo(address);
  return `http://127.0.0.1:${httpPort}`;
}
