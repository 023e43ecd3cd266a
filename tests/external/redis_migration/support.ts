// Runs `pegasus migrate` as a process, and reads servers with ordinary commands, so that tests do not rely on its own comparison.

import assert from "node:assert/strict";
import { MAIN } from "../../support/program.ts";
import { startRedis } from "../../support/redis_server.ts";
import { IS_SOAK } from "../../support/soak.ts";
import { waitFor } from "../../support/wait.ts";
import { Gateway } from "../../unit/roles/redis/gateway.ts";
import { Connection, type Reply } from "../redis_differential/connection.ts";

/** The databases that the tests use among those without a table of their own. Each costs a login and scans of the table. */
export const SHARED_DATABASES = IS_SOAK ? Array.from({ length: 14 }, (_, i) => 2 + i) : [2, 15];

function plain({ type, text, items }: Reply) {
  if (type === "-") throw new Error(text!);
  return items?.map(plain) ?? text;
}

export class Client implements Disposable {
  constructor(readonly connection: Connection) {}

  static async open(address: string, ...setup: string[]): Promise<Client> {
    const client = new Client(await Connection.open(address));
    await client.all(setup);
    return client;
  }

  /** A pipeline. A command is a list of words, or a line that is split at spaces. */
  async all(commands: readonly (string | readonly unknown[])[]) {
    const words = commands.map((one) => typeof one === "string" ? one.split(" ") : one.map(String));
    return words.length === 0 ? [] : (await this.connection.send(words)).map(plain);
  }

  async one(...words: unknown[]) {
    return (await this.all([words]))[0];
  }

  /** Waits until the reply to a command matches a pattern. */
  async until(command: string, pattern: RegExp): Promise<void> {
    await waitFor(
      `${command} to match ${pattern}`,
      async () => pattern.test(String(await this.all([command]).catch(String))),
    );
  }

  async scan(...command: string[]): Promise<string[]> {
    const found = [];
    let cursor = "0";
    do {
      const [next, items] = await this.one(...command, cursor, "COUNT", 5000);
      cursor = next;
      found.push(...items);
    } while (cursor !== "0");
    return found;
  }

  async #value(key: string, type: string, hasFieldTtls: boolean) {
    if (type === "set") return (await this.scan("SSCAN", key)).sort();
    if (type === "list") {
      const length = Number(await this.one("LLEN", key));
      const pages = Array.from({ length: Math.ceil(length / 2000) }, (_, i) => 2000 * i);
      return (await this.all(pages.map((at) => ["LRANGE", key, at, at + 1999]))).flat();
    }
    if (type === "stream") {
      const groups = await this.one("XINFO", "GROUPS", key);
      const pending = await this.all(
        groups.map(([, name]) => ["XPENDING", key, name, "-", "+", 10_000]),
      );
      return {
        entries: await this.one("XRANGE", key, "-", "+"),
        last: (await this.one("XINFO", "STREAM", key))[7],
        groups: groups.map((group) => [group[1], group[7]]),
        pending: pending.flat().map(([id, consumer, , times]) => [id, consumer, times]),
      };
    }
    const flat = await this.scan(type === "hash" ? "HSCAN" : "ZSCAN", key);
    const names = flat.filter((_, i) => i % 2 === 0);
    const times = type === "hash" && hasFieldTtls && names.length < 10_000
      ? await this.one("HPEXPIRETIME", key, "FIELDS", names.length, ...names)
      : [];
    const value = (text: string) =>
      type === "hash" ? text : Number(text.replace("inf", "Infinity"));
    return names.map((name, i) => `${name}=${value(flat[2 * i + 1])} ${times[i]}`).sort();
  }

  /** The value and expiry time of each key of a database. */
  async contents(db: number, hasFieldTtls: boolean): Promise<Map<string, unknown>> {
    await this.one("SELECT", db);
    const keys = await this.scan("SCAN");
    const facts = await this.all(
      keys.flatMap((key) => [["TYPE", key], ["PEXPIRETIME", key], ["MGET", key]]),
    );
    const contents = new Map();
    for (const [i, key] of keys.entries()) {
      const [type, expiry, [text]] = facts.slice(3 * i, 3 * i + 3);
      contents.set(key, [type, expiry, text ?? await this.#value(key, type, hasFieldTtls)]);
    }
    return contents;
  }

  [Symbol.dispose](): void {
    this.connection[Symbol.dispose]();
  }
}

export async function assertSameData(source: Client, target: Client, hasFieldTtls: boolean) {
  for (const db of [...SHARED_DATABASES, 1, 0]) {
    const [expected, actual] = await Promise.all(
      [source, target].map((one) => one.contents(db, hasFieldTtls)),
    );
    assert.deepEqual([...actual.keys()].sort(), [...expected.keys()].sort(), `database ${db}`);
    for (const [key, value] of expected) {
      const [want, got] = [value, actual.get(key)].map((one) => JSON.stringify(one));
      if (want === got) continue;
      const at = Math.max(0, want.split("").findIndex((letter, i) => letter !== got[i]) - 100);
      const [left, right] = [want, got].map((text) => text.slice(at, at + 300));
      assert.fail(`${key} of database ${db} differs\nsource: ${left}\ntarget: ${right}`);
    }
  }
}

export class Migration implements AsyncDisposable {
  readonly events = [];
  readonly #child: Deno.ChildProcess;
  readonly #ended: Promise<{ code: number; stderr: string }>;
  #result;

  constructor(...args: string[]) {
    this.#child = new Deno.Command(Deno.execPath(), {
      args: ["run", "--quiet", "-A", MAIN, "migrate", "--json", ...args],
      stdin: "null",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    const read = async () => {
      let rest = "";
      for await (const text of this.#child.stdout.pipeThrough(new TextDecoderStream())) {
        const lines = (rest + text).split("\n");
        rest = lines.pop()!;
        this.events.push(...lines.map((line) => JSON.parse(line)));
      }
    };
    this.#ended = Promise.all([this.#child.status, new Response(this.#child.stderr).text(), read()])
      .then(([{ code }, stderr]) => this.#result = { code, stderr });
  }

  of(event: string) {
    return this.events.filter((one) => one.event === event);
  }

  get phases(): string[] {
    return this.of("phase").map(({ phase }) => phase);
  }

  /** Waits until a phase has been entered a number of times. */
  async reach(phase: string, times = 1): Promise<void> {
    const isReached = () => this.phases.filter((one) => one === phase).length >= times;
    await waitFor(`the phase ${phase}`, () => isReached() || this.#result !== undefined, {
      timeoutMs: 240_000,
    });
    assert.ok(isReached(), JSON.stringify([this.#result, this.events.slice(-5)]));
  }

  signal(signal: Deno.Signal): void {
    this.#child.kill(signal);
  }

  /** Waits for the exit. @returns What it wrote to standard error */
  async exit(code: number): Promise<string> {
    const result = await this.#ended;
    const events = this.events.filter(({ event }) => event !== "progress").slice(-20);
    assert.equal(result.code, code, JSON.stringify([result, events]));
    return result.stderr;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#result === undefined) this.#child.kill("SIGKILL");
    await this.#ended;
  }
}

const DISKLESS = ["--repl-diskless-sync-delay", "0", "--repl-backlog-size", "64mb"];

/** A source and a gateway. `start` adds another server, and `migrate` starts a migration. */
export async function setUp(program, flags: readonly string[] = []) {
  const resources = [];
  const use = (resource) => (resources.unshift(resource), resource);
  const close = async () => {
    for (const resource of resources) {
      await using _ = resource;
    }
  };
  const start = async (flags: readonly string[] = [], kind = program) => {
    const server = use(await startRedis(kind, [...DISKLESS, ...flags]));
    return { ...server, client: use(await Client.open(server.address)) };
  };
  const redis = await start(flags);
  const gateway = use(await Gateway.start());
  await gateway.connect();
  const target = use(await Client.open(gateway.address));
  await target.one("AUTH", "admin", "admin password");
  const to = ["--to", `redis://admin:admin%20password@${gateway.address}`];
  const migrate = (from = `redis://${redis.address}`, ...more: string[]) =>
    use(new Migration("--from", from, ...to, ...more));
  return {
    redis,
    source: redis.client,
    gateway,
    target,
    to,
    start,
    migrate,
    [Symbol.asyncDispose]: close,
  };
}
