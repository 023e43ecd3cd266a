// A real store that speaks S3, for tests: OpenStack Swift from Debian's packages on free loopback ports, state in a
// temporary directory. It dies with the test process.

const SCRIPT = new URL("./swift_server.py", import.meta.url).pathname;
const START_MS = 60_000;

/** See the file comment. */
export class TestSwift implements AsyncDisposable {
  static readonly keyId = "test:tester";
  static readonly secret = "testing";
  readonly #dir: string;
  readonly #children: Deno.ChildProcess[] = [];
  /** "http://127.0.0.1:PORT" */
  endpoint = "";

  private constructor(dir: string) {
    this.#dir = dir;
  }

  /** A running server without buckets. */
  static async start(): Promise<TestSwift> {
    const server = new TestSwift(await Deno.makeTempDir({ prefix: "pegasus_swift_" }));
    try {
      await server.#start();
      return server;
    } catch (error) {
      await server[Symbol.asyncDispose]();
      throw error;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.#children) {
      try {
        child.kill("SIGKILL");
      } catch {
        // It ended by itself.
      }
      await child.status;
    }
    await Deno.remove(this.#dir, { recursive: true });
  }

  async #start(): Promise<void> {
    const portFile = `${this.#dir}/memcached.port`;
    this.#spawn(["/usr/bin/memcached", "-u", "root", "-l", "127.0.0.1", "-U", "0", "-p", "-1"], {
      MEMCACHED_PORT_FILENAME: portFile,
    });
    const cachePort = await this.#find(portFile, /: (\d+)\n/);
    const output = `${this.#dir}/output`;
    this.#spawn(
      ["/bin/sh", "-c", `exec "$@" >"${output}" 2>&1`, "sh"].concat(
        ["/usr/bin/python3", SCRIPT, this.#dir, cachePort],
      ),
      {},
    );
    this.endpoint = `http://127.0.0.1:${await this.#find(output, /^ready (\d+)\n/m)}`;
  }

  #spawn(words: readonly string[], env: Readonly<Record<string, string>>): void {
    const child = new Deno.Command("/usr/bin/setpriv", {
      args: ["--pdeathsig", "KILL", ...words],
      env,
      stdin: "null",
      stdout: "null",
      stderr: "null",
    }).spawn();
    this.#children.push(child);
  }

  /** Waits for a file to say something. */
  async #find(file: string, what: RegExp): Promise<string> {
    const until = performance.now() + START_MS;
    for (;;) {
      const text = await Deno.readTextFile(file).catch(() => "");
      const found = what.exec(text)?.[1];
      if (found !== undefined) return found;
      if (performance.now() > until) throw new Error(`Swift does not start: ${text}`);
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }
}
