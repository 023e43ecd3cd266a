// A real ZooKeeper server for tests, from Debian's jars: one process on a free loopback port, state in a
// temporary directory, short ticks, so that sessions of one second are allowed. It dies with the test process
// (setpriv), so that a killed test run leaves no server behind.

import { ZkClient } from "../../src/coordination/zookeeper_client.ts";
import { failedWith } from "../../src/coordination/coordinator.ts";
import { reservePort } from "./ports.ts";

const JARS = ["zookeeper", "zookeeper-jute", "slf4j-nop"].map((name) =>
  `/usr/share/java/${name}.jar`
);
const START_MS = 30_000;
const STARTS_MAX = 3;
const POLL_MS = 20;

/** How the server runs. */
export interface ZooKeeperOptions {
  /** Its unit of time: sessions last from 2 to 200 ticks, and expire at a tick. @default 200 */
  readonly tickMs?: number;
  /** Address it listens on. @default 127.0.0.1 */
  readonly hostname?: string;
  /** Its heap. @default 96 */
  readonly memoryMb?: number;
  /** Command that starts it elsewhere, as "ip netns exec"; it must become the server. @default none */
  readonly through?: readonly string[];
}

/** See the file comment. */
export class TestZooKeeper {
  readonly #dir = Deno.makeTempDirSync({ prefix: "pegasus_zookeeper_" });
  readonly #tickMs: number;
  readonly #hostname: string;
  readonly #memoryMb: number;
  readonly #through: readonly string[];
  #port = 0;
  /** The lines of zoo.cfg that make it a member of an ensemble. */
  #quorumLines: string[] = [];
  #child: Deno.ChildProcess | undefined;

  private constructor(options: ZooKeeperOptions) {
    this.#tickMs = options.tickMs ?? 200;
    this.#hostname = options.hostname ?? "127.0.0.1";
    this.#memoryMb = options.memoryMb ?? 96;
    this.#through = options.through ?? [];
  }

  /** A running server. @throws {Error} If it does not answer in time. */
  static async start(options: ZooKeeperOptions = {}): Promise<TestZooKeeper> {
    const server = new TestZooKeeper(options);
    // Another program may take the port between our look and the server's start.
    for (let attempt = 1;; attempt++) {
      server.#port = reservePort();
      try {
        await server.start();
        return server;
      } catch (error) {
        if (attempt < STARTS_MAX) continue;
        Deno.removeSync(server.#dir, { recursive: true });
        throw error;
      }
    }
  }

  /** Three running members, which may still be electing their leader. */
  static async ensemble(options: ZooKeeperOptions = {}): Promise<TestZooKeeper[]> {
    const members = [1, 2, 3].map(() => new TestZooKeeper(options));
    const peers = members.map((_, i) =>
      `server.${i + 1}=127.0.0.1:${reservePort()}:${reservePort()}`
    );
    const starts = await Promise.allSettled(members.map((member, i) => {
      member.#port = reservePort();
      member.#quorumLines = ["initLimit=20", "syncLimit=4", ...peers];
      Deno.mkdirSync(`${member.#dir}/data`);
      Deno.writeTextFileSync(`${member.#dir}/data/myid`, `${i + 1}\n`);
      return member.start();
    }));
    const failure = starts.find((start) => start.status === "rejected");
    if (failure === undefined) return members;
    await Promise.all(members.map((member) => member.destroy()));
    throw failure.reason;
  }

  /** "leader", "follower" or "standalone"; "" while it does not serve. */
  async mode(): Promise<string> {
    return /^Mode: (\w+)/m.exec(await this.#ask("srvr"))?.[1] ?? "";
  }

  /** "host:port"; the same for its whole life. */
  get address(): string {
    return `${this.#hostname}:${this.#port}`;
  }

  /** Starts it again after `stop` or `kill`, with its state. */
  async start(): Promise<void> {
    const config = `${this.#dir}/zoo.cfg`;
    Deno.writeTextFileSync(
      config,
      [
        `dataDir=${this.#dir}/data`,
        `clientPort=${this.#port}`,
        `clientPortAddress=${this.#hostname}`,
        `tickTime=${this.#tickMs}`,
        `minSessionTimeout=${this.#tickMs * 2}`,
        `maxSessionTimeout=${this.#tickMs * 200}`,
        "maxClientCnxns=0",
        "admin.enableServer=false",
        "4lw.commands.whitelist=ruok,srvr",
        ...this.#quorumLines,
      ].join("\n"),
    );
    const main = this.#quorumLines.length > 0 ? "quorum.QuorumPeerMain" : "ZooKeeperServerMain";
    const [program, ...words] = [...this.#through, "/usr/bin/setpriv"];
    this.#child = new Deno.Command(program!, {
      args: [
        ...words,
        ...["--pdeathsig", "KILL", "/usr/bin/java"],
        // Fast to start, small, and without waiting for the disk: only processes die in these tests.
        ...[
          `-Xmx${this.#memoryMb}m`,
          "-XX:+UseSerialGC",
          "-XX:TieredStopAtLevel=1",
          "-Xshare:auto",
        ],
        ...["-Dzookeeper.forceSync=no", "-Dzookeeper.jmx.log4j.disable=true"],
        "-Dzookeeper.enforceQuota=true",
        ...["-cp", JARS.join(":"), `org.apache.zookeeper.server.${main}`, config],
      ],
      stdin: "null",
      stdout: "null",
      stderr: "null",
    }).spawn();
    const child = this.#child;
    let gone = false;
    child.status.then(() => gone = true);
    const until = performance.now() + START_MS;
    while (await this.#ask("ruok") !== "imok") {
      if (gone || performance.now() > until) {
        await this.kill();
        throw new Error(`ZooKeeper ${gone ? "ended while starting" : "does not answer"}`);
      }
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }

  /** Freezes the process: connections stand, nothing answers. */
  async freeze(): Promise<void> {
    const { pid } = this.#child!;
    this.#child!.kill("SIGSTOP");
    // The signal reaches each thread when it is scheduled next; until then it may still answer.
    const running = `grep -L ') T ' /proc/${pid}/task/*/stat`;
    for (;;) {
      const look = new Deno.Command("/bin/sh", { args: ["-c", running] });
      if ((await look.output()).stdout.length === 0) return;
    }
  }

  /** Lets a frozen process go on. */
  thaw(): void {
    this.#child!.kill("SIGCONT");
  }

  /** Ends the process as a crash would; `start` brings it back with its state. */
  async kill(): Promise<void> {
    const child = this.#child;
    if (child === undefined) return;
    this.#child = undefined;
    try {
      child.kill("SIGKILL");
    } catch {
      // It ended by itself.
    }
    await child.status;
  }

  /** Bytes that it has logged since its last start, up to a MiB. */
  loggedBytes(): number {
    const dir = `${this.#dir}/data/version-2`;
    const logs = [...Deno.readDirSync(dir)].map(({ name }) => name).filter((n) => /^log\./.test(n));
    const newest = logs.sort((a, b) => parseInt(a.slice(4), 16) - parseInt(b.slice(4), 16)).at(-1)!;
    // The rest of its 64 MiB is empty.
    const bytes = new Uint8Array(1024 * 1024);
    using file = Deno.openSync(`${dir}/${newest}`);
    let end = file.readSync(bytes) ?? 0;
    while (bytes[end - 1] === 0) end--;
    return end;
  }

  /** Lets a node and everything below it have so many bytes at most, as `setquota -B` of its own shell does. */
  async limitBytes(path: string, bytes: number): Promise<void> {
    const client = await this.#connect();
    let at = "/zookeeper/quota";
    for (const part of path.split("/").slice(1)) {
      at += `/${part}`;
      await client.create(at, new Uint8Array(0), false);
    }
    const text = `count=-1,bytes=-1=;byteHardLimit=${bytes};countHardLimit=-1`;
    await client.create(`${at}/zookeeper_limits`, new TextEncoder().encode(text), false);
    await client.create(
      `${at}/zookeeper_stats`,
      new TextEncoder().encode("count=0,bytes=0"),
      false,
    );
    await client.end("done");
  }

  /** Keeps what is stored now under a name. Restarts the process. */
  async saveState(name: string): Promise<void> {
    await this.kill();
    await copyTree(`${this.#dir}/data`, `${this.#dir}/${name}`);
    await this.start();
  }

  /** Puts back what was kept, as an operator does with a backup. Restarts the process. */
  async restoreState(name: string): Promise<void> {
    await this.kill();
    Deno.removeSync(`${this.#dir}/data`, { recursive: true });
    await copyTree(`${this.#dir}/${name}`, `${this.#dir}/data`);
    await this.start();
  }

  /** Removes a node and everything below it, as an operator with the wrong command would. */
  async removeTree(path: string): Promise<void> {
    const client = await this.#connect();
    const remove = async (at: string) => {
      for (const name of await client.children(at)) await remove(`${at}/${name}`);
      // Who is watching makes it anew meanwhile: whatever is made below it now is of a new tree.
      await client.remove(at).catch((error) => {
        if (!failedWith("noNode", error) && !failedWith("notEmpty", error)) throw error;
      });
    };
    await remove(path);
    await client.end("done");
  }

  #connect(): Promise<ZkClient> {
    return new Promise((resolve, reject) => {
      const client: ZkClient = new ZkClient({
        servers: [{ host: this.#hostname, port: this.#port }],
        sessionMs: 5000,
        onConnected: () => resolve(client),
        onDisconnected: () => {},
        onEnd: reject,
      });
    });
  }

  /** Like `destroy`, where nothing can be awaited any more. */
  destroyNow(): void {
    this.#child?.kill("SIGKILL");
    Deno.removeSync(this.#dir, { recursive: true });
  }

  /** Ends the process and removes its state. */
  async destroy(): Promise<void> {
    await this.kill();
    Deno.removeSync(this.#dir, { recursive: true });
  }

  /** The response to a four-letter command, or "". */
  async #ask(command: string): Promise<string> {
    let connection: Deno.TcpConn;
    try {
      connection = await Deno.connect({ hostname: this.#hostname, port: this.#port });
    } catch {
      return "";
    }
    try {
      await connection.write(new TextEncoder().encode(command));
      let response = "";
      const buffer = new Uint8Array(1024);
      for (let length; (length = await connection.read(buffer)) !== null;) {
        response += new TextDecoder().decode(buffer.subarray(0, length));
        // A server that is starting responds, but fails to close the connection.
        if (/^imok|not currently serving/.test(response)) break;
      }
      return response;
    } catch {
      return "";
    } finally {
      connection.close();
    }
  }
}

/** Copies a directory to a place where nothing is. */
export async function copyTree(from: string, to: string): Promise<void> {
  const { success } = await new Deno.Command("/bin/cp", { args: ["-a", from, to] }).output();
  if (!success) throw new Error(`Cannot copy "${from}" to "${to}"`);
}
