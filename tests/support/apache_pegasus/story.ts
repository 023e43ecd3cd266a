// The whole migration as docs/migrate/from-apache-pegasus.md gives it, under continuous writes and with server crashes. It runs
// against the stand-in and against real servers. Clients are independent of the product, and keep their own record of the rows.

import assert from "node:assert/strict";
import { runShell } from "../../../roles/shell/main_shell.ts";
import { type ShellIo, terminalIo } from "../../../roles/shell/io.ts";
import type { TestCluster } from "../harness.ts";
import { waitFor } from "../wait.ts";
import { ThriftClient } from "./client.ts";
import { nowSeconds } from "./protocol.ts";
import { atFullSpeed, pace } from "../pace.ts";

export const DENY = "replica.deny_client_request";
/** Real servers need up to 30 s to spread a setting, and about as long for a failover. */
const WAIT = { timeoutMs: 180_000 };

/** A shell command that runs in the test's process, with --json. */
export class Command {
  /** What it has printed for people so far. */
  err = "";
  /** Acts as Ctrl-C. */
  interrupt = (): void => {};
  // deno-lint-ignore no-explicit-any
  readonly ended: Promise<{ code: number; json: any; text: string }>;

  constructor({ metas }: TestCluster, line: string) {
    let out = "";
    const io: ShellIo = {
      ...terminalIo(),
      out: (text) => void (out += text),
      err: (text) => void (this.err += text),
      inputIsTerminal: false,
      errIsTerminal: false,
      onInterrupt: (handler) => {
        this.interrupt = handler;
        return () => {};
      },
    };
    this.ended = runShell([`--meta=${metas[0]}`, "--json", "-e", line], { io }).then((code) => {
      const json = JSON.parse(out.trim().split("\n").at(-1)!);
      return { code, json, text: `${line}\n${out}${this.err}` };
    });
  }

  /** Returns the JSON result, after asserting the exit code. */
  async expect(code: number) {
    const ended = await this.ended;
    assert.equal(ended.code, code, ended.text);
    return ended.json;
  }
}

/** Application clients. Each writes its own rows in turn, so the last acknowledged write of a row is its value. */
class Application {
  readonly expected = new Map<string, string>();
  writes = 0;
  #running: Promise<void>[] = [];
  #isStopping = false;
  #isAbandoned = false;

  constructor(readonly table: string, public client: ThriftClient) {}

  async write(hashKey: string, sortKey: string, value?: string, expiry = 0): Promise<void> {
    // Each retry goes to the cluster that the clients point at by then.
    const attempt = () =>
      this.client.writeOnce(this.table, hashKey, sortKey, value, expiry).then(
        () => true,
        () => false,
      );
    await waitFor("a write is acknowledged", () => this.#isAbandoned || attempt(), {
      timeoutMs: 600_000,
    });
    if (value === undefined) this.expected.delete(`${hashKey}/${sortKey}`);
    else this.expected.set(`${hashKey}/${sortKey}`, `${value}@${expiry}`);
    this.writes++;
  }

  async fill(rows: number): Promise<void> {
    await this.write("", "alone", "without a hash key");
    await this.write("large", "", "x".repeat(300_000));
    await Promise.all(Array.from({ length: 20 }, async (_, hash) => {
      for (let i = 0; i < rows / 20; i++) {
        await this.write(`h${hash}`, `${i}`, `\xff\0${i}`, i % 5 === 0 ? nowSeconds() + 86_400 : 0);
      }
    }));
  }

  /** Inserts rows, and overwrites and deletes copied ones, with and without TTLs. */
  start(): void {
    this.#running = [0, 1].map(async (writer) => {
      for (let i = 0; !this.#isStopping; i++) {
        const [hashKey, old] = [`h${2 * (i % 10) + writer}`, `${i % 17}`];
        const expiry = i % 2 === 0 ? 0 : nowSeconds() + 9000;
        await this.write(
          hashKey,
          i % 3 === 0 ? `new${i}` : old,
          i % 7 < 2 ? undefined : `v${i}`,
          expiry,
        );
        await this.write("hot", `${writer}`, `${i}`);
        await pace();
      }
    });
  }

  async progress(): Promise<void> {
    const goal = this.writes + 40;
    await atFullSpeed(waitFor("clients write", () => this.writes >= goal, WAIT));
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#running);
  }

  /** Stops without waiting for acknowledgements, which a failed test may never give. */
  abandon(): Promise<void> {
    this.#isAbandoned = true;
    return this.stop();
  }
}

export interface OldCluster {
  /** Its meta leader. Its configuration calls it "old" with the ID 2, and calls `here` "new" with the ID 1. */
  readonly meta: string;
  /** Kills a replica server and starts it again. */
  crashServer(): void | Promise<void>;
}

export async function migrateAndReturn(
  old: OldCluster,
  here: TestCluster,
  { table, rows }: { table: string; rows: number },
): Promise<void> {
  const [there, fresh] = [new ThriftClient(old.meta), new ThriftClient(here.metas[0]!)];
  const app = new Application(table, there);
  const run = (line: string, code = 0) => new Command(here, line).expect(code);
  const crashHere = async (name: string) => {
    await here.kill(name);
    await here.start(name);
  };
  try {
    await there.createTable(table, 4);
    await app.fill(rows);
    app.start();

    await run(`add_cluster new 1 --self; add_cluster old 2 -m ${old.meta}`);
    const notes = `${here.dir}/${table}.json`;
    const copy = new Command(
      here,
      `import_cluster old ${notes} ${table} -r ${Math.ceil(rows / 3)}`,
    );
    await waitFor(
      () => `the prompt: ${copy.err}`,
      () => copy.err.includes(`add_dup ${table} new`),
      WAIT,
    );
    const dup = await there.addDup(table, "new");
    const hasBegun = () => Deno.stat(notes).then(() => true, () => false);
    await waitFor(() => `the copy begins: ${copy.err}`, hasBegun, WAIT);
    await Promise.all([old.crashServer(), crashHere("r1")]);
    const [copied] = (await copy.expect(0)).tables;
    assert.ok(copied.rows > rows / 2 && copied.compared > rows / 2, JSON.stringify(copied));

    await run(`add_dup ${table} old --thrift both`);
    assert.equal((await run(`check_cutover ${table} old`, 1)).reason, "accepts_writes");
    await app.progress();
    await there.setEnv(table, DENY, "reconfig*write");
    assert.equal((await run(`check_cutover ${table} old`)).safe, true);
    assert.deepEqual(await fresh.rows(table), app.expected);
    app.client = fresh;
    await app.progress();
    await there.setEnv(table, DENY);
    assert.equal((await run(`finish_cutover ${table} old`)).ships_back, true);

    await Promise.all([old.crashServer(), crashHere("r2")]);
    await app.progress();
    await run(`import_cluster old ${notes} --compare`);
    assert.equal((await run(`check_cutover ${table} old --rollback`, 1)).reason, "accepts_writes");
    await run(`use ${table}; set_app_envs ${DENY} reconfig*write`);
    assert.equal((await run(`check_cutover ${table} old --rollback`)).safe, true);
    assert.deepEqual(await there.rows(table), app.expected);
    app.client = there;
    await app.progress();
    await app.stop();

    await run(`import_cluster old ${notes} --compare`);
    assert.deepEqual(await there.rows(table), app.expected);
    assert.deepEqual(await fresh.rows(table), app.expected);
    await there.meta("RPC_CM_MODIFY_DUPLICATION", { name: table, id: dup, status: 5 });
    await run(`remove_dup ${table} old`);
  } finally {
    await app.abandon();
    there.close();
    fresh.close();
  }
}
