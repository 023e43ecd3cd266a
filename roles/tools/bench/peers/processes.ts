// Processes of other stores, started for a comparison. Invariant: whatever happens, none of them and none of their
// files stays behind, except after SIGKILL.

import { once } from "node:events";
import net from "node:net";
import { sleep } from "../../../../src/base/async.ts";

/** A store that runs for a comparison. */
export interface PeerProcesses {
  /** "host:port" of every server, the one to write to first. */
  readonly addresses: readonly string[];
  /** What runs, for people. */
  readonly description: string;
  /** Of those that were started here. */
  readonly pids: readonly number[];
  stop(): Promise<void>;
}

const READY_MS = 15_000;

/** A directory and the processes that live in it. */
export class PeerGroup {
  readonly dir: string;
  readonly #children: Deno.ChildProcess[] = [];

  constructor(name: string) {
    this.dir = Deno.makeTempDirSync({ prefix: `pegasus-bench-${name}-` });
  }

  get pids(): number[] {
    return this.#children.map(({ pid }) => pid);
  }

  /** @throws {Error} If the program is not installed; names the package that has it. */
  start(program: string, args: readonly string[], aptPackage: string): void {
    try {
      const quiet = { stdin: "null", stdout: "null", stderr: "null" } as const;
      this.#children.push(new Deno.Command(program, { args: [...args], ...quiet }).spawn());
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw error;
      throw new Error(
        `"${program}" is not installed: apt-get install ${aptPackage}, or name a running server ` +
          "with --against-address",
      );
    }
  }

  /** Ends all processes and removes their files. */
  async stop(): Promise<void> {
    for (const child of this.#children) {
      try {
        child.kill("SIGKILL");
      } catch {
        // It ended by itself.
      }
    }
    await Promise.all(this.#children.map((child) => child.status));
    Deno.removeSync(this.dir, { recursive: true });
  }
}

/** Runs `start` in a new group, which is stopped again if that fails. */
export async function startPeer(
  name: string,
  start: (group: PeerGroup) => Promise<Pick<PeerProcesses, "addresses" | "description">>,
): Promise<PeerProcesses> {
  const group = new PeerGroup(name);
  try {
    return { ...await start(group), pids: group.pids, stop: () => group.stop() };
  } catch (error) {
    await group.stop();
    throw error;
  }
}

/** Connects to "host:port". @throws {Error} If no server listens there */
export async function connectSocket(address: string): Promise<net.Socket> {
  const colon = address.lastIndexOf(":");
  const host = address.slice(0, colon);
  const socket = net.connect({ host, port: Number(address.slice(colon + 1)), noDelay: true });
  await once(socket, "connect");
  return socket;
}

/** For {@link waitUntil}. @throws {Error} Until all of them accept connections */
export async function isListening(addresses: readonly string[]): Promise<boolean> {
  for (const address of addresses) (await connectSocket(address)).destroy();
  return true;
}

/** The version a program tells, "unknown" if it does not run. */
export function versionOf(program: string, args: readonly string[], pattern: RegExp): string {
  try {
    const { stdout } = new Deno.Command(program, { args: [...args] }).outputSync();
    return pattern.exec(new TextDecoder().decode(stdout))?.[1] ?? "unknown";
  } catch {
    return "unknown";
  }
}

/** Ports that no program uses at the moment. */
export async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => net.createServer());
  const ports = await Promise.all(servers.map((server) =>
    new Promise<number>((resolve, reject) => {
      server.once("error", reject);
      server.listen(0, "127.0.0.1", () => resolve((server.address() as net.AddressInfo).port));
    })
  ));
  await Promise.all(servers.map((server) => new Promise((closed) => server.close(closed))));
  return ports;
}

/** Waits until `ready` holds; a throw means not yet. @throws {Error} After 15 s, or the reason of the abort. */
export async function waitUntil(
  what: string,
  ready: () => Promise<boolean>,
  signal?: AbortSignal,
): Promise<void> {
  const end = performance.now() + READY_MS;
  let last = "";
  while (performance.now() < end) {
    signal?.throwIfAborted();
    try {
      if (await ready()) return;
    } catch (error) {
      last = error instanceof Error ? `: ${error.message}` : "";
    }
    await sleep(50);
  }
  throw new Error(`${what} was not ready in ${READY_MS / 1000} s${last}`);
}
