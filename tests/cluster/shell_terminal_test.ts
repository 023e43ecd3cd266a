// The shell on a real terminal, as script(1) makes one: where questions stand, what Ctrl-C leaves, what the history
// keeps. No server listens at the address of SHELL.

import assert from "node:assert/strict";
import { waitFor } from "../support/wait.ts";
import { assertNames } from "../support/errors.ts";
import { MAIN } from "../support/program.ts";
import { inTerminal, ROOT } from "../support/terminal.ts";

const SHELL = `${Deno.execPath()} run --quiet --no-prompt -A ${MAIN} shell --meta=127.0.0.1:1`;
const DEADLINE_MS = 60_000;

/** A program on a terminal, and who sits there. */
class Conversation {
  /** Everything that was shown. */
  said = "";
  readonly #child: Deno.ChildProcess;
  readonly #keys: WritableStreamDefaultWriter<Uint8Array>;
  readonly #shown: Promise<void>;

  constructor(dir: string, line: string) {
    this.#child = new Deno.Command("script", {
      args: ["-qec", line, "/dev/null"],
      cwd: dir,
      env: { PEGASUS_HISTORY: `${dir}/history`, NO_COLOR: "1", TERM: "xterm" },
      stdin: "piped",
      stdout: "piped",
    }).spawn();
    this.#keys = this.#child.stdin.getWriter();
    this.#shown = this.#listen();
  }

  async #listen(): Promise<void> {
    const decoder = new TextDecoder();
    for await (const chunk of this.#child.stdout) {
      this.said += decoder.decode(chunk, { stream: true });
    }
  }

  async type(keys: string): Promise<void> {
    await this.#keys.write(new TextEncoder().encode(keys));
  }

  /** Waits until a text is shown behind what was shown when it was last called. */
  async sees(text: string): Promise<void> {
    const has = () => this.said.indexOf(text, this.#seen) >= 0;
    await waitFor(() => `"${text}" is not in ${JSON.stringify(this.said.slice(this.#seen))}`, has);
    this.#seen = this.said.indexOf(text, this.#seen) + text.length;
  }

  #seen = 0;

  /** @returns The exit status, once the program has ended */
  async ends(): Promise<number> {
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), DEADLINE_MS);
    const { code } = await this.#child.status;
    clearTimeout(timer);
    await this.#shown;
    await this.#keys.close().catch(() => {});
    return code;
  }
}

async function inDir(use: (dir: string) => Promise<void>): Promise<void> {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-terminal-" });
  try {
    await use(dir);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

Deno.test("A question stands on the terminal, not in the file that gets the answer", async () => {
  await inDir(async (dir) => {
    const terminal = new Conversation(dir, `${SHELL} --json -e "drop t" > out.json`);
    await terminal.sees('Drop table "t"? [y/N] ');
    await terminal.type("n\r");
    assert.equal(await terminal.ends(), 1);
    const { error } = JSON.parse(Deno.readTextFileSync(`${dir}/out.json`));
    assert.equal(error.outcome, "not done");
    const hidden = new Conversation(dir, `${SHELL} -e "drop t" > out.txt 2> err.txt`);
    assert.equal(await hidden.ends(), 2);
    assert.equal(Deno.readTextFileSync(`${dir}/out.txt`), "");
    assertNames(Deno.readTextFileSync(`${dir}/err.txt`), "--yes");
  });
});

Deno.test("Ctrl-C at a password leaves a prompt that shows and remembers what is typed", async () => {
  await inDir(async (dir) => {
    const terminal = new Conversation(dir, SHELL);
    await terminal.sees("pegasus> ");
    await terminal.type("create_user ada\r");
    await terminal.sees("New password for ada: ");
    await terminal.type("hush\x03");
    await terminal.sees("No password was given");
    await terminal.sees("pegasus> ");
    await terminal.type("help timeout\r");
    await terminal.sees("help timeout");
    await terminal.sees("Set or print the operation timeout");
    await terminal.sees("pegasus> ");
    await terminal.type("\x04");
    assert.equal(await terminal.ends(), 0);
    assert.ok(!terminal.said.includes("hush"), terminal.said);
    assert.equal(Deno.readTextFileSync(`${dir}/history`), "create_user ada\nhelp timeout\n");
  });
});

Deno.test("Prompts that run at the same time keep each other's history", async () => {
  await inDir(async (dir) => {
    const [one, two] = [new Conversation(dir, SHELL), new Conversation(dir, SHELL)];
    for (const each of [one, two]) await each.sees("pegasus> ");
    for (const [each, line] of [[one, "help set"], [two, "help get"]] as const) {
      await each.type(`${line}\r`);
      await each.sees("Common options");
      await each.sees("pegasus> ");
    }
    await one.type("exit\r");
    await two.type("exit\r");
    assert.deepEqual(await Promise.all([one.ends(), two.ends()]), [0, 0]);
    const lines = Deno.readTextFileSync(`${dir}/history`).split("\n");
    assert.deepEqual(lines.slice(0, 2), ["help set", "help get"]);
  });
});

Deno.test("Typing continues after a paste, and the history recalls a whole statement", async () => {
  await inDir(async (dir) => {
    const terminal = new Conversation(dir, SHELL);
    await terminal.sees("pegasus> ");
    await terminal.type("help set\rhelp time");
    await terminal.sees("Common options");
    await terminal.sees("pegasus> ");
    await terminal.type("out\r");
    await terminal.sees("Set or print the operation timeout");
    await terminal.sees("pegasus> ");
    await terminal.type('set h s {\r  "a": 1\r} --help\r');
    await terminal.sees("Common options");
    await terminal.sees("pegasus> ");
    await terminal.type("\x1b[A");
    const statement = 'set h s { "a": 1 } --help';
    await terminal.sees(statement);
    await terminal.type("\x15\x04");
    assert.equal(await terminal.ends(), 0);
    assert.equal(Deno.readTextFileSync(`${dir}/history`), `help set\nhelp timeout\n${statement}\n`);
  });
});

Deno.test("The markers of a bracketed paste are not part of the command", async () => {
  await inDir(async (dir) => {
    const terminal = new Conversation(dir, SHELL);
    const values = ["short", "long".repeat(40)];
    for (const value of values) {
      await terminal.sees("pegasus> ");
      await terminal.type(`set h s \x1b[200~${value}\x1b[201~ --help\r`);
      await terminal.sees("Common options");
    }
    await terminal.sees("pegasus> ");
    await terminal.type("\x04");
    assert.equal(await terminal.ends(), 0);
    const lines = values.map((value) => `set h s ${value} --help\n`);
    assert.equal(Deno.readTextFileSync(`${dir}/history`), lines.join(""));
  });
});

Deno.test("Long output waits for a key, and what is typed then is no command", async () => {
  await inDir(async (dir) => {
    Deno.writeTextFileSync(`${dir}/long name.txt`, "");
    const terminal = new Conversation(dir, `stty rows 12 cols 80; ${SHELL}`);
    await terminal.sees("pegasus> ");
    await terminal.type("help\r");
    await terminal.sees("-- more");
    assert.ok(!terminal.said.includes("drain "), terminal.said);
    await terminal.type("/drain\r");
    await terminal.sees("  drain ");
    await terminal.sees("-- more");
    await terminal.type("q");
    await terminal.sees("pegasus> ");
    await terminal.type("help\r");
    await terminal.sees("-- more");
    await terminal.type("\x03");
    await terminal.sees("pegasus> ");
    await terminal.type("pager off\r");
    await terminal.sees("off");
    await terminal.type("help\r");
    await terminal.sees('Type "help COMMAND"');
    await terminal.type("import lo\t");
    await terminal.sees("import long\\ name.txt ");
    await terminal.type("\x03\x04");
    assert.equal(await terminal.ends(), 0);
    assert.equal(
      Deno.readTextFileSync(`${dir}/history`),
      "help\nhelp\npager off\nhelp\n",
    );
  });
});

Deno.test("A script whose output is not read ends with 141, not as if all was done", async () => {
  // More than a pipe holds: it is written to when it is not read any more.
  const commands = Array(100).fill("help").join("; ");
  const line = `{ ${SHELL} -e "${commands}"; echo $? >&2; } | true`;
  const { stderr } = await new Deno.Command("bash", { args: ["-c", line] }).output();
  assert.equal(new TextDecoder().decode(stderr).trim(), "141");
});

Deno.test("Ctrl-Z suspends the shell, and fg resumes it with the unfinished line", async () => {
  await inDir(async (dir) => {
    const task = `${Deno.execPath()} task -q --config ${ROOT}/deno.json shell --meta=127.0.0.1:1`;
    const terminal = new Conversation(dir, "PS1='bash> ' HISTFILE= bash --norc");
    for (const command of [SHELL, task]) {
      await terminal.sees("bash> ");
      await terminal.type(`${command}\r`);
      await terminal.sees("pegasus> ");
      await terminal.type("timeout 12\x1a");
      await terminal.sees("Stopped");
      await terminal.type("fg\r");
      await terminal.sees("pegasus> ");
      await terminal.type("34\r");
      await terminal.sees("1234 ms");
      await terminal.type("exit\r");
    }
    await terminal.sees("bash> ");
    await terminal.type("exit\r");
    assert.equal(await terminal.ends(), 0);
  });
});

async function pasteMistakes(terminal: Conversation): Promise<void> {
  const enter = async (lines: string, ...expected: string[]): Promise<void> => {
    await terminal.type(lines.replaceAll("\n", "\r"));
    for (const text of [...expected, "> "]) await terminal.sees(text);
  };
  await enter("");
  // Without job control, Ctrl-Z does nothing.
  await enter("\x1aset ada n 100\n", "OK");
  await enter(
    "begin\nincr ada n -10\nincr bob n 1O\ncommit\ndel ada",
    "Skipped 2 lines",
    "(failed",
  );
  await enter("incr bob n 10\n", "An earlier command");
  await enter("commit\n", "rolled back");
  await enter("begin\nincr ada n -10\nset a b \\q\n", "Unknown escape", "(failed");
  await enter("commit\n", "rolled back");
  await enter("begin\nget bob n\nincr ada n 1\ncommit\nget ada n\n", '"101"');
  await enter("set cfg 1 {\n", "...");
  await enter('\t"limit": 2\n}\n', "OK");
  await enter("set cfg 1 {\n  limit: 3\n}\ndel cfg 1\n", "not valid JSON", "Skipped 2 lines");
  await enter("set cfg 1 'open\n", "...");
  await enter("\x03", "pegasus temp");
  await enter("get cfg 1\n", String.raw`"{\n\t\"limit\": 2\n}"`);
  await enter("clear\n", "\x1b[H\x1b[2J");
  await enter("set ada n [\n", "...");
  await terminal.type("\x04");
  await terminal.sees("The unfinished command was not run");
  assert.equal(await terminal.ends(), 0);
}

Deno.test("Pasted mistakes change nothing, and suggested commands have the intended result", () =>
  inTerminal(async (box) => {
    const greeting = await box.paste(
      "pegasus onebox start --detach --replicas 1 --redis 127.0.0.1:0",
      {
        PEGASUS_ENGINE_ADDON: "published",
      },
    );
    assert.match(greeting, /servers use the published LevelDB addon/);
    const overview = await fetch(`${/Dashboard: (\S+)/.exec(greeting)![1]}meta/overview`);
    assert.match((await overview.json()).storageEngine, /^not built on /);
    assert.match(
      await box.paste("pegasus version", { PEGASUS_ENGINE_ADDON: "published" }),
      /published LevelDB addon/,
    );
    await pasteMistakes(
      new Conversation(box.dir, `${SHELL} --meta=${box.meta} --table temp --timeout 60000`),
    );
    const follow = async (table: string, typed: string): Promise<string> => {
      const error = await box.paste(
        `pegasus shell --timeout 60000 --table ${table} ${typed} || true`,
      );
      const LINE = /(?:you mean|equivalent is): (.*)/.exec(error)![1]!;
      return await box.paste(`pegasus shell --table ${table} --yes -e "$LINE"`, { LINE });
    };
    await box.paste("pegasus shell --table temp set ada '' all");
    assert.match(await follow("temp", "get ada"), /"all"[^]*"101"/);
    await follow("temp", "del ada");
    assert.match(await follow("temp", "exists ada"), /^0\b/);
    using redis = await Deno.connect({
      hostname: "127.0.0.1",
      port: Number(/ -p (\d+)/.exec(greeting)![1]),
    });
    await redis.write(new TextEncoder().encode("HSET {user}:1 name Ada\r\n"));
    await redis.read(new Uint8Array(64));
    assert.match(await follow("redis", "HGETALL {user}:1"), /field "name", value "Ada"/);
    assert.match(await follow("redis", "keys '*'"), /user/);
    await follow("redis", "del {user}:1");
    assert.doesNotMatch(await follow("redis", "keys '*'"), /user/);
  }));

Deno.test("source runs a file in the session, and paths may start with ~", async () => {
  await inDir(async (dir) => {
    const files = {
      a: "timeout 7; source ~/b",
      b: "timeout",
      bad: "timeout 0; version",
      loop: "source ~/loop",
    };
    for (const [name, text] of Object.entries(files)) {
      Deno.writeTextFileSync(`${dir}/${name}`, text);
    }
    const run = async (commands: string): Promise<string> => {
      const { code, stdout } = await new Deno.Command("sh", {
        args: ["-c", `exec ${SHELL} -e "$0" 2>&1`, commands],
        cwd: ROOT,
        env: {
          HOME: dir,
          INIT_CWD: dir,
          DENO_DIR: Deno.env.get("DENO_DIR") ?? `${Deno.env.get("HOME")}/.cache/deno`,
        },
      }).output();
      return `${code}: ${new TextDecoder().decode(stdout)}`;
    };
    assert.equal(
      await run("source ~/a; timeout -o ~/out"),
      `0: 7 ms\n7 ms\nWritten to ${dir}/out\n`,
    );
    assert.match(
      await run("source ~/bad; version"),
      /^1: .*\n.*"timeout" was not run\n.*"source" was not run\n$/,
    );
    assert.match(await run("source ~/loop"), /^2: .*nested more than 16/);
    assert.equal(await run("source a"), await run("source ~/a"), "relative to where it was typed");
  });
});

Deno.test("A paste of 100 kB arrives whole, in one line or many, and Ctrl-C discards it", async () => {
  await inDir(async (dir) => {
    const terminal = new Conversation(dir, SHELL);
    const items = Array.from({ length: 3500 }, (_, id) => ({ id, name: `é ${id}` }));
    await terminal.sees("pegasus> ");
    for (const value of [JSON.stringify(items), JSON.stringify(items, null, "\t")]) {
      await terminal.type(`set h s ${value} --help\rhelp timeout\r`.replaceAll("\n", "\r"));
      await terminal.sees("Set or print the operation timeout");
      await terminal.sees("pegasus> ");
      const statement = Deno.readTextFileSync(`${dir}/history`).split("\n").at(-3);
      assert.deepEqual(JSON.parse(statement.slice("set h s".length, -"--help".length)), items);
    }
    await terminal.type(`set h s ${"x".repeat(100_000)}\x03`);
    await terminal.sees("^C");
    await terminal.type("exit\r");
    assert.equal(await terminal.ends(), 0);
  });
});
